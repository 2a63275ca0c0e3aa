/** @import { Once, Payload } from './types.js' */
import { createHash } from 'node:crypto';
import { bytesOf, duration, encodeValue, parse, valueOf } from './encoding.js';
import { TrivetError } from './errors.js';
import { refuseUnknown } from './options.js';

const defaultTtl = 600_000;

/** The record of a request. Every client stores it as `{"request":"<SHA-256 in hex>","result":<JSON>}`. */
export class OnceRecord {
  #hash;

  /** @param {Once} once */
  constructor(once) {
    refuseUnknown('once', once, 'prefix', 'key', 'request', 'ttl');
    const { prefix, key, request, ttl } = once;
    const content = bytesOf(request) ?? request ?? '';
    if (typeof prefix !== 'string' || !prefix)
      throw new TypeError("once needs a prefix for its records, such as 'requests/'");
    if (typeof (key ?? '') !== 'string') throw new TypeError(`the idempotency key must be a string, not ${typeof key}`);
    if (typeof content !== 'string' && !ArrayBuffer.isView(content)) {
      throw new TypeError(`the request must be a string or bytes, not ${typeof content}`);
    }
    /** It is undefined if the request has no idempotency key, in which case nothing is stored. */
    this.key = key ? prefix + key : undefined;
    this.ttl = duration(ttl ?? defaultTtl);
    this.#hash = createHash('sha256').update(content).digest('hex');
  }

  /**
   * Returns the record's value, and the result as a replay will return it.
   * @param {unknown} result
   * @returns {{value64: string, result: unknown}}
   */
  encode(result) {
    const value = Buffer.from(encodeValue({ request: this.#hash, result: result ?? null }));
    /** @type {{result?: unknown}} */
    const decoded = parse(value.toString());
    if (decoded.result === undefined) throw new TypeError(`a result of type ${typeof result} has no JSON form`);
    return { value64: value.toString('base64'), result: decoded.result };
  }

  /**
   * Returns the result in a stored record, or fails if that is not the record of this request.
   * @param {Payload} stored
   * @returns {unknown}
   */
  replay(stored) {
    const record = documentOf(stored);
    if (record?.request === this.#hash && record.result !== undefined) return record.result;
    const detail = `${JSON.stringify(this.key)} is not the record of this request: use a new idempotency key`;
    throw new TrivetError({ code: 'idempotency_key_reused', status: 422, outcome: 'not_applied', detail });
  }
}

/**
 * Another client may have recorded JSON that members return as bytes, such as a deeply nested result.
 * @type {(stored: Payload) => {request?: unknown, result?: unknown} | null}
 */
function documentOf(stored) {
  if (stored.json !== undefined) return valueOf(stored);
  try {
    return parse(String(valueOf(stored)));
  } catch {
    return null;
  }
}
