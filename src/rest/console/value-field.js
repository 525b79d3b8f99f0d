// Renders the field for a stored value, which keeps every byte that the user doesn't touch.
import {
  bytesOf,
  contentIn,
  isBinary,
  onScreen,
  showToast,
  sizeOf,
} from "./app.js";
import { button, formatBytes, h, quiet } from "./components.js";

// This only protects the browser. The server has its own, much lower limit.
const UPLOAD_BYTES_MAX = 32 * 1024 * 1024;

/**
 * Returns a value's text, or its size if it's binary.
 *
 * @param {Content} content
 */
export const preview = (content) =>
  isBinary(content)
    ? `${formatBytes(sizeOf(content))} of binary data`
    : content.value;

/**
 * Renders a text area, or a download button if the value is binary. Unless `set` is omitted, the
 * user can also replace the value with a file.
 *
 * @param {{ label: string, name: string, content: Content, set?: (content: Content, isUpload?: boolean) => void }} field
 */
export function valueField({ label, name, content, set }) {
  const { value } = content;
  // Pasting a control character mustn't take the text area away.
  /** @type {{ value?: string }} */
  const typed = onScreen(`typed ${label}`, () => ({}));
  /** @param {EventOf<Event, HTMLInputElement>} event */
  const upload = async ({ target }) => {
    const [file] = target.files;
    if (file?.size > UPLOAD_BYTES_MAX)
      showToast(`${file.name} is too large to store.`, { isBad: true });
    else if (file)
      set(contentIn(new Uint8Array(await file.arrayBuffer())), true);
    target.value = "";
  };
  return h(
    "div.value",
    { key: "value" },
    isBinary(content) && value !== typed.value
      ? h("p.binary", quiet(preview(content)), downloadButton(name, content))
      : h("textarea", {
          "aria-label": label,
          rows: Math.min(18, Math.max(3, value.split("\n").length + 1)),
          readonly: !set,
          value: value.replaceAll("\r\n", "\n"),
          oninput: ({ target }) => {
            typed.value = edited(value, target.value, target.selectionEnd);
            set({ value: typed.value, encoding: "utf8" });
          },
        }),
    set &&
      h(
        "label.upload",
        "Upload a file…",
        h("input", { type: "file", onchange: upload }),
      ),
  );
}

/**
 * Applies a change from a text area to `text`. A text area turns every CRLF into LF, so we only
 * take the part that differs, and give its new lines the same ending as the text's first line.
 *
 * @param {string} text
 * @param {string} after The text area's value.
 * @param {number} caret The end of whatever the user inserted.
 */
function edited(text, after, caret) {
  if (!text.includes("\r")) return after;
  // There's one entry for each character in the text area.
  const before = text.match(/\r\n|[^]/g);
  /**
   * @param {number} old
   * @param {number} fresh
   */
  const isSame = (old, fresh) => before.at(old).at(-1) === after.at(fresh);
  let tail = 0;
  const shorter = Math.min(before.length, after.length);
  const extendTail = (max = 0) => {
    while (tail < max && isSame(-1 - tail, -1 - tail)) tail++;
  };
  // Next to a run of newlines, only the caret tells us which one was added or removed.
  extendTail(Math.min(shorter, after.length - caret));
  let head = 0;
  while (head + tail < shorter && isSame(head, head)) head++;
  extendTail(shorter - head);
  const inserted = after.slice(head, after.length - tail);
  return [
    before.slice(0, head).join(""),
    inserted.replaceAll("\n", text.match(/\r?\n/)[0]),
    before.slice(before.length - tail).join(""),
  ].join("");
}

/**
 * @param {string} name
 * @param {Content} content
 */
export const downloadButton = (name, content) =>
  button("Download", () => {
    const href = URL.createObjectURL(
      new Blob([bytesOf(content)], { type: "application/octet-stream" }),
    );
    const download = name.split("/").at(-1) || "value";
    Object.assign(document.createElement("a"), { href, download }).click();
    // The browser may not have started reading the data yet.
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  });
