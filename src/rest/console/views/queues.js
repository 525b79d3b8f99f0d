// Shows queues, schedules, and the other recipes in a single list.
import {
  actionButton,
  apiPath,
  confirm,
  curlExample,
  enc,
  href,
  inputField,
  mutate,
  need,
  page,
  polled,
  polledList,
  setParams,
} from "../app.js";
import {
  ago,
  bar,
  button,
  capitalised,
  definitions,
  emptyState,
  entries,
  formatCount,
  h,
  kindName,
  link,
  listing,
  nameColumn,
  options,
  panel,
  plural,
  quiet,
  resourceName,
  sessionLink,
  shownCount,
  since,
  tag,
} from "../components.js";
import { typeOf } from "../json.js";
import { DEAD_SUFFIX, deadLetters } from "./dead-letters.js";

export const title = "Queues & more";

/** @param {number} waiting */
const waiters = (waiting) => waiting > 0 && `, ${formatCount(waiting)} waiting`;

/**
 * Returns whether a barrier has opened and nobody has arrived since. Such a barrier may be
 * finished, so we show it as open rather than as waiting for the next round.
 *
 * @param {Api["BarrierState"]} barrier
 */
const isAtRest = ({ open, arrived }) => open && arrived === 0;

/** @param {Json} semaphore */
const isOverridden = (semaphore) =>
  semaphore.declared_limit !== undefined &&
  semaphore.override_limit !== undefined;

/** @param {Api["BarrierState"]} barrier */
function barrierSummary(barrier) {
  const { count, round } = barrier;
  const atRest = isAtRest(barrier);
  const shownRound = atRest ? round - 1 : round;
  const arrived = atRest ? (count ?? 0) : barrier.arrived;
  return [
    count && [bar(arrived / count), shownRound > 1 && `round ${shownRound}: `],
    count ? `${arrived} of ${count} arrived ` : "no arrivals yet ",
    barrier.abort_reason !== undefined
      ? tag("aborted", "warn")
      : atRest && tag("open", "good"),
  ];
}

/** @param {Api["BarrierState"]} barrier */
function barrierTerms(barrier) {
  const { arrived, count = 0 } = barrier;
  const missing = partyNames(count - arrived, barrier.missing_parties);
  return {
    Status: barrierSummary(barrier),
    "Abort reason": barrier.abort_reason,
    ...(isAtRest(barrier)
      ? { Parties: missing }
      : {
          Arrived: partyNames(arrived, barrier.arrived_parties),
          Missing: missing,
        }),
  };
}

/**
 * Lists the known names among `count` parties. The member only returns the first few names, and it
 * doesn't know a party's name until that party first arrives.
 *
 * @param {number} count
 * @param {string[]} names
 */
function partyNames(count, names = []) {
  const others = count - names.length;
  if (others <= 0) return names.join(", ");
  return names.length
    ? `${names.join(", ")} and ${formatCount(others)} more`
    : `${plural(others, "party", "parties")} (not yet identified)`;
}

/**
 * Functions that summarize a resource's state, for the kinds whose numbers aren't self-explanatory.
 *
 * @type {Record<string, (state: Json) => Child>}
 */
const summaries = {
  /** @param {Api["QueueState"]} queueState */
  queues: ({ messages, in_flight: inFlight, delayed }) => [
    messages ? plural(messages, "message") : "empty",
    inFlight > 0 && `, ${formatCount(inFlight)} in progress`,
    delayed > 0 && `, ${formatCount(delayed)} delayed`,
  ],
  /** @param {Api["Schedule"]} schedule */
  schedules: ({ cron, paused, next_at: next }) => [
    h("code", cron),
    " ",
    paused ? tag("paused", "warn") : next && ["next run ", formatRunTime(next)],
  ],
  /** @param {Api["SharedLock"]} sharedLock */
  semaphores: ({ limit, used, waiting, ...sources }) => [
    bar(used / limit, waiting && "warn"),
    `${used} of ${limit} in use`,
    isOverridden(sources) &&
      ` (overrides the declared limit of ${sources.declared_limit})`,
    waiters(waiting),
  ],
  /** @param {Api["SharedLock"]} sharedLock */
  "rw-locks": ({ holding, waiting, mode }) => [
    !holding
      ? "free"
      : mode === "shared"
        ? plural(holding, "reader")
        : "1 writer",
    waiters(waiting),
  ],
  /** @param {Api["GroupSummary"]} group */
  groups: ({ size }) => plural(size, "member"),
  barriers: barrierSummary,
  /** @param {Api["Counter"]} counter */
  counters: ({ value }) => h("b", formatCount(value)),
};

