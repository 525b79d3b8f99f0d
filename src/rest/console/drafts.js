// Holds the work that the user hasn't saved yet. It may contain secrets, so it stays in the page's
// memory, never goes into browser storage, and is only shown to whoever typed it.
import { auth, draw, modal } from "./app.js";
import { button } from "./dom.js";

/** @returns {Drafts} */
const noDrafts = () => ({
  owner: auth.identity,
  typed: new Map(),
  forms: new Map(),
  edits: [],
});

export let drafts = noDrafts();

export const hasDrafts = () =>
  drafts.edits.length > 0 ||
  [...drafts.typed.values()].some(({ isEdited }) => isEdited);

export function discardDrafts() {
  drafts = noDrafts();
}

/**
 * Returns a form that keeps its values when the user leaves its page.
 *
 * @param {string} id
 * @param {Form} initial
 */
export function keptForm(id, initial) {
  if (!drafts.forms.has(id)) drafts.forms.set(id, initial);
  return drafts.forms.get(id);
}

/**
 * Returns an editor for the resource `id`. Whatever the user has typed overrides `stored`, which
 * has the server's fields at `revision`, or is undefined if the resource is loading or gone.
 *
 * @template Revision
 *
 * @param {string} id
 * @param {Form} stored
 * @param {Revision} revision
 */
export function editor(id, stored, revision) {
  const { typed } = drafts;
  const isCurrent = () =>
    JSON.stringify(typed.get(id)?.revision) === JSON.stringify(revision);
  if (!typed.get(id)?.isEdited && !isCurrent()) typed.delete(id);
  const draft = typed.get(id) ?? { form: stored, revision };
  if (stored)
    draft.isEdited = Object.keys(draft.form).some(
      (name) => draft.form[name] !== stored[name],
    );
  const clear = () => {
    typed.delete(id);
    draw();
  };
  return {
    form: draft.form,
    isEdited: draft.isEdited,
    isStale: draft.isEdited && !isCurrent(),
    /** @type {Revision} The revision at which the user started typing. */
    since: draft.revision,
    clear,
    /** @param {Form} fields */
    set(fields) {
      const form = { ...draft.form, ...fields };
      typed.set(id, {
        ...(typed.get(id) ?? draft),
        form,
        isEdited: true,
        url: location.hash,
      });
      draw();
    },
    /**
     * Records that the user's own write produced a new revision. Anything that they typed in the
     * meantime is now an edit of that revision.
     *
     * @param {Revision} saved
     */
    markSaved(saved) {
      const kept = typed.get(id);
      if (!kept) return;
      kept.revision = saved;
      kept.isEdited = Object.keys(kept.form).some(
        (name) => kept.form[name] !== draft.form[name],
      );
    },
    discard: draft.isEdited && button("Discard", clear),
  };
}

addEventListener("beforeunload", (event) => {
  if (hasDrafts() || modal?.holdsWork) event.preventDefault();
});
