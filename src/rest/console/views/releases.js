// The releases of a configuration: the changes of each, and the way back to it.
import { confirm, here, live, match, once } from "../app.js";
import { ago, button, h, panel, quiet, tableOf, tag } from "../parts.js";
import { changes, compare, path, underway } from "./items.js";
import { abortFirst, controls } from "./rollout.js";

const labels = (row) =>
  row.labels.map((label) => tag(label, label === "live" && "good"));
const columns = [
  {
    head: "Release",
    width: "7rem",
    cell: (row) => [h("b", row.version), " ", labels(row)],
  },
  {
    head: "Message",
    width: 2,
    cell: (row) => row.message,
    small: (row) => [row.author, " ", ago(row.released_at)],
  },
  { head: "By", width: "8rem", from: 640, cell: (row) => row.author },
  {
    head: "When",
    width: "8rem",
    from: 640,
    cell: (row) => ago(row.released_at),
  },
];

export function releases({ app, env, set, chosen }) {
  const source = live(path(app, env, "/releases?limit=100")),
    rows = source.items;
  const address = (row) => here({}, [app, env, "releases", row.version]),
    key = (row) => String(row.version);
  return [
    tableOf(source, "No releases yet.", {
      id: `Releases of ${app}/${env}`,
      rows,
      columns,
      key,
      selected: chosen,
      address,
    }),
    chosen !== undefined && one(app, env, set, Number(chosen)),
  ];
}

function one(app, env, set, version) {
  const read = (version, rest = "?view=full") =>
    version
      ? once(path(app, env, `/releases/${version}${rest}`)).value
      : { items: {} };
  const now = read(version),
    lives = set?.live?.version,
    rollout = underway(set),
    isRolling = version === rollout.version;
  // From the live release, the way leads back to the one before, unless that
  // was itself rolled back.
  const goal =
    lives &&
    !isRolling &&
    (version !== lives ? version : !now?.rollback_to && now?.base);
  const back = goal ? read(goal, `/diff?against=${lives}`) : [],
    title = h("h2", `Release ${version}`);
  const found = [
      now && read(now.base),
      read(version, "/diff"),
      read(lives),
      read(goal),
      back,
    ],
    [before, patch, live, old] = found;
  if (!now || found.includes(undefined)) return panel(title, quiet("Loading…"));
  const rows = (was, now, patch) =>
    changes(
      compare(was.items, now.items, patch).filter(({ change }) => change),
    );
  const rollBack = () =>
    confirm({
      title: `Roll back to release ${goal}?`,
      text: `All clients get its values at once, as release ${set.newest.version + 1}. Later edits of the draft stay.`,
      more: (form) => [
        back.length
          ? rows(live, old, back)
          : h("p", "Its values are the same as the live ones."),
        abortFirst(form, rollout),
      ],
      action: "Roll back",
      done: `Rolled back to release ${goal}.`,
      request: ({ abort }) => [
        "POST",
        path(app, env, "/releases"),
        {
          rollback_to: goal,
          message: `Roll back to release ${goal}`,
          ...(abort && { abort_rollout: true }),
        },
        match(set.newest.version),
      ],
    });
  return panel(
    title,
    h("p", now.message),
    quiet(now.author && `${now.author}, `, ago(now.released_at)),
    isRolling
      ? controls(app, env, rollout)
      : goal &&
          h("div.actions", button(`Roll back to release ${goal}…`, rollBack)),
    h("h3", now.base ? `Changes since release ${now.base}` : "Values"),
    rows(before, now, patch),
  );
}
