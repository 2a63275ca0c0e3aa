// @ts-check
// Updates the page in place. A page builds what it wants to show with h, and patch changes only what differs, so that
// a refresh takes no click, focus, selection or scroll position.
import { appendAll, h, handlers } from './dom.js';

/** @import { Content } from './types.js' */

const maxHoldMS = 1000;

/** Whether a press is under way. Its click would be lost, or hit something else, if the page changed meanwhile. */
let holding = false;
let holdTimer = 0;
/**
 * The updates that wait for the press to end.
 * @type {Map<Element, Content>}
 */
const held = new Map();

function release() {
  holding = false;
  for (const [parent, content] of held) patch(parent, content);
  dispatchEvent(new Event('released'));
}

/** @param {number} delayMS */
function releaseAfter(delayMS) {
  clearTimeout(holdTimer);
  holdTimer = setTimeout(release, delayMS);
}

addEventListener('pointerdown', () => {
  holding = true;
  releaseAfter(maxHoldMS);
});
addEventListener('pointerup', () => releaseAfter(0));
addEventListener('pointercancel', release);
addEventListener('click', () => (holding = false), { capture: true }); // what the click itself changes shows at once

/**
 * patch makes the children of parent equal to content, which must consist of new nodes. An element with a data-key
 * stays the same element wherever it moves in its list. Others are matched in order.
 * @param {Element} parent
 * @param {...Content} content
 */
export function patch(parent, ...content) {
  if (holding) return void held.set(parent, content);
  held.delete(parent);
  patchChildren(parent, h('div', {}, content));
}

/**
 * @param {Node} node
 * @returns {string} what two nodes must have in common for one to be updated to the other
 */
const identity = (node) => node.nodeName + ' ' + (node instanceof HTMLElement ? (node.dataset.key ?? '') : '');

/**
 * @param {Element} live
 * @param {Element} wanted
 */
function patchChildren(live, wanted) {
  const children = [...wanted.childNodes];
  if (!live.firstChild) return void appendAll(live, children);
  const unused = Map.groupBy([...live.childNodes].reverse(), identity);
  const matches = children.map((child) => unused.get(identity(child))?.pop());
  // Remove first, so that the nodes that stay need not move. Moving a node takes its focus.
  for (const nodes of unused.values()) for (const node of nodes) node.remove();
  /** @type {ChildNode | null} */
  let next = live.firstChild;
  children.forEach((child, i) => {
    const match = matches[i];
    if (match instanceof Element) patchElement(match, /** @type {Element} */ (child));
    else if (match instanceof Text) patchText(match, child.textContent ?? '');
    if (match && match === next) next = match.nextSibling;
    else live.insertBefore(match ?? child, next);
  });
}

/**
 * @param {Element} live
 * @param {Element} wanted
 */
function patchElement(live, wanted) {
  for (const name of live.getAttributeNames()) if (!wanted.hasAttribute(name)) live.removeAttribute(name);
  for (const { name, value } of wanted.attributes)
    if (live.getAttribute(name) !== value) live.setAttribute(name, value);
  for (const name of handlers)
    if (Reflect.get(live, name) !== Reflect.get(wanted, name)) Reflect.set(live, name, Reflect.get(wanted, name));
  patchChildren(live, wanted);
}

/**
 * patchText leaves the common start of both texts alone, and with it a selection there.
 * @param {Text} live
 * @param {string} wanted
 */
function patchText(live, wanted) {
  const old = live.data;
  if (old === wanted) return;
  let same = 0;
  while (same < old.length && old[same] === wanted[same]) same++;
  live.replaceData(same, old.length - same, wanted.slice(same));
}
