// @ts-check
// Shows a value as JSON, text or hexadecimal, and offers it as a file.
import { bytes } from './api.js';
import { h, num } from './dom.js';
import { hex, isJSON, lossless, pretty } from './forms.js';

/** @import { Content, Item } from './types.js' */

const maxCharacters = 1 << 18;
const maxHexBytes = 4096;
/** The width that a row of 16 bytes needs. */
const wideHexPixels = 540;

/**
 * formsOf returns the forms in which a value can be shown, the best first.
 * @param {Item} item
 */
export const formsOf = ({ value }) =>
  value == null ? ['Hex'] : isJSON(value) ? ['JSON', 'Text', 'Hex'] : ['Text', 'Hex'];

/**
 * whyNotEditable returns '' if a text box can hold a value.
 * @param {Item} item
 */
export function whyNotEditable({ value }) {
  if (value == null || !lossless(value)) return 'This value cannot be edited here, because a text box would alter it.';
  return value.length > maxCharacters ? 'This value cannot be edited here, because it is too long.' : '';
}

/** @param {Item} item */
export const editable = (item) => !whyNotEditable(item);

/**
 * hexWidth returns how many bytes fit in a row of the hexadecimal form.
 * @param {Element} parent
 */
export const hexWidth = (parent) => (parent.clientWidth < wideHexPixels ? 8 : 16);

/**
 * content returns a value in one of its forms, after a notice if only its start is shown.
 * @param {Item} item
 * @param {string} form
 * @param {number} bytesPerRow for the hexadecimal form
 * @returns {Content}
 */
export function content(item, form, bytesPerRow) {
  /** @param {Content} shown */
  const pre = (shown) =>
    h(
      'pre',
      { class: form === 'Hex' ? 'content hex' : 'content', tabindex: 0, 'aria-label': 'Value as ' + form },
      shown,
    );
  /** @type {(length: number, max: number, unit: string) => HTMLElement | false} */
  const notice = (length, max, unit) =>
    length > max &&
    h(
      'p',
      { class: 'asof' },
      `Only the first ${num(max)} of ${num(length)} ${unit} are shown. Download has the whole value.`,
    );
  const text = item.value ?? '';
  if (form === 'JSON')
    return pre(pretty(text)?.map((token) => (token.c ? h('span', { class: token.c }, token.t) : token.t)));
  if (form === 'Text') return [notice(text.length, maxCharacters, 'characters'), pre(text.slice(0, maxCharacters))];
  const raw = bytes(item.value, item.value64);
  return [notice(raw.length, maxHexBytes, 'bytes'), pre(hex(raw, maxHexBytes, bytesPerRow))];
}

/**
 * download saves a value as a file.
 * @param {Item} item
 * @param {string} name
 */
export function download(item, name) {
  const href = URL.createObjectURL(new Blob([bytes(item.value, item.value64)], { type: 'application/octet-stream' }));
  h('a', { href, download: name }).click();
  URL.revokeObjectURL(href);
}
