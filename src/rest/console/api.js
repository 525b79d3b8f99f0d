// The member that served this page: requests, live data, and signing in.

const TIMEOUT_MS = 8000;
const POLL_MS = 3000;
const RETRY_MS = 1000;
const SLOWEST_MS = 30000;
const SILENCE_MS = 6000;
const STREAM_SILENCE_MS = 15000;
const SOURCES_MAX = 300;
const PAGES_MAX = 20;

// Relative to the console, so it also works behind a proxy that adds a path.
export const root = new URL("..", import.meta.url).href;

// Time of the member's last answer, and the offset of its clock from this
// machine's.
export const line = { heard: Date.now(), ahead: 0 };
export const isSilent = () =>
  !who.isWanted && Date.now() - line.heard > SILENCE_MS;

// The member's time. It stops soon after the last answer, so that no lease
// counts down without news.
export const now = () =>
  Math.min(Date.now(), line.heard + SILENCE_MS / 2) + line.ahead;

function hear(answer) {
  line.heard = Date.now();
  const ahead = Date.parse(answer?.headers.get("date")) - line.heard;
  // The header has whole seconds.
  if (Math.abs(ahead - line.ahead) > 2000) line.ahead = ahead;
}

let changed = () => {};
export const onChange = (act) => {
  changed = act;
};

export class Problem extends Error {
  constructor(status, { detail, message, title, ...facts }) {
    super(detail ?? message ?? title ?? `HTTP ${status}`);
    Object.assign(this, facts, { status, title });
  }
}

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
        accept: "application/json, text/event-stream",
        ...(isJson && { "content-type": "application/json" }),
        ...headers,
        ...(who.token && { authorization: `Bearer ${who.token}` }),
      },
    });
  let answer = await attempt();
  if (answer.status === 401 && path !== LOGIN && (await renew()))
    answer = await attempt();
  // A proxy answered in place of an unreachable member.
  if (
    answer.status >= 502 &&
    !answer.headers.get("content-type")?.includes("json")
  )
    throw new TypeError("no answer");
  hear(answer);
  if (answer.ok) return answer;
  if (answer.status === 401) who.isWanted = true;
  throw new Problem(answer.status, await answer.json().catch(() => ({})));
}

async function content(answer) {
  const text = await answer.text();
  return answer.headers.get("content-type")?.includes("json")
    ? JSON.parse(text)
    : text;
}

// Sends one request. After a change, all views read their data again.
export async function ask(method, path, options = {}) {
  try {
    const answer = await content(
      await send(method, path, {
        signal: AbortSignal.timeout(TIMEOUT_MS),
        ...options,
      }),
    );
    if (method !== "GET") refresh();
    return answer;
  } catch (error) {
    if (error instanceof Problem) throw error;
    const lost =
      method === "GET"
        ? "The member does not answer."
        : "No answer. The change may have gone through: check before you try again.";
    throw new Problem(0, { title: "No answer", detail: lost });
  }
}

// ---- Live data

const sources = new Map();
let drawing = 0;

// The answer to `path`, or to `POST path body`, as
// `{ value, items, error, at }`. It is fetched again every `every` ms, as long
// as each drawing asks for it.
export function live(path, every = POLL_MS) {
  let source = sources.get(path);
  if (!source) {
    sources.set(path, (source = { path, items: [] }));
    if (sources.size > SOURCES_MAX) forget(sources.keys().next().value);
  }
  source.every = every;
  source.drawing = drawing;
  if (!source.stop && !document.hidden) follow(source);
  return source;
}

// Reads immutable data once.
export const once = (path) => live(path, Infinity);

// Runs after each drawing. Stops updating data that the drawing did not use,
// but keeps it for a return to the view.
export function settle() {
  for (const source of sources.values())
    if (source.drawing < drawing) pause(source);
  drawing++;
}

function pause(source) {
  source.stop?.abort();
  source.stop = undefined;
}

function forget(path) {
  pause(sources.get(path));
  sources.delete(path);
}

export function refresh() {
  for (const source of sources.values())
    if (source.error || (source.every !== Infinity && !source.streams))
      pause(source);
  changed();
}

