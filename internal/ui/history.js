// @ts-check
// The versions of one key that the cluster still has: the newest at first, and older ones on request.
import { frames } from './api.js';
import { ago, h, num } from './dom.js';
import { removal } from './item.js';
import { when } from './live.js';

/** @import { Failure, Item, KeyID } from './types.js' */

const versionsPerPage = 100;
const maxResponseBytes = 8 << 20;
/** How many more versions the list may hold each time that the user asks for older ones. */
const growth = 1000;

/**
 * readEvents returns a key's last events in a range of revisions, or those up to where the response became too long.
 * @param {KeyID} id
 * @param {number} from 0 for the oldest revision that the cluster has
 * @param {number} end exclusive
 */
async function readEvents(id, from, end) {
  /** @type {Item[]} */
  const events = [];
  let more = from > 0;
  let size = 0;
  const query = { ...id, prev: true, ...(from ? { from_revision: from } : { oldest: true }) };
  for await (const frame of frames(query, undefined, (bytes) => (size += bytes))) {
    if (frame.type !== 'change') continue;
    if (frame.revision >= end) break;
    events.push(frame.events[0]);
    if (events.length > 1 && size > maxResponseBytes) return { events, more, stoppedAt: frame.revision };
    more ||= events.length > versionsPerPage;
    events.splice(0, events.length - versionsPerPage);
  }
  return { events, more, stoppedAt: 0 };
}

/**
 * lastEvents returns a key's last events before a revision, and whether there are earlier ones. A watch only reads
 * forward, so a long history is bisected for a start that is near enough to the end.
 * @param {KeyID} id
 * @param {number} end
 */
async function lastEvents(id, end) {
  for (let from = 0, known = 0; ; from = Math.floor((known + end) / 2)) {
    const page = await readEvents(id, from, end);
    if (page.stoppedAt) known = page.stoppedAt;
    else if (page.events.length || from === known) return page;
    else end = from;
  }
}

export class History {
  /**
   * The newest first; null until some are known.
   * @type {Item[] | null}
   */
  versions = null;
  /** Whether the newest versions have yet to be read. */
  needed = true;
  #limit = versionsPerPage;
  /** The revision before which there are events that the list lacks, or 0. */
  #older = 0;
  #reading = false;
  #error = '';

  /**
   * @param {KeyID} id
   * @param {() => void} changed called when a read begins or ends
   */
  constructor(id, changed) {
    this.id = id;
    this.changed = changed;
  }

  /**
   * readNewest reads the last versions up to a revision. The caller adds the later ones.
   * @param {number} revision
   */
  async readNewest(revision) {
    this.needed = false;
    const error = await this.#readBefore(revision + 1);
    // Any other refusal would be repeated.
    if (error) this.needed = error.outcome !== 'not_applied' || !!error.unavailable || error.code === 'compacted';
  }

  #readOlder() {
    if (this.#reading) return;
    this.#limit += growth;
    void this.#readBefore(this.#older);
  }

  /**
   * @param {number} end
   * @returns {Promise<Failure | undefined>}
   */
  async #readBefore(end) {
    const older = this.#older;
    this.#reading = true;
    this.changed();
    try {
      const { events, more } = await lastEvents(this.id, end);
      this.#error = '';
      if (this.#older !== older) return; // the list was shortened meanwhile, so these would follow a gap
      this.#older = more && events.length ? events[0].mod_revision : 0;
      this.add(events);
    } catch (thrown) {
      const error = /** @type {Failure} */ (thrown);
      this.#error = error.message;
      return error;
    } finally {
      this.#reading = false;
      this.changed();
    }
  }

  /**
   * add lists the versions that events contain. The value that a change replaced may be older than the history, and
   * then has no event of its own.
   * @param {Item[]} events
   */
  add(events) {
    const added = events.flatMap(({ prev, ...event }) => (prev ? [prev, event] : [event]));
    const byRevision = new Map([...(this.versions ?? []), ...added].map((version) => [version.mod_revision, version]));
    this.versions = [...byRevision.values()].sort((a, b) => b.mod_revision - a.mod_revision);
    if (this.versions.splice(this.#limit).length) this.#older = this.versions[this.#limit - 1].mod_revision + 1;
  }

  /**
   * rows returns the entries of the list.
   * @param {Item | null | undefined} current
   * @param {Item | null | undefined} shown
   * @param {((version: Item) => void) | null} open null to disable the entries
   */
  rows(current, shown, open) {
    /** @param {string} text */
    const note = (text) => h('li', { class: 'soft' }, text);
    /** @param {Item} version */
    const entry = (version) => {
      const revision = version.mod_revision;
      const changedAt = when(revision);
      const state =
        version.type === 'delete' ? ' ' + removal(version) : revision === current?.mod_revision && ' current';
      const props = {
        'aria-current': revision === shown?.mod_revision && 'true',
        disabled: !open,
        onclick: () => open?.(version),
      };
      return h(
        'li',
        { 'data-key': revision },
        h('button', props, h('b', {}, num(revision)), state, h('span', {}, changedAt && ago(changedAt))),
      );
    };
    const older = h(
      'button',
      { class: 'older', onclick: () => this.#readOlder() },
      this.#reading ? 'Reading…' : 'Show older versions',
    );
    return [
      this.versions?.map(entry),
      this.versions?.length === 0 &&
        note(current ? 'The last change is older than the retained history.' : 'No changes are recorded.'),
      this.#older > 0 && h('li', { 'data-key': 'older' }, older),
      this.#error && note(`The history cannot be read: ${this.#error}`),
    ];
  }
}
