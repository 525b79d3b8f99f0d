// Provides the pieces that views share: times and amounts, icons, charts, leases, headers, and
// details.
import {
  apiPath,
  codeBlock,
  curlCommand,
  drawSoon,
  guarded,
  guardedForm,
  href,
  hrefWith,
  memo,
  need,
  now,
  onScreen,
  page,
  polled,
  setParams,
} from "./app.js";
import { button, h, link, quiet } from "./dom.js";
import { sortedBy, table } from "./table.js";

export * from "./dom.js";
export * from "./table.js";

// ---- Times and amounts

/**
 * Converts a duration such as "1.5s" to a number of seconds.
 *
 * @param {string | number} duration
 */
export const parseSeconds = (duration) => parseFloat(String(duration));

/** @type {[string, number][]} */
const units = [
  ["d", 86400],
  ["h", 3600],
  ["min", 60],
  ["s", 1],
];

/**
 * Formats milliseconds for display, for example as "45 s" or "9 h 59 min".
 *
 * @param {number} ms
 */
export function formatMs(ms) {
  const totalSeconds = Math.max(0, Math.round(ms / 1000));
  const index = units.findIndex(([, size]) => totalSeconds >= size);
  if (index < 0) return "0 s";
  const [name, size] = units[index];
  const smallerUnit = units[index + 1];
  const rest =
    smallerUnit && index < 2 && totalSeconds < size * 10
      ? Math.floor((totalSeconds % size) / smallerUnit[1])
      : 0;
  return `${Math.floor(totalSeconds / size)} ${name}${rest ? ` ${rest} ${smallerUnit[0]}` : ""}`;
}

/**
 * Formats a duration that's given in seconds.
 *
 * @param {string | number} duration
 */
export const formatDuration = (duration) =>
  formatMs(parseSeconds(duration) * 1000);

/**
 * Renders the time that has passed since `timestamp`, with the full date as a tooltip.
 *
 * @param {string} timestamp
 * @param {string} [suffix]
 */
const elapsed = (timestamp, suffix) =>
  h(
    "time",
    { datetime: timestamp, title: new Date(timestamp).toLocaleString() },
    formatMs(now() - Date.parse(timestamp)),
    suffix,
  );

/**
 * @param {string} timestamp
 * @param {string} [prefix]
 */
export const since = (timestamp, prefix) =>
  timestamp && [prefix, elapsed(timestamp)];

/** @param {string} timestamp */
export const ago = (timestamp) => timestamp && elapsed(timestamp, " ago");

/**
 * Formats the local time of day on a 24-hour clock.
 *
 * @param {string | number} timestamp
 */
export const formatTime = (timestamp) =>
  new Date(timestamp).toLocaleTimeString("en-GB");

/** @param {string | number | { rawJSON: string }} number */
export const formatCount = (number) =>
  (typeof number === "object"
    ? BigInt(number.rawJSON)
    : Number(number)
  ).toLocaleString("en");

/**
 * Formats a count followed by the singular or plural form of a noun.
 *
 * @param {number} number
 * @param {string} singular
 * @param {string} pluralForm
 */
export const plural = (number, singular, pluralForm = `${singular}s`) =>
  `${formatCount(number)} ${number === 1 ? singular : pluralForm}`;

/** @param {number} number */
export function formatBytes(number) {
  if (typeof number !== "number") return `${formatCount(number)} B`;
  const exponent = Math.min(4, Math.floor(Math.log2(number || 1) / 10));
  const size = number / 1024 ** exponent;
  return `${size.toFixed(exponent && size < 10 ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][exponent]}`;
}

/** @param {Json} value */
const formatValue = (value) =>
  typeof value === "object" ? JSON.stringify(value) : value;

/**
 * Formats an object as a comma-separated list of `name: value` pairs.
 *
 * @param {Json} pairs
 */
export const formatPairs = (pairs) =>
  Object.entries(pairs ?? {})
    .map(([name, value]) => `${name}: ${formatValue(value)}`)
    .join(", ");

