// Locks: holder, duration, remaining lease, and waiting clients.
import {
  api,
  bind,
  confirm,
  enc,
  here,
  list,
  live,
  match,
  page,
  who,
} from "../app.js";
import { LONG_QUEUE } from "../attention.js";
import {
  absent,
  button,
  clock,
  count,
  facts,
  field,
  found,
  h,
  listing,
  meta,
  name,
  named,
  panel,
  participant,
  person,
  quiet,
  risky,
  since,
  tag,
  teach,
  timeLeft,
} from "../parts.js";

export const title = "Locks";

const columns = [
  named(
    "Lock",
    2.2,
    (lock) => name(lock.name),
    (lock) => [holder(lock), since(lock.holder?.since, " for ")],
  ),
  {
    head: "Held by",
    width: 1.3,
    from: 640,
    sort: (lock) => lock.holder?.name,
    cell: holder,
  },
  {
    head: "Purpose",
    width: 1.5,
    from: 1080,
    cell: (lock) => quiet(meta(lock.holder?.meta)),
  },
  {
    head: "Held for",
    width: "6.5rem",
    from: 480,
    most: true,
    sort: (lock) => lock.holder?.since,
    cell: (lock) => since(lock.holder?.since),
  },
  {
    head: "Lease left",
    width: "7.5rem",
    from: 800,
    cell: (lock) => lock.holder && timeLeft(lock.holder.session),
  },
  {
    head: "Waiting",
    width: "5rem",
    end: true,
    most: true,
    sort: (lock) => -lock.waiting,
    cell: ({ waiting }) =>
      waiting
        ? h("span", { class: waiting >= LONG_QUEUE && "warn" }, count(waiting))
        : quiet("–"),
  },
];

function holder({ holder }) {
  return holder
    ? [
        person(holder),
        holder.session_ended && [" ", tag("ended, in lock delay", "warn")],
      ]
    : quiet("nobody");
}

export const first = () =>
  teach(
    "locks",
    "Take one for a minute, and it appears here:",
    "POST",
    api("locks/my-job/claims"),
    { ttl: "1m", name: "me" },
  );

export function show() {
  const source = list("locks"),
    { queued } = page.params;
  const rows = found(
    title,
    source.items,
    (lock) =>
      (!queued || lock.waiting) && [
        lock.name,
        lock.holder?.name,
        meta(lock.holder?.meta),
      ],
  );
  return [
    listing({
      title,
      source,
      rows,
      filter: "Name, holder or purpose",
      columns: columns.filter(
        ({ head }) =>
          head !== "Purpose" || rows.some((lock) => lock.holder?.meta),
      ),
      tools: h(
        "a.switch",
        {
          role: "switch",
          "aria-checked": String(!!queued),
          href: here({ queued: queued ? "" : "yes" }),
        },
        "Clients waiting",
      ),
      empty: queued ? "No client waits for a lock." : first(),
    }),
    page.parts.length > 0 && one(page.parts[0]),
  ];
}

function one(lock) {
  const path = api(`locks/${enc(lock)}`),
    source = live(path, 1500),
    title = h("h2", name(lock));
  if (!source.value) return absent(title, source);
  const { holder, queue, waiting, etcd_prefix: prefix } = source.value,
    changes = remember(path, holder);
  if (!holder)
    return panel(title, h("p", "This lock is free."), history(changes));
  const claim = `${path}/claims/${holder.session}`,
    of = holder.name ?? holder.session;
  return panel(
    title,
    h("p", "Held by ", h("b", of), since(holder.since, " for ")),
    h(
      "div.actions",
      button("Ask to release…", () => askToRelease(lock, of, claim)),
      button(
        "Break…",
        () => breakLock(lock, of, queue[0], holder.token, claim),
        risky,
      ),
    ),
    facts({
      "Lease left": timeLeft(holder.session),
      Purpose: meta(holder.meta),
      "Fencing token": h("code", holder.token),
      Session: participant({ session: holder.session }),
      "With etcdctl": h("code", `etcdctl lock ${prefix}`),
    }),
    h("h3", waiting ? `${count(waiting)} waiting` : "Nobody is waiting"),
    h(
      "ol.line",
      queue.map((claim, at) =>
        h(
          "li",
          { key: claim.session },
          participant(claim),
          quiet(at ? since(claim.since) : "next"),
        ),
      ),
    ),
    history(changes),
  );
}

// Changes of the holder since the details were opened. The store has no history
// of them.
const CHANGES_MAX = 50;
const log = { path: "", changes: [] };
function remember(path, holder) {
  if (log.path !== path) Object.assign(log, { path, changes: [] });
  const { token, name = holder?.session } = holder ?? {};
  if (log.changes[0]?.token !== token || !log.changes.length)
    log.changes = [
      { at: Date.now(), token, name },
      ...log.changes.slice(0, CHANGES_MAX),
    ];
  return log.changes;
}

const history = (changes) =>
  changes.length > 1 && [
    h("h3", "Since you opened this"),
    h(
      "ol.line.bare",
      changes
        .slice(0, -1)
        .map(({ at, name, token }) =>
          h(
            "li",
            { key: at },
            name ? `${name} took it, token ${token}` : "released",
            quiet(clock(at)),
          ),
        ),
    ),
  ];

const by = () =>
  who.user ? `by ${who.user} in the console` : "in the console";

const askToRelease = (lock, of, claim) =>
  confirm({
    title: `Ask ${of} to release ${lock}?`,
    text: `${of} gets the request on its session's stream and decides for itself. Nothing is taken away.`,
    more: (form) =>
      field(
        "Reason, for its log",
        "input",
        bind(form, "reason", { autofocus: true }),
      ),
    action: "Ask",
    request: (form) => [
      "POST",
      `${claim}/revocation-requests`,
      { reason: form.reason || `asked ${by()}` },
    ],
    done: `Asked ${of} to release ${lock}.`,
  });

const breakLock = (lock, of, next, token, claim) =>
  confirm({
    title: `Break ${lock}?`,
    text: [
      `${of} loses the lock at once, and ${next ? `${next.name ?? next.session} gets it` : "it is free"}.`,
      `${of} may keep working without noticing. Only systems that check the fencing token refuse its writes: the next token is higher than ${token}.`,
    ],
    action: "Break the lock",
    danger: true,
    request: () => [
      "DELETE",
      `${claim}?force=true&reason=${enc(`broken ${by()}`)}`,
      undefined,
      match(token),
    ],
    done: `Broke ${lock}. ${of} no longer holds it.`,
  });
