// @ts-check
// Changes of the membership. The members' samples lack them, so the page finds them by comparing the lists that it reads.

/**
 * @typedef {{ id: string, role: string }} Member
 * @typedef {{ since: number, t: number, node: string, what: string }} MemberChange it happened between since and t
 */

/** @type {{ at: number, roles: Map<string, string> } | undefined} */
let previous;

/**
 * memberChanges returns how the members differ from those of the previous call.
 * @param {Member[]} members
 * @returns {MemberChange[]}
 */
export function memberChanges(members) {
  const now = { at: Date.now(), roles: new Map(members.map(({ id, role }) => [id, role])) };
  const before = previous ?? now;
  previous = now;
  return [...new Set([...before.roles.keys(), ...now.roles.keys()])].flatMap((node) => {
    const role = now.roles.get(node);
    if (role === before.roles.get(node)) return [];
    const what = !role ? 'was removed' : before.roles.has(node) ? `became a ${role}` : `joined as a ${role}`;
    return [{ since: before.at, t: now.at, node, what }];
  });
}
