// @ts-check
// The editor of one key's value. There is at most one draft, and it outlives the page, for example while an expired
// token is replaced. Its states are:
//
//   editing   Save writes the text if the key is still at the revision that the draft began with.
//   saving    A write is under way. Text typed meanwhile stays in the editor.
//   conflict  The key has changed. Its new value is shown beside the draft, and Overwrite replaces exactly that one.
import { NotDone, act, actionButton, busy } from './action.js';
import { bytes } from './api.js';
import { h, nameOf, num } from './dom.js';
import { brokenJSON, hex } from './forms.js';
import { isConflict, readItem, writeItem } from './item.js';
import { mayLeave, unsaved } from './nav.js';
import { patch } from './patch.js';

/** @import { Failure, Item, KeyID } from './types.js' */

/**
 * @typedef {object} Draft
 * @property {'editing' | 'saving' | 'conflict'} state
 * @property {KeyID} id
 * @property {Item | null} base the version that the user has seen and that a save replaces; null if there is none
 * @property {boolean} evictable whether a save marks the key as evictable
 * @property {string} savedText the text without the user's changes
 * @property {string} news what has happened to the key since base
 * @property {Set<string>} unconfirmed the texts of saves that may have replaced base, because no response arrived
 * @property {Item | null} latest the newest version that was observed
 */

const ownWrite = 'The key has the text that you saved.';

/** @type {Draft | null} */
let draft = null;
/** @type {(saved: boolean) => void} */
let onChange = () => {};
let showKey = async () => {};

/** @type {HTMLTextAreaElement} */
const box = h('textarea', { class: 'content', spellcheck: 'false', 'aria-label': 'New value', onkeydown: shortcut });
const bar = h('div', { class: 'bar' });
const notice = h('p', { class: 'notice', role: 'status' });
const theirs = h('div', { class: 'frame theirs' });

/** @type {HTMLElement} */
export const element = h('div', { class: 'editor' }, bar, h('div', { class: 'panes' }, box, theirs), notice);

export const isOpen = () => draft !== null;

/**
 * listen sets the function that is called when the editor opens, closes or saves.
 * @param {(saved: boolean) => void} listener
 * @param {() => Promise<void>} show brings the pane up to date. A save ends only after it.
 */
export function listen(listener, show = async () => {}) {
  onChange = listener;
  showKey = show;
}

/**
 * open starts a draft.
 * @param {KeyID} id
 * @param {Item | null} item the key's current version, whose value must be text
 */
export function open(id, item) {
  box.value = item?.value ?? '';
  draft = {
    state: 'editing',
    id,
    base: item,
    evictable: !!item?.evictable,
    savedText: box.value,
    news: '',
    unconfirmed: new Set(),
    latest: item,
  };
  draw();
  onChange(false);
  box.focus();
  box.setSelectionRange(0, 0);
}

/**
 * adoptOwnWrite makes a version the base if an unconfirmed save may have written it, and returns whether it did. A save
 * is conditional, so it can only have written the version that follows the base.
 * @param {Draft} draft
 * @param {Item | null} item
 */
function adoptOwnWrite(draft, item) {
  if (item?.value == null || !draft.unconfirmed.has(item.value)) return false;
  const { base } = draft;
  if (item.version !== (base?.version ?? 0) + 1) return false;
  if (base && item.create_revision !== base.create_revision) return false;
  Object.assign(draft, { base: item, evictable: !!item.evictable, savedText: item.value });
  draft.unconfirmed.clear();
  return true;
}

/**
 * observe tells the user about a change of the key. It leaves the text alone, and so the base unless the user wrote
 * the change.
 * @param {Item | null} latest the newest version; null if the key does not exist
 */
export function observe(latest) {
  if (!draft) return;
  draft.latest = latest;
  if (draft.state === 'saving') return;
  if (adoptOwnWrite(draft, latest)) Object.assign(draft, { state: 'editing', news: ownWrite });
  else if (!latest) draft.news = draft.base ? 'Deleted meanwhile.' : '';
  else if (latest.mod_revision <= (draft.base?.mod_revision ?? 0)) draft.news = draft.news === ownWrite ? ownWrite : '';
  else draft.news = `Changed meanwhile, at revision ${num(latest.mod_revision)}.`;
  draw();
}

function close() {
  if (!draft) return;
  draft = null;
  box.value = '';
  onChange(false);
}

