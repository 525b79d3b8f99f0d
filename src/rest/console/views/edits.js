// Holds the configuration edits that haven't been published yet, and overlays them on a release.
import { draw, memo, need } from "../app.js";
import { drafts } from "../drafts.js";
import {
  changesBetween,
  isGone,
  recentReleases,
  releaseOf,
  SCHEMA,
  schemaItem,
  schemaOf,
} from "./config-data.js";
import { isEqual } from "./items.js";

/** @param {Pick<Config, "path">} config */
export const editsOf = (config) =>
  drafts.edits.filter(({ path }) => path === config.path);

/**
 * Returns the releases whose values the user can see: the live one, and any that's rolling out.
 *
 * @param {Config} config
 * @returns {Edit["seen"]}
 */
export const releasesInView = ({ live, rollout, set }) =>
  rollout ? [live, set.newest] : [live];

/**
 * Records an edit. If it replaces an earlier edit, it keeps that edit's `seen`, so that editing
 * twice can't hide a conflict.
 *
 * @param {Pick<Config, "app" | "env" | "path">} config
 * @param {Pick<Edit, "name" | "item" | "seen" | "isUnchanged">} edit
 */
export function keepEdit(config, edit) {
  const { app, env, path } = config;
  const earlier = editsOf(config).find(({ name }) => name === edit.name);
  dropEdits([earlier]);
  drafts.edits.push({ ...edit, app, env, path, seen: (earlier ?? edit).seen });
  draw();
}

/**
 * Removes edits without redrawing.
 *
 * @param {Edit[]} edits
 */
export function dropEdits(edits) {
  drafts.edits = drafts.edits.filter((edit) => !edits.includes(edit));
}

/**
 * Removes an edit and redraws the page.
 *
 * @param {Edit} edit
 */
export function discard(edit) {
  dropEdits([edit]);
  draw();
}

/**
 * Returns whether the live value is one that the user hadn't seen when they made the edit.
 *
 * @param {Config} config
 * @param {Edit} edit
 */
export function hasConflict(config, { name, seen }) {
  const { live } = config;
  /** @param {Release} release */
  const isLive = ({ version, released_at: at }) =>
    version === live.version && at === live.released_at;
  /** @param {Release} release */
  const hasChangedSince = ({ version, released_at: at }) =>
    // The release may have expired, or the configuration may have been deleted and created again.
    (version &&
      (isGone(config, version) ||
        releaseOf(config, version).released_at !== at)) ||
    changesBetween(config, version, live.version).some(
      (row) => row.name === name,
    );
  return !seen.some(isLive) && seen.every(hasChangedSince);
}

/**
 * Combines the live release, the changes in the current rollout, and the edits made on this page.
 * `rows` has all the items, and `changes` has the edited ones along with any edit of the schema.
 *
 * @param {Config} config
 */
export function contentOf(config) {
  const { live, rollout } = config;
  const recent = recentReleases(config);
  const release = releaseOf(config, live.version);
  const schema = schemaOf(config, release);
  const rolling = rollout
    ? changesBetween(config, live.version, rollout.version)
    : [];
  const { secret_keys: secretKeys } = need(recent);
  const inputs = [
    config.path,
    release,
    schema,
    secretKeys,
    rollout.version,
    drafts.edits,
  ];
  return memo("content", inputs, () => {
    /** @type {Map<string, DiffRow>} */
    const byName = new Map(
      Object.entries(release.items).map(([name, was]) => [
        name,
        { name, was, now: was },
      ]),
    );
    const liveSchema = schemaItem(schema);
    byName.set(SCHEMA, { name: SCHEMA, was: liveSchema, now: liveSchema });
    // The rollout's changes have already been published, so we just show a note instead of marking
    // them as changes.
    const note = `release ${rollout.version}, rolling out`;
    for (const row of rolling)
      byName.set(row.name, {
        ...(row.name === SCHEMA ? byName.get(SCHEMA) : row),
        note,
      });
    for (const edit of editsOf(config)) {
      const { name, item } = edit;
      const row = byName.get(name);
      // Once a key has been a secret, the server encrypts every value that it's given.
      const now =
        item && secretKeys.includes(name) ? { ...item, secret: true } : item;
      if (isEqual(row?.was, now) && !row?.note && !edit.isUnchanged)
        dropEdits([edit]);
      else byName.set(name, { ...row, name, now, edit });
    }
    const all = [...byName.keys()].sort().map((name) => byName.get(name));
    return {
      schema: all[0],
      rows: all.slice(1),
      changes: all.filter((row) => row.edit),
      secretKeys,
    };
  });
}
