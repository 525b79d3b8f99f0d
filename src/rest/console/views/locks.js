// Renders the Locks view, which shows who holds each lock and for how long, the time left on the
// lease, and who's waiting.
import {
  apiPath,
  confirm,
  enc,
  href,
  hrefWith,
  need,
  page,
  polled,
  polledList,
  shellQuoted,
} from "../app.js";
import { LONG_QUEUE } from "../attention.js";
import {
  button,
  definitions,
  emptyState,
  entries,
  filtered,
  formatCount,
  formatPairs,
  h,
  isSessionId,
  link,
  listing,
  nameColumn,
  panel,
  quiet,
  resourceName,
  risky,
  sessionLink,
  sessionName,
  sessionText,
  shownCount,
  since,
  TIME_LEFT_WIDTH,
  timeLeft,
} from "../components.js";
import { breakRequest, history, historyLink } from "./history.js";

export const title = "Locks";

/** @type {Column<Api["LockSummary"]>[]} */
const columns = [
  nameColumn(
    "Lock",
    2.2,
    (lock) => resourceName(lock.name),
    (lock) => [holder(lock), since(lock.holder?.since, " for ")],
  ),
  {
    head: "Held by",
    width: 1.3,
    minTableWidth: 640,
    sort: (lock) => lock.holder?.name ?? lock.holder?.owner,
    cell: holder,
  },
  {
    head: "Metadata",
    width: 1.5,
    minTableWidth: 1080,
    cell: (lock) => quiet(formatPairs(lock.holder?.meta)),
  },
  {
    head: "Held for",
    width: "6.5rem",
    minTableWidth: 480,
    descending: true,
    sort: (lock) => lock.holder?.since,
    cell: (lock) => since(lock.holder?.since),
  },
  {
    head: "Expires in",
    width: TIME_LEFT_WIDTH,
    minTableWidth: 800,
    cell: (lock) => lock.holder && timeLeft(lock.holder.session),
  },
  {
    head: "Waiting",
    width: "5rem",
    alignEnd: true,
    descending: true,
    sort: (lock) => -lock.waiting,
    cell: ({ waiting }) =>
      waiting
        ? h(
            "span",
            { class: waiting >= LONG_QUEUE && "warn" },
            formatCount(waiting),
          )
        : quiet("–"),
  },
];

/** @param {Api["LockSummary"]} lock */
function holder({ holder }) {
  return holder ? sessionName(holder) : quiet("no holder");
}

export const noLocks = () =>
  emptyState(
    `No locks in ${page.ns}`,
    "Locks appear here while they’re held. Run this command to acquire one for a minute:",
    "POST",
    apiPath("locks/my-job/claims"),
    { ttl: "1m", name: "me" },
  );

export function show() {
  /** @type {ListSource<Api["LockSummary"]>} */
  const source = polledList(apiPath("locks"));
  const { queued } = page.params;
  const rows = filtered(
    title,
    source.items,
    (lock) =>
      (!queued || lock.waiting) && [
        lock.name,
        lock.holder?.name,
        lock.holder?.owner,
        formatPairs(lock.holder?.meta),
      ],
  );
  return [
    listing({
      title,
      source,
      rows,
      filter: "Filter locks",
      above: historyLink(),
      columns: columns.filter(
        ({ head }) =>
          head !== "Metadata" || rows.some((lock) => lock.holder?.meta),
      ),
      tools: h(
        "a.switch",
        {
          role: "switch",
          "aria-checked": String(!!queued),
          href: hrefWith({ queued: queued ? "" : "yes" }),
        },
        "Only with waiters",
      ),
      empty: queued ? "No clients are waiting for a lock." : noLocks(),
    }),
    page.parts.length > 0 &&
      panel(h("h2", resourceName(page.parts[0])), () => details(page.parts[0])),
  ];
}

/** @param {string} lock */
function details(lock) {
  const path = apiPath(`locks/${enc(lock)}`);
  /** @type {Api["LockState"]} */
  const state = need(
    polled(path, { intervalMs: 1500, itemsMax: shownCount() }),
  );
  const { holder, queue, waiting, etcd_prefix: prefix } = state;
  if (!holder) return [h("p", "This lock is free."), history(path)];
  if (!isSessionId(holder.session))
    return h(
      "p",
      "This lock is blocked by a key that doesn’t belong to a session, so it will never expire. ",
      link(href("keys", [`${prefix}/`]), "Find the key and delete it."),
    );
  return [
    h(
      "p",
      "Held by ",
      h("b", sessionText(holder)),
      since(holder.since, " for "),
    ),
    h(
      "div.actions",
      button("Break lock…", () => breakLock(path, state), risky),
    ),
    definitions({
      "Expires in": timeLeft(holder.session),
      Owner: holder.owner,
      Metadata: formatPairs(holder.meta),
      "Fencing token": h("code", holder.token),
      Session: sessionLink({ session: holder.session }),
      "etcdctl command": h("code", `etcdctl lock ${shellQuoted(prefix)}`),
    }),
    h("h3", waiting ? `${formatCount(waiting)} waiting` : "No clients waiting"),
    entries(
      queue,
      (claim, index) =>
        h(
          "li",
          { key: claim.id },
          sessionLink(claim),
          quiet(index ? since(claim.since) : "next"),
        ),
      { total: waiting },
    ),
    history(path),
  ];
}

/**
 * @param {string} path
 * @param {Api["LockState"]} state
 */
function breakLock(path, { name, holder, queue: [next] }) {
  const holderName = sessionText(holder);
  confirm({
    title: `Break lock ${name}?`,
    text: [
      `${holderName} will lose the lock immediately, ${next ? `and ${sessionText(next)} will acquire it` : "leaving it free"}.`,
      `${holderName} may not notice and could keep working. Its writes will be rejected only by systems that check fencing tokens. The next holder’s token will be higher than ${holder.token}.`,
    ],
    action: "Break lock",
    danger: true,
    request: () => breakRequest(`${path}/claims`, holder),
    done: `Lock broken. ${holderName} no longer holds ${name}.`,
    gone: `Nothing was broken, because ${holderName} no longer held ${name}.`,
  });
}
