// The member that served this page: requests, live data, and signing in.
import { parseExact } from "./json.js";

const TIMEOUT_MS = 8000;
const LOGIN_TIMEOUT_MS = 4000;
const POLL_MS = 3000;
const RETRY_MS = 1000;
const POLL_MAX_MS = 30000;
const SILENCE_MS = 6000;
const STREAM_SILENCE_MS = 15000;
const SOURCES_MAX = 300;
const PAGES_MAX = 20;

// Relative to the console, so it also works behind a proxy that adds a path.
export const root = new URL("..", import.meta.url).href;

// Time of the member's last response, and the offset of its clock from this
// machine's.
export const connection = { lastResponseAt: Date.now(), clockOffsetMs: 0 };
export const isSilent = () =>
  !auth.needsSignIn && Date.now() - connection.lastResponseAt > SILENCE_MS;

// The member's time. It stops soon after the last response, so that no lease
// counts down without events.
export const now = () =>
  Math.min(Date.now(), connection.lastResponseAt + SILENCE_MS / 2) +
  connection.clockOffsetMs;

/** @param {Response} [response] */
function recordResponse(response) {
  connection.lastResponseAt = Date.now();
  const clockOffsetMs =
    Date.parse(response?.headers.get("date")) - connection.lastResponseAt;
  // The header has whole seconds.
  if (Math.abs(clockOffsetMs - connection.clockOffsetMs) > 2000)
    connection.clockOffsetMs = clockOffsetMs;
}

let changed = () => {};

/** @param {() => void} listener */
export const onChange = (listener) => {
  changed = listener;
};

class ApiError extends Error {
  /**
   * @param {number} status
   * @param {Partial<Problem>} body
   */
  constructor(status, { detail, message, title, ...fields }) {
    super(detail ?? message ?? title ?? `HTTP ${status}`);
    Object.assign(this, fields, { status, title });
  }
}

/**
 * @param {string} method
 * @param {string} path
 * @param {RequestOptions} requestOptions
 */
async function send(method, path, { body, headers = {}, signal } = {}) {
  const isJson =
    body !== undefined &&
    typeof body !== "string" &&
    !(body instanceof Uint8Array);
  const attempt = () =>
    fetch(root + path, {
      method,
      signal,
      body: isJson ? JSON.stringify(body) : body,
      headers: {
        // With text/event-stream, a refusal would lose its status and detail.
        accept: "application/json",
        ...(isJson && { "content-type": "application/json" }),
        ...headers,
        ...(auth.token && { authorization: `Bearer ${auth.token}` }),
      },
    });
  let response = await attempt();
  if (response.status === 401 && path !== LOGIN && (await renew()))
    response = await attempt();
  // A proxy responded in place of an unreachable member.
  if (
    response.status >= 502 &&
    !response.headers.get("content-type")?.includes("json")
  )
    throw new TypeError("no response");
  recordResponse(response);
  if (response.ok) return response;
  if (response.status === 401) auth.needsSignIn = true;
  throw new ApiError(response.status, await response.json().catch(() => ({})));
}

