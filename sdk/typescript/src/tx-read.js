export const notAwaited = () =>
  new TypeError(
    'a read of a tx was not awaited, so nothing was committed: await each of its reads and each function that makes one, and iterate each list and query',
  );

/**
 * The promise of a read of a `tx`. It tells whether the function has awaited it, because `if (tx.get(key))` would always
 * hold. It must be a subclass, since `await` does not call the `then` of a plain promise.
 * @template T
 * @extends {Promise<T>}
 */
export class TxRead extends Promise {
  subscribed = false;
  #couldWait = false;

  static get [Symbol.species]() {
    return Promise;
  }

  /**
   * @template V
   * @param {Promise<V>} result
   */
  static of(result) {
    /** @type {TxRead<V>} */
    const read = new TxRead((resolve) => resolve(result));
    const couldWait = () => void (read.#couldWait = true);
    // This also handles a rejection, which the transaction reports in any case.
    void Promise.prototype.then.call(read, couldWait, couldWait);
    process.nextTick(couldWait);
    return read;
  }

  /**
   * A subscriber is not enough: it may be an async helper that the function has not awaited. If the function returns
   * before the event loop has had a turn, it cannot have waited for a request.
   */
  get awaited() {
    return this.subscribed && this.#couldWait;
  }

  /** @type {Promise<T>['then']} */
  then(onValue, onError) {
    this.subscribed = true;
    return super.then(onValue, onError);
  }
}