unsaved.add({
  exists: () => !!draft && (box.value !== draft.savedText || draft.state === 'saving'),
  keptAt: ({ pathname, searchParams }) =>
    pathname === '/ui/keys' &&
    !searchParams.has('make') &&
    (draft?.id.key != null ? searchParams.get('key') === draft.id.key : searchParams.get('key64') === draft?.id.key64),
  discard: close,
});

/** cancel is like leaving for an address that shows no draft. */
const cancel = () => mayLeave('about:blank');

/** @param {KeyboardEvent} event */
function shortcut(event) {
  if (event.key === 'Escape') cancel();
  if (event.key !== 's' || !(event.ctrlKey || event.metaKey)) return;
  event.preventDefault();
  if (draft?.state === 'editing') void save(); // a habit must not overwrite the other value of a conflict
}

async function save() {
  const mine = draft;
  const text = box.value;
  if (!mine || busy()) return;
  const syntaxError = brokenJSON(mine.savedText, text);
  if (syntaxError && !confirm(`This is not valid JSON: ${syntaxError}\n\nSave it anyway?`)) return;

  let next = mine.state;
  mine.state = 'saving';
  if (mine.news === ownWrite) mine.news = '';
  draw();
  /** @returns {Promise<string | void>} */
  const write = async () => {
    try {
      const revision = await writeItem(mine.id, bytes(text), mine.base, mine.evictable);
      const version = (mine.base?.version ?? 0) + 1;
      mine.base = { create_revision: revision, ...mine.base, mod_revision: revision, version };
    } catch (error) {
      if (/** @type {Failure} */ (error).outcome !== 'not_applied' && !isConflict(error)) mine.unconfirmed.add(text);
      if (!isConflict(error)) throw error;
      const { item } = await readItem(mine.id);
      if (item?.value !== text && adoptOwnWrite(mine, item)) return write();
      Object.assign(mine, { base: item, evictable: item ? !!item.evictable : mine.evictable, news: '' });
      mine.unconfirmed.clear(); // they were conditional on the previous base
      // An earlier attempt, whose response was lost, may have stored this text.
      if (item?.value === text) return 'It already had this value.';
      next = 'conflict';
      throw new NotDone(item ? 'It was changed meanwhile' : 'It was deleted meanwhile');
    }
  };
  const saved = await act(`The key ${nameOf(mine.id)}`, 'saved', write, showKey);
  Object.assign(mine, saved ? { state: 'editing', savedText: text, news: '' } : { state: next });
  if (saved) mine.unconfirmed.clear();
  if (draft === mine && saved && box.value === text) close();
  if (draft === mine && !saved && mine.unconfirmed.size) observe(mine.latest); // it may have arrived during the save
  draw();
  if (saved) onChange(true);
}

/** @param {Draft} draft */
function condition({ state, base }) {
  if (state === 'saving') return 'Saving…';
  return base
    ? `Saved only if the key is still at revision ${num(base.mod_revision)}`
    : 'Saved only if the key does not exist';
}

/** @param {Item | null} item */
function otherValue(item) {
  if (!item)
    return h(
      'p',
      { class: 'asof' },
      'The key was deleted, has expired or was evicted. If you create it again, it has no expiry.',
    );
  const kept = item.lease ? ' Overwrite keeps its expiry.' : '';
  return [
    h('p', { class: 'asof' }, `The key has this value since revision ${num(item.mod_revision)}.${kept}`),
    h(
      'pre',
      { class: item.value == null ? 'content hex' : 'content', tabindex: 0, 'aria-label': 'The other value' },
      item.value ?? hex(bytes(null, item.value64)),
    ),
  ];
}

function draw() {
  if (!draft) return;
  const conflict = draft.state === 'conflict';
  const label = !conflict ? 'Save' : draft.base ? 'Overwrite' : 'Create again';
  patch(
    bar,
    h('span', { class: 'soft' }, condition(draft)),
    h(
      'div',
      { class: 'acts' },
      h('button', { onclick: cancel }, 'Cancel'),
      // Overwrite must not inherit the focus of Save, or a repeated Enter would press it.
      actionButton(label, { 'data-key': label, class: 'go', onclick: save }),
    ),
  );
  patch(notice, draft.news);
  if (draft.state !== 'saving') patch(theirs, conflict && otherValue(draft.base));
}
