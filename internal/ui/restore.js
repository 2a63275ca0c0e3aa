// @ts-check
// What a key's old version can bring back, and the write that does it.
import { NotDone } from './action.js';
import { bytes } from './api.js';
import { expiry } from './expiry.js';
import { isConflict, readItem, writeItem } from './item.js';

/** @import { Item, KeyID } from './types.js' */

/** The layout is that of the Go package queuekey. */
const jobKey = /^queues\/[^/]+\/(data|jobs|taken|tries|delayed|dead|group|error|unique)\/./s;

/**
 * jobPart returns which part of a job a key holds, if any.
 * @param {KeyID} id
 */
export const jobPart = ({ key, key64 }) => jobKey.exec(key ?? atob(key64 ?? ''))?.[1];

/** jobWarning ends the question before a deletion that may include the keys of jobs. */
export const jobWarning =
  '\n\nDeleting a key of a job can delete the whole job and its payload. This cannot be undone.';

/**
 * whyNotRestorable returns '' if writing an old value restores what it stood for.
 * @param {KeyID} id
 * @param {Item | null} current
 */
export function whyNotRestorable(id, current) {
  const part = jobPart(id);
  if (!part || (part === 'data' && current)) return '';
  return part === 'data'
    ? 'Restoring this key does not bring the job back. Download its payload, and enqueue that as a new job.'
    : 'This key is part of the state of a job, which cannot be restored.';
}

/**
 * expiryQuestion returns what to ask before a version is restored, or ''. The history does not say when one expired.
 * @param {Item} version
 * @param {Item | null} current
 */
export async function expiryQuestion(version, current) {
  if (!version.lease) return '';
  const question = current?.lease
    ? `Restore it with the key's current expiry? The key then ${(await expiry(current.lease)) || 'still expires'}.`
    : version.evictable
      ? 'Restore it without an expiry? It can still be evicted.'
      : 'Restore it as a permanent key?';
  return `This version had an expiry, which the history does not record. ${question}`;
}

/**
 * restore replaces exactly the version that the user has seen. The key keeps its expiry only if the old version had one.
 * @param {KeyID} id
 * @param {Item} version
 * @param {Item | null} seen
 * @returns {Promise<string | void>} a sentence for the report
 */
export async function restore(id, version, seen) {
  const lease = (version.lease && seen?.lease) || 0;
  try {
    await writeItem(id, bytes(version.value, version.value64), seen, !!version.evictable, !!lease);
  } catch (error) {
    if (!isConflict(error)) throw error;
    const { item } = await readItem(id);
    // An earlier attempt, whose response was lost, may have restored it.
    const same = /** @type {const} */ (['value', 'value64', 'evictable']).every((f) => item?.[f] === version[f]);
    if (same && item?.lease === lease) return 'It already had this value.';
    throw new NotDone(`It was ${item ? 'changed' : 'deleted'} meanwhile. Press "Show current" to see it`);
  }
  if (seen?.lease && !lease) return 'It no longer expires.';
}