/**
 * Formats JSON for people to read, keeping short arrays and objects on one line.
 *
 * @param {Json} value
 */
export const pretty = (value) =>
  JSON.stringify(value, null, 2).replace(/[[{]\n[^[\]{}]{1,50}[\]}]/g, (part) =>
    part.replace(/\s*\n\s*/g, " "),
  );

/**
 * Renders a resource's name. The directory part is dimmed, since the last segment is what
 * identifies the resource.
 *
 * @param {string} text
 */
export function resourceName(text) {
  const folderEnd = text.lastIndexOf("/") + 1;
  return h(
    "span.name",
    { title: text },
    folderEnd > 0 && h("span.folder", text.slice(0, folderEnd)),
    text.slice(folderEnd),
  );
}

/**
 * The labels that `kindName` can't derive from a resource kind's path.
 *
 * @type {Strings}
 */
const kindNames = {
  kv: "Key",
  configs: "Configuration",
  "rw-locks": "Read-write lock",
};

/** @param {string} text */
export const capitalised = (text) => text[0].toUpperCase() + text.slice(1);

/**
 * Returns the singular label for a kind of resource, such as "Lock" for `locks`.
 *
 * @param {string} kind
 */
export const kindName = (kind) =>
  kindNames[kind] ??
  capitalised(kind)
    .replace(/(?<=ch)es$|s$/, "")
    .replace("-", " ");

// The length of the suffix on a Kubernetes pod name, which is a hyphen and five random characters.
const SUFFIX_LENGTH = 6;

/**
 * Renders a client's name. If the table is short on space, the name is truncated in the middle,
 * because the names of replicas only differ at the end.
 *
 * @param {string} text
 */
export function clientName(text) {
  const letters = [...text];
  if (letters.length <= 2 * SUFFIX_LENGTH) return text;
  return h(
    "span.client",
    { title: text },
    h("span", letters.slice(0, -SUFFIX_LENGTH).join("")),
    letters.slice(-SUFFIX_LENGTH).join(""),
  );
}

/**
 * Returns the text to display for a session: its name if it has one, otherwise its owner, and
 * failing that, its ID.
 *
 * @param {SessionNames} row
 */
export const sessionText = ({ name, owner, session }) =>
  name || owner || session;

/** @param {SessionNames} row */
export const sessionName = (row) =>
  row.name || row.owner ? clientName(sessionText(row)) : h("code", row.session);

/**
 * Returns false for the holder of a key that was written into a recipe's folder without a lease.
 *
 * @param {string} [session]
 */
export const isSessionId = (session) => /^[1-9a-f][\da-f]*$/.test(session);

/** @param {SessionNames} row */
export const sessionLink = (row) =>
  link(href("sessions", [row.session]), sessionName(row));

// ---- Icons and charts

/** @type {Strings} */
const iconPaths = {
  overview: "M2 12a6 6 0 0 1 12 0M8 12l2.5-3.5",
  locks: "M5 7.5V5.2a3 3 0 0 1 6 0v2.3M3.5 7.5h9v6h-9z",
  elections: "M2.5 12.5h11l.8-7.5L11 7.6 8 3 5 7.6 1.7 5z",
  sessions: "M1.5 8.5h3l2-5 3 9 2-4h3",
  queues: "M3 3.5h10v3H3zM3 9.5h10v3H3z",
  configuration: "M2 4.5h7M12 4.5h2M2 11.5h2M7 11.5h7M10.5 3v3M5.5 10v3",
  flags: "M3.5 14V2.5h9l-2.2 3 2.2 3h-9",
  keys: "M2 4h4.2l1.3 1.5H14v7H2z",
  access:
    "M8 8a2.7 2.7 0 1 0 0-5.4A2.7 2.7 0 0 0 8 8zM3 13.7c.5-2.3 2.5-3.6 5-3.6s4.5 1.3 5 3.6",
  reference: "M5.5 4.5 2 8l3.5 3.5M10.5 4.5 14 8l-3.5 3.5M9 3 7 13",
  search: "M7 11.5a4.5 4.5 0 1 0 0-9 4.5 4.5 0 0 0 0 9zM10.3 10.3 14 14",
  menu: "M2.5 4.5h11M2.5 8h11M2.5 11.5h11",
  close: "m4 4 8 8M12 4l-8 8",
  more: "M6 3.5 10.5 8 6 12.5",
};

