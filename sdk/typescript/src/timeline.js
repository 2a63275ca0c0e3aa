/** @import { IncomingHttpHeaders } from 'node:http' */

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

  /**
   * Reports whether a response is from this cluster or from a successor, to which it then moves.
   * @param {string} cluster
   * @param {IncomingHttpHeaders} headers
   */
  accepts(cluster, headers) {
    const ancestors = String(headers['trivet-recovered-from'] ?? '');
    const revision = Number(headers['trivet-revision']) || 0;
    if (cluster !== this.id) {
      if (this.id && !this.#precedes(cluster, ancestors.split(', '), revision)) return false;
      [this.id, this.#ancestors, this.#revision] = [cluster, '', 0];
    }
    this.#ancestors = ancestors || this.#ancestors; // a restore can extend them at any time
    this.#revision = Math.max(this.#revision, revision);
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
