// @ts-check
// Runs everything that changes the cluster, one action at a time, and reports how it ended: done, not done and why,
// or unknown. The message stays, also on other pages, until the next action or until it is dismissed.
import { clock, h, sentence } from './dom.js';
import { patch } from './patch.js';

/**
 * @typedef {object} Outcome
 * @property {'running' | 'done' | 'refused' | 'unknown'} state
 * @property {string} summary
 * @property {string} [partial] what a failed action is known to have done
 * @property {string} [detail]
 * @property {boolean} [unavailable] whether the action failed because the cluster or a member was unavailable
 * @property {number} at
 */

const doubleClickMS = 500;
const doubleClickPixels = 8;

const bar = /** @type {HTMLElement} */ (document.getElementById('outcome'));
/** @type {Outcome | null} */
let outcome = null;

export const busy = () => outcome?.state === 'running';

/** NotDone is the error of an action that has changed nothing. */
export class NotDone extends Error {
  outcome = 'not_applied';
}

/**
 * actionButton returns a button that is disabled while any action runs.
 * @param {string} label
 * @param {Record<string, unknown>} props
 * @returns {HTMLButtonElement}
 */
export const actionButton = (label, props) => h('button', { ...props, 'data-action': true, disabled: busy() }, label);

/** @param {Omit<Outcome, 'at'> | null} next */
function show(next) {
  outcome = next && { at: Date.now(), ...next };
  bar.hidden = !outcome;
  bar.dataset.state = outcome?.state ?? '';
  patch(
    bar,
    outcome && [
      h('time', {}, clock(outcome.at)),
      h('p', {}, [outcome.summary, outcome.partial, outcome.detail].filter(Boolean).join(' ')),
      !busy() && h('button', { onclick: () => show(null) }, 'Dismiss'),
    ],
  );
  disableWhileBusy();
}

function disableWhileBusy() {
  for (const button of document.querySelectorAll('[data-action]')) button.toggleAttribute('disabled', busy());
}
addEventListener('released', disableWhileBusy); // an update that patch held back may predate an action's start or end

/** How many tokens were refused. A message is only for the token that started its action. */
let refusedTokens = 0;
addEventListener('refused', () => {
  refusedTokens++;
  show(null);
});

/**
 * act runs an action unless another is running, and reports "SUBJECT was VERB" or why not.
 * @param {string} subject a singular noun phrase, such as "Job 7"
 * @param {string} verb a past participle, such as "retried"
 * @param {(progress: (detail: string) => void) => Promise<string | void>} run may return a sentence to add
 * @param {() => Promise<void>} [showResult] reads what run has changed, so that the next action does not start from
 *   the old state. It reports its own errors.
 * @returns {Promise<boolean>} whether the action is known to be done
 */
export async function act(subject, verb, run, showResult) {
  if (busy()) return false;
  const focused = document.activeElement;
  const mine = refusedTokens;
  /** @param {Omit<Outcome, 'at'>} next */
  const report = (next) => void (mine === refusedTokens && show(next));
  /** @param {string} [detail] */
  const progress = (detail) => report({ state: 'running', summary: `${subject} is being ${verb}…`, detail });
  progress();
  try {
    const detail = (await run(progress)) || undefined;
    await showResult?.();
    report({ state: 'done', summary: `${subject} was ${verb}.`, detail });
    return true;
  } catch (thrown) {
    const error = /** @type {import('./types.js').Failure & { partial?: string }} */ (thrown);
    const failure = { partial: error.partial, detail: sentence(error.message), unavailable: error.unavailable };
    if (error.outcome === 'not_applied')
      report({ state: 'refused', summary: `${subject} was not ${verb}.`, ...failure });
    else report({ state: 'unknown', summary: `${subject} may have been ${verb}. Check before you retry.`, ...failure });
    return false;
  } finally {
    // A button loses the focus when it is disabled.
    if (focused instanceof HTMLElement && document.activeElement === document.body)
      focused.focus({ preventScroll: true });
  }
}

/** recovered replaces a message's cause of failure once that no longer holds. */
export function recovered() {
  if (outcome?.unavailable) show({ ...outcome, detail: 'The cluster has recovered since.', unavailable: false });
}

// An action can end between the two clicks of a double click, and then the second would hit the next row's button,
// or the one that undoes the first.
/** @type {MouseEvent | undefined} */
let lastClick;
addEventListener(
  'click',
  (click) => {
    if (!click.detail || !(click.target instanceof Element)) return; // the keyboard caused it
    const repeated =
      lastClick &&
      (click.detail > 1 || click.timeStamp - lastClick.timeStamp < doubleClickMS) &&
      Math.hypot(click.x - lastClick.x, click.y - lastClick.y) < doubleClickPixels;
    lastClick = click;
    if (!repeated || !click.target.closest('[data-action]')) return;
    click.preventDefault();
    click.stopPropagation();
  },
  { capture: true },
);
