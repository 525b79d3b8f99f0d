// Shared by all views: the address, which has the state of the view; drawing;
// messages; dialogs.
import { ask, live, refresh, root, who } from "./api.js";
import { button, field, h } from "./dom.js";

export * from "./api.js";

// ---- The address: #/namespace/view/part/…?name=value

export const page = {};

export function readAddress() {
  const [path, query = ""] = location.hash.slice(2).split("?");
  const [ns, view, ...parts] = path.split("/").map(plain);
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

// Tolerates an address that was typed by hand.
function plain(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

export function href(view, parts = [], params = {}, ns = page.ns) {
  const query = new URLSearchParams(
    Object.entries(params).filter(([, value]) => value),
  ).toString();
  return `#/${[ns, view, ...parts].map(encodeURIComponent).join("/")}${query && `?${query}`}`;
}

// The address of the current view with some parameters changed. Typing replaces
// the history entry; opening something adds one.
export const here = (params, parts = page.parts) =>
  href(page.view, parts, { ...page.params, ...params });
export function set(params, parts) {
  history.replaceState(null, "", here(params, parts));
  readAddress();
  draw();
}
export const go = (address) => {
  location.hash = address;
};

export const enc = encodeURIComponent;
export const api = (rest) => `v1/ns/${enc(page.ns)}/${rest}`;
// All locks, elections or sessions of the namespace, updated by a stream.
export const list = (kind) => live(api(`events?kind=${kind}`));

// The console's address of a resource, from its path in the API.
export function place(resource) {
  const [, ns, kind, name] = resource.match(
    /^\/v1(?:\/ns\/([^/]+))?\/([^/]+)\/(.+)$/,
  );
  const parts = name.split("/").map(plain),
    [first] = parts;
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
    address: href(view, inside, {}, ns ? plain(ns) : page.ns),
  };
}

// ---- Drawing: immediately after input, at most ten times a second for live
// changes

const LIVE_MS = 100;
let act = () => {},
  waiting;
export const onDraw = (does) => {
  act = does;
};
export function draw() {
  clearTimeout(waiting);
  waiting = undefined;
  act();
}
export const drawSoon = () => {
  waiting ??= setTimeout(() => requestAnimationFrame(draw), LIVE_MS);
};

// The sizes of the scrolling pane and its list, as last measured.
export const pane = {
  width: innerWidth > 760 ? innerWidth - 216 : innerWidth,
  height: innerHeight,
  top: 0,
  rows: 110,
};

// Caches the result of `make` until one of `inputs` or the address's query
// changes.
const kept = new Map();
export function memo(name, inputs, make) {
  const before = kept.get(name);
  inputs.push(page.query);
  if (before?.inputs.every((input, at) => input === inputs[at]))
    return before.value;
  const value = make();
  kept.set(name, { inputs, value });
  return value;
}

// ---- Messages

const READING_MS = 5000,
  UNDOING_MS = 10000;
export const said = [];
export function say(text, { isBad, link, undo } = {}) {
  const message = { text, isBad, link, undo, id: performance.now() };
  said.push(message);
  if (!isBad) setTimeout(() => unsay(message), undo ? UNDOING_MS : READING_MS);
  draw();
}
export function unsay(message) {
  const at = said.indexOf(message);
  if (at >= 0) said.splice(at, 1);
  draw();
}

// The condition that the resource has not changed since it was shown.
export const match = (tag) => ({ "if-match": `"${tag}"` });

// Sends a change and waits for its confirmation. Returns the answer, or nothing
// if the server refused.
export async function change(method, path, body, { done, headers } = {}) {
  try {
    const answer = await ask(method, path, { body, headers });
    if (done) say(done);
    return answer || true;
  } catch (error) {
    say(reason(error), { isBad: true, link: error.type });
    // The screen showed old data.
    if (error.status === 412) refresh();
  }
}

// ---- Forms and dialogs

// The properties of an input for `form[name]`.
export const bind = (form, name, props) => ({
  value: form[name] ?? "",
  oninput: (event) => {
    form[name] = event.target.value;
    draw();
  },
  ...props,
});
export const check = (form, name) => ({
  type: "checkbox",
  checked: !!form[name],
  onchange: (event) => {
    form[name] = event.target.checked;
    draw();
  },
});

export const question = { show: undefined };
export function open(show, isWide = false) {
  Object.assign(question, { show, isWide, isBusy: false, error: undefined });
  draw();
}
export const close = () => open(undefined);

// Asks for confirmation, and shows the equivalent command. `form` has the
// initial values of the fields; `typed` is a name that the user has to type
// first.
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
  const submit = async (event) => {
    event.preventDefault();
    Object.assign(question, { isBusy: true, error: undefined });
    draw();
    try {
      if (run) await run(form);
      else {
        const [method, path, body, headers] = request(form);
        await ask(method, path, { body, headers });
      }
      close();
      if (done) say(done);
    } catch (error) {
      Object.assign(question, { isBusy: false, error });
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
        question.error,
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
            disabled: question.isBusy || (typed && form.typed !== typed),
          },
          question.isBusy ? "Working…" : action,
        ),
      ),
    ),
  );
}

// A link to the explanation of a problem.
export const explain = (type) =>
  type &&
  h(
    "a",
    { href: root + type.slice(1), target: "_blank" },
    "What does this mean?",
  );

// The words for a refusal, in all views. `act` is what the user wanted to do.
export function reason({ status, code, message }, act = "do this") {
  // The etcd API has its own codes.
  if (status === 403 && [7, "permission-denied"].includes(code))
    return `${who.user || "This token"} may not ${act}. Ask an administrator.`;
  if (status === 401) return `Sign in to ${act}.`;
  if (message.includes("authentication failed"))
    return "The name or the password is wrong.";
  return message.replace("etcdserver: ", "");
}

// A refusal with its details. If the console has its own words for it, the
// server's text is folded away.
export function refusal(error, act) {
  const text = reason(error, act),
    more = explain(error.type);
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

export const alert = (error, act) =>
  error && h("div.refusal", { role: "alert" }, refusal(error, act));

// ---- Commands

const quoted = (text) =>
  /^[\w/:.%-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;

// The equivalent `curl` command of an action, for incident notes and scripts.
export function command(method, path, body, headers = {}) {
  const parts = [quoted(root + path)];
  const { "content-type": type, ...others } = headers,
    isJson =
      body !== undefined &&
      (typeof body !== "string" || type === "application/json");
  if (method !== (isJson ? "POST" : "GET")) parts.unshift(`-X ${method}`);
  if (who.token) parts.push('-H "authorization: Bearer $TOKEN"');
  for (const [name, value] of Object.entries(isJson ? others : headers))
    parts.push(`-H ${quoted(`${name}: ${value}`)}`);
  if (isJson)
    parts.push(
      `--json ${quoted(typeof body === "string" ? body : JSON.stringify(body))}`,
    );
  else if (body !== undefined) parts.push(`--data-raw ${quoted(body)}`);
  return `curl ${parts.join(" \\\n  ").replace(/^(-X \w+) \\\n /, "$1")}`;
}

export const code = (text) =>
  h(
    "div.code",
    h("pre", { tabindex: 0 }, text),
    button("Copy", copy, { class: "plain", "aria-label": "Copy command" }),
  );

export const example = (...request) =>
  h("details", h("summary", "Show command"), code(command(...request)));

// `navigator.clipboard` requires HTTPS or localhost; this works everywhere.
function copy(event) {
  getSelection().selectAllChildren(event.target.previousSibling);
  say(
    document.execCommand("copy") ? "Copied" : "Selected: press Ctrl C to copy",
  );
}
