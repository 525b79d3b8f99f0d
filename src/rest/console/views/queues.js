// Queues, schedules and the other recipes, in one list.
import {
  api,
  bind,
  change,
  confirm,
  enc,
  example,
  href,
  live,
  page,
  set,
} from "../app.js";
import {
  absent,
  ago,
  bar,
  button,
  called,
  count,
  facts,
  field,
  h,
  link,
  listing,
  many,
  name,
  named,
  panel,
  participant,
  person,
  quiet,
  since,
  tag,
  teach,
} from "../parts.js";

export const title = "Queues & more";

const line = (waiting) => waiting > 0 && `, ${count(waiting)} waiting`;
const party = ({ state, arrived, parties }) =>
  `${state}${parties ? `, ${arrived} of ${parties} there` : ""}`;

// Summaries of states, for kinds whose numbers do not explain themselves.
const summaries = {
  queues: ({ messages, on_loan: taken, delayed }) => [
    messages ? many(messages, "message") : "empty",
    taken > 0 && `, ${count(taken)} in progress`,
    delayed > 0 && `, ${count(delayed)} delayed`,
  ],
  schedules: ({ cron, paused, next_at: next }) => [
    h("code", cron),
    " ",
    paused ? tag("paused", "warn") : next && ["next ", soon(next)],
  ],
  semaphores: ({ limit, used, waiting }) => [
    bar(used / limit, waiting && "warn"),
    `${used} of ${limit} in use`,
    line(waiting),
  ],
  "rw-locks": ({ holding, waiting, mode }) => [
    !holding
      ? "free"
      : mode === "shared"
        ? many(holding, "reader")
        : "one writer",
    line(waiting),
  ],
  "priority-elections": ({ leader, waiting }) => [
    leader ? ["led by ", person(leader)] : "no leader",
    line(waiting),
  ],
  groups: ({ size }) => many(size, "member"),
  barriers: ({ held }) => (held ? "closed" : "open"),
  "double-barriers": party,
  "cyclic-barriers": party,
  latches: ({ remaining, count: all }) => [
    bar(1 - remaining / all),
    remaining ? `${remaining} of ${all} to go` : "open",
  ],
  counters: ({ value }) => h("b", count(value)),
};

function soon(at) {
  const time = new Date(at),
    isToday = time.toDateString() === new Date().toDateString();
  return time.toLocaleString("en-GB", {
    hour: "2-digit",
    minute: "2-digit",
    timeZoneName: "short",
    ...(!isToday && { weekday: "short", day: "numeric", month: "short" }),
  });
}

// All numbers and booleans of a resource, with their names.
const numbers = (state) =>
  Object.entries(state)
    .filter(
      ([id, fact]) =>
        ["number", "boolean"].includes(typeof fact) && !id.endsWith("revision"),
    )
    .map(([id, fact]) => [
      id === "on_loan" ? "in progress" : id.replaceAll("_", " "),
      typeof fact === "number" ? count(fact) : fact ? "yes" : "no",
    ]);
const summary = (state) =>
  numbers(state)
    .map((fact) => fact.join(" "))
    .join(", ");

const place = (row) => `${row.kind}/${row.name}`;
const words = ({ kind, name, state }) =>
  h(
    "span",
    { class: name.endsWith(".dead") && state.messages && "warn" },
    (summaries[kind] ?? summary)(state),
  );

const columns = [
  named("Name", 1.3, (row) => name(row.name), words),
  {
    head: "Kind",
    width: "9rem",
    from: 480,
    sort: (row) => row.kind,
    cell: (row) => called(row.kind),
  },
  { head: "State", width: 1.6, from: 640, cell: words },
];

export function show() {
  const source = live(
      api("resources?except=locks,elections,configs,sessions,kv&limit=1000"),
    ),
    { kind = "" } = page.params,
    all = source.items;
  const present = [...new Set(all.map((row) => row.kind))];
  const [, folder, selected] = page.parts[0]?.match(/^([^/]+)\/(.*)$/) ?? [];
  return [
    listing({
      title,
      source,
      columns,
      words: (row) =>
        (!kind || row.kind === kind) && [row.name, called(row.kind)],
      filter: "Name or kind",
      key: place,
      tools:
        present.length > 1 &&
        h(
          "select",
          {
            "aria-label": "Kind",
            onchange: (event) => set({ kind: event.target.value }),
          },
          ["", ...present].map((id) =>
            h(
              "option",
              { key: id, value: id, selected: kind === id },
              id ? called(id) : "All kinds",
            ),
          ),
        ),
      empty: teach(
        "queues, schedules or counters",
        "Queues need no setup. Send a message to one:",
        "POST",
        api("queues/jobs/messages"),
        "the invoice",
      ),
    }),
    folder && one(folder, selected),
  ];
}

// ---- One resource

const queue = (name) => link(href("queues", [`queues/${name}`]), name);

function one(kind, selected) {
  const path = api(`${kind}/${enc(selected)}`),
    source = live(path, 1500),
    { value } = source,
    title = h("h2", name(selected), " ", tag(called(kind)));
  if (!value) return absent(title, source, "It no longer exists.");
  const {
    leader,
    holders = [],
    members = [],
    sessions = [],
    candidates = [],
    dead_letters: dead,
  } = value;
  const there = [
    leader,
    ...holders,
    ...members,
    ...sessions.map((session) => ({ session })),
  ].filter(Boolean);
  const waiting = Array.isArray(value.queue) ? value.queue : candidates;
  return panel(
    title,
    actions[kind] && h("div.actions", actions[kind](selected, path, value)),
    facts(
      kind === "schedules"
        ? timing(value)
        : {
            ...Object.fromEntries(numbers(value)),
            "Dead letters": dead && !selected.endsWith(".dead") && queue(dead),
          },
    ),
    there.length + waiting.length > 0 && [
      h("h3", "Participants"),
      h(
        "ol.line",
        [...there, ...waiting].map((row, at) =>
          h(
            "li",
            { key: row.session },
            participant(row),
            quiet(at < there.length ? role(row) : "waiting"),
          ),
        ),
      ),
    ],
    example("GET", path),
  );
}

const role = ({ mode, permits, value, since: at }) =>
  mode ?? (permits && many(permits, "permit")) ?? value ?? since(at);

const timing = ({
  cron,
  time_zone: zone,
  next_at: next,
  last_at: last,
  skipped,
  queue: name,
}) => ({
  Times: h("code", cron),
  "Time zone": zone,
  Next: next && soon(next),
  Last: ago(last),
  Skipped:
    skipped > 0 && `${count(skipped)}, because the run before was not done`,
  Queue: queue(name),
});

const actions = {
  barriers: (name, path, { held }) =>
    held
      ? button(
          "Open",
          () =>
            change("DELETE", path, undefined, {
              done: `${name} is open. All that wait continue.`,
            }),
          { class: "primary" },
        )
      : button("Close", () =>
          change("PUT", path, {}, { done: `${name} is closed.` }),
        ),
  semaphores: (name, path, { limit }) =>
    button("Change the limit…", () =>
      confirm({
        title: `Change the limit of ${name}`,
        form: { limit },
        text: "With a lower limit no client loses a permit. New ones are granted once there is room again.",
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
      change(
        "PUT",
        path,
        { cron, time_zone, queue, paused: !paused },
        { done },
      ),
    );
  },
};
