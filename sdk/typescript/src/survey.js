// Chooses a near member at random. docs/design/client-failover.md has the reasons for these rules.
import { now } from './time.js';

const probesPerMember = 8;
/** A process that ends sooner connects to only one member. */
const firstSurveyAfter = 1000;
const shortestInterval = 10_000;
const longestInterval = 320_000;
/** The fastest probe of the member in use counts for this many surveys. */
const rememberedSurveys = 4;

/**
 * @typedef {object} Surveyed
 * @property {() => Promise<number | undefined>} roundTrip Times a probe. The result is undefined unless it is ready.
 */

/** Returns the longest round trip that counts as equally near. @param {number} ms */
const latencyWindow = (ms) => 1.25 * ms + 0.3;

/** @param {number[]} times */
const median = (times) => times.toSorted((a, b) => a - b)[times.length >> 1] ?? Infinity;

/**
 * Returns the items in a random order.
 * @template T
 * @param {T[]} items
 */
export function shuffled(items) {
  return items
    .map((item) => ({ item, rank: Math.random() }))
    .sort((a, b) => a.rank - b.rank)
    .map(({ item }) => item);
}

/**
 * Times the members now and then, in the background, and moves the client to the first one that is ready and near.
 * @template {Surveyed} M
 */
export class Survey {
  /** The member that takes new calls. A failover sets it too. @type {M} */
  current;
  #members;
  /** The member to which `#due` and `#fastest` belong. @type {M} */
  #known;
  /** @type {number | undefined} */
  #due;
  #interval = shortestInterval;
  /** Its fastest probe in each recent survey. @type {number[]} */
  #fastest = [];

  /** @param {M[]} members in this client's order of preference */
  constructor(members) {
    this.#members = members;
    this.current = this.#known = /** @type {M} */ (members[0]);
  }

  /** Starts a survey if one is due, and returns its promise, which never rejects. Each call of the client runs this. */
  runIfDue() {
    if (this.current !== this.#known) this.#settleAt(this.current);
    this.#due ??= now() + firstSurveyAfter;
    if (now() < this.#due) return undefined;
    this.#due = Infinity;
    return this.#run();
  }

  /** @param {M} member */
  #settleAt(member) {
    this.current = this.#known = member;
    this.#fastest = [];
    this.#due = now() + this.#interval;
  }

  async #run() {
    const from = this.current;
    const times = await this.#measure();
    // A failover knows better than the probes from before it.
    if (this.current !== from) return this.#settleAt(this.current);
    const chosen = times.has(from) ? this.#choose(times) : from;
    // A member may answer probes and still fail calls, so each move in a row doubles the time until the next.
    this.#interval = chosen === from ? shortestInterval : Math.min(2 * this.#interval, longestInterval);
    if (chosen === from) this.#due = now() + this.#interval;
    else this.#settleAt(chosen);
  }

  /** Returns the round trips of the members that were always ready. They take turns, so that noise affects all alike. */
  async #measure() {
    const times = new Map(this.#members.map((member) => [member, /** @type {number[]} */ ([])]));
    for (let round = 0; round < probesPerMember; round++) {
      for (const [member, own] of times) {
        const ms = await member.roundTrip();
        if (ms === undefined) times.delete(member);
        else own.push(ms);
      }
    }
    return times;
  }

  /** Noise only adds time, so a member's distance is its fastest probe. @param {Map<M, number[]>} times */
  #choose(times) {
    const { current } = this;
    const of = (/** @type {M} */ member) => times.get(member) ?? [];
    this.#fastest = [...this.#fastest, Math.min(...of(current))].slice(-rememberedSurveys);
    const distance = (/** @type {M} */ member) => Math.min(...(member === current ? this.#fastest : of(member)));
    const limit = latencyWindow(Math.min(...this.#members.map(distance)));
    const first = this.#members.find((member) => distance(member) <= limit) ?? current;
    if (this.#members.indexOf(first) <= this.#members.indexOf(current)) return first;
    // One lucky probe of another member does not prove that this one is distant.
    const typical = Math.min(...[...times.values()].map(median));
    return distance(current) > latencyWindow(typical) ? first : current;
  }
}