/** @param {string} id */
export const icon = (id) =>
  h(
    "svg.icon",
    { viewBox: "0 0 16 16", "aria-hidden": "true" },
    h("path", { d: iconPaths[id] }),
  );

/**
 * Draws the members as seats in an assembly, marking each as present, leading, or missing. This
 * lets the logo double as a health indicator. Read replicas don't get a seat.
 *
 * @param {Api["Member"][]} members
 * @param {number} size
 */
export function seats(members, size = 20) {
  /** @type {Api["Member"][]} */
  const seated = members
    ? sortedBy(members, ({ name }) => name).filter(
        ({ role }) => role !== "replica",
      )
    : Array(3).fill({ role: "learner" });
  const isLarge = size > 40;
  const isAlone = seated.length === 1;
  const radius = isAlone ? 0 : 40;
  const seatRadius = isAlone ? 26 : Math.min(16, 62 / seated.length + 1);
  return h(
    "svg.seats",
    {
      viewBox: isAlone ? "22 20 76 76" : "0 0 120 76",
      width: isAlone ? size : size * 1.58,
      height: size,
      "aria-hidden": "true",
    },
    isLarge &&
      !isAlone &&
      h("path.bench", {
        d: `M${60 - radius} 58a${radius} ${radius} 0 0 1 ${2 * radius} 0`,
      }),
    seated.map((member, index) => {
      const angle = Math.PI * (1 - index / (seated.length - 1 || 1));
      const [x, y] = [
        60 + radius * Math.cos(angle),
        58 - radius * Math.sin(angle),
      ];
      const kind =
        member.reachable === false
          ? "away"
          : ["learner", "spare"].includes(member.role)
            ? "learner"
            : "there";
      return h(
        "g",
        { class: kind },
        (isLarge || isAlone) &&
          member.role === "leader" &&
          h("circle.leads", { cx: x, cy: y, r: seatRadius + 3.5 }),
        h("circle", { cx: x, cy: y, r: seatRadius }),
        isLarge && h("text", { x, y: y + 3.5 }, seatLabel(member.name || "?")),
      );
    }),
  );
}

/**
 * Shortens a member's name to at most four characters. We use the last word of the hostname if it
 * fits. Otherwise, we use the number at the end of that word, or failing that, its first letter.
 *
 * @param {string} name
 */
function seatLabel(name) {
  const word = name.split(".")[0].split("-").at(-1);
  if (word.length <= 4) return word;
  return word.match(/\d{1,4}$/)?.[0] ?? [...word][0].toUpperCase();
}

/**
 * Draws a small line chart, with a vertical marker at `markedIndex`.
 *
 * @param {number[]} values
 * @param {number} markedIndex
 * @param {string} [kind]
 */
export function sparkline(values, markedIndex, kind) {
  const height = 44;
  const highest = Math.max(...values) || 1;
  const step = 300 / (values.length - 1);
  const points = values.map(
    (value, index) =>
      `${(index * step).toFixed(1)} ${(height - 2 - (value / highest) * (height - 6)).toFixed(1)}`,
  );
  return h(
    "svg.spark",
    {
      class: kind,
      viewBox: `0 0 300 ${height}`,
      preserveAspectRatio: "none",
      "aria-hidden": "true",
    },
    h("path.area", { d: `M0 ${height}L${points.join("L")}L300 ${height}z` }),
    h("path", { d: `M${points.join("L")}` }),
    markedIndex !== undefined &&
      h("path.at", { d: `M${markedIndex * step} 0V${height}` }),
  );
}

