/** @import { Api } from './api.js' */
/** @import { NumberText } from './encoding.js' */
/** @import { KeyRange } from './key-ranges.js' */
/** @import { ReadTurn } from './read-turn.js' */
/** @import { TxLimit } from './tx-limit.js' */
/** @import { Compare, Item, Op, OpResult, Query, RawItem, TxnResult } from './types.js' */
/**
 * @typedef {object} Read
 * @property {RawItem & OpResult} [raw] It is undefined if the key is missing.
 * @property {unknown} [texts] The document with strings for its numbers, if a double may change one of them.
 */
import { setImmediate } from 'node:timers/promises';
import { encodeTxn, encodeValue, hasInexactNumber, itemOf, parse, parseNumbersAsText, segment } from './encoding.js';
import { hasCode, orMissing, TrivetError } from './errors.js';
import { headerOf } from './headers.js';
import { changedBy, coveredBy, overlap, rangeOf, textOf, usedBy, writtenBy } from './key-ranges.js';
import { originalNumbers } from './numbers.js';
import { runWithin } from './outside-writes.js';
import { now, pause } from './time.js';
import { notAwaited, TxRead } from './tx-read.js';
import { replacesValue, replay } from './tx-replay.js';
import { fixedValues } from './where.js';

/** The limit on a transaction's comparisons, and on its operations. */
const maxOperations = 512;

/** @type {(code: string, detail: string) => TrivetError} */
const refusal = (code, detail) => new TrivetError({ code, status: code === 'too_large' ? 413 : 400, detail });

const tooLarge = () =>
  refusal('too_large', `a transaction may read at most ${maxOperations} keys or pages, and make as many writes`);

/** The reads and the buffered writes of one attempt of a transaction. */
export class TxState {
  /** @type {Map<string, Read>} */
  #keys = new Map();
  /** The check of each page, with the name of its query or listing. @type {[string, {unchanged: string}][]} */
  #pages = [];
  /** @type {Op[]} */
  #writes = [];
  /** For each of `#writes`, the `ops` as they were when it was made. @type {Op[][]} */
  #preceding = [];
  /** The indexes in `#writes` of each key's writes and requires. @type {Map<string, number[]>} */
  #steps = new Map();
  /** @type {Map<string, NumberText>} */
  #numbers = new Map();
  /** @type {Set<Promise<unknown>>} */
  #pending = new Set();
  /** The reads that the function must await. @type {TxRead<unknown>[]} */
  #given = [];
  /** The keys that the function has asked for, or that a query has returned. @type {Set<string>} */
  #seen = new Set();
  /** The ranges that the function has listed. @type {KeyRange[]} */
  #listed = [];
  #over = false;
  /** The error of a timeout or a signal that has ended the wait for the function. @type {TrivetError | undefined} */
  #abandoned;
  /** The raw operations of `tx.ops`. The function may change this array until it returns. @type {Op[]} */
  ops = [];
  /** The number of responses that were read. Only one is sure to show a state that has existed. */
  responses = 0;
  /** The number of queries and listings that the function has made, but has not begun to iterate. */
  unstarted = 0;
  /** Set if the function has returned before it could have waited for a read. That prevents only a commit. */
  returnedEarly = false;
  /** The first error of a read or a write. It prevents the commit. @type {unknown} */
  refused;
  /** Set if the cluster has failed a read or the call has ended, in which case validating the reads would fail too. */
  cutShort = false;
  /** This attempt and those that enclose it, for the code that its function starts. @type {TxState[]} */
  scope = [];
  /** The error of a write through the client after the function has returned. @type {TypeError | undefined} */
  lateWrite;

  /**
   * @param {Api} api
   * @param {ReadTurn} turn
   * @param {TxLimit} limit
   */
  constructor(api, turn, limit) {
    this.api = api;
    this.turn = turn;
    this.limit = limit;
  }

  limits() {
    return this.limit.ofRequest();
  }

