// What the signed-in token permits, so that pages offer only what will work. The server enforces it.
import { h } from './dom.js';
import { call } from './api.js';

// token is what the cluster says about the caller, who may be identified by a client certificate. It is null until a member has said so,
// which one that restarted without a leader cannot. Until then, pages offer only reads.
export let token = null;
const unsecured = { admin: true };
const permissions = t => JSON.stringify([t?.name, t?.admin, t?.rules]);
export async function identify() {
  if (token && !token.certificate) return; // only a certificate's permissions can change
  const told = await call('/v1/tokens/self', { timeout: 3000 }).catch(e => { if (e.code === 'not_found') return unsecured; throw e; });
  if (permissions(told) !== permissions(token)) token = told;
}
addEventListener('refused', () => token = null);
export const admin = () => !!token?.admin;

// The rule for one pool counts as the prefix NAME/.
const prefixOf = (rule, kind) => kind === 'pools' && rule.pool != null ? rule.pool + '/' : rule[kind];
// A kind is keys, locks or pools. Rules with binary prefixes are left to the server.
const rules = kind => admin() ? [{ prefix: '', right: 'write' }] : !token ? [{ prefix: '', right: 'read' }] : token.rules.map(r => ({ prefix: prefixOf(r, kind), right: r.right })).filter(r => r.prefix != null);
const grants = (rule, right) => rule?.right === 'write' || rule?.right === right;

// may reports whether the longest matching rule grants the right on one name, and mayAll whether every name with a prefix has it.
export const may = (right, kind, name) =>
  grants(rules(kind).filter(r => name.startsWith(r.prefix)).sort((a, b) => b.prefix.length - a.prefix.length)[0], right);
export const mayAll = (right, kind, prefix) => may(right, kind, prefix) && rules(kind).every(r => !r.prefix.startsWith(prefix) || grants(r, right));
export const mayAny = (right, kind) => rules(kind).some(r => grants(r, right));

// listable returns the outermost prefixes of the token's rules that it may read completely.
export function listable(kind) {
  const all = rules(kind).map(r => r.prefix).filter(p => mayAll('read', kind, p)).sort();
  return all.filter(p => !all.some(outer => outer !== p && p.startsWith(outer)));
}

// scope shows a restricted token's key rules. Each prefix that can be listed is a button that calls choose.
export function scope(choose) {
  const words = { none: 'no access', read: 'read-only', write: 'read and write' };
  const sorted = rules('keys').sort((a, b) => a.prefix < b.prefix ? -1 : 1);
  return !mayAll('read', 'keys', '') && h('ul', { class: 'scope', 'aria-label': 'Permissions of this token' }, sorted.map(({ prefix, right }) =>
    h('li', {}, mayAll('read', 'keys', prefix) ? h('button', { onclick: () => choose(prefix) }, prefix) : h('b', {}, prefix || 'Other keys'), words[right])));
}
