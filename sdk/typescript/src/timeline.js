/** @import { IncomingMessage } from 'node:http' */
import { headerOf } from './headers.js';

/** Lower than any revision that a recovery has raised to the wall clock. Lower ones do not show which cluster is later. */
const minJumpedRevision = 2 ** 48;

/**
 * The cluster that a client is bound to. The first response that names one binds it, and only a successor replaces it:
 * a cluster that was recovered or restored from it, or later than it from a common ancestor.
 */
export class Timeline {
  /** The cluster's ID, or '' until a member has reported it. */
  id = '';
  #ancestors = '';
  #revision = 0;

  /** The highest that the client has seen. It starts again with a successor, which may never reach the former one. */
  get revision() {
    return this.#revision;
  }

  /**
   * Notes a revision, unless the client has left its cluster.
   * @param {string | undefined} cluster absent if a proxy hides it
   * @param {number} revision
   */
  saw(cluster, revision) {
    if ((!cluster || cluster === this.id) && revision > this.#revision) this.#revision = revision;
  }

  /**
   * Reports whether a response may be from this cluster, or is from a successor, to which it then moves.
   * @param {string} cluster empty if a proxy hides it
   * @param {IncomingMessage} response
   */
  accepts(cluster, response) {
    const ancestors = headerOf(response, 'trivet-recovered-from') ?? '';
    const revision = Number(headerOf(response, 'trivet-revision')) || 0;
    this.id ||= cluster;
    if (cluster && cluster !== this.id) {
      if (!this.#precedes(cluster, ancestors.split(', '), revision)) return false;
      [this.id, this.#ancestors, this.#revision] = [cluster, '', 0];
    }
    this.#ancestors = ancestors || this.#ancestors; // a restore can extend them at any time
    this.saw(cluster, revision);
    return true;
  }

  /** @type {(cluster: string, theirs: string[], revision: number) => boolean} */
  #precedes(cluster, theirs, revision) {
    const ours = this.#ancestors.split(', ').filter(Boolean);
    if (theirs.includes(this.id) && !ours.includes(cluster)) return true;
    const related = theirs.some((id) => id === this.id || ours.includes(id));
    return related && revision > Math.max(this.#revision, minJumpedRevision);
  }
}