// A hidden tab closes its streams: browsers allow only six HTTP/1.1 connections
// to a host.
document.addEventListener("visibilitychange", () => {
  if (document.hidden) return sources.forEach(pause);
  line.heard = Date.now();
  changed();
});

async function follow(source) {
  const { signal } = (source.stop = new AbortController());
  source.streams ??= source.path.includes("/events?");
  while (!signal.aborted) {
    let wait = source.streams ? RETRY_MS : Math.min(source.every, SLOWEST_MS);
    try {
      await (source.streams ? stream(source, signal) : poll(source, signal));
    } catch (error) {
      if (signal.aborted) return;
      if (error instanceof Problem) refuse(source, error);
      else wait = RETRY_MS;
      changed();
    }
    if (who.isWanted || (source.every === Infinity && source.value)) return;
    // After a restart of the member, not all consoles return at once.
    await new Promise((wake) => {
      setTimeout(wake, wait * (1 + Math.random() / 4));
    });
  }
}

function refuse(source, error) {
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

async function poll(source, signal) {
  const [, method = "GET", path, body = "{}"] = source.path.match(
    /^(?:(POST) )?(\S+)(?: (.*))?$/,
  );
  const options = {
    signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]),
    body: method === "POST" ? JSON.parse(body) : undefined,
  };
  const value = await content(await send(method, path, options));
  // A page can end early although more entries follow.
  const wanted = Number(path.match(/limit=(\d+)/)?.[1]);
  const length = () => value.items.length + (value.folders?.length ?? 0);
  for (
    let page = 1;
    value.next_page_token && page < PAGES_MAX && length() < wanted;
    page++
  ) {
    const next = await content(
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
  take(source, value);
}

function take(source, value) {
  Object.assign(source, {
    value,
    items: value.items ?? source.items,
    error: undefined,
    at: now(),
  });
  changed();
}

async function stream(source, signal) {
  const since = source.cursor && source.value ? `&cursor=${source.cursor}` : "";
  let parts = [];
  for await (const { id, event, data } of events(source.path + since, signal)) {
    if (event === "part") parts.push(...data.items);
    if (event === "snapshot") {
      take(source, { ...data, items: [...parts, ...data.items] });
      parts = [];
    }
    if (event === "change") take(source, merge(source.value, data));
    if (event === "progress" && source.error) take(source, source.value);
    if (id) source.cursor = id;
  }
}

function merge(value, { items, gone, revision }) {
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

// The events of a stream, until it ends.
export async function* events(path, signal, method = "GET", options = {}) {
  const { body } = await send(method, path, { ...options, signal });
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  const stop = () => reader.cancel().catch(() => {});
  signal.addEventListener("abort", stop, { once: true });
  for (let text = ""; ;) {
    // Detects a connection that died silently.
    const silence = setTimeout(stop, STREAM_SILENCE_MS);
    const { value, done } = await reader.read();
    clearTimeout(silence);
    if (done) return;
    hear();
    const blocks = (text + value).split("\n\n");
    text = blocks.pop();
    for (const block of blocks) {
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
      if (event === "problem") throw new Problem(data.status, data);
      if (event) yield { id, event, data };
    }
  }
}

// ---- Signing in

// The tab's session storage keeps the token.
export const who = {
  user: sessionStorage.user,
  token: sessionStorage.token,
  isWanted: false,
};

const LOGIN = "v3/auth/authenticate";
let login, renewing;

// Without a name, the secret is an access token of an identity provider.
export async function signIn(name, password) {
  login = who.token = undefined;
  enter(name, name ? await newToken({ name, password }) : password);
  if (name) login = { name, password };
  refresh();
}

const newToken = async (body) => (await ask("POST", LOGIN, { body })).token;

function enter(user, token) {
  Object.assign(who, { user, token, isWanted: false });
  Object.assign(sessionStorage, { user, token });
}

// A user's token expires after some minutes without requests, as in a hidden
// tab. The password is only kept in memory.
async function renew() {
  if (!login) return false;
  who.token = undefined;
  renewing ??= newToken(login)
    .then((token) => enter(login.name, token))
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

export function signOut() {
  login = undefined;
  Object.assign(who, { user: undefined, token: undefined, isWanted: true });
  delete sessionStorage.user;
  delete sessionStorage.token;
  [...sources.keys()].forEach(forget);
  changed();
}