/** @param {Response} response */
async function readBody(response) {
  const text = await response.text();
  if (!response.headers.get("content-type")?.includes("json")) return text;
  // Only configurations have JSON that the console writes back. Other views
  // calculate with their numbers.
  if (!/\/v1\/ns\/[^/]+\/configs\//.test(response.url)) return JSON.parse(text);
  try {
    return parseExact(text);
  } catch (error) {
    throw new ApiError(0, { title: "Cannot show this", detail: error.message });
  }
}

/**
 * Sends one request. After a change, all views read their data again.
 * @param {string} method
 * @param {string} path
 * @param {RequestOptions} options
 */
export async function callApi(method, path, options = {}) {
  try {
    const response = await readBody(
      await send(method, path, {
        signal: AbortSignal.timeout(TIMEOUT_MS),
        ...options,
      }),
    );
    if (method !== "GET") refresh();
    return response;
  } catch (error) {
    if (error instanceof ApiError) throw error;
    const lost =
      method === "GET"
        ? "The member does not respond."
        : "No response. The change may have gone through: check before you try again.";
    throw new ApiError(0, { title: "No response", detail: lost });
  }
}

// ---- Live data

/** @type {Map<string, Source>} */
const sources = new Map();
let frame = 0;

/**
 * The response to `path`, or to `POST path body`. It is fetched again every
 * `intervalMs`, as long as each frame asks for it.
 * @param {string} path
 * @param {number} intervalMs
 * @returns {Source}
 */
export function live(path, intervalMs = POLL_MS) {
  let source = sources.get(path);
  if (!source) {
    sources.set(path, (source = { path, items: [] }));
    if (sources.size > SOURCES_MAX) forget(sources.keys().next().value);
  }
  source.intervalMs = intervalMs;
  source.frame = frame;
  if (!source.stop && !document.hidden) follow(source);
  return source;
}

/**
 * Reads immutable data once.
 * @param {string} path
 */
export const once = (path) => live(path, Infinity);

// Runs after each frame. Stops updating data that the frame did not use,
// but keeps it for a return to the view.
export function endFrame() {
  for (const source of sources.values())
    if (source.frame < frame) pause(source);
  frame++;
}

/** @param {Source} source */
function pause(source) {
  source.stop?.abort();
  source.stop = undefined;
}

/** @param {string} path */
function forget(path) {
  pause(sources.get(path));
  sources.delete(path);
}

export function refresh() {
  for (const source of sources.values())
    if (source.error || (source.intervalMs !== Infinity && !source.streams))
      pause(source);
  changed();
}

// A hidden tab closes its streams: browsers allow only six HTTP/1.1 connections
// to a host.
document.addEventListener("visibilitychange", () => {
  if (document.hidden) return sources.forEach(pause);
  connection.lastResponseAt = Date.now();
  changed();
});

/** @param {Source} source */
async function follow(source) {
  const { signal } = (source.stop = new AbortController());
  source.streams ??= source.path.includes("/events?");
  while (!signal.aborted) {
    let wait = source.streams
      ? RETRY_MS
      : Math.min(source.intervalMs, POLL_MAX_MS);
    try {
      await (source.streams ? stream(source, signal) : poll(source, signal));
    } catch (error) {
      if (signal.aborted) return;
      if (error instanceof ApiError) setError(source, error);
      else wait = RETRY_MS;
      changed();
    }
    if (auth.needsSignIn || (source.intervalMs === Infinity && source.value))
      return;
    // After a restart of the member, not all consoles return at once.
    await new Promise((wake) => {
      setTimeout(wake, wait * (1 + Math.random() / 4));
    });
  }
}

/**
 * @param {Source} source
 * @param {Problem} error
 */
function setError(source, error) {
  // Polls the first thousand entries instead.
  if (error.code === "snapshot-too-large") {
    source.streams = false;
    source.path = source.path.replace(/events\?kind=(.*)/, "$1?limit=1000");
    return;
  }
  source.error = error;
  if (error.status === 403)
    Object.assign(source, { value: undefined, items: [] });
}

/**
 * @param {Source} source
 * @param {AbortSignal} signal
 */
async function poll(source, signal) {
  const [, method = "GET", path, body = "{}"] = source.path.match(
    /^(?:(POST) )?(\S+)(?: (.*))?$/,
  );
  const options = {
    signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]),
    body: method === "POST" ? JSON.parse(body) : undefined,
  };
  const value = await readBody(await send(method, path, options));
  // A page can end early although more entries follow.
  const wanted = Number(path.match(/limit=(\d+)/)?.[1]);
  const length = () => value.items.length + (value.folders?.length ?? 0);
  for (
    let page = 1;
    value.next_page_token && page < PAGES_MAX && length() < wanted;
    page++
  ) {
    const next = await readBody(
      await send(
        method,
        `${path}&page_token=${value.next_page_token}`,
        options,
      ),
    );
    value.items.push(...next.items);
    value.folders?.push(...next.folders);
    value.next_page_token = next.next_page_token;
  }
  setValue(source, value);
}

/**
 * @param {Source} source
 * @param {Json} value
 */
function setValue(source, value) {
  Object.assign(source, {
    value,
    items: value.items ?? source.items,
    error: undefined,
    at: now(),
  });
  changed();
}

/**
 * @param {Source} source
 * @param {AbortSignal} signal
 */
async function stream(source, signal) {
  const since = source.cursor && source.value ? `&cursor=${source.cursor}` : "";
  let parts = [];
  for await (const { id, event, data } of events(source.path + since, signal)) {
    if (event === "part") parts.push(...data.items);
    if (event === "snapshot") {
      setValue(source, { ...data, items: [...parts, ...data.items] });
      parts = [];
    }
    if (event === "change") setValue(source, merge(source.value, data));
    if (event === "progress" && source.error) setValue(source, source.value);
    if (id) source.cursor = id;
  }
}

