// Provides forms and dialogs.
import { act, actionButton, isBusy, mutate } from "./actions.js";
import { curlExample } from "./commands.js";
import { button, field, h } from "./dom.js";
import { errorAlert, guardedForm } from "./errors.js";
import { draw } from "./frame.js";

/**
 * Returns props that bind an input to `form[name]`.
 *
 * @param {Form} form
 * @param {string} name
 * @param {Props} [props]
 * @returns {Props}
 */
export const bindInput = (form, name, props) => ({
  value: form[name] ?? "",
  oninput: ({ target }) => setterOf(form)({ [name]: target.value }),
  ...props,
});

/**
 * Renders a labeled input that's bound to `form[name]`.
 *
 * @param {Child} label
 * @param {Form} form
 * @param {string} name
 * @param {Props} [props]
 */
export const inputField = (label, form, name, props) =>
  field(label, "input", bindInput(form, name, props));

/**
 * Returns props that bind a checkbox to `form[name]`.
 *
 * @param {Form} form
 * @param {string} name
 * @returns {Props}
 */
export const bindCheckbox = (form, name) => ({
  type: "checkbox",
  checked: !!form[name],
  onchange: ({ target }) => setterOf(form)({ [name]: target.checked }),
});

/**
 * Returns a function that changes some of a form's values.
 *
 * @param {Form} form
 * @returns {(values: Form) => void}
 */
export const setterOf = (form) => (values) => {
  Object.assign(form, values);
  draw();
};

// The props of an input for a namespace, application, or environment name.
export const nameProps = {
  required: true,
  pattern: "[A-Za-z0-9][A-Za-z0-9._\\-]{0,62}",
  title:
    "Up to 63 letters, digits, periods, underscores, and hyphens, starting with a letter or digit",
};

/**
 * The open dialog, if there is one.
 *
 * @type {Modal}
 */
export let modal;

/** @param {Modal} dialog */
export function openDialog(dialog) {
  modal = dialog;
  draw();
}
export const closeDialog = () => openDialog(undefined);

// Handles a key press, click, or navigation that would normally close the dialog. If that would
// lose something, the user has to use one of the dialog's buttons instead.
export function dismissDialog() {
  if (!modal?.holdsWork) return closeDialog();
  modal.wasKept = true;
  draw();
}

/**
 * Opens a confirmation dialog, which also shows the equivalent command. If `question` is a
 * function, we call it on every draw so that the dialog follows the data.
 *
 * @param {Confirmation | (() => Confirmation)} question
 * @param {Form} form The initial values of the fields.
 */
export function confirm(question, form = {}) {
  /** @param {Child} placeholder */
  const wrap = (placeholder) =>
    h("div.question", placeholder, h("footer", button("Cancel", closeDialog)));
  const content = () =>
    questionForm(typeof question === "function" ? question() : question, form);
  const state = {};
  openDialog({ show: () => guardedForm(state, content, { wrap }) });
}

/**
 * @param {Confirmation} confirmation
 * @param {Form} form
 */
function questionForm(confirmation, form) {
  const { title, text, fields, action, danger, typed, request, run } =
    confirmation;
  const dialog = modal;
  const problem = confirmation.problem?.(form);
  /** @param {Event} event */
  const submit = (event) => {
    event.preventDefault();
    // The dialog has to stay open until it can show the outcome.
    const { holdsWork } = dialog;
    const work = async () => {
      Object.assign(dialog, { holdsWork: true, error: undefined });
      await (run ? run(form) : mutate(request(form), confirmation));
      // `run` may have opened another dialog.
      if (modal === dialog) closeDialog();
    };
    act(work, (error) => Object.assign(dialog, { holdsWork, error }));
  };
  return h(
    "form.question",
    {
      onsubmit: submit,
      oninput: ({ target }) => {
        dialog.holdsWork ||= !typed && !target.matches(".choice input");
      },
    },
    h("h2", title),
    [text]
      .flat()
      .filter(Boolean)
      .map((part) => h("p", part)),
    fields?.(form),
    typed &&
      inputField(["Type ", h("b", typed), " to confirm"], form, "typed", {
        autocomplete: "off",
        autofocus: true,
      }),
    problem && h("p.bad", { role: "status" }, problem),
    errorAlert(dialog.error),
    request && !problem && curlExample(...request(form)),
    dialog.wasKept &&
      dialog.holdsWork &&
      !isBusy &&
      h("p.quiet", "To discard what you typed, select Cancel."),
    h(
      "footer",
      { key: "footer" },
      button("Cancel", closeDialog, {
        autofocus: danger && !typed,
        disabled: isBusy,
      }),
      actionButton(isBusy ? "Working…" : action, undefined, {
        class: danger ? "danger" : "primary",
        disabled: problem || (typed && form.typed !== typed),
      }),
    ),
  );
}
