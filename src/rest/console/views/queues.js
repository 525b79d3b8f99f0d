// Queues, schedules and the other recipes, in one list.
import {
  api,
  bind,
  confirm,
  enc,
  example,
  href,
  live,
  mutate,
  page,
  setParams,
} from "../app.js";
import {
  ago,
  bar,
  button,
  capitalised,
  count,
  definitions,
  emptyState,
  field,
  h,
  kindName,
  link,
  listing,
  name,
  named,
  panel,
  panelPlaceholder,
  plural,
  quiet,
  sessionLink,
  since,
  tag,
} from "../components.js";
import { DEAD_SUFFIX, deadLetters } from "./dead-letters.js";

export const title = "Queues & more";

/** @param {number} waiting */
const waiters = (waiting) => waiting > 0 && `, ${count(waiting)} waiting`;

/** @param {Api["PartyBarrier"]} partyBarrier */
const party = ({ state, arrived, parties }) =>
  `${state}${parties ? `, ${arrived} of ${parties} arrived` : ""}`;

/**
 * Summaries of states, for kinds whose numbers do not explain themselves.
 * @type {Record<string, (state: Json) => Child>}
 */
const summaries = {
  /** @param {Api["QueueState"]} queueState */
  queues: ({ messages, in_flight: taken, delayed }) => [
    messages ? plural(messages, "message") : "empty",
    taken > 0 && `, ${count(taken)} in progress`,
    delayed > 0 && `, ${count(delayed)} delayed`,
  ],
  /** @param {Api["Schedule"]} schedule */
  schedules: ({ cron, paused, next_at: next }) => [
    h("code", cron),
    " ",
    paused ? tag("paused", "warn") : next && ["next ", soon(next)],
  ],
  /** @param {Api["SharedLock"]} sharedLock */
  semaphores: ({ limit, used, waiting }) => [
    bar(used / limit, waiting && "warn"),
    `${used} of ${limit} in use`,
    waiters(waiting),
  ],
  /** @param {Api["SharedLock"]} sharedLock */
  "rw-locks": ({ holding, waiting, mode }) => [
    !holding
      ? "free"
      : mode === "shared"
        ? plural(holding, "reader")
        : "one writer",
    waiters(waiting),
  ],
  /** @param {Api["Group"]} group */
  groups: ({ size }) => plural(size, "member"),
  /** @param {Api["Barrier"]} barrier */
  barriers: ({ held }) => (held ? "closed" : "open"),
  "double-barriers": party,
  "cyclic-barriers": party,
  /** @param {Api["Latch"]} latch */
  latches: ({ remaining, count: all }) => [
    bar(1 - remaining / all),
    remaining ? `${remaining} of ${all} to go` : "open",
  ],
  /** @param {Api["Counter"]} counter */
  counters: ({ value }) => h("b", count(value)),
};

/** @param {string} at */
function soon(at) {
  const time = new Date(at);
  const isToday = time.toDateString() === new Date().toDateString();
  return time.toLocaleString("en-GB", {
    hour: "2-digit",
    minute: "2-digit",
    timeZoneName: "short",
    ...(!isToday && { weekday: "short", day: "numeric", month: "short" }),
  });
}

/**
 * All numbers and booleans of a resource, with their names.
 * @param {Json} state
 */
const numbers = (state) =>
  Object.entries(state)
    .filter(
      ([id, value]) =>
        ["number", "boolean"].includes(typeof value) &&
        !id.endsWith("revision"),
    )
    .map(([id, value]) => [
      id === "in_flight" ? "In progress" : capitalised(id.replaceAll("_", " ")),
      typeof value === "number" ? count(value) : value ? "yes" : "no",
    ]);

/** @param {Json} state */
const summary = (state) =>
  numbers(state)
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
  named(
    "Name",
    1.3,
    (row) => name(row.name),
    (row) => [kindName(row.kind), ": ", stateCell(row)],
  ),
  {
    head: "Kind",
    width: "9rem",
    from: 640,
    sort: (row) => row.kind,
    cell: (row) => kindName(row.kind),
  },
  { head: "State", width: 1.6, from: 640, cell: stateCell },
];

