// Edits of configurations that are not published yet. They stay in the page's
// memory, and not in the browser's storage, because they can contain secrets.
import { draw, fetchedOnce } from "../app.js";
import { discardTypedText, hasTypedText } from "../editor.js";
import { configPath, keyOf, readRelease, schemaOf } from "./items.js";

// The name of the schema among the edits. No item has an empty key.
export const SCHEMA = "";

/** @type {Edit[]} */
export let allEdits = [];

/**
 * @param {string} app
 * @param {string} env
 */
export const editsOf = (app, env) =>
  allEdits.filter(({ path }) => path === configPath(app, env));

/**
 * Adds an edit. If it replaces one, it keeps that one's `base`, so that a
 * second edit does not hide a conflict.
 * @param {string} app
 * @param {string} env
 * @param {Pick<Edit, "name" | "item" | "base">} edit
 */
export function keepEdit(app, env, edit) {
  const earlier = editsOf(app, env).find(({ name }) => name === edit.name);
  const { base } = earlier ?? edit;
  const path = configPath(app, env);
  dropEdits([earlier]);
  allEdits = [...allEdits, { ...edit, app, env, path, base }];
  draw();
}

/** @param {Edit[]} edits */
export function dropEdits(edits) {
  allEdits = allEdits.filter((edit) => !edits.includes(edit));
}

/** @param {Edit[]} edits */
export function discard(edits) {
  dropEdits(edits);
  draw();
}

/**
 * Whether somebody has changed what an edit replaces, between its base and the
 * `live` release. Returns nothing while that loads. If the base cannot be read
 * any more, it counts as a conflict, so that the user decides.
 * @param {DiffRow} row
 * @param {number} live
 */
export function hasConflict({ was, edit: { app, env, name, base } }, live) {
  if (base === live) return false;
  if (!base || !live) return Boolean(was);
  // Only the server can compare secrets.
  const { value, error } = fetchedOnce(
    configPath(app, env, `/releases/${live}/diff?against=${base}`),
  );
  if (error) return true;
  /** @type {Patch} */
  const patch = value;
  if (name !== SCHEMA) return patch?.some(({ path }) => keyOf(path) === name);
  const [before, after] = [base, live]
    .map((version) => readRelease(app, env, version).value)
    .map((release) => release && schemaOf(app, env, release));
  return before && after && before.text !== after.text;
}

export const hasEdits = () => allEdits.length > 0 || hasTypedText();

export function discardEverything() {
  discardTypedText();
  discard(allEdits);
}

addEventListener("beforeunload", (event) => {
  if (hasEdits()) event.preventDefault();
});
