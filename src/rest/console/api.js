// Sends requests to the member that served this page, on behalf of whoever is signed in.
import { draw } from "./frame.js";
import { parseExact } from "./json.js";

const TIMEOUT_MS = 8000;
const LOGIN_TIMEOUT_MS = 4000;
const SILENCE_MS = 6000;

// This is relative to the console, so it also works behind a proxy that adds a path prefix.
export const root = new URL("..", import.meta.url).href;

// When the member last responded, and how far its clock is from this machine's.
export const connection = { lastResponseAt: Date.now(), clockOffsetMs: 0 };
export const isSilent = () =>
  !auth.needsSignIn && Date.now() - connection.lastResponseAt > SILENCE_MS;

// Returns the time on the member's clock. We freeze this time shortly after the last response.
// Otherwise, leases would appear to expire just because the console isn't seeing their renewals.
export const now = () =>
  Math.min(Date.now(), connection.lastResponseAt + SILENCE_MS / 2) +
  connection.clockOffsetMs;

/**
 * Records that the member responded, and updates the clock offset.
 *
 * @param {Response} response
 */
function recordResponse(response) {
  connection.lastResponseAt = Date.now();
  const clockOffsetMs =
    Date.parse(response.headers.get("date")) - connection.lastResponseAt;
  // The header only has a resolution of one second, so a small difference is just rounding.
  if (Math.abs(clockOffsetMs - connection.clockOffsetMs) > 2000)
    connection.clockOffsetMs = clockOffsetMs;
}

// A failed request. The status is 0 if the member didn't respond.
class ApiError extends Error {
  /**
   * @param {number} status
   * @param {Partial<Problem & Api["NotEvaluated"]>} body
   */
  constructor(status, { detail, message, errorDetails, ...fields }) {
    super(
      detail ?? message ?? errorDetails ?? fields.title ?? `HTTP ${status}`,
    );
    Object.assign(this, fields, { status });
  }
}

/**
 * Makes a request and returns the response's body, or throws if it failed.
 *
 * Unless `options` has its own token, we use the current one. After a 401, we retry once if that
 * token can be renewed or turns out to be unnecessary, and otherwise the sign-in is over.
 *
 * @param {string} method
 * @param {string} path
 * @param {RequestOptions} options
 * @returns {Promise<Json>}
 */
export async function callApi(method, path, options = {}) {
  if (options.token !== undefined) return send(method, path, options);
  for (let isRetry = false; ; isRetry = true) {
    const { token, identity } = auth;
    try {
      return await send(method, path, { ...options, token });
    } catch (error) {
      if (error.status !== 401 || identity !== auth.identity) throw error;
      const isRecovered =
        !isRetry &&
        !auth.needsSignIn &&
        (token !== auth.token || (await recover()));
      if (isRecovered) continue;
      if (token === auth.token) endSignIn();
      throw error;
    }
  }
}

/**
 * Sends a request exactly once.
 *
 * @param {string} method
 * @param {string} path
 * @param {RequestOptions} options
 */
async function send(method, path, options) {
  const { body, headers, token, signal, timeoutMs = TIMEOUT_MS } = options;
  const isJson =
    body !== undefined &&
    typeof body !== "string" &&
    !(body instanceof Uint8Array);
  const noResponse = () => {
    throw new ApiError(0, {
      title: "Connection failed",
      detail: "no response from the server.",
    });
  };
  const timeout = AbortSignal.timeout(timeoutMs);
  const response = await fetch(root + path, {
    method,
    signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
    body: isJson ? JSON.stringify(body) : body,
    headers: {
      accept: "application/json",
      ...(isJson && { "content-type": "application/json" }),
      ...headers,
      ...(token && { authorization: `Bearer ${token}` }),
    },
  }).catch(noResponse);
  const text = await response.text().catch(noResponse);
  const hasJson = response.headers.get("content-type")?.includes("json");
  // This response came from a proxy that couldn't reach the member.
  if (response.status >= 502 && !hasJson) noResponse();
  recordResponse(response);
  if (!response.ok)
    throw new ApiError(response.status, hasJson ? JSON.parse(text) : {});
  if (response.status === 204)
    return { wasGone: response.headers.get("quorate-deleted") === "false" };
  return hasJson ? parseExact(text) : text;
}

// ---- Signing in