export function show() {
  /** @type {ListSource<Resource>} */
  const source = live(
    api("resources?except=locks,elections,configs,sessions,kv&limit=1000"),
  );
  const { kind = "" } = page.params;
  const all = source.items;
  const present = [...new Set(all.map((row) => row.kind))];
  const [, folder, selected] = page.parts[0]?.match(/^([^/]+)\/(.*)$/) ?? [];
  return [
    listing({
      title,
      source,
      columns,
      words: (row) =>
        (!kind || row.kind === kind) && [row.name, kindName(row.kind)],
      filter: "Name or kind",
      key: rowKey,
      tools:
        present.length > 1 &&
        h(
          "select",
          {
            "aria-label": "Kind",
            onchange: (event) => setParams({ kind: event.target.value }),
          },
          ["", ...present].map((id) =>
            h(
              "option",
              { key: id, value: id, selected: kind === id },
              id ? kindName(id) : "All kinds",
            ),
          ),
        ),
      empty: emptyState(
        "queues, schedules or counters",
        "Queues need no setup. Send a message to one:",
        "POST",
        api("queues/jobs/messages"),
        "the invoice",
      ),
    }),
    folder && details(folder, selected),
  ];
}

// ---- One resource

/** @param {string} name */
const queue = (name) => link(href("queues", [`queues/${name}`]), name);

/**
 * @param {string} kind
 * @param {string} selected
 */
function details(kind, selected) {
  const path = api(`${kind}/${enc(selected)}`);
  const source = live(path, 1500);
  const { value } = source;
  const title = h("h2", name(selected), " ", tag(kindName(kind)));
  if (!value) return panelPlaceholder(title, source, "It no longer exists.");
  const {
    holders = [],
    members = [],
    sessions = [],
    dead_letters: dead,
  } = value;
  const active = [
    ...holders,
    ...members,
    ...sessions.map((/** @type {string} */ session) => ({ session })),
  ];
  const waiting = Array.isArray(value.queue) ? value.queue : [];
  const isDead = kind === "queues" && selected.endsWith(DEAD_SUFFIX);
  return panel(
    title,
    actions[kind] && h("div.actions", actions[kind](selected, path, value)),
    definitions(
      kind === "schedules"
        ? timing(value)
        : {
            ...Object.fromEntries(numbers(value)),
            "Dead letters": dead && !isDead && queue(dead),
          },
    ),
    active.length + waiting.length > 0 && [
      h("h3", "Participants"),
      h(
        "ol.entries",
        [...active, ...waiting].map((row, at) =>
          h(
            "li",
            { key: row.session },
            sessionLink(row),
            quiet(at < active.length ? role(row) : "waiting"),
          ),
        ),
      ),
    ],
    isDead && deadLetters(value),
    example("GET", path),
  );
}

/** @param {Json} json */
const role = ({ mode, permits, value, since: at }) =>
  mode ?? (permits && plural(permits, "permit")) ?? value ?? since(at);

/** @param {Api["Schedule"]} schedule */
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
  Next: next && soon(next),
  Last: ago(last),
  Skipped:
    skipped > 0 && `${count(skipped)}, because the run before was not done`,
  Queue: queue(name),
});

/** @type {Record<string, (name: string, path: string, state: Json) => Child>} */
const actions = {
  barriers: (name, path, { held }) =>
    held
      ? button(
          "Open",
          () =>
            mutate("DELETE", path, undefined, {
              done: `${name} is open. All that wait continue.`,
            }),
          { class: "primary" },
        )
      : button("Close", () =>
          mutate("PUT", path, {}, { done: `${name} is closed.` }),
        ),
  semaphores: (name, path, { limit }) =>
    button("Change the limit…", () =>
      confirm({
        title: `Change the limit of ${name}`,
        form: { limit },
        text: "With a lower limit no client loses a permit. New ones are granted once usage is below the limit.",
        more: (form) =>
          field(
            "Limit",
            "input",
            bind(form, "limit", { type: "number", min: 0, autofocus: true }),
          ),
        action: "Change",
        request: (form) => ["PUT", path, { limit: Number(form.limit) }],
        done: `Changed the limit of ${name}.`,
      }),
    ),
  schedules(name, path, { cron, time_zone, queue, paused }) {
    const done = paused
      ? `${name} runs again.`
      : `${name} is paused. Runs that are due meanwhile are left out.`;
    return button(paused ? "Resume" : "Pause", () =>
      mutate(
        "PUT",
        path,
        { cron, time_zone, queue, paused: !paused },
        { done },
      ),
    );
  },
};
