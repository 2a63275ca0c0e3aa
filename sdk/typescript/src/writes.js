// The fields of the writes that both a client and a transaction offer, so that their options mean the same in both.
/** @import * as t from './types.js' */
import { checkExpiry, checkPatch, checkTypes, invalid } from './arguments.js';
import { requireValues } from './conditions.js';
import { milliseconds } from './duration.js';
import { duration, parse, stringify } from './encoding.js';
import { TrivetError } from './errors.js';
import { refuseUnknown } from './options.js';

export const putOptions = ['ttl', 'ttlPauses', 'expiresAt', 'keepTtl', 'evictable'];
export const addOptions = ['min', 'max', 'ttl', 'field'];
export const enqueueOptions = ['delay', 'runAt', 'group', 'unique', 'replace'];

/** Returns a TTL as the API expects it. @type {(ttl: t.Duration | undefined, option?: string) => string | undefined} */
export function ttlOf(ttl, option = 'ttl') {
  // An update sends its TTL only if its key is missing, so the member cannot check this.
  if ((milliseconds(option, ttl) ?? 1) <= 0) {
    throw new TrivetError({ code: 'bad_request', status: 400, detail: `${option} must be positive, not ${ttl}` });
  }
  return duration(ttl, option);
}

/** @param {t.TxPutOptions} options */
export function putFields(options) {
  checkExpiry(options);
  return {
    ttl: ttlOf(options.ttl),
    ttl_pauses: options.ttlPauses || undefined,
    expires_at: options.expiresAt?.toJSON(),
    keep_lease: options.keepTtl || undefined,
    evictable: options.evictable || undefined,
  };
}

/** @param {t.TxEnqueueOptions} options */
export const enqueueFields = (options) => ({
  delay: duration(milliseconds('delay', options.delay) || undefined, 'delay'),
  run_at: options.runAt?.toJSON(),
  group: options.group ?? undefined,
  unique: options.unique,
  replace: options.replace || undefined,
});

/** Returns a copy of a merge patch, because the caller may change it before it is sent. @type {(patch: object) => object} */
export function copyPatch(patch) {
  checkPatch(patch);
  const text = stringify(patch);
  if (!text.startsWith('{')) throw invalid('the patch', 'a JSON object', patch);
  return parse(text);
}

/** @type {(key: string, delta: t.Integer, options: t.TxAddOptions) => t.Op} */
export function addOperation(key, delta, options) {
  const { field, min, max } = options;
  const ttl = ttlOf(options.ttl);
  if (delta === undefined || delta === null) throw new TypeError(`the delta is ${delta}`);
  checkTypes({ delta });
  if (!('field' in options)) return { op: 'add', key, delta, min, max, ttl };
  if (typeof field !== 'string') throw new TypeError(`field must be a JSON pointer such as '/stock', not ${field}`);
  if (ttl) throw new TypeError('an add to a field takes no ttl, because the document keeps its own');
  return { op: 'patch', key, add: [{ field, delta, min, max }] };
}

/** @type {(queue: string, job: t.JobName) => t.Op} */
export function cancelOperation(queue, job) {
  refuseUnknown('the job', job, 'id', 'unique');
  requireValues(job);
  if (Object.keys(job).length !== 1 || typeof (job.id ?? job.unique) !== 'string') {
    throw new TypeError('name the job by a string, as either { id } or { unique }');
  }
  return /** @type {t.Op} */ ({ op: 'delete_job', queue, ...job });
}
