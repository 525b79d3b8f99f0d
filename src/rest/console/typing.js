// Text fields whose edits survive updates from the server.
import { draw } from "./app.js";
import { button, h } from "./dom.js";

const typed = new Map();

// The edited text for `id`, which replaces `shown`, the server's text at
// `revision`.
export function typing(id, shown, revision) {
  // A saved text is no longer an edit, even before the new revision arrives.
  if (typed.get(id)?.saved <= revision) typed.delete(id);
  const mine = typed.get(id) ?? { text: shown, revision },
    { text, saved } = mine;
  const isEdited = !saved && text !== shown,
    isStale = isEdited && mine.revision !== revision;
  const keep = (text) => {
    if (text === shown) typed.delete(id);
    else typed.set(id, { revision: mine.revision, text });
    draw();
  };
  return {
    text,
    isEdited,
    isStale,
    keep,
    save: (answer) =>
      answer && typed.set(id, { ...mine, saved: answer.mod_revision }),
    area: (label, props) =>
      h("textarea", {
        "aria-label": label,
        rows: Math.min(18, text.split("\n").length + 1),
        value: text,
        oninput: (event) => keep(event.target.value),
        ...props,
      }),
    discard: isEdited && button("Discard", () => keep(shown)),
    // `other` is the text that another client has written meanwhile, if it is
    // still the newest.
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
