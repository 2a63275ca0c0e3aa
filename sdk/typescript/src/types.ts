/// <reference lib="esnext.disposable" preserve="true" />
// The package's types. The durations in results are milliseconds.
import type { TrivetError } from './errors.js';

export * from './index.js';

/** An integer is a bigint if a number would round it. */
export type Integer = number | bigint;

type DurationPart = `${number}${'ms' | 's' | 'm' | 'h' | 'd' | 'w' | 'y'}`;
/** Matches a type of Temporal, without requiring that the project's `lib` declares it. */
interface TemporalValue<Name extends string> { readonly [Symbol.toStringTag]: `Temporal.${Name}`; toJSON(): string }
/** A `Date` or a `Temporal.Instant`. */
export type Time = Date | TemporalValue<'Instant'>;
/** A string such as `'15m'` or `'1h30m'`, a number of milliseconds, or a `Temporal.Duration` without years and months. */
export type Duration = number | TemporalValue<'Duration'> | DurationPart | `${DurationPart}${DurationPart}` | `${number}h${number}m${number}s`;

/** Settings that are left out come from the environment variables of the CLI. */
export interface Options {
  /** Member URLs, in any order. */
  endpoints?: string | string[];
  /** A directory with `ca.crt`, `token` and `endpoints`. */
  certs?: string;
  /** The path of the CA bundle. */
  ca?: string;
  token?: string;
  /** The path of a token, which is reloaded when it changes. */
  tokenFile?: string;
  /** The paths of a client certificate and its key. */
  clientCert?: string;
  clientKey?: string;
  /** The time limit of a call, including retries. The default is 10 seconds. */
  timeout?: Duration;
  /** Runs after each call, in the caller's async context. An update, a lock or a worker makes several calls. Watches are not reported. */
  onCall?: (call: CallInfo) => void;
  /** Returns the W3C `traceparent` header for a call, if any. It runs in the caller's async context. */
  traceparent?: () => string | null | undefined;
}
export interface CallInfo {
  /** Such as `get`, `txn` or `POST /v1/locks`. It never contains a key. */
  op: string;
  /** The name of the index that the call queries or manages, if any. */
  index?: string;
  start: Date;
  /** Includes queueing and retries. */
  duration: number;
  /** The attempts that were retried or left unanswered. */
  failedAttempts: number;
  /** The number of documents that the member has read for a query or a listing with `where`. Each request is reported on its own. */
  examined?: number;
  /** A missing key is no error. The message may contain the key. */
  error?: TrivetError;
}

export interface CallOptions { timeout?: Duration; signal?: AbortSignal }
export interface ReadOptions extends CallOptions {
  /**
   * Lets the nearest member respond alone. The read may then miss the writes that other clients made within this time,
   * but it sees everything that this client has read, written or watched.
   */
  maxStaleness?: Duration;
}
export interface WriteOptions extends CallOptions {
  /**
   * Applies the write only while this lock is held. A string is the value of a pool's `Trivet-Owner` header, and
   * applies the write only while that ownership lasts.
   */
  guard?: Pick<Lock, 'name' | 'token'> | string;
}
export interface IdempotentOptions extends WriteOptions {
  /**
   * For 10 minutes, the same write with this key returns the first result, in any process whose token has the same name.
   * Another write with it fails with `idempotency_key_reused`. An empty string is no key.
   */
  idempotencyKey?: string | null;
}
export interface ConditionOptions extends IdempotentOptions {
  /** Applies the write only if the key has this `modRevision`. For a put, 0 means that it must not exist. */
  ifRevision?: number;
}
export interface PutOptions extends ConditionOptions, TxPutOptions {}
export interface TxPutOptions {
  ttl?: Duration;
  /** Stops the TTL during an outage and in a backup, as a heartbeat needs. Otherwise it runs in real time. */
  ttlPauses?: boolean;
  expiresAt?: Time;
  keepTtl?: boolean;
  /** Makes the key a cache entry, which the cluster deletes when it needs the space. */
  evictable?: boolean;
}
export interface UpdateOptions extends WriteOptions {
  /** The TTL of a key that the update creates. An existing key keeps its own, unless the function calls `tx.put`. */
  ttlIfNew?: Duration;
  /** Applies to `ttlIfNew`, as for a put. */
  ttlPauses?: boolean;
}
export interface TransactionOptions extends WriteOptions {
  /**
   * Records the function's result together with its writes, and returns it as decoded from its JSON. While the record
   * exists, any client returns that result without calling the function.
   */
  once?: Once;
}
/**
 * The reads and writes of a transaction. Its calls work like the client's, but its writes are buffered until the commit,
 * and so return nothing. If a call fails, the transaction does not commit, even if its function catches the error.
 *
 * The writes of a key apply in the order of their calls, and change it once. A list or a query does not see them, so it is
 * refused after a write to a key that it covers. It is also refused if its `where` has a filter.
 */