  /**
   * Calls the function, and returns its result unless a call of the `tx` prevents the commit.
   * @type {<R>(body: () => Promise<R>) => Promise<R>}
   */
  async run(body) {
    let result;
    try {
      result = await this.limit.run(
        () => runWithin(this, body),
        (error) => {
          this.refused ??= error;
          this.#abandoned = error;
          this.cutShort = this.#over = true;
        },
      );
      if (this.unstarted > 0 || !this.#given.every((read) => read.subscribed)) this.refused ??= notAwaited();
      this.returnedEarly = !this.#given.every((read) => read.awaited);
    } finally {
      await this.#close();
    }
    if (this.refused) throw this.refused;
    return /** @type {never} */ (result);
  }

  /**
   * Fails, and prevents the commit, if the function has read what it is about to write through the client.
   * A helper may write after the function has returned, when the commit may have been sent. That only prevents a retry.
   * @param {KeyRange[]} ranges
   */
  refuseOutside(ranges) {
    if (this.scope.length === 0) return;
    const read = [...Array.from(this.#seen, rangeOf), ...this.#listed];
    for (const range of ranges) {
      const [start] = read.find((each) => overlap(each, range)) ?? [];
      if (start === undefined) continue;
      const key = JSON.stringify(textOf(start > range[0] ? start : range[0]));
      const error = new TypeError(
        `the function of a transaction has read ${key} through its tx, and must not write it through the client, which each retry would repeat: write it through the tx`,
      );
      if (this.#over) return void (this.lateWrite = error);
      this.refused ??= error;
      throw error;
    }
  }

  /** Notes that the commit depends on a key. @param {string} key */
  saw(key) {
    this.#seen.add(key);
  }

  /**
   * Runs a call of the `tx`. If it fails, the transaction does not commit, even if its function catches the error.
   * @type {<T>(call: () => T) => T}
   */
  guarded(call) {
    try {
      if (this.#abandoned) throw this.#abandoned;
      if (this.#over) throw new TypeError('a tx was used after its function had returned: await each of its calls');
      return call();
    } catch (error) {
      this.refused ??= error;
      throw error;
    }
  }

  /** Is `read` for a read that the function must await. @type {<T>(call: () => Promise<T>) => Promise<T>} */
  reading(call) {
    const read = TxRead.of(this.read(call));
    this.#given.push(read);
    return read;
  }

  /** Is `guarded` for a read. @type {<T>(call: () => Promise<T>) => Promise<T>} */
  async read(call) {
    const result = this.guarded(call);
    this.#pending.add(result);
    this.limit.charge(false);
    try {
      return await result;
    } catch (error) {
      this.refused ??= error;
      this.cutShort ||= error instanceof TrivetError && (error.problem.status ?? 500) >= 500;
      throw error;
    } finally {
      this.#pending.delete(result);
      this.limit.charge(this.#pending.size === 0 && !this.#over);
    }
  }

  /** Returns the items of keys, as the earlier writes have left them. @type {<T>(keys: readonly string[]) => Promise<(Item<T> | undefined)[]>} */
  async getMany(keys) {
    const steps = keys.map((key) => this.#replayable(key));
    const needed = keys.filter((_, i) => !steps[i]?.some(replacesValue));
    for (const key of needed) this.saw(key);
    const unread = needed.filter((key) => !this.#keys.has(key));
    for (const key of unread) if (this.turn.isDue(key, key)) await this.turn.take(key, key);
    await this.load(unread);
    return keys.map((key, i) => {
      const { raw, texts } = replay(key, this.#keys.get(key), steps[i] ?? []);
      if (!raw) return undefined;
      // The function may change the value in place, and then read the key again.
      const item = /** @type {Item<never>} */ (itemOf({ ...raw, json: copy(raw.json) }));
      if (texts !== undefined) this.#numbers.set(key, originalNumbers(item.value, texts));
      return raw.remaining_ms === undefined ? item : { ...item, remaining: raw.remaining_ms };
    });
  }

  /** Returns the steps of a key, unless one of the `ops` may write it. @param {string} key */
  #replayable(key) {
    if (this.#inOps(checkKey(key), writtenBy)) {
      const detail = `cannot read ${JSON.stringify(key)}: the result of its write in tx.ops is not known until the commit`;
      throw refusal('bad_request', detail);
    }
    return this.#stepsOf(key);
  }

  /** @param {string} key */
  #stepsOf(key) {
    return this.#steps.get(key)?.map((at) => /** @type {Op} */ (this.#writes[at])) ?? [];
  }

  /** Returns the last write that a call of the `tx` has buffered for a key. @param {string} key */
  buffered(key) {
    return this.#stepsOf(key).findLast(({ op }) => op !== 'require');
  }

  /** @type {(key: string, rangesOf: (op: Op) => KeyRange[]) => boolean} */
  #inOps(key, rangesOf) {
    return this.ops.flatMap(rangesOf).some((range) => overlap(range, rangeOf(key)));
  }

  /** Reports whether an operation may write the key. @param {string} key */
  writes(key) {
    return this.buffered(key) !== undefined || this.#inOps(key, writtenBy);
  }

  /** Is `writes` without touches. @param {string} key */
  changes(key) {
    return this.buffered(key) !== undefined || this.#inOps(key, changedBy);
  }

  /** Reports whether an operation may write to what a read has covered. @param {string} name */
  writesTo(name) {
    const checks = this.#pages.flatMap(([own, check]) => (own === name ? [coveredBy(check.unchanged)] : []));
    if (checks.length === 0) return this.writes(name);
    return this.#ranges().some((range) => checks.some((covered) => overlap(range, covered)));
  }

  #ranges() {
    return [...this.#writes, ...this.ops].flatMap(writtenBy);
  }

  /** Reads the keys that were not read yet. The commit requires that they stay as they are. @param {readonly string[]} keys */
  async load(keys) {
    const unread = [...new Set(keys)].filter((key) => !this.#keys.has(key));
    if (unread.length === 0) return;
    if (this.#keys.size + this.#pages.length + unread.length > maxOperations) throw tooLarge();
    const began = now();
    const wait = Math.min(this.api.turns.yields.before(unread), (this.limit.deadline - began) / 4);
    // A transaction that has lost has waited already, and a pause would expose earlier reads to conflicts.
    if (wait > 0 && this.limit.conflicts === 0 && this.responses === 0) {
      await pause(wait, this.limit.signal);
      this.turn.waited += now() - began;
    }
    const reads = await this.fetch(unread);
    // If concurrent gets have read the same key, the first one counts.
    for (const [i, key] of unread.entries()) if (!this.#keys.has(key)) this.#keys.set(key, reads[i] ?? {});
  }

  /** Reads keys in a request of their own, because a batch would lose the text of numbers. @type {(keys: string[]) => Promise<Read[]>} */
  async fetch(keys) {
    const options = { ...this.limits(), query: { values: 'json' }, repeatable: true };
    if (keys.length === 1) {
      const found = await this.api.send('GET', `/v1/kv/${segment(keys[0] ?? '')}`, options).catch(orMissing);
      const remaining = headerOf(found?.response, 'trivet-remaining');
      const read = found ? readOf(found.body.toString()) : {};
      if (read.raw && remaining !== undefined) read.raw.remaining_ms = Number(remaining);
      this.responses++;
      return [read];
    }
    let text;
    try {
      const body = { then: keys.map((key) => ({ op: 'get', key })) };
      text = (await this.api.send('POST', '/v1/txn', { ...options, body })).body.toString();
    } catch (error) {
      if (!hasCode(error, 'too_large')) throw error;
      const half = keys.length >> 1;
      return [...(await this.fetch(keys.slice(0, half))), ...(await this.fetch(keys.slice(half)))];
    }
    this.responses++;
    const texts = hasInexactNumber(text) ? /** @type {TxnResult} */ (parseNumbersAsText(text)).results : [];
    return /** @type {{results: (RawItem & OpResult)[]}} */ (parse(text)).results.map((raw, i) =>
      raw.status === 404 ? {} : { raw, texts: texts[i]?.json },
    );
  }

  /** Returns what the cluster had for a key that was loaded. @param {string} key */
  stored(key) {
    return this.#keys.get(key)?.raw;
  }

  /**
   * Begins a query or a listing, and returns the function that takes the check of each of its pages. Its results do
   * not reflect the writes of this transaction, so it is refused if it covers one that was made before it began.
   * @type {(kind: 'list' | 'query', subject: string, query: Query) => Promise<(check: string) => void>}
   */
  async beginPages(kind, subject, query) {
    const earlier = this.#ranges();
    const name = `\0${subject}\0${fixedValues(query)}`;
    const read = String(Object.entries({ ...query, timeout: 0, signal: 0 }));
    if (this.turn.isDue(name, read)) await this.turn.take(name, read);
    return (unchanged) => {
      const covered = coveredBy(unchanged);
      if (this.#keys.size + this.#pages.length >= maxOperations) throw tooLarge();
      if (earlier.some((range) => overlap(range, covered))) {
        const start = JSON.stringify(textOf(covered[0]));
        const detail = `a query or list would not see the earlier writes of this tx to keys from ${start}: make it before those writes`;
        throw refusal('bad_request', detail);
      }
      this.#pages.push([name, { unchanged }]);
      if (kind === 'list') this.#listed.push(covered); // that of a query includes documents that do not match
      this.responses++;
    };
  }

  /** Returns a value in base64. The numbers that were read from its key keep their text. @type {(value: unknown, key?: string) => string} */
  encode(value, key = '') {
    if (value === undefined) throw new TypeError('the value is undefined');
    return Buffer.from(encodeValue(value, this.#numbers.get(key))).toString('base64');
  }

  /**
   * Buffers an operation. A put or a delete replaces the step of its key just before it, if that is one too, because
   * below feature level 14 a transaction may write a key only once.
   * @param {Op} op
   */
  write(op) {
    if (!('key' in op)) return void this.#append(op);
    const steps = this.#steps.get(checkKey(op.key)) ?? [];
    const at = steps.at(-1) ?? -1;
    const earlier = this.#writes[at];
    if (!earlier || !isUnconditional(earlier) || !isUnconditional(op) || this.#inOps(op.key, usedBy)) {
      return void this.#steps.set(op.key, [...steps, this.#append(op)]);
    }
    if (earlier.op === 'put' && op.op === 'put' && op.keep_lease) {
      // The TTL to keep is that of the earlier put.
      const { ttl, ttl_pauses, expires_at, keep_lease } = earlier;
      op = { ...op, ttl, ttl_pauses, expires_at, keep_lease };
    }
    this.#writes[at] = op;
  }

  /** Returns the operation's index in `#writes`. @param {Op} op */
  #append(op) {
    if (this.#writes.length === maxOperations) throw tooLarge();
    this.#preceding.push([...this.ops]);
    return this.#writes.push(op) - 1;
  }

  /**
   * Ends the function's use of the `tx`. A read that is still in flight may hold a turn, or be followed by a write that
   * comes too late, which must prevent the commit of the others.
   */
  async #close() {
    this.#over = true;
    Object.freeze(this.ops); // an operation that is added later would be lost, so adding it fails
    if (this.#pending.size === 0) return;
    await Promise.allSettled(this.#pending);
    await setImmediate();
  }

  /** Returns the `ops` in their order, with each write after those that were there when it was made. @returns {Op[]} */
  operations() {
    const all = this.ops.map(encodeTxn);
    let next = 0;
    for (const [i, op] of this.#writes.entries()) {
      next = Math.max(next, endOf(this.#preceding[i] ?? [], this.ops));
      all.splice(i + next, 0, op);
    }
    return all;
  }

  /** Returns the keys that were both read and written, with the revisions that were read. @returns {[string, number][]} */
  replaced() {
    const keys = [...this.#steps.keys()].filter((key) => this.#keys.has(key) && this.buffered(key));
    return keys.map((key) => [key, this.stored(key)?.mod_revision ?? 0]);
  }

  /** Returns a comparison for each read, with its key or the name of its query or listing. @returns {[string, Compare][]} */
  reads() {
    /** @type {(entry: [string, Read]) => [string, Compare]} */
    const compare = ([key, { raw }]) => [
      key,
      { key, target: 'mod_revision', op: '==', number: raw?.mod_revision ?? 0 },
    ];
    return [...Array.from(this.#keys, compare), ...this.#pages];
  }
}

/** Reports whether a step is a put or a delete that no value of its key can fail. @param {Op} op */
const isUnconditional = (op) => replacesValue(op) && !('if_none_match' in op);

/**
 * Returns the index in `ops` after the last of the `earlier` ones. The function may have added, moved or removed
 * operations since, and the same object may occur more than once.
 * @type {(earlier: Op[], ops: Op[]) => number}
 */
function endOf(earlier, ops) {
  const left = [...earlier];
  let end = 0;
  for (let i = 0; i < ops.length && left.length > 0; i++) {
    const at = left.indexOf(/** @type {Op} */ (ops[i]));
    if (at < 0) continue;
    left.splice(at, 1);
    end = i + 1;
  }
  return end;
}

/** @param {string} key */
function checkKey(key) {
  if (typeof key !== 'string') throw new TypeError(`a key must be a string, not ${typeof key}`);
  if (key === '') throw refusal('bad_key', 'the key is empty');
  return key;
}

/** Copies parsed JSON. Under Jest, `structuredClone` would return objects of another context. @type {(value: unknown) => unknown} */
function copy(value) {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(copy);
  // Spreading copies a whole object at once, and keeps a field named __proto__ as an ordinary one.
  const fields = /** @type {Record<string, unknown>} */ ({ ...value });
  for (const name of Object.keys(fields)) if (typeof fields[name] === 'object') fields[name] = copy(fields[name]);
  return fields;
}

/** @type {(text: string) => Read} */
const readOf = (text) => ({
  raw: parse(text),
  texts: hasInexactNumber(text) ? /** @type {RawItem} */ (parseNumbersAsText(text)).json : undefined,
});
