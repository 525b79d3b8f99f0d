// Keeps the data on screen up to date.
import { callApi, connection, now } from "./api.js";
import { allOnScreen, drawSoon, onScreen } from "./frame.js";

const POLL_MS = 3000;
const RETRY_MS = 1000;
const POLL_MAX_MS = 30000;
const PAGES_MAX = 100;

// The largest page size that the API supports for lists.
const PAGE_SIZE = 1000;

// The most entries that we read from one list.
export const LIST_ITEMS_MAX = 10 * PAGE_SIZE;

/**
 * Returns the latest response for `path`. Views call this on every draw, and we keep polling until
 * a frame goes by in which no view asks for it.
 *
 * @param {string} path
 * @param {PollOptions} options
 * @returns {Source}
 */
export function polled(
  path,
  { intervalMs = POLL_MS, body, itemsMax, edition } = {},
) {
  /** @type {Source} */
  const source = onScreen(
    `source ${JSON.stringify([path, body, edition])}`,
    () => ({
      path,
      body,
      items: /** @type {Json} */ ([]),
      stop() {
        source.polling?.abort();
        source.polling = undefined;
      },
    }),
  );
  if (source.itemsMax !== itemsMax) source.stop();
  Object.assign(source, { intervalMs, itemsMax });
  if (!source.polling && !document.hidden) poll(source);
  return source;
}

/**
 * Polls a whole list. We read past the first page because the views filter and sort on the client.
 *
 * @param {string} path
 */
export const polledList = (path) => polled(path, { itemsMax: LIST_ITEMS_MAX });

/**
 * Fetches data that only changes along with `options.edition`.
 *
 * @param {string} path
 * @param {PollOptions} [options]
 */
export const fetchedOnce = (path, options) =>
  polled(path, { ...options, intervalMs: Infinity });

/** @type {() => Source[]} */
const sources = () => allOnScreen("source ");

// Returns a source that's still on screen even though we couldn't refresh it, if there is one.
export const staleSource = () =>
  sources().find(({ value, error }) => error && value !== undefined);

// Makes the next frame refetch its data immediately instead of waiting for the polling interval.
export function refresh() {
  for (const source of sources())
    if (source.error || source.intervalMs !== Infinity) source.stop();
  drawSoon();
}

// A hidden tab doesn't send requests. When the tab becomes visible again, we must not mistake that
// gap for the member going silent.
document.addEventListener("visibilitychange", () => {
  if (document.hidden) return sources().forEach((source) => source.stop());
  connection.lastResponseAt = Date.now();
  drawSoon();
});

/**
 * Returns whether a request may work if we send it again.
 *
 * @param {Problem} error
 */
const isTemporary = ({ status }) =>
  status === 0 || status === 429 || status >= 500;

/**
 * Polls a source until it's stopped. The delay only starts after each response, so requests to a
 * slow member never overlap.
 *
 * @param {Source} source
 */
async function poll(source) {
  const { signal } = (source.polling = new AbortController());
  while (!signal.aborted) {
    const result = await readPages(source, signal).catch((error) => ({
      value: isTemporary(error) ? source.value : undefined,
      error,
    }));
    if (signal.aborted) return;
    Object.assign(source, { error: undefined }, result);
    source.items = source.value?.items ?? [];
    drawSoon();
    if (source.intervalMs === Infinity && !source.error) return;
    // Add jitter so that consoles don't all come back at the same moment after a restart.
    await new Promise((resolve) => {
      setTimeout(resolve, pollDelayMs(source) * (1 + Math.random() / 4));
    });
  }
}

/**
 * Reads a source once. If it has `itemsMax`, we read pages until we have that many entries, and
 * concatenate their arrays.
 *
 * @param {Source} source
 * @param {AbortSignal} signal
 */
async function readPages({ path, body, itemsMax }, signal) {
  /** @param {string} query */
  const read = (query) =>
    callApi(body ? "POST" : "GET", path + query, { body, signal });
  const limit = itemsMax
    ? `${path.includes("?") ? "&" : "?"}limit=${Math.min(itemsMax, PAGE_SIZE)}`
    : "";
  const value = await read(limit);
  const lists = ["items", "folders", "holders", "queue"].filter(
    (name) => value[name],
  );
  const length = () => lists.reduce((sum, name) => sum + value[name].length, 0);
  let pages = 1;
  // A page can be shorter than `limit` even if there are more pages after it.
  for (
    ;
    value.next_page_token && pages < PAGES_MAX && length() < itemsMax;
    pages++
  ) {
    const next = await read(`${limit}&page_token=${value.next_page_token}`);
    for (const name of lists) value[name].push(...next[name]);
    value.next_page_token = next.next_page_token;
  }
  return { value, pages, receivedAt: now() };
}

/**
 * Returns the delay before the next poll. We wait one interval per page, so that a long list puts
 * no more load on the member than a single full page does.
 *
 * @param {Source} source
 */
function pollDelayMs({ pages = 1, intervalMs, error }) {
  if (error?.status === 0) return RETRY_MS;
  if (error && isTemporary(error)) return Math.min(intervalMs, POLL_MS);
  return Math.min(pages * intervalMs, POLL_MAX_MS);
}
