/** @import { Member } from './member.js' */
/** @import { Problem } from './types.js' */
import { Bell, tick } from './time.js';

/** How long one endpoint has before the next is probed too. It is counted in ticks, so a stalled process does not use it up. */
const headStart = 700;

/** Finds a new client's cluster: it probes the endpoints in order, until one is admitted. All calls wait for that. */
export class Search {
  /** The endpoints that have failed or used up their head start. @type {Set<Member>} */
  passed = new Set();
  /** The last failure of a probe. @type {Problem | undefined} */
  problem;
  /** The number of calls that are waiting for it. */
  waiting = 0;
  #members;
  /** Whether a whole pass has found nothing, although a proxy has responded. Such a proxy may refuse only probes. */
  #blind = false;
  /** @type {Promise<void> | undefined} */
  #round;

  /** @param {Member[]} members in the order of the endpoints */
  constructor(members) {
    this.#members = members;
  }

  /** Whether calls may begin. */
  get found() {
    return this.#blind || this.#members.some((member) => member.cluster !== undefined);
  }

  /** Starts a pass over the endpoints unless one is running, and returns its promise, which never rejects. */
  run() {
    return (this.#round ??= this.#probeInOrder().finally(() => (this.#round = undefined)));
  }

  /** A probe that outlasts its head start stays in the race, in case all endpoints are slow. */
  async #probeInOrder() {
    const bell = new Bell();
    let anyProxied = false;
    for (const member of this.#members) {
      if (member.closed) return;
      let ended = false;
      member.probe(
        ({ problem, proxied }) => {
          ended = true;
          anyProxied ||= proxied;
          if (member.admitted) this.passed.delete(member);
          else this.problem = problem;
          bell.ring();
        },
        () => this.waiting > 0,
      );
      for (let waited = 0; !ended && !this.found && waited < headStart; waited += tick) await bell.wait(tick);
      if (this.found) return;
      this.passed.add(member);
    }
    this.#blind = anyProxied;
  }
}
