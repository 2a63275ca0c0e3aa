// @ts-check
// What each entry of the browser's history showed, so that Back and Forward return to it. It is kept in memory only.

const maxPlaces = 50;
const settleMS = 1000;

/** @typedef {{ id: number, path: string, kept: Map<string, unknown>, scrollY?: number }} Place */

/**
 * The places by the ID in their entry's state, the least recently visited first.
 * @type {Map<number, Place>}
 */
const places = new Map();
/** @type {Place} */
let place = { id: Math.random(), path: location.pathname, kept: new Map() };
/**
 * The scroll position to return to once the page is long enough.
 * @type {number | undefined}
 */
let wantedY;
let settleTimer = 0;

history.scrollRestoration = 'manual'; // the browser would scroll before the page has its data
history.replaceState({ id: place.id }, '');

/**
 * remembered returns the value that the current entry has under a name, and creates it if there is none.
 * @template T
 * @param {string} name
 * @param {() => T} create
 * @param {(kept: T) => boolean} [fits] if it returns false, the value is replaced, but only in this entry
 * @returns {T}
 */
export function remembered(name, create, fits = () => true) {
  if (!place.kept.has(name) || !fits(/** @type {T} */ (place.kept.get(name)))) place.kept.set(name, create());
  return /** @type {T} */ (place.kept.get(name));
}

/** forgetPlaces discards everything that the entries have kept. */
export function forgetPlaces() {
  places.clear();
  place.kept.clear();
}

/**
 * enterPlace must be called when another entry has become current, before it is drawn. A new entry on the same page
 * begins with the values of the one before it.
 */
export function enterPlace() {
  place.scrollY = wantedY ?? scrollY;
  places.delete(place.id);
  places.set(place.id, place);
  for (const id of [...places.keys()].slice(0, -maxPlaces)) places.delete(id);
  const path = location.pathname;
  place = places.get(history.state?.id) ?? {
    id: Math.random(),
    path,
    kept: new Map(path === place.path ? place.kept : []),
  };
  history.replaceState({ id: place.id }, '');
  stopRestoring();
  wantedY = place.scrollY;
  requestAnimationFrame(restoreScroll);
}

/**
 * reveal scrolls to an element that the user has just chosen, unless the user has returned to this entry.
 * @param {Element} element
 */
export function reveal(element) {
  if (place.scrollY === undefined && element.getBoundingClientRect().top > innerHeight * 0.75) element.scrollIntoView();
}

function stopRestoring() {
  wantedY = undefined;
  clearTimeout(settleTimer);
  settleTimer = 0;
}

// The parts of a page arrive one by one, so the position is set again for a while after it was reached.
function restoreScroll() {
  if (wantedY === undefined) return;
  scrollTo(0, wantedY);
  if (Math.abs(scrollY - wantedY) < 1) settleTimer ||= setTimeout(stopRestoring, settleMS);
}

new ResizeObserver(restoreScroll).observe(document.body);
for (const input of ['wheel', 'pointerdown', 'keydown']) addEventListener(input, stopRestoring, { passive: true });
