// Reads configurations, their releases, and the differences between releases.
import { apiPath, enc, fetchedOnce, need, page, polledList } from "../app.js";
import { parseExact } from "../json.js";

// The name that rows and edits use for the schema. No item can have an empty key.
export const SCHEMA = "";

/**
 * @param {string} app
 * @param {string} env
 */
export const configPath = (app, env, ns = page.ns) =>
  apiPath(`configs/${enc(app)}/${enc(env)}`, ns);

/** @returns {ListSource<ConfigSet>} */
export const polledConfigs = (ns = page.ns) =>
  polledList(apiPath("configs", ns));

/**
 * Returns a configuration's current state. It doesn't have to exist.
 *
 * @param {string} app
 * @param {string} env
 * @returns {Config}
 */
export function configOf(app, env, ns = page.ns) {
  const set = need(polledConfigs(ns)).items.find(
    (set) => set.app === app && set.env === env,
  );
  const path = configPath(app, env, ns);
  // Versions start over if the configuration is deleted, so they don't identify a release.
  const edition = [set?.newest?.version, set?.newest?.released_at];
  return {
    app,
    env,
    path,
    set,
    live: set?.live ?? { version: 0 },
    rollout: set?.rollout?.state === "running" && set.rollout,
    read: (rest, body) => fetchedOnce(path + rest, { body, edition }),
    reload: () => configOf(app, env, ns),
  };
}

/**
 * Returns the newest release's rollout, if it was rolled back.
 *
 * @param {Partial<ConfigSet>} configSet
 * @returns {Rollout}
 */
export const lastRollback = ({ rollout, newest } = {}) =>
  rollout?.state === "rolled-back" &&
  rollout.version === newest?.version &&
  rollout;

/**
 * @param {Config} config
 * @returns {Source<Api["ReleaseList"]>}
 */
export const recentReleases = (config) => config.read("/releases?limit=10");

const NO_RELEASE = { items: Object.create(null) };

/**
 * @param {Config} config
 * @param {number} version
 */
const readRelease = (config, version) =>
  config.read(`/releases/${version}?view=full`);

/**
 * Returns a release, or an empty one if `version` is 0 or omitted.
 *
 * @param {Config} config
 * @param {number} [version]
 * @returns {Partial<Api["ReleaseSummary"]> & { items: Items }}
 */
export const releaseOf = (config, version) =>
  version ? need(readRelease(config, version)) : NO_RELEASE;

/**
 * Returns whether a release has expired or been deleted.
 *
 * @param {Config} config
 * @param {number} version
 */
export const isGone = (config, version) =>
  readRelease(config, version).error?.status === 404;

/**
 * Returns a release's schema as JSON text, if it has one.
 *
 * @param {Config} config
 * @param {Partial<Api["ReleaseSummary"]>} release
 */
export const schemaOf = (config, { version, has_schema: hasSchema }) =>
  hasSchema
    ? JSON.stringify(need(config.read(`/schema?version=${version}`)))
    : undefined;

/**
 * Turns a schema's JSON text into an item with one member per line, so that we can compare it like
 * any other text.
 *
 * @param {string} [text]
 * @returns {Item}
 */
export const schemaItem = (text) =>
  text
    ? { value: `${JSON.stringify(parseExact(text), null, 2)}\n` }
    : undefined;

/**
 * Returns the key of the item that a JSON Pointer from the server refers to.
 *
 * @param {string} pointer
 */
export const keyOf = (pointer) =>
  pointer.split("/")[1]?.replaceAll("~1", "/").replaceAll("~0", "~");

/**
 * Returns the items and schema that differ between two releases, either of which can be 0.
 *
 * @param {Config} config
 * @param {number} from
 * @param {number} to
 * @returns {DiffRow[]}
 */
export function changesBetween(config, from, to) {
  // Only the server can compare secrets.
  /** @type {Source<Patch>} */
  const patch =
    from && to && config.read(`/releases/${to}/diff?against=${from}`);
  const [before, after] = [releaseOf(config, from), releaseOf(config, to)];
  const names = patch
    ? need(patch).map(({ path }) => keyOf(path))
    : Object.keys({ ...before.items, ...after.items });
  const rows = [...new Set(names)]
    .sort()
    .map((name) => ({ name, was: before.items[name], now: after.items[name] }));
  const [was, now] = [schemaOf(config, before), schemaOf(config, after)];
  return was === now
    ? rows
    : [...rows, { name: SCHEMA, was: schemaItem(was), now: schemaItem(now) }];
}
