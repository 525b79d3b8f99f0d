// Keys: the whole store as folders. The keys of locks and other recipes are
// read-only.
import {
  bind,
  change,
  confirm,
  enc,
  example,
  here,
  live,
  match,
  once,
  page,
  say,
} from "../app.js";
import {
  absent,
  button,
  bytes,
  facts,
  field,
  h,
  lasting,
  link,
  listing,
  many,
  matches,
  named,
  panel,
  participant,
  quiet,
  risky,
  teach,
} from "../parts.js";
import { typing } from "../typing.js";

export const title = "Keys";

const VERSIONS = 8;

const preview = ({ prefix, keys, encoding, value }) =>
  prefix
    ? many(keys, "key")
    : encoding === "base64"
      ? `${bytes(value.length * 0.75)} of binary data`
      : value;
const columns = [
  named(
    "Key",
    1,
    (row) => h(row.managed ? "code.quiet" : "code", row.name),
    preview,
  ),
  {
    head: "Value",
    width: 1.6,
    from: 640,
    cell: (row) => h(row.prefix ? "span.quiet" : "code", preview(row)),
  },
  {
    head: "Revision",
    width: "7rem",
    end: true,
    from: 760,
    sort: (row) => row.mod_revision,
    cell: (row) => h("code.quiet", row.mod_revision),
  },
];

export function show() {
  const [prefix = `/${page.ns}/`, selected] = page.parts,
    inside = (key) => key.slice(prefix.length);
  const source = live(`v1/kv?prefix=${enc(prefix)}&delimiter=/&limit=1000`),
    folders = source.value?.folders ?? [];
  const rows = [
    ...folders.map((folder) => ({ ...folder, name: inside(folder.prefix) })),
    ...source.items.map((item) => ({ ...item, name: inside(item.key) })),
  ]
    .filter((row) => matches(row.name, row.value))
    .sort((a, b) => !!a.managed - !!b.managed);
  const steps = prefix.split("/").slice(0, -1),
    folder = (at) =>
      here({ q: "" }, [
        steps
          .slice(0, at + 1)
          .concat("")
          .join("/"),
      ]);
  return [
    listing({
      title,
      source,
      rows,
      columns,
      filter: "Filter this folder",
      key: (row) => row.prefix ?? row.key,
      selected,
      address: (row) =>
        row.prefix
          ? here({ q: "" }, [row.prefix])
          : here({}, [prefix, row.key]),
      tools: button("Add a key…", () => add(prefix)),
      above: h(
        "nav.trail",
        { "aria-label": "Folders" },
        link(here({ q: "" }, [""]), "All keys"),
        steps.map((step, at) => link(folder(at), `${step}/`)),
      ),
      empty: teach(
        "keys",
        "Write one:",
        "PUT",
        `v1/kv/${enc(`${prefix}greeting`)}`,
        "hello",
      ),
    }),
    selected !== undefined && one(selected, prefix),
  ];
}

const decoded = ({ encoding, value }) =>
  encoding === "base64"
    ? Uint8Array.from(atob(value), (part) => part.charCodeAt())
    : value;

function one(key, prefix) {
  const path = `v1/kv/${enc(key)}`,
    source = live(path, 2000),
    { value: now, error } = source;
  const title = h(
    "h2",
    h(
      "code",
      h("span.folder", key.slice(0, prefix.length)),
      key.slice(prefix.length),
    ),
  );
  if (!now || error?.status === 404)
    return absent(title, source, "This key no longer exists.");
  const mine = typing(path, now.value, now.mod_revision),
    { managed } = now,
    isBinary = now.encoding === "base64";
  // Writes only if the key still has the shown revision, so that no change of
  // another client is lost.
  const headers = match(now.mod_revision),
    whole = now.session ? `${path}?session=${now.session}` : path;
  const save = () =>
    change("PUT", whole, mine.text, { headers, done: `Saved ${key}.` }).then(
      mine.save,
    );
  const undo = () =>
    change("PUT", path, decoded(now), {
      headers: { "if-none-match": "*" },
      done: `Restored ${key}.`,
    });
  const remove = async () => {
    if (await change("DELETE", path, undefined, { headers }))
      say(`Deleted ${key}.`, { undo });
  };
  const ask = () =>
    confirm({
      title: `Delete ${key}?`,
      text: "It belongs to a client's session or expires by itself, so this cannot be undone.",
      action: "Delete",
      danger: true,
      request: () => ["DELETE", path, undefined, headers],
      done: `Deleted ${key}.`,
    });
  return panel(
    title,
    managed &&
      quiet(
        "This key belongs to a lock, an election or another recipe. Editing it by hand could give one lock to two holders.",
      ),
    mine.area("Value", { readonly: managed || isBinary }),
    mine.conflict(preview(now)),
    !managed &&
      h(
        "div.actions",
        button(mine.isStale ? "Overwrite" : "Save", save, {
          class: "primary",
          disabled: !mine.isEdited,
        }),
        mine.discard,
        button("Delete", now.session ? ask : remove, risky),
      ),
    facts({
      Revision: `${now.mod_revision}, created at ${now.create_revision}`,
      Version: now.version,
      "Expires in": now.expires_in && lasting(now.expires_in),
      "Ends with": now.session && participant(now),
    }),
    now.version > 1 && [
      h("h3", "Earlier values"),
      h(
        "ol.versions",
        earlier(path, now).map((old) =>
          h(
            "li",
            { key: old.mod_revision ?? "end" },
            old.text
              ? quiet(old.text)
              : [
                  h("code.quiet", old.mod_revision),
                  h("code", preview(old)),
                  !managed &&
                    old.encoding !== "base64" &&
                    button("Use this", () => mine.keep(old.value), {
                      class: "plain",
                    }),
                ],
          ),
        ),
      ),
    ],
    example("GET", path),
  );
}

// Earlier values, one read per version, back to the compacted revision.
function earlier(path, now) {
  const found = [];
  for (let last = now; found.length < VERSIONS && last.version > 1;) {
    const { value, error } = once(`${path}?revision=${last.mod_revision - 1}`);
    if (!value)
      return [
        ...found,
        {
          text:
            error?.status === 410
              ? "Earlier values were compacted."
              : (error?.message ?? "Loading…"),
        },
      ];
    found.push((last = value));
  }
  return found;
}

const add = (prefix) =>
  confirm({
    title: "Add a key",
    form: { key: prefix, value: "" },
    more: (form) => [
      field(
        "Key",
        "input",
        bind(form, "key", { autofocus: true, required: true }),
      ),
      field("Value", "textarea", bind(form, "value", { rows: 4 })),
    ],
    action: "Save",
    request: ({ key, value }) => [
      "PUT",
      `v1/kv/${enc(key)}`,
      value,
      { "if-none-match": "*" },
    ],
    done: "Saved.",
  });