// These fields are kept in the tab's session storage. `identity` names the user or the token's
// subject, and stays set after a sign-in has ended so that we can tell whether they came back.
export const auth = {
  user: sessionStorage.user,
  token: sessionStorage.token,
  identity: sessionStorage.identity,
  needsSignIn: false,
};

/** @param {Partial<typeof auth>} fields */
function setAuth(fields) {
  Object.assign(auth, fields);
  for (const name of /** @type {const} */ (["user", "token", "identity"]))
    if (auth[name] === undefined) delete sessionStorage[name];
    else sessionStorage[name] = auth[name];
}

/**
 * The user's password, which we only keep in memory.
 *
 * @type {{ name: string, password: string }}
 */
let credentials;

/** @type {Promise<boolean>} */
let recovering;

/**
 * Signs the user in, or throws and changes nothing. If `name` is empty, `password` is a service
 * token or some other access token.
 *
 * @param {string} name
 * @param {string} password
 */
export async function signIn(name, password) {
  const token = name ? await newToken({ name, password }) : password.trim();
  const { user, subject, namespaces, keys } = name
    ? { user: name }
    : await ownerOf(token);
  credentials = name ? { name, password } : undefined;
  // Service tokens with the same name have the same subject, even in different namespaces.
  const identity = JSON.stringify([user, subject, namespaces, keys]);
  setAuth({ user: name, token, identity, needsSignIn: false });
}

/**
 * Asks the member who an access token belongs to.
 *
 * @param {string} token
 * @returns {Promise<Partial<Api["Me"]>>}
 */
async function ownerOf(token) {
  const advice = "Check that you copied the whole token and nothing else.";
  if (!/^[ -~]+$/.test(token))
    throw new Error(`This isn’t a valid token. ${advice}`);
  return callApi("GET", "v1/me", { token }).catch((error) => {
    if (error.status !== 401 && error.status !== 400) throw error;
    // The rest of the server's message is advice for API clients.
    const [reason] = error.message.replace("etcdserver: ", "").split(";");
    throw new Error(`This token was rejected: ${reason}. ${advice}`);
  });
}

/**
 * Logs in and returns a new token.
 *
 * A normal login needs a quorum. If there isn't one, we ask the member for a read-only token
 * instead. Once the outage is over, the first mutation that uses this token gets a 401, and
 * `callApi` replaces the token.
 *
 * @param {typeof credentials} body
 */
async function newToken(body) {
  /** @param {RequestOptions} options */
  const logIn = (options) =>
    send("POST", "v3/auth/authenticate", { body, ...options });
  const response = await logIn({
    headers: { "grpc-metadata-hasleader": "true" },
    timeoutMs: LOGIN_TIMEOUT_MS,
  }).catch((error) => {
    if (error.status !== 0 && error.status !== 503) throw error;
    return logIn({ headers: { "grpc-metadata-quorate-local-login": "true" } });
  });
  return response.token;
}

// Tries to replace a rejected token, once for all the requests that it failed.
const recover = () =>
  (recovering ??= replaceToken().finally(() => {
    recovering = undefined;
  }));

async function replaceToken() {
  const before = credentials;
  /** @param {Problem} error */
  const ignoreRejection = (error) => {
    if (error.status === 0 || error.status >= 500) throw error;
  };
  // A user's token expires after a few idle minutes, for example while the tab is hidden.
  const token = before && (await newToken(before).catch(ignoreRejection));
  // A cluster still rejects an invalid access token when authentication is disabled, but we can't
  // log in to get a new one. In that case, we carry on without a token.
  const works =
    token ||
    (auth.token && (await send("GET", "v1/me", {}).catch(ignoreRejection)));
  if (!works || before !== credentials) return false;
  setAuth({ user: token && before.name, token });
  return true;
}

// Drawing the sign-in form in place of the page drops everything that the user could read.
function endSignIn() {
  credentials = undefined;
  setAuth({ user: undefined, token: undefined, needsSignIn: true });
  draw();
}

// Forgets the token immediately, and then revokes it in the cluster. We treat even a 401 as a
// failure to revoke it, because other members may still accept the token even if this member has
// lost track of it.
export async function signOut() {
  const { token } = auth;
  setAuth({ identity: undefined });
  endSignIn();
  await send("DELETE", "v1/login", { token });
}
