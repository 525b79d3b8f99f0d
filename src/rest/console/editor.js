// Text fields whose edits survive updates from the server.
import { draw } from "./app.js";
import { button, h } from "./dom.js";

const edits = new Map();

/**
 * The edited text for `id`, which replaces `shown`, the server's text at
 * `revision`.
 * @param {string} id
 * @param {string} shown
 * @param {number} [revision]
 */
export function textEditor(id, shown, revision) {
  // A saved text is no longer an edit, even before the new revision arrives.
  if (edits.get(id)?.saved <= revision) edits.delete(id);
  const edit = edits.get(id) ?? { text: shown, revision };
  const { text, saved } = edit;
  const isEdited = !saved && text !== shown;
  const isStale = isEdited && edit.revision !== revision;
  /** @param {string} text */
  const keep = (text) => {
    if (text === shown) edits.delete(id);
    else edits.set(id, { revision: edit.revision, text });
    draw();
  };
  return {
    text,
    isEdited,
    isStale,
    keep,
    /** @param {{ mod_revision: number }} response */
    save: (response) =>
      response && edits.set(id, { ...edit, saved: response.mod_revision }),
    /**
     * @param {string} label
     * @param {Props} props
     */
    area: (label, props) =>
      h("textarea", {
        "aria-label": label,
        rows: Math.min(18, text.split("\n").length + 1),
        value: text,
        oninput: (event) => keep(event.target.value),
        ...props,
      }),
    discard: isEdited && button("Discard", () => keep(shown)),
    /**
     * `other` is the text that another client has written meanwhile, if it is
     * still the newest.
     * @param {string} other
     * @param {string} author
     */
    conflict: (other, author = "Another client") =>
      isStale &&
      h(
        "p.warn",
        { role: "alert" },
        author,
        other === undefined
          ? " deleted this meanwhile. Saving restores it."
          : [
              " changed this meanwhile. Saving overwrites ",
              h("code", other),
              ".",
            ],
      ),
  };
}
