/** @import { Api } from './api.js' */
/** @import { Attempt } from './member.js' */
/** @import { Item, Problem, RawItem, Update, WatchOptions } from './types.js' */
/** @typedef {RawItem & {type: 'put' | 'delete', reason: 'delete' | 'expired' | 'evicted'}} RawEvent */
/** @typedef {{type: string, revision: number, items: RawItem[], events: RawEvent[], problem: Problem}} Frame */
import { itemOf, keyOf, parse } from './encoding.js';
import { hasCode, TrivetError } from './errors.js';
import { headerOf } from './headers.js';
import { firstOf, now, pause, tick } from './time.js';

/** Members send progress every 3 s, and the API promises it every 10 s. */
const silence = 10_000;

/**
 * A generator handles `return` only at its next `yield`, which a quiet watch never reaches, so this one is stopped first.
 * @type {<T>(api: Api, options: WatchOptions) => AsyncGenerator<Update<T>, void, undefined>}
 */
export function watch(api, options) {
  const stop = new AbortController();
  /** @type {AsyncGenerator<Update<never>, void, undefined>} */
  const updates = follow(api, { ...options, signal: firstOf(stop.signal, options.signal) });
  const end = updates.return.bind(updates);
  updates.return = (/** @type {void} */ value) => { stop.abort(); return end(value); };
  return updates;
}

/**
 * @template T
 * @param {Api} api
 * @param {WatchOptions} options
 * @returns {AsyncGenerator<Update<T>, void, undefined>}
 */
async function* follow(api, { key, prefix, after, signal, onError = (error) => console.error(`trivet: watch ${key ?? prefix}: ${error}`) }) {
  if ((key === undefined) === (prefix === undefined)) throw new TypeError('a watch needs either a key or a prefix');
  let position = after;
  do {
    /** @type {Item<T>[]} */
    const items = [];
    const query = { key, prefix, values: 'json', ...(position === undefined ? { initial: true } : { from_revision: position + 1 }) };
    try {
      const attempt = await api.send('GET', '/v1/watch', { query, signal, stream: true, unused: ({ response }) => response?.destroy() });
      for await (const line of lines(api, attempt, signal)) {
        const frame = /** @type {Frame} */ (parse(line)), { type, revision } = frame;
        if (signal?.aborted) return;
        if (type === 'error') {
          // The next request shows whether any other error lasts.
          if (frame.problem.code === 'compacted') throw new TrivetError(frame.problem);
          break;
        }
        if (type === 'synced' || type === 'change') api.transport.config.timeline.saw(headerOf(attempt.response, 'trivet-cluster'), revision);
        if (type === 'items') for (const raw of frame.items) items.push(itemOf(raw));
        if (type === 'synced' && position === undefined) yield { type: 'snapshot', revision, items };
        if (type === 'change') {
          yield { type, revision, events: frame.events.map((raw) => (raw.type === 'put' ? { type: 'put', ...itemOf(raw) } : { type: 'delete', ...keyOf(raw), reason: raw.reason })) };
        }
        if (type === 'synced' || type === 'change' || (type === 'progress' && position !== undefined)) position = Math.max(position ?? 0, revision);
      }
    } catch (error) {
      if (after === undefined && hasCode(error, 'compacted', 'future_revision')) position = undefined;
      else if (hasCode(error, 'unavailable')) onError(error);
      else if (!hasCode(error, 'aborted', 'closed')) throw error;
    }
  } while (!api.transport.closed && await pause(tick * (0.5 + Math.random()), signal));
}

/**
 * Yields the complete lines of a response until it breaks, falls silent, or its member should be left.
 * @param {Api} api
 * @param {Attempt} attempt
 * @param {AbortSignal} [signal]
 */
async function* lines({ transport }, attempt, signal) {
  const { response } = attempt;
  if (!response) return;
  let rest = '', heard = now(); // heard is Infinity while the consumer is busy
  const end = () => void response.destroy();
  const unsupervise = transport.supervise(() => {
    if (!response.destroyed && now() - heard < silence && !transport.misplaced(attempt) && !transport.closed) return;
    end();
    unsupervise(); // the consumer may never ask for the next line
  });
  signal?.addEventListener('abort', end);
  if (signal?.aborted) end();
  try {
    for await (const text of response.setEncoding('utf8')) {
      const parts = /** @type {string} */ (text).split('\n');
      parts[0] = rest + parts[0];
      [rest, heard] = [parts.pop() ?? '', Infinity];
      yield* parts.filter(Boolean);
      heard = now();
    }
  } catch {
    // The watch resumes.
  } finally {
    signal?.removeEventListener('abort', end);
    unsupervise();
    end();
  }
}