/**
 * Formats the time of a scheduled run, including the date unless it's today.
 *
 * @param {string} timestamp
 */
function formatRunTime(timestamp) {
  const time = new Date(timestamp);
  const isToday = time.toDateString() === new Date().toDateString();
  return time.toLocaleString("en-GB", {
    hour: "2-digit",
    minute: "2-digit",
    timeZoneName: "short",
    ...(!isToday && { weekday: "short", day: "numeric", month: "short" }),
  });
}

/**
 * Returns a resource's numeric and boolean fields, along with their names.
 *
 * @param {Json} state
 */
const scalarFields = (state) =>
  Object.entries(state)
    .filter(
      ([id, value]) =>
        ["number", "boolean"].includes(typeOf(value)) &&
        !id.endsWith("revision"),
    )
    .map(([id, value]) => [
      id === "in_flight" ? "In progress" : capitalised(id.replaceAll("_", " ")),
      typeOf(value) === "number" ? formatCount(value) : value ? "yes" : "no",
    ]);

/**
 * Summarizes a resource whose kind isn't in `summaries`.
 *
 * @param {Json} state
 */
const summary = (state) =>
  scalarFields(state)
    .map((pair) => pair.join(" "))
    .join(", ");

/** @param {Resource} row */
const rowKey = (row) => `${row.kind}/${row.name}`;

/** @param {Resource} resource */
const stateCell = ({ kind, name, state }) =>
  h(
    "span",
    { class: name.endsWith(DEAD_SUFFIX) && state.messages && "warn" },
    (summaries[kind] ?? summary)(state),
  );

/** @type {Column<Resource>[]} */
const columns = [
  nameColumn(
    "Name",
    1.3,
    (row) => resourceName(row.name),
    (row) => [kindName(row.kind), ": ", stateCell(row)],
  ),
  {
    head: "Type",
    width: "9rem",
    minTableWidth: 640,
    sort: (row) => row.kind,
    cell: (row) => kindName(row.kind),
  },
  { head: "Status", width: 1.6, minTableWidth: 640, cell: stateCell },
];

export function show() {
  /** @type {ListSource<Resource>} */
  const source = polledList(
    apiPath("resources?except=locks,elections,configs,sessions,kv"),
  );
  const { kind = "" } = page.params;
  const kinds = [...new Set([kind, ...source.items.map((row) => row.kind)])]
    .filter(Boolean)
    .sort();
  const [, selectedKind, selected] =
    page.parts[0]?.match(/^([^/]+)\/(.*)$/) ?? [];
  return [
    listing({
      title,
      source,
      columns,
      words: (row) =>
        (!kind || row.kind === kind) && [row.name, kindName(row.kind)],
      filter: "Filter by name or type",
      key: rowKey,
      tools:
        (kind || kinds.length > 1) &&
        h(
          "select",
          {
            "aria-label": "Filter by type",
            value: kind,
            onchange: (event) => setParams({ kind: event.target.value }),
          },
          options(
            ["", ...kinds].map((id) => [id, id ? kindName(id) : "All types"]),
          ),
        ),
      empty: emptyState(
        `No queues, schedules, or counters in ${page.ns}`,
        "A queue is created automatically when you send its first message:",
        "POST",
        apiPath("queues/jobs/messages"),
        "the invoice",
      ),
    }),
    selectedKind &&
      panel(
        h("h2", resourceName(selected), " ", tag(kindName(selectedKind))),
        () => details(selectedKind, selected),
        "This resource no longer exists.",
      ),
  ];
}

