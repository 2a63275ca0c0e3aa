// The entry point trivet-client/express.
export { RateLimitStore } from './rate-limit-store.js';
export { SessionStore } from './session-store.js';
