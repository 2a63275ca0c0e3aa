import { describe } from './errors.js';

/**
 * Returns the promise, and turns its rejection into a warning. The frameworks do not await every call of a store, and
 * an unhandled rejection would end the process. A caller that does await the promise still gets the error.
 * @type {<T>(message: string, promise: Promise<T>) => Promise<T>}
 */
export function warnOnFailure(message, promise) {
  promise.catch((error) => process.emitWarning(`${message}: ${describe(error)}`, 'TrivetWarning'));
  return promise;
}