/**
 * Draws a bar that's filled to `share`, a fraction between 0 and 1.
 *
 * @param {number} share
 * @param {string} [kind]
 */
export function bar(share, kind) {
  return h(
    "span.bar",
    { class: kind },
    h("i", { style: { width: `${Math.min(100, Math.max(0, share * 100))}%` } }),
  );
}

/**
 * @param {string} text
 * @param {string} [kind]
 */
export const tag = (text, kind) => h("span.tag", { class: kind }, text);

// ---- Leases
//
// A single request covers all the sessions on screen.

// The width of a `timeLeft` column, which has room for the bar and "9 h 59 min".
export const TIME_LEFT_WIDTH = "9.5rem";

const IDS_MAX = 100;
const LEASES_MS = 4000;
const visibleSessions = new Set();

/** @returns {Map<string, { ttl?: number, left?: number, at?: number }>} */
const leases = () => onScreen(`leases ${page.ns}`, () => new Map());

export function pollLeases() {
  const ids = [...visibleSessions].sort().slice(0, IDS_MAX);
  visibleSessions.clear();
  if (!ids.length) return;
  /** @type {ListSource<Api["Session"]>} */
  const source = polled(apiPath(`sessions?ids=${ids.join(",")}`), {
    intervalMs: LEASES_MS,
  });
  memo("leases", [source.value, source.error], () => {
    if (!source.value && !source.error) return;
    for (const id of ids) leases().set(id, {});
    for (const { id, ttl, expires_in: left } of source.items)
      leases().set(id, {
        ttl: parseSeconds(ttl),
        left: parseSeconds(left),
        at: source.receivedAt,
      });
    drawSoon();
  });
}

/**
 * Renders a session's remaining time, and includes the session in the next lease poll.
 *
 * @param {string} session
 */
export function timeLeft(session) {
  if (!isSessionId(session)) return quiet("–");
  visibleSessions.add(session);
  const lease = leases().get(session);
  if (isNaN(lease?.left)) return quiet(lease ? "–" : "…");
  const left = lease.left - (now() - lease.at) / 1000;
  const isLate = left < lease.ttl / 3;
  const title = `Expires in ${formatDuration(left)} unless renewed (TTL: ${formatDuration(lease.ttl)})`;
  return h(
    "span.left",
    { class: isLate && "warn", title },
    bar(left / lease.ttl, isLate && "warn"),
    formatDuration(left),
  );
}

// ---- Headers and empty states

/**
 * Renders the filter box, which keeps its text in the URL's `q` parameter.
 *
 * @param {string} placeholder
 */
export function filterInput(placeholder) {
  /** @param {EventOf<Event, HTMLInputElement>} event */
  const oninput = (event) => setParams({ q: event.target.value });
  return h(
    "label.search",
    icon("search"),
    h("input", {
      type: "search",
      placeholder,
      "aria-label": placeholder,
      value: page.params.q ?? "",
      oninput,
    }),
    h("kbd", "/"),
  );
}

/**
 * @param {Child} title
 * @param {...Child} tools
 */
export const pageHeader = (title, ...tools) =>
  h("header.head", h("h1", title), h("span.where", page.ns), tools);

/**
 * Returns whether every word in the filter appears in at least one of `texts`, ignoring case.
 *
 * @param {...string} texts
 */
export const matchesFilter = (...texts) => {
  const words = (page.params.q ?? "")
    .toLowerCase()
    .split(/\s+/)
    .filter(Boolean);
  return words.every((word) =>
    texts.some((text) => text?.toLowerCase().includes(word)),
  );
};

/**
 * Returns the items whose `words` match the filter. Items that have no words are left out.
 *
 * @template T
 *
 * @param {string} id
 * @param {T[]} items
 * @param {(item: T) => string[]} words
 */
export const filtered = (id, items, words) =>
  memo(`found ${id}`, [items, page.query], () =>
    items.filter((item) => words(item) && matchesFilter(...words(item))),
  );

