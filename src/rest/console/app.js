// Keeps the view state in the URL, which has the form #/namespace/view/part/…?name=value. Views
// also import the other shared modules through this one.
import { auth } from "./api.js";
import { enc, unescaped } from "./bytes.js";
import { draw } from "./frame.js";
import { LIST_ITEMS_MAX, polled } from "./polling.js";

export * from "./actions.js";
export * from "./api.js";
export * from "./bytes.js";
export * from "./commands.js";
export * from "./dialogs.js";
export * from "./errors.js";
export * from "./frame.js";
export * from "./polling.js";

/** @type {Page} */
export const page = { ns: "", view: "", parts: [], params: {}, query: "" };

export function readUrl() {
  const [path, query = ""] = location.hash.slice(2).split("?");
  const [ns, view, ...parts] = path.split("/").map(unescaped);
  const params = Object.fromEntries(new URLSearchParams(query));
  Object.assign(page, {
    ns: ns || localStorage.ns || "default",
    view: view || "overview",
    parts,
    params,
    query,
  });
  localStorage.ns = page.ns;
}

/**
 * Builds the URL of a view, leaving out any empty parameters.
 *
 * @param {string} view
 * @param {(string | number)[]} parts
 * @param {Strings} params
 * @param {string} ns
 */
export function href(view, parts = [], params = {}, ns = page.ns) {
  const query = new URLSearchParams(
    Object.entries(params).filter(([, value]) => value),
  ).toString();
  return `#/${[ns, view, ...parts].map(enc).join("/")}${query && `?${query}`}`;
}

/**
 * Returns the current view's URL with some of its parameters changed.
 *
 * @param {Strings} params
 * @param {(string | number)[]} parts
 */
export const hrefWith = (params, parts = page.parts) =>
  href(page.view, parts, { ...page.params, ...params });

/**
 * Changes the current view's parameters. This replaces the history entry, so typing in a filter
 * doesn't add an entry for every keystroke.
 *
 * @param {Strings} params
 * @param {string[]} [parts]
 */
export function setParams(params, parts) {
  history.replaceState(null, "", hrefWith(params, parts));
  readUrl();
  draw();
}

/** @param {string} url */
export const navigate = (url) => {
  location.hash = url;
};

/**
 * Returns the API path of `rest` within a namespace.
 *
 * @param {string} rest
 */
export const apiPath = (rest, ns = page.ns) => `v1/ns/${enc(ns)}/${rest}`;

/**
 * Polls the current user's identity, if anyone is signed in.
 *
 * @returns {Api["Me"] | undefined}
 */
export const polledMe = () =>
  auth.user === undefined
    ? undefined
    : polled("v1/me", { intervalMs: 10000 }).value;

// Only administrators can list all namespaces, so we add the token's own namespaces to the list.
export function knownNamespaces() {
  /** @type {Api["NamespaceDocument"][]} */
  const listed = polled("v1/namespaces", {
    intervalMs: 15000,
    itemsMax: LIST_ITEMS_MAX,
  }).items;
  const own = polledMe()?.namespaces ?? [];
  return [
    ...new Set([page.ns, ...own, ...listed.map(({ name }) => name)]),
  ].sort();
}

/**
 * Returns the console's URL for a key.
 *
 * @param {string} key
 */
export const keyHref = (key) =>
  href("keys", [key.slice(0, key.lastIndexOf("/") + 1), key]);

/**
 * Maps the API path of a resource in the current namespace to its URL in the console.
 *
 * @param {string} resource
 */
export function routeOf(resource) {
  const [, kind, rest] = resource.match(
    /^\/v1(?:\/ns\/[^/]+)?\/([^/]+)\/(.+)$/,
  );
  const parts = rest.split("/").map(unescaped);
  const [name] = parts;
  if (kind === "kv")
    return { kind, name, view: "keys", url: keyHref(unescaped(rest)) };
  const [view, viewParts] = ["locks", "elections", "sessions"].includes(kind)
    ? [kind, parts]
    : kind === "configs"
      ? ["configuration", parts]
      : ["queues", [`${kind}/${name}`]];
  return { kind, name, view, url: href(view, viewParts) };
}
