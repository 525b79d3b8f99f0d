// Carries out what the user asks for, and reports what happened.
import { auth, callApi } from "./api.js";
import { button } from "./dom.js";
import { errorText } from "./errors.js";
import { draw, onScreen } from "./frame.js";
import { refresh } from "./polling.js";

const TOAST_MS = 5000;
const UNDO_MS = 10000;

// Whether an action is in flight. There's only ever one.
export let isBusy = false;

/**
 * Runs `work` unless another action is in flight. Every button from `actionButton` is disabled
 * until it finishes, and then the page refetches its data.
 *
 * @param {() => Promise<unknown>} work
 * @param {(error: Problem) => void} onError
 */
export async function act(work, onError = showError) {
  if (isBusy) return;
  isBusy = true;
  draw();
  await work().catch(onError);
  isBusy = false;
  refresh();
  draw();
}

/**
 * Renders a button that runs `work` as an action. Without `work`, it submits its form.
 *
 * @param {Child} text
 * @param {() => Promise<unknown>} [work]
 * @param {Props} [props]
 */
export const actionButton = (text, work, props) =>
  button(text, work && (() => act(work)), {
    ...props,
    type: work ? "button" : "submit",
    disabled: isBusy || props?.disabled,
  });

// A request often finishes between the two halves of a double click. By then, there may be a
// different button under the pointer, such as Resume in place of Pause. We also ignore the buttons
// of content that's reloading, which includes submitting its form with Enter.
addEventListener(
  "click",
  (event) => {
    const pressed = /** @type {Element} */ (event.target).closest(
      "button:not(.plain)",
    );
    if (!pressed || (event.detail < 2 && !pressed.closest("[aria-busy]")))
      return;
    event.preventDefault();
    event.stopPropagation();
  },
  true,
);

/**
 * Returns a precondition header that requires the resource to be unchanged since we displayed it.
 *
 * @param {number} tag
 */
export const ifMatch = (tag) => ({ "if-match": `"${tag}"` });

// The precondition header for creating a resource.
export const ifAbsent = { "if-none-match": "*" };

/**
 * Sends a mutation and shows its outcome. Returns the response, or throws if the request failed.
 *
 * @param {ApiCall} request
 * @param {Outcomes} outcomes
 */
export async function mutate([method, path, body, headers], outcomes = {}) {
  const {
    done,
    gone,
    undo,
    conflict = "Nothing was changed, because someone else changed or deleted this first.",
  } = outcomes;
  const response = await callApi(method, path, { body, headers }).catch(
    (error) => {
      if (error.status === 0)
        error.text =
          "The server didn’t respond. Your change may still have been applied, so check before trying again.";
      if (error.code === "version-conflict") error.text = conflict;
      throw error;
    },
  );
  if (response.wasGone) showToast(gone, { isWarning: true });
  else if (done) showToast(done, { undo });
  if (response.warning)
    showToast(`Warning: ${response.warning}`, { isWarning: true });
  return response;
}

// ---- Messages

/**
 * Returns the messages on screen. They're dropped whenever a sign-in begins or ends.
 *
 * @returns {Toast[]}
 */
export const toasts = () =>
  onScreen(`toasts ${auth.needsSignIn}`, () => /** @type {Toast[]} */ ([]));

/**
 * Shows a message. Errors and warnings don't time out, but other messages do.
 *
 * @param {string} text
 * @param {Toast} toast
 */
export function showToast(text, { isBad, isWarning, link, undo } = {}) {
  const message = { text, isBad, link, undo, id: performance.now() };
  toasts().push(message);
  if (!isBad && !isWarning)
    setTimeout(() => dismissToast(message), undo ? UNDO_MS : TOAST_MS);
  draw();
}

/** @param {Problem} error */
export const showError = (error) =>
  showToast(errorText(error), { isBad: true, link: error.type });

/** @param {Toast} message */
export function dismissToast(message) {
  const index = toasts().indexOf(message);
  if (index >= 0) toasts().splice(index, 1);
  draw();
}