export interface Tx {
  /**
   * Sees the earlier writes, except those in `ops`, after which it is refused. A written item has 0 as its version and
   * revisions. After a `patch` or an `add`, it reads the key, so the commit depends on that.
   */
  get<T = unknown>(key: string): Promise<Item<T> | undefined>;
  getMany<T = unknown>(keys: readonly string[]): Promise<(Item<T> | undefined)[]>;
  list<T = unknown>(prefix: string, options?: Omit<ListOptions, 'maxStaleness'>): AsyncGenerator<Item<T>, void, undefined>;
  query<T = unknown>(index: string, query?: Omit<Query, 'maxStaleness'>): AsyncGenerator<Item<T>, void, undefined>;
  queryPage<T = unknown>(index: string, query?: Omit<PageQuery, 'maxStaleness'>): Promise<Page<T>>;
  /** The numbers that `get` has read from the key keep their digits. */
  put(key: string, value: unknown, options?: TxPutOptions): void;
  /** Is a `put` that fails the transaction with `key_exists` if the key exists at the commit. It reads nothing, and never conflicts. */
  insert(key: string, value: unknown, options?: TxPutOptions): void;
  /** Fails the transaction with `key_not_found` unless the key exists at the commit. It reads nothing, and never conflicts. */
  require(key: string): void;
  delete(key: string): void;
  patch(key: string, patch: object): void;
  /** If the sum is out of bounds, the transaction fails with `out_of_bounds`. */
  add(key: string, delta?: Integer, options?: TxAddOptions): void;
  enqueue(queue: string, value: unknown, options?: TxEnqueueOptions): void;
  cancelJob(queue: string, job: JobName): void;
  /**
   * Push any other operation of the API here, such as the deletion of a prefix. These apply in the array's order, and each
   * call of the `tx` applies after those that were in the array when it was made.
   */
  readonly ops: Op[];
}
/** Identifies a request that applies once. Its record is the key `prefix + key`. */
export interface Once {
  /** It must not be empty. */
  prefix: string;
  /** The caller's idempotency key. If it is absent or empty, nothing is recorded. */
  key?: string | null;
  /** Describes the request, such as its method, path and body. Another request with the same key is refused. */
  request?: string | Uint8Array | null;
  /** How long the record is kept, not counting outages. The default is 10 minutes. */
  ttl?: Duration;
}
export interface OnceOutcome<T = unknown, R = unknown> {
  /** The new value of each key, in order. A missing key may stay `undefined`. */
  values: (T | undefined)[];
  /** An absent result is recorded and returned as null. */
  result?: R;
  /** Further operations of the transaction. To delete one of the keys, leave its value unchanged. */
  ops?: Op[];
}
export type OnceChange<T = unknown, R = unknown> =
  (values: (T | undefined)[], tx: Tx) => OnceOutcome<T, R> | Promise<OnceOutcome<T, R>>;
export interface AddOptions extends IdempotentOptions, TxAddOptions {}
export interface TxAddOptions {
  min?: Integer;
  max?: Integer;
  ttl?: Duration;
  /** A JSON pointer, such as `'/stock'`, to the field of an existing document that holds the counter. */
  field?: string;
}
/** A field's JSON pointer, an operator and its operand. A field that is missing or null meets only `is_null`. */
export type Condition =
  | readonly [field: string, op: '==' | '!=' | '<' | '<=' | '>' | '>=' | 'contains', operand: Scalar]
  | readonly [field: string, op: 'in', operands: readonly Scalar[]]
  | readonly [field: string, op: 'prefix', operand: string]
  | readonly [field: string, op: 'is_null' | 'is_not_null'];
