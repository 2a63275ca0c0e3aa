// @ts-check
// Keeps a part of the page current, and says above the page how old it is while that fails. Every request ends soon,
// even that of a watch, because browsers open only six HTTP/1 connections to a host for all of their tabs together.
import { clock, sentence, text } from './dom.js';

/** @import { Failure } from './types.js' */

const bar = /** @type {HTMLElement} */ (document.getElementById('outdated'));

/**
 * The polls whose last refresh failed. currentAt is 0 if none has succeeded.
 * @type {Map<unknown, { currentAt: number, error: Error }>}
 */
const failures = new Map();

function drawBar() {
  const [oldest] = [...failures.values()].sort((a, b) => (a.currentAt || Infinity) - (b.currentAt || Infinity));
  bar.hidden = !oldest;
  if (!oldest) return text(bar, '');
  const age = oldest.currentAt ? `Not updated since ${clock(oldest.currentAt)}` : 'This page is incomplete';
  text(bar, `${age}: ${sentence(oldest.error.message, false)} The page keeps trying.`);
}

/**
 * poll calls refresh now, and again an interval after each call has ended. The result is what a page's open returns.
 * @param {(signal: AbortSignal) => Promise<void>} refresh must not draw once its signal is aborted, which happens when
 *   a newer call starts or the poll ends. It throws if it could not update what is shown.
 * @param {number} intervalMS
 * @param {object} [options]
 * @param {boolean} [options.whileHidden] whether to continue in a hidden tab
 * @param {number} [options.currentAt] when the data that is already shown was read
 */
export function poll(refresh, intervalMS, { whileHidden = false, currentAt = 0 } = {}) {
  let timer = 0;
  let ended = false;
  let running = new AbortController();

  async function go() {
    if (ended) return;
    clearTimeout(timer);
    running.abort();
    const { signal } = (running = new AbortController());
    try {
      await refresh(signal);
      if (signal.aborted) return;
      currentAt = Date.now();
      failures.delete(go);
    } catch (error) {
      if (signal.aborted) return;
      failures.set(go, { currentAt, error: /** @type {Failure} */ (error) });
    }
    drawBar();
    timer = setTimeout(resume, intervalMS);
  }

  function resume() {
    if (whileHidden || !document.hidden) void go();
  }

  function end() {
    ended = true;
    running.abort();
    clearTimeout(timer);
    document.removeEventListener('visibilitychange', resume);
    failures.delete(go);
    drawBar();
  }

  document.addEventListener('visibilitychange', resume);
  queueMicrotask(go); // refresh may refer to the result
  return { go, end };
}
