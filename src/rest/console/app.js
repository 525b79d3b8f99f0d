// Shared by all views: the URL, which has the state of the view; drawing;
// messages; dialogs.
import { auth, callApi, live, refresh, root } from "./api.js";
import { button, field, h } from "./dom.js";

export * from "./api.js";

// ---- The URL: #/namespace/view/part/…?name=value

/** @type {Page} */
export const page = { ns: "", view: "", parts: [], params: {}, query: "" };

export function readUrl() {
  const [path, query = ""] = location.hash.slice(2).split("?");
  const [ns, view, ...parts] = path.split("/").map(decode);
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
 * Tolerates a URL that was typed by hand.
 * @param {string} text
 */
function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/**
 * @param {string} view
 * @param {(string | number)[]} parts
 * @param {Strings} params
 * @param {string} ns
 */
export function href(view, parts = [], params = {}, ns = page.ns) {
  const query = new URLSearchParams(
    Object.entries(params).filter(([, value]) => value),
  ).toString();
  return `#/${[ns, view, ...parts].map(encodeURIComponent).join("/")}${query && `?${query}`}`;
}

/**
 * The URL of the current view with some parameters changed. Typing replaces the
 * history entry; opening something adds one.
 * @param {Strings} params
 * @param {(string | number)[]} parts
 */
export const here = (params, parts = page.parts) =>
  href(page.view, parts, { ...page.params, ...params });

/**
 * @param {Strings} params
 * @param {string[]} [parts]
 */
export function setParams(params, parts) {
  history.replaceState(null, "", here(params, parts));
  readUrl();
  draw();
}

/** @param {string} url */
export const go = (url) => {
  location.hash = url;
};

export const enc = encodeURIComponent;

/** @param {string} rest */
export const api = (rest) => `v1/ns/${enc(page.ns)}/${rest}`;

/**
 * All locks, elections or sessions of the namespace, updated by a stream.
 * @param {string} kind
 */
export const list = (kind) => live(api(`events?kind=${kind}`));

/**
 * The console's URL of a resource, from its path in the API.
 * @param {string} resource
 */
export function routeOf(resource) {
  const [, ns, kind, name] = resource.match(
    /^\/v1(?:\/ns\/([^/]+))?\/([^/]+)\/(.+)$/,
  );
  const parts = name.split("/").map(decode);
  const [first] = parts;
  const [view, inside] = ["locks", "elections", "sessions"].includes(kind)
    ? [kind, parts]
    : kind === "configs"
      ? ["configuration", parts]
      : kind === "kv"
        ? ["keys", [first.slice(0, first.lastIndexOf("/") + 1), first]]
        : ["queues", [`${kind}/${first}`]];
  return {
    kind,
    name: first,
    view,
    url: href(view, inside, {}, ns ? decode(ns) : page.ns),
  };
}

// ---- Drawing: immediately after input, at most ten times a second for live
// changes

const LIVE_MS = 100;
let act = () => {};

/** @type {number} */
let drawTimer;

/** @param {() => void} listener */
export const onDraw = (listener) => {
  act = listener;
};
export function draw() {
  clearTimeout(drawTimer);
  drawTimer = undefined;
  act();
}
export const drawSoon = () => {
  drawTimer ??= setTimeout(() => requestAnimationFrame(draw), LIVE_MS);
};

// The sizes of the scrolling pane and its list, as last measured.
export const pane = {
  width: innerWidth > 760 ? innerWidth - 216 : innerWidth,
  height: innerHeight,
  top: 0,
  rows: 110,
};

/** @type {Map<string, { inputs: unknown[], value: any }>} */
const cache = new Map();

/**
 * Caches the result of `make` until one of `inputs` or the URL's query changes.
 * @template T
 * @param {string} name
 * @param {unknown[]} inputs
 * @param {() => T} make
 * @returns {T}
 */
export function memo(name, inputs, make) {
  const before = cache.get(name);
  inputs.push(page.query);
  if (before?.inputs.every((input, at) => input === inputs[at]))
    return before.value;
  const value = make();
  cache.set(name, { inputs, value });
  return value;
}

// ---- Messages

const TOAST_MS = 5000;
const UNDO_MS = 10000;

/** @type {Toast[]} */
export const toasts = [];

/**
 * @param {string} text
 * @param {Toast} toast
 */
export function showToast(text, { isBad, link, undo } = {}) {
  const message = { text, isBad, link, undo, id: performance.now() };
  toasts.push(message);
  if (!isBad)
    setTimeout(() => dismissToast(message), undo ? UNDO_MS : TOAST_MS);
  draw();
}

/** @param {Toast} message */
export function dismissToast(message) {
  const at = toasts.indexOf(message);
  if (at >= 0) toasts.splice(at, 1);
  draw();
}

/**
 * The condition that the resource has not changed since it was shown.
 * @param {number} tag
 */
export const ifMatch = (tag) => ({ "if-match": `"${tag}"` });

/**
 * Sends a change and waits for its confirmation. Returns the response, or
 * nothing if the server refused.
 * @param {string} method
 * @param {string} path
 * @param {Json} body
 * @param {{ done?: string, headers?: Strings }} options
 */
export async function mutate(method, path, body, { done, headers } = {}) {
  try {
    const response = await callApi(method, path, { body, headers });
    if (done) showToast(done);
    return response || true;
  } catch (error) {
    showToast(errorText(error), { isBad: true, link: error.type });
    // The screen showed old data.
    if (error.status === 412) refresh();
  }
}

// ---- Forms and dialogs

/**
 * The properties of an input for `form[name]`.
 * @param {Form} form
 * @param {string} name
 * @param {Props} [props]
 * @returns {Props}
 */
export const bind = (form, name, props) => ({
  value: form[name] ?? "",
  oninput: (event) => {
    form[name] = event.target.value;
    draw();
  },
  ...props,
});

/**
 * @param {Form} form
 * @param {string} name
 * @returns {Props}
 */
export const check = (form, name) => ({
  type: "checkbox",
  checked: !!form[name],
  onchange: (event) => {
    form[name] = event.target.checked;
    draw();
  },
});

/** @type {{ show: () => Child, isWide?: boolean, isBusy?: boolean, error?: Problem }} */
export const modal = { show: undefined };

/**
 * @param {() => Child} show
 * @param {boolean} isWide
 */
export function open(show, isWide = false) {
  Object.assign(modal, { show, isWide, isBusy: false, error: undefined });
  draw();
}
export const close = () => open(undefined);

/**
 * Asks for confirmation, and shows the equivalent command.
 * @param {Confirmation} confirmation
 */
export function confirm({
  title,
  text,
  form = {},
  more,
  action,
  danger,
  typed,
  request,
  done,
  run,
}) {
  /** @param {Event} event */
  const submit = async (event) => {
    event.preventDefault();
    const asked = modal.show;
    Object.assign(modal, { isBusy: true, error: undefined });
    draw();
    try {
      if (run) await run(form);
      else {
        const [method, path, body, headers] = request(form);
        await callApi(method, path, { body, headers });
      }
      // `run` may have opened the next dialog.
      if (modal.show === asked) close();
      if (done) showToast(done);
    } catch (error) {
      Object.assign(modal, { isBusy: false, error });
      draw();
    }
  };
  open(() =>
    h(
      "form.question",
      { onsubmit: submit },
      h("h2", title),
      [text]
        .flat()
        .filter(Boolean)
        .map((part) => h("p", part)),
      more?.(form),
      typed &&
        field(
          ["Type ", h("b", typed), " to confirm"],
          "input",
          bind(form, "typed", { autocomplete: "off", autofocus: true }),
        ),
      alert(
        modal.error,
        action.includes(" ")
          ? action[0].toLowerCase() + action.slice(1)
          : undefined,
      ),
      request && example(...request(form)),
      h(
        "footer",
        button("Cancel", close, { autofocus: danger && !typed }),
        h(
          "button",
          {
            class: danger ? "danger" : "primary",
            disabled: modal.isBusy || (typed && form.typed !== typed),
          },
          modal.isBusy ? "Working…" : action,
        ),
      ),
    ),
  );
}

/**
 * A link to the explanation of a problem.
 * @param {string} type
 */
export const explain = (type) =>
  type &&
  h(
    "a",
    { href: root + type.slice(1), target: "_blank" },
    "What does this mean?",
  );

/**
 * The words for an error, in all views. `act` is what the user wanted to do.
 * @param {Problem} problem
 * @param {string} act
 */
export function errorText({ status, code, message }, act = "do this") {
  // The etcd API has its own codes.
  if (status === 403 && [7, "permission-denied"].includes(code))
    return `${auth.user || "This token"} may not ${act}. Ask an administrator.`;
  if (status === 401) return `Sign in to ${act}.`;
  if (message.includes("authentication failed"))
    return "The name or the password is wrong.";
  return message.replace("etcdserver: ", "");
}

/**
 * An error with its details. If the console has its own words for it, the
 * server's text is folded away.
 * @param {Problem} error
 * @param {string} [act]
 */
export function errorDetails(error, act) {
  const text = errorText(error, act);
  const more = explain(error.type);
  return [
    h("p", text),
    error.errors?.map(({ pointer, detail }) =>
      h("p", h("code", pointer.slice(1)), " ", detail),
    ),
    error.message.endsWith(text)
      ? more
      : h("details", h("summary", "Details"), h("p", error.message), more),
  ];
}

/**
 * @param {Problem} error
 * @param {string} [act]
 */
export const alert = (error, act) =>
  error && h("div.refusal", { role: "alert" }, errorDetails(error, act));

// ---- Commands

/** @param {string} text */
const quoted = (text) =>
  /^[\w/:.%-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;

/**
 * The equivalent `curl` command of an action, for incident notes and scripts.
 * @param {string} method
 * @param {string} path
 * @param {Json} [body]
 * @param {Strings} headers
 */
export function command(method, path, body, headers = {}) {
  const parts = [quoted(root + path)];
  const { "content-type": type, ...others } = headers;
  const isJson =
    body !== undefined &&
    (typeof body !== "string" || type === "application/json");
  if (method !== (isJson ? "POST" : "GET")) parts.unshift(`-X ${method}`);
  if (auth.token) parts.push('-H "authorization: Bearer $TOKEN"');
  for (const [name, value] of Object.entries(isJson ? others : headers))
    parts.push(`-H ${quoted(`${name}: ${value}`)}`);
  if (isJson)
    parts.push(
      `--json ${quoted(typeof body === "string" ? body : JSON.stringify(body))}`,
    );
  else if (body !== undefined) parts.push(`--data-raw ${quoted(body)}`);
  return `curl ${parts.join(" \\\n  ").replace(/^(-X \w+) \\\n /, "$1")}`;
}

/** @param {string} text */
export const code = (text, what = "command") =>
  h(
    "div.code",
    h("pre", { tabindex: 0 }, text),
    button("Copy", copy, { class: "plain", "aria-label": `Copy ${what}` }),
  );

/** @param {ApiCall} request */
export const example = (...request) =>
  h("details", h("summary", "Show command"), code(command(...request)));

/**
 * `navigator.clipboard` requires HTTPS or localhost; this works everywhere.
 * @param {EventOf<MouseEvent>} event
 */
function copy(event) {
  getSelection().selectAllChildren(event.target.previousSibling);
  showToast(
    document.execCommand("copy") ? "Copied" : "Selected: press Ctrl C to copy",
  );
}