export type Operator = Condition[1];
/** Up to 12 conditions, which must all hold. A `Time` is compared as an instant, and a string as text unless the index says otherwise. */
export type Where = readonly Condition[];
export interface BulkOptions extends CallOptions {
  /** Omit it to change every key under the prefix. It must not be empty or undefined. */
  where?: Where;
}
export interface CountOptions extends ReadOptions { where?: Where }
export interface ListOptions extends ReadOptions { where?: Where; after?: string; reverse?: boolean; limit?: number; revision?: number }
export type JobName = { id: string; unique?: never } | { unique: string; id?: never };
export interface EnqueueOptions extends IdempotentOptions, TxEnqueueOptions {}
export interface TxEnqueueOptions {
  delay?: Duration;
  runAt?: Time;
  group?: string;
  unique?: string;
  /** Replaces the job with this `unique` key, instead of merging with it. If that job is running, it is not retried. */
  replace?: boolean;
}
export interface RequestOptions extends WriteOptions {
  query?: Record<string, string | Integer | boolean | undefined>;
  headers?: Record<string, string>;
  /** A JSON document, or a Uint8Array that is sent as it is. */
  body?: unknown;
  /** How long the request asks the member to wait. It is added to the timeout. */
  wait?: Duration;
  /** Sends the request without an identity, because repeating it is harmless. It is implied for GET, HEAD and a queue's `receive`. */
  repeatable?: boolean;
}

export interface Item<T = unknown> {
  key: string;
  /** Set if the key is not UTF-8, in which case `key` is approximate. */
  key64?: string;
  /** The parsed document, or a Uint8Array if the value is not JSON. */
  value: T;
  version: number;
  createRevision: number;
  modRevision: number;
  /** The time until the key expires. Only `get`, `getMany` and `touch` set it. */
  remaining?: number;
  /** Set if the cluster may evict the key. */
  evictable?: boolean;
}
export interface Written { revision: number; version: number }
export interface Counter<N extends Integer = Integer> { value: N; revision: number; remaining?: number }
export interface Enqueued { id: string; revision: number; merged?: boolean; replaced?: boolean }

export type Scalar = string | Integer | boolean | Time;
export interface IndexSpec {
  prefix: string;
  unique?: boolean;
  /** If false, the index skips the documents that it cannot index, instead of rejecting them. A new index is strict by default. */
  strict?: boolean;
  fields: { field: string; type: 'text' | 'decimal' | 'boolean' | 'time'; fold?: 'ascii'; default?: Scalar; each?: boolean }[];
}
export interface Query extends ReadOptions {
  where?: Where;
  /** This and the next six options select by the position of the index's fields, and cannot be combined with `where`. */
  equal?: Scalar[];
  in?: Scalar[];
  start?: Scalar;
  startAfter?: Scalar;
  end?: Scalar;
  endAt?: Scalar;
  prefix?: string;
  reverse?: boolean;
  limit?: number;
  /** The `next` of the previous page. */
  after?: string;
  offset?: number;
}
export interface PageQuery extends Query { count?: boolean }
export interface Page<T = unknown> { items: Item<T>[]; revision: number; next?: string; count?: number; examined?: number }

// Transactions and problems are the API's JSON. A condition or a bound of a write must have a value. Any other field
// that is null counts as absent, except that `json: null` is the JSON value null where a value or an operand is needed.
export interface Payload { json?: unknown; value?: string; value64?: string }
export interface RawItem extends Payload {
  key?: string; key64?: string; version: number; create_revision: number; mod_revision: number; evictable?: boolean;
}
/** The API's JSON may have been built elsewhere, so its durations can be any string. */
type RawDuration = Duration | string;
type Key = { key: string } | { key64: string };
type Range = { prefix: string } | { start: string; end?: string };
export interface RawCondition { field: string; op: Operator; json?: unknown; target?: 'field' | 'time' }
export type Compare = { unchanged: string } | (Key & { where: RawCondition[] }) | (Key | { prefix: string }) & Payload & {
  target: 'value' | 'version' | 'create_revision' | 'mod_revision' | 'lease' | 'field' | 'time';
  op: Operator;
  number?: number;
  field?: string;
};
export type Op =
  | ({ op: 'get' | 'require' } & Key)
  | ({ op: 'put'; if_none_match?: boolean; ttl?: RawDuration; ttl_pauses?: boolean; expires_at?: Time | string; lease?: number; keep_lease?: boolean; keep_value?: boolean; evictable?: boolean; prev?: boolean } & Key & Payload)
  | ({ op: 'delete'; prev?: boolean } & (Key | { prefix: string } | { start: string; end: string } | { all: true; start?: string; end?: string }))
  | ({ op: 'add'; delta: Integer; min?: Integer; max?: Integer; ttl?: RawDuration } & Key)
  | ({ op: 'touch'; ttl?: RawDuration } & Key)
  | ({ op: 'patch'; json?: object; add?: { field: string; delta: Integer; min?: Integer; max?: Integer }[] } & Key)
  | ({ op: 'enqueue'; queue: string; delay?: RawDuration; run_at?: Time | string; group?: string; unique?: string; replace?: boolean } & Payload)
  | { op: 'ack' | 'extend'; queue: string; id: string; receipt: string }
  | { op: 'nack'; queue: string; id: string; receipt: string; delay?: RawDuration; error?: string; dead?: boolean; refund?: boolean }
  | { op: 'retry' | 'delete_job'; queue: string; id: string }
  | { op: 'delete_job'; queue: string; unique: string }
  | ({ op: 'range'; limit?: number; all?: boolean; keys_only?: boolean; count_only?: boolean; sort?: string; order?: 'asc' | 'desc'; revision?: number } & Range)
  | ({ op: 'txn' } & Txn);