/**
 * @param {{ items: Json[] }} value
 * @param {{ items: Json[], gone: string[], revision: number }} change
 */
function merge(value, { items, gone, revision }) {
  /** @param {Json} item */
  const id = (item) => item.id ?? item.name;
  const left = new Set(gone);
  const fresh = new Map(items.map((item) => [id(item), item]));
  const merged = value.items
    .filter((item) => !left.has(id(item)))
    .map((item) => {
      const now = fresh.get(id(item)) ?? item;
      fresh.delete(id(item));
      return now;
    });
  merged.push(...fresh.values());
  if (fresh.size) merged.sort((a, b) => (id(a) < id(b) ? -1 : 1));
  return { ...value, revision, items: merged };
}

/**
 * The events of a stream, until it ends.
 * @param {string} path
 * @param {AbortSignal} signal
 */
async function* events(path, signal) {
  const { body } = await send("GET", path, { signal });
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  const stop = () => reader.cancel().catch(() => {});
  signal.addEventListener("abort", stop, { once: true });
  for (let text = ""; ;) {
    // Detects a connection that died silently.
    const silence = setTimeout(stop, STREAM_SILENCE_MS);
    const { value, done } = await reader.read();
    clearTimeout(silence);
    if (done) return;
    recordResponse();
    const blocks = (text + value).split("\n\n");
    text = blocks.pop();
    for (const block of blocks) {
      /** @param {string} name */
      const field = (name) =>
        block
          .split("\n")
          .find((row) => row.startsWith(`${name}: `))
          ?.slice(name.length + 2);
      const [id, event, data] = [
        field("id"),
        field("event"),
        JSON.parse(field("data") ?? "null"),
      ];
      if (event === "problem") throw new ApiError(data.status, data);
      if (event === "goaway" && data.code === "no-quorum")
        throw new ApiError(503, { code: data.code, title: data.reason });
      if (event) yield { id, event, data };
    }
  }
}

// ---- Signing in

// The tab's session storage keeps the token.
export const auth = {
  user: sessionStorage.user,
  token: sessionStorage.token,
  needsSignIn: false,
};

const LOGIN = "v3/auth/authenticate";

/** @type {{ name: string, password: string }} */
let login;

/** @type {Promise<void>} */
let renewing;

/**
 * Without a name, the secret is an access token of an identity provider.
 * @param {string} name
 * @param {string} password
 */
export async function signIn(name, password) {
  login = auth.token = undefined;
  storeToken(name, name ? await newToken({ name, password }) : password);
  if (name) login = { name, password };
  refresh();
}

/**
 * Without a quorum, the member checks the password alone. That token only
 * reads: after the outage, a change gets 401 and so renews it.
 * @param {typeof login} body
 */
async function newToken(body) {
  const response = await callApi("POST", LOGIN, {
    body,
    headers: { "grpc-metadata-hasleader": "true" },
    signal: AbortSignal.timeout(LOGIN_TIMEOUT_MS),
  }).catch((error) => {
    if (error.status !== 0 && error.status !== 503) throw error;
    const headers = { "grpc-metadata-quorate-local-login": "true" };
    return callApi("POST", LOGIN, { body, headers });
  });
  return response.token;
}

/**
 * @param {string} user
 * @param {string} token
 */
function storeToken(user, token) {
  Object.assign(auth, { user, token, needsSignIn: false });
  Object.assign(sessionStorage, { user, token });
}

// A user's token expires after some minutes without requests, as in a hidden
// tab. The password is only kept in memory.
async function renew() {
  if (!login) return false;
  auth.token = undefined;
  renewing ??= newToken(login)
    .then((token) => storeToken(login.name, token))
    .finally(() => {
      renewing = undefined;
    });
  return renewing.then(
    () => true,
    () => {
      login = undefined;
    },
  );
}

// Forgets the token at once, and then ends it in the cluster. A 401 is a failure too:
// other members may still accept a token that this one has lost.
export async function signOut() {
  const headers = { authorization: `Bearer ${auth.token}` };
  login = undefined;
  Object.assign(auth, { user: undefined, token: undefined, needsSignIn: true });
  delete sessionStorage.user;
  delete sessionStorage.token;
  [...sources.keys()].forEach(forget);
  changed();
  await callApi("DELETE", "v1/login", { headers });
}
