// Shows the messages in a dead-letter queue. Messages are stored as keys, so the console can read
// them without causing a delivery.
import {
  apiPath,
  confirm,
  enc,
  guarded,
  ifMatch,
  isBinary,
  need,
  page,
  polled,
} from "../app.js";
import { button, entries, h, quiet, risky, shownCount } from "../components.js";
import { downloadButton, preview } from "../value-field.js";

export const DEAD_SUFFIX = ".dead";

const FIRST_SHOWN = 10;
const PREVIEW_CHARACTERS = 2000;

/**
 * Renders the oldest messages in a dead-letter queue.
 *
 * @param {Api["QueueState"]} queueState
 */
export function deadLetters({ name, messages }) {
  const path = apiPath(`queues/${enc(name)}`);
  const prefix = `/${page.ns}/queues/${name.replace(/[%/]/g, enc)}/`;
  const shown = shownCount(FIRST_SHOWN);
  /** @param {KeyRow} letter */
  const render = (letter) =>
    entry(letter, letter.key.slice(prefix.length), path, name);
  return [
    h("h3", "Dead letters"),
    guarded(() => {
      /** @type {KeyRow[]} */
      const items = need(
        polled(`v1/kv?prefix=${enc(prefix)}`, { itemsMax: shown }),
      ).items;
      return items.length
        ? entries(items, render, { total: messages, shown, tag: "ol" })
        : h("p", quiet("No dead letters."));
    }),
    messages > 0 && button("Delete all…", () => removeAll(path, name), risky),
  ];
}

/**
 * @param {KeyRow} letter
 * @param {string} id
 * @param {string} path The dead-letter queue's path.
 * @param {string} name The dead-letter queue's name.
 */
function entry(letter, id, path, name) {
  const text = preview(letter);
  const queue = name.slice(0, -DEAD_SUFFIX.length);
  const retry = () =>
    confirm({
      title: `Retry message ${id}?`,
      text: `The message will move to the back of ${queue} with a new ID, and its attempt count will be reset.`,
      action: "Retry",
      request: () => [
        "POST",
        `${path.slice(0, -DEAD_SUFFIX.length)}/dead-letters/${enc(id)}/retry`,
      ],
      done: `Moved the message back to ${queue}.`,
    });
  const remove = () =>
    confirm({
      title: `Delete message ${id}?`,
      text: "The message will be deleted, although a consumer that has already taken it may still process it. This can’t be undone.",
      action: "Delete",
      danger: true,
      request: () => [
        "DELETE",
        `v1/kv/${enc(letter.key)}`,
        undefined,
        ifMatch(letter.mod_revision),
      ],
      done: "Message deleted.",
    });
  return h(
    "li",
    { key: id },
    h(
      "pre",
      text.slice(0, PREVIEW_CHARACTERS),
      text.length > PREVIEW_CHARACTERS && "…",
    ),
    h(
      "div.actions",
      h("code", id),
      button("Retry…", retry),
      button("Delete…", remove, risky),
      (isBinary(letter) || text.length > PREVIEW_CHARACTERS) &&
        downloadButton(id, letter),
    ),
  );
}

/**
 * @param {string} path
 * @param {string} name
 */
const removeAll = (path, name) =>
  confirm({
    title: `Delete all messages in ${name}?`,
    text: "Every message in the queue will be deleted, including any not shown here. This can’t be undone.",
    action: "Delete all",
    danger: true,
    typed: name,
    request: () => ["DELETE", path],
    done: `Deleted all messages in ${name}.`,
  });