export interface Txn { if?: Compare[]; then?: Op[]; else?: Op[] }
export interface OpResult extends Partial<Omit<RawItem, 'value'>> {
  status: number; remaining_ms?: number; value?: string | Integer; created?: boolean; sums?: Integer[]; id?: string; merged?: boolean; replaced?: boolean;
  /** The number of keys, or for `delete_job` whether there was a job to delete. */
  deleted?: number | boolean; running?: boolean;
  item?: RawItem; items?: RawItem[]; prev?: RawItem | RawItem[]; count?: number; more?: boolean; succeeded?: boolean; results?: OpResult[];
}
export interface TxnResult { succeeded: boolean; revision: number; results: OpResult[] }
export interface Problem {
  code: string; subcode?: string; status?: number; title?: string; detail?: string; outcome?: 'not_applied' | 'unknown'; retryable?: boolean;
  /** The part of a transaction that has failed, such as `then[1]`. */
  operation?: string;
  [field: string]: unknown;
}

export type WatchOptions = ({ prefix: string; key?: never } | { key: string; prefix?: never }) & {
  /** Starts with the changes after this revision, instead of a snapshot. */
  after?: number;
  /** Ends the iteration. */
  signal?: AbortSignal;
  /** Called while no member can be reached. The default prints the error. */
  onError?: (error: unknown) => void;
};
export type WatchEvent<T = unknown> = ({ type: 'put' } & Item<T>) | { type: 'delete'; key: string; key64?: string; reason: 'delete' | 'expired' | 'evicted' };
export type Update<T = unknown> =
  | { type: 'snapshot'; revision: number; items: Item<T>[] }
  | { type: 'change'; revision: number; events: WatchEvent<T>[] };

export interface LockOptions extends CallOptions {
  /** The default is 10 seconds. */
  ttl?: Duration;
  /** How long to wait for the lock, which may be Infinity. The default is 0. */
  wait?: Duration;
  owner?: string;
}
/** With `await using`, it is released at the end of the scope. */
export interface Lock extends AsyncDisposable {
  readonly name: string;
  /** The fencing token, which is greater than that of every earlier holder. */
  readonly token: number;
  /** Aborted when the lock is released, or may be lost. */
  readonly signal: AbortSignal;
  /** Rejects only with `lock_lost`, if the lock was lost before this call. A lock that cannot be released expires. */
  release(): Promise<void>;
}

export interface Job<T = unknown> {
  readonly id: string;
  readonly value: T;
  /** Counts from 1. */
  readonly attempt: number;
  readonly group?: string;
  /** Aborted at the job's timeout, at the end of the shutdown's grace period, or when the job is lost. From then on, only `done` acknowledges the job. */
  readonly signal: AbortSignal;
  /**
   * Runs a function as `transaction` does, and acknowledges the job in its commit, so that its writes apply at most once
   * per job. It outlasts outages.
   */
  done<R>(body: (tx: Tx) => R | Promise<R>): Promise<R>;
  /** Acknowledges the job together with operations of the API. */
  done(ops?: Op[]): Promise<TxnResult>;
}
export interface EveryOptions {
  /** Ends this instance's part in the schedule. */
  signal?: AbortSignal;
  /** Receives failures of the cluster. The default prints them. */
  onError?: (error: unknown) => void;
}
export interface WorkOptions {
  /** Starts the shutdown. */
  signal?: AbortSignal;
  concurrency?: number;
  /** 0 is unlimited. */
  maxAttempts?: number;
  visibility?: Duration;
  jobTimeout?: Duration;
  grace?: Duration;
  backoff?: Duration;
  maxBackoff?: Duration;
  /** Runs the queue's jobs one at a time and in order, across all workers. */
  ordered?: boolean;
  /** Receives failures of jobs and of the cluster. The default prints them. */
  onError?: (error: unknown, job?: Job) => void;
}