// ---- A single resource

/**
 * Renders a link to a queue.
 *
 * @param {string} name
 */
const queue = (name) => link(href("queues", [`queues/${name}`]), name);

/**
 * @param {string} kind
 * @param {string} selected
 */
function details(kind, selected) {
  const path = apiPath(`${kind}/${enc(selected)}`);
  const isPaged = ["semaphores", "rw-locks"].includes(kind);
  const value = need(
    polled(path, {
      intervalMs: 1500,
      itemsMax: isPaged ? shownCount() : undefined,
    }),
  );
  const { holders = [], members = [], dead_letters: deadLetterQueue } = value;
  const active = [...holders, ...members];
  const waiting = Array.isArray(value.queue) ? value.queue : [];
  const isDeadLetterQueue = kind === "queues" && selected.endsWith(DEAD_SUFFIX);
  return [
    actions[kind] && h("div.actions", actions[kind](selected, path, value)),
    definitions(
      terms[kind]?.(value) ?? {
        ...Object.fromEntries(scalarFields(value)),
        "Dead-letter queue":
          deadLetterQueue && !isDeadLetterQueue && queue(deadLetterQueue),
      },
    ),
    active.length + waiting.length > 0 && [
      h("h3", "Participants"),
      entries(
        [...active, ...waiting],
        (row, index) =>
          h(
            "li",
            { key: row.id ?? row.session },
            sessionLink(row),
            quiet(index < active.length ? participantNote(row) : "waiting"),
          ),
        { total: isPaged ? value.holding + value.waiting : value.size },
      ),
    ],
    isDeadLetterQueue && deadLetters(value),
    curlExample("GET", path),
  ];
}

/** @param {Json} participant */
const participantNote = ({ mode, permits, value, since: timestamp }) =>
  mode ?? (permits && plural(permits, "permit")) ?? value ?? since(timestamp);

/**
 * Returns the terms shown in a schedule's details.
 *
 * @param {Api["Schedule"]} schedule
 */
const timing = ({
  cron,
  time_zone: zone,
  next_at: next,
  last_at: last,
  skipped,
  queue: name,
}) => ({
  Cron: h("code", cron),
  "Time zone": zone,
  "Next run": next && formatRunTime(next),
  "Last run": ago(last),
  "Skipped runs":
    skipped > 0 &&
    `${formatCount(skipped)} (the previous run hadn’t finished or the cluster was down)`,
  Queue: queue(name),
});

/** @type {Record<string, (state: Json) => Record<string, Child>>} */
const terms = {
  schedules: timing,
  barriers: barrierTerms,
};

/** @type {Record<string, (name: string, path: string, state: Json) => Child>} */
const actions = {
  semaphores: (name, path, { limit, ...sources }) => [
    button("Change limit…", () =>
      confirm(
        {
          title: `Change limit for ${name}`,
          text: "This overrides the limit in your clients’ code until you clear the override. Lowering the limit won’t revoke existing permits.",
          fields: (form) =>
            inputField("Limit", form, "limit", {
              type: "number",
              min: 0,
              required: true,
              autofocus: true,
            }),
          action: "Change limit",
          request: (form) => ["PUT", path, { limit: Number(form.limit) }],
          done: `Updated the limit for ${name}.`,
        },
        { limit },
      ),
    ),
    isOverridden(sources) &&
      button("Clear override…", () =>
        confirm({
          title: `Clear override for ${name}`,
          text: `The limit will go back to ${sources.declared_limit}, as declared in your clients’ code.`,
          action: "Clear override",
          request: () => ["DELETE", `${path}/override`],
          done: `Cleared the override for ${name}.`,
        }),
      ),
  ],
  schedules(name, path, { paused }) {
    const done = paused
      ? `Resumed ${name}.`
      : `Paused ${name}. Scheduled runs will be skipped until you resume it.`;
    return actionButton(paused ? "Resume" : "Pause", () =>
      mutate(["PUT", path, { paused: !paused }], { done }),
    );
  },
};
