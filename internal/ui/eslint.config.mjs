// The rules of the TypeScript client, whose tools tools/scripts/ui-lint uses.
import client from '../../sdk/typescript/eslint.config.js';

export default [
  ...client,
  // The type checker knows the browser's globals.
  { rules: { 'no-undef': 'off', eqeqeq: ['error', 'always', { null: 'ignore' }] } },
];
