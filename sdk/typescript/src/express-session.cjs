// express-session is optional, so it is loaded on first use. Only CommonJS can do that synchronously in both builds.

/** @typedef {Record<'createSession' | 'load' | 'regenerate', (...args: unknown[]) => unknown>} BaseStore */

/** Returns the methods that a store inherits. @type {() => BaseStore} */
exports.baseStore = () => /** @type {never} */ (require('express-session').Store.prototype);
