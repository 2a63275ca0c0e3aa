// The source is JavaScript with types that `tsc --strict` checks, so that it runs from a checkout without a build.
export { Trivet } from './client.js';
export { PermanentError, TrivetError } from './errors.js';
