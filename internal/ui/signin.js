import { h, text } from './dom.js';
import { call, signIn } from './api.js';

// open asks for a token, and calls then once the member accepts it. Its status is available even without a leader.
// ended says that the previous token was refused.
export function open(main, then, ended) {
  const box = h('input', { type: 'password', id: 'token', autocomplete: 'off', spellcheck: 'false', placeholder: 'tv1.…' });
  const note = h('p', { class: 'notice', role: 'status' }, ended && 'Your token has expired or was revoked. Sign in with another.');
  const enter = async e => {
    e.preventDefault();
    signIn(box.value.replace(/[^!-~]/g, '')); // also what is pasted along and cannot be seen
    try { await call('/v1/status'); then(); }
    catch (e) { signIn(null); text(note, e.status === 401 ? 'The cluster does not know this token. It may have expired or been revoked.' : e.message); box.select(); }
  };
  main.replaceChildren(h('div', { class: 'narrow' }, h('h1', {}, 'Sign in'),
    h('p', { class: 'soft' }, 'This cluster requires an API token. An admin can create one with ', h('code', {}, 'trivet token create'), '. It is stored until you close this tab.'),
    h('form', { class: 'tools', onsubmit: enter }, h('label', { for: 'token' }, 'Token'), box, h('button', { class: 'go' }, 'Continue')), note));
  box.focus();
}
