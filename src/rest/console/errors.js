// Renders errors, and whatever stands in for data that we don't have.
import { auth, root } from "./api.js";
import { h } from "./dom.js";

// What `need` throws.
class Unavailable extends Error {
  /** @param {Problem} [problem] */
  constructor(problem) {
    super();
    this.problem = problem;
  }
}

/**
 * Returns a source's value. If it's loading or has failed, the rest of the caller is skipped, and
 * the nearest `guarded` says so instead.
 *
 * @template T
 *
 * @param {Source<T>} source
 */
export function need({ value, error }) {
  if (value === undefined) throw new Unavailable(error);
  return value;
}

/**
 * Returns the result of `compute`, or undefined if it needs data that we don't have.
 *
 * @template T
 *
 * @param {() => T} compute
 */
export function ifReady(compute) {
  try {
    return compute();
  } catch (error) {
    if (!(error instanceof Unavailable)) throw error;
  }
}

/**
 * Renders content, or else a placeholder that says why we can't. `missing` is the text for a 404,
 * and `wrap` can put the placeholder inside something.
 *
 * @param {() => Child} content
 * @param {{ missing?: string, wrap?: (placeholder: Child) => Child }} options
 */
export function guarded(content, { missing, wrap = (child) => child } = {}) {
  try {
    return content();
  } catch (error) {
    if (error instanceof Unavailable)
      return wrap(placeholder(error.problem, missing));
    console.error(error);
    return wrap(placeholder(error));
  }
}

/**
 * Like `guarded`, but for content that the user may be typing in. While newer data loads, we leave
 * the content in place so that it keeps the focus, but dim it and don't let it be submitted.
 *
 * @param {{ last?: Child }} state Lasts for as long as the content is about the same thing.
 * @param {() => Child} content
 * @param {Parameters<typeof guarded>[1]} [options]
 */
export function guardedForm(state, content, options) {
  let isReloading = false;
  const latest = () => {
    const { last } = state;
    state.last = undefined;
    try {
      return (state.last = content());
    } catch (error) {
      isReloading =
        Boolean(last) && error instanceof Unavailable && !error.problem;
      if (!isReloading) throw error;
      return (state.last = last);
    }
  };
  const children = guarded(latest, options);
  return h("div.guarded", { "aria-busy": isReloading }, children);
}

/**
 * @param {Problem} [error]
 * @param {string} [missing]
 */
function placeholder(error, missing) {
  if (!error) return h("div.empty.loading", { role: "status" }, "Loading…");
  if (error.status === 404 && missing) return h("div.empty", missing);
  const title = error.status === 403 ? "Access denied" : error.title;
  return h(
    "div.empty",
    h("h2", title ?? "Couldn’t show this"),
    errorDetails(error, "view this"),
  );
}

/**
 * Renders a link to the explanation of a problem.
 *
 * @param {string} type
 */
export const problemLink = (type) =>
  type &&
  h("a", { href: root + type.slice(1), target: "_blank" }, "Learn more");

/** @type {Strings} */
const etcdMessages = {
  "authentication failed": "Incorrect username or password.",
  "invalid auth management":
    "While authentication is enabled, the root user must exist and have the root role.",
};

/**
 * Returns the message to show for an error. `action` describes what the user was trying to do.
 *
 * @param {Problem} problem
 * @param {string} action
 */
export function errorText(
  { status, code, message, text },
  action = "perform this action",
) {
  if (text) return text;
  // The etcd API reports this as gRPC code 7, PERMISSION_DENIED.
  if (status === 403 && [7, "permission-denied"].includes(code))
    return `${auth.user || "This token"} doesn’t have permission to ${action}. Ask an administrator for access.`;
  if (status === 401) return `Sign in to ${action}.`;
  const known = Object.keys(etcdMessages).find((part) =>
    message.startsWith(`etcdserver: ${part}`),
  );
  return etcdMessages[known] ?? message.replace("etcdserver: ", "");
}

/**
 * Renders a validation error, along with the key and member that it's about.
 *
 * @param {Api["Violation"]} violation
 */
export function violation({ pointer, detail }) {
  const parts = pointer.split("/").slice(1);
  const where = parts.join(" › ").replaceAll("~1", "/").replaceAll("~0", "~");
  return h("p.bad", { role: "alert" }, where && h("code", where), " ", detail);
}

/**
 * Renders an error and its details. If the console has its own wording for the error, the server's
 * text is collapsed.
 *
 * @param {Problem} error
 * @param {string} [action]
 */
export function errorDetails(error, action) {
  const text = errorText(error, action);
  const helpLink = problemLink(error.type);
  return [
    h("p", text),
    error.errors?.map(violation),
    error.message.endsWith(text)
      ? helpLink
      : h("details", h("summary", "Details"), h("p", error.message), helpLink),
  ];
}

/**
 * Renders an alert if there's an error.
 *
 * @param {Problem} error
 * @param {string} [action]
 */
export const errorAlert = (error, action) =>
  error && h("div.refusal", { role: "alert" }, errorDetails(error, action));