/**
 * Renders a list view with a title and a filter. `tools` go next to the title and filter, `above`
 * goes above the table, and `empty` is the placeholder for an empty list.
 *
 * @template T
 *
 * @param {Listing<T>} listing
 */
export function listing({
  title,
  source,
  words,
  rows = filtered(title, source.items, words),
  filter,
  tools,
  above,
  empty,
  key = (row) => row.id ?? row.name,
  ...rest
}) {
  const { value } = source;
  /** @param {T} row */
  const url = (row) => hrefWith({}, [key(row)]);
  return h(
    "section.list",
    { key: title },
    pageHeader(
      title,
      h("span.count", value && formatCount(rows.length)),
      filterInput(filter),
      tools,
    ),
    above,
    tableOf(source, empty, {
      id: title,
      rows,
      selected: page.parts[0],
      key,
      url,
      ...rest,
    }),
  );
}

/**
 * Renders a table, or a placeholder if there are no rows.
 *
 * @template T
 *
 * @param {Source} source
 * @param {Child} empty
 * @param {Table<T>} options
 */
export const tableOf = (source, empty, options) =>
  guarded(() => {
    if (!options.rows.length) need(source);
    return h(
      "div",
      source.value?.next_page_token &&
        h(
          "p.note.quiet",
          "This list is too long to load in full. Use search (Ctrl+K) to find the rest.",
        ),
      options.rows.length
        ? table(options)
        : h(
            "div.empty",
            page.params.q ? "No results match your filter." : empty,
          ),
    );
  });

/**
 * Renders an empty state with an example command to get started.
 *
 * @param {string} heading
 * @param {string} text
 * @param {ApiCall} request
 */
export const emptyState = (heading, text, ...request) => [
  h("h2", heading),
  h("p", text),
  codeBlock(curlCommand(...request)),
];

/**
 * Renders a details panel next to the list. On a phone, the panel replaces the list.
 *
 * @param {Child} title
 * @param {() => Child} content
 * @param {string} [missing] The text to show if the resource doesn't exist.
 */
export const panel = (title, content, missing) =>
  h(
    "aside.panel",
    { "aria-label": "Details", key: `panel ${page.parts.join("/")}` },
    h(
      "header",
      title,
      h(
        "a.plain",
        {
          href: hrefWith({}, page.parts.slice(0, -1)),
          "aria-label": "Close details",
        },
        icon("close"),
      ),
    ),
    guardedForm(
      onScreen(`panel ${href(page.view, page.parts)}`, () => ({})),
      content,
      { missing },
    ),
  );

/**
 * Returns how many entries a panel's list should show, which is `first` until the user asks for
 * more.
 */
export const shownCount = (first = 100) => Number(page.params.show) || first;

/**
 * Renders the start of a list in a panel. `total` includes any entries that we haven't loaded.
 *
 * @template T
 *
 * @param {T[]} rows
 * @param {(row: T, index: number) => Child} render
 * @param {{ total?: number, shown?: number, tag?: string }} options
 */
export function entries(
  rows,
  render,
  { total = rows.length, shown = shownCount(), tag = "ol.entries" } = {},
) {
  const visible = rows.slice(0, shown);
  return [
    h(tag, visible.map(render)),
    total > visible.length &&
      h(
        "p.actions",
        quiet(
          `Showing the first ${formatCount(visible.length)} of ${formatCount(total)}.`,
        ),
        visible.length === shown &&
          button("Show more", () => setParams({ show: String(shown * 10) })),
      ),
  ];
}

/**
 * Renders a list of terms and their values, leaving out any whose value is unknown.
 *
 * @param {Record<string, Child>} terms
 */
export const definitions = (terms) =>
  h(
    "dl",
    Object.entries(terms)
      .filter(([, value]) => value || value === 0)
      .map(([term, value]) => h("div", h("dt", term), h("dd", value))),
  );
