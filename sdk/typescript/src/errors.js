/** @import { Problem } from './types.js' */
import { inspect } from 'node:util';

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
    /** The API's code, or `unavailable`, `aborted`, `closed` or `lock_lost`. */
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

/** Describes anything that was thrown. @param {unknown} error */
export const describe = (error) => (error instanceof Error ? String(error) : inspect(error));

/** @type {(error: unknown, ...codes: string[]) => boolean} */
export const hasCode = (error, ...codes) => error instanceof TrivetError && codes.includes(error.code);
