// @ts-check
// Reads and conditional writes of one key.
import { base64, op } from './api.js';

/** @import { Failure, Item, KeyID } from './types.js' */

/**
 * readItem returns a key's version, or null if it does not exist, and the revision of the read.
 * @param {KeyID} id
 * @returns {Promise<{ item: Item | null, revision: number }>}
 */
export async function readItem(id) {
  try {
    const item = await op({ op: 'get', ...id });
    return { item, revision: item.at };
  } catch (thrown) {
    const error = /** @type {Failure & { at: number }} */ (thrown);
    if (error.code !== 'key_not_found') throw error;
    return { item: null, revision: error.at };
  }
}

/**
 * writeItem replaces exactly the version that the user has seen.
 * @param {KeyID} id
 * @param {Uint8Array} value
 * @param {Item | null} seen null to create the key
 * @param {boolean} evictable
 * @param {boolean} [keepExpiry]
 * @returns {Promise<number>} the new revision
 */
export async function writeItem(id, value, seen, evictable, keepExpiry = true) {
  const condition = seen ? { if_match: seen.mod_revision, keep_lease: keepExpiry } : { if_none_match: true };
  const result = await op({ op: 'put', ...id, value64: base64(value), ...condition, ...(evictable && { evictable }) });
  return result.revision;
}

/** @param {unknown} error */
export const isConflict = (error) => /** @type {Failure} */ (error).code === 'precondition_failed';

/**
 * removal returns how a deleted key ended.
 * @param {Item} event
 */
export const removal = ({ reason }) => (reason === 'expired' || reason === 'evicted' ? reason : 'deleted');
