// express-session is optional, so it is loaded on first use. Only CommonJS can do that synchronously in both builds.

/** @typedef {Record<'createSession' | 'load' | 'regenerate', (...args: unknown[]) => unknown>} BaseStore */

/** Returns the methods that a store inherits. @type {() => BaseStore} */
exports.baseStore = () => {
  // Bundlers tolerate a missing package only within a try block.
  try {
    return /** @type {never} */ (require('express-session').Store.prototype);
  } catch (cause) {
    throw new Error('SessionStore needs the package express-session, which could not be loaded', { cause });
  }
};
