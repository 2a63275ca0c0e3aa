/** @import { Problem } from './types.js' */
import { inspect } from 'node:util';

/**
 * Makes `instanceof` hold across the ES module and the CommonJS build, which one process may both load.
 * @type {(type: {prototype: object}, name: string) => void}
 */
function brand(type, name) {
  const mark = Symbol.for(`trivet.${name}`);
  Object.defineProperty(type.prototype, mark, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(/** @type {object} */ value) { return this === type ? mark in Object(value) : Object.prototype.isPrototypeOf.call(this.prototype, value); },
  });
}

/** A refusal by the cluster, or a failure to reach it. */
export class TrivetError extends Error {
  /**
   * @param {Problem} problem
   * @param {ErrorOptions} [options]
   */
  constructor(problem, options) {
    const doubt = problem.outcome === 'unknown' ? ' (the write may have been applied)' : '';
    super(`${problem.code}: ${problem.detail ?? problem.title}${doubt}`, options);
    this.name = 'TrivetError';
    /** The API's code, or `unavailable`, `timeout`, `aborted`, `closed` or `lock_lost`. */
    this.code = problem.code;
    /** `unknown` means that the write may have been applied, or may still be. */
    this.outcome = problem.outcome ?? 'not_applied';
    /** All fields of the API's error, such as `value` or `holder`. */
    this.problem = problem;
  }
}

/** Thrown by a job's handler, it makes the job a dead letter without further attempts. */
export class PermanentError extends Error {
  name = 'PermanentError';
}

brand(TrivetError, 'TrivetError');
brand(PermanentError, 'PermanentError');

export const closedError = () => new TrivetError({ code: 'closed', detail: 'the client is closed' });

/** @param {AbortSignal} signal */
export const abortedError = (signal) => new TrivetError({ code: 'aborted', detail: 'the call was aborted' }, { cause: signal.reason });

/** Describes anything that was thrown. @param {unknown} error */
export const describe = (error) => (error instanceof Error ? String(error) : inspect(error));

/** @type {(error: unknown, ...codes: string[]) => boolean} */
export const hasCode = (error, ...codes) => error instanceof TrivetError && codes.includes(error.code);

/** @type {(error: unknown) => undefined} */
export const orMissing = (error) => { if (!hasCode(error, 'key_not_found')) throw error; };
