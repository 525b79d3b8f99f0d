// Renders the Keys view, which presents the whole store as directories. Keys that belong to locks
// and other recipes are read-only.
import {
  actionButton,
  apiPath,
  auth,
  bytesOf,
  confirm,
  curlExample,
  enc,
  errorText,
  fetchedOnce,
  guarded,
  hrefWith,
  ifAbsent,
  ifMatch,
  inputField,
  isBinary,
  keyIn,
  keyLabel,
  memo,
  mutate,
  need,
  page,
  polled,
  polledList,
  polledMe,
  setterOf,
  sizeOf,
} from "../app.js";
import {
  button,
  definitions,
  emptyState,
  formatBytes,
  formatDuration,
  h,
  link,
  listing,
  matchesFilter,
  nameColumn,
  panel,
  plural,
  quiet,
  risky,
  sessionLink,
} from "../components.js";
import { editor } from "../drafts.js";
import { preview, valueField } from "../value-field.js";
import { readableRanges } from "./key-search.js";

export const title = "Keys";

const VERSIONS_MAX = 8;

/**
 * The directories in a namespace that belong to recipes. Writing to one could let two clients hold
 * the same lock.
 */
const RECIPE_FOLDERS = [
  "locks",
  "rw-locks",
  "semaphores",
  "elections",
  "queues",
  "schedules",
  "groups",
  "barriers",
  "counters",
  "config",
  "_meta",
  "_notices",
  "_requests",
  "_sessions",
];

/** @param {string} key */
const isManaged = (key) =>
  key.startsWith("/_timers/") ||
  RECIPE_FOLDERS.includes(key.match(/^\/[^/]*\/([^/]+)\//)?.[1]);

const MANAGED = "a lock, election, or other recipe";

/**
 * Returns the text to show for a row, which is either a directory's key count or a key's value.
 *
 * @param {KeyRow} row
 */
const summary = (row) =>
  row.prefix ? row.keys && plural(row.keys, "key") : preview(row);

/** @type {Column<KeyRow>[]} */
const columns = [
  nameColumn(
    "Key",
    1,
    (row) => h(row.managed ? "code.quiet" : "code", row.name),
    summary,
  ),
  {
    head: "Value",
    width: 1.6,
    minTableWidth: 640,
    cell: (row) => h(row.prefix ? "span.quiet" : "code", summary(row)),
  },
  {
    head: "Revision",
    width: "8.5rem",
    alignEnd: true,
    minTableWidth: 760,
    sort: (row) => row.mod_revision,
    cell: (row) => h("code.quiet", row.mod_revision),
  },
];

/**
 * Returns the directory to start in, which is normally the one that holds the namespace's plain
 * keys. The root user and tokens that aren't tied to this namespace start at the top level, since
 * their keys could be anywhere.
 */
function homeFolder() {
  if (auth.user === undefined) return "";
  const { roles, namespaces = [page.ns] } = polledMe() ?? {};
  return roles?.includes("root") || !namespaces.includes(page.ns)
    ? ""
    : `/${page.ns}/kv/`;
}

/**
 * Returns a directory's rows. If the user can't list it, we show the prefixes inside it that they
 * can read.
 *
 * @param {string} folder
 * @param {Source<{ items: KeyRow[], folders?: KeyRow[] }>} source
 * @returns {KeyRow[]}
 */
function rowsOf(folder, { value, items, error }) {
  const readable =
    error?.status === 403
      ? readableRanges().map(({ start }) => keyIn(start))
      : [];
  return memo("keys", [folder, value, readable.join(), page.query], () => {
    /**
     * @param {string} name
     * @param {string} [encoding]
     */
    const decoded = (name, encoding) => (encoding ? keyIn(atob(name)) : name);
    /** @type {KeyRow[]} */
    const rows = [
      ...readable
        .filter((prefix) => prefix !== folder && prefix.startsWith(folder))
        .map((prefix) => ({ prefix })),
      ...(value?.folders ?? []).map((row) => ({
        ...row,
        prefix: decoded(row.prefix, row.prefix_encoding),
      })),
      ...items.map((row) => ({
        ...row,
        key: decoded(row.key, row.key_encoding),
      })),
    ];
    for (const row of rows)
      row.name =
        keyLabel((row.prefix ?? row.key).slice(folder.lastIndexOf("/") + 1)) ||
        "(no name)";
    return rows
      .filter((row) =>
        matchesFilter(row.name, row.encoding === "utf8" ? row.value : ""),
      )
      .sort((a, b) => Number(!!a.managed) - Number(!!b.managed));
  });
}

export function show() {
  const [prefix = homeFolder(), selected] = page.parts;
  const source = polledList(`v1/kv?prefix=${enc(prefix)}&delimiter=/`);
  const segments = prefix.split("/").slice(0, -1);
  /** @param {number} index */
  const folder = (index) =>
    hrefWith({ q: "" }, [
      segments
        .slice(0, index + 1)
        .concat("")
        .join("/"),
    ]);
  return [
    listing({
      title,
      id: `Keys in ${keyLabel(prefix) || "the store"}`,
      source,
      rows: rowsOf(prefix, source),
      columns,
      filter: "Filter this folder",
      key: (row) => row.prefix ?? row.key,
      selected,
      url: (row) =>
        row.prefix
          ? hrefWith({ q: "" }, [row.prefix])
          : hrefWith({}, [prefix, row.key]),
      tools: !isManaged(prefix) && button("Add key…", () => add(prefix)),
      above: h(
        "nav.trail",
        { "aria-label": "Folders" },
        link(hrefWith({ q: "" }, [""]), "All keys"),
        segments.map((segment, index) =>
          link(folder(index), `${keyLabel(segment)}/`),
        ),
      ),
      empty: isManaged(prefix)
        ? "No keys here."
        : emptyState(
            "No keys here yet",
            "Add a key, or create one from the command line:",
            "PUT",
            `v1/kv/${enc(`${prefix}greeting`)}`,
            "hello",
          ),
    }),
    selected !== undefined && details(selected, prefix),
  ];
}

/**
 * Returns the body for writing a value. Text stays text, so that the `curl` command can show it.
 *
 * @param {Content} content
 */
const bodyOf = (content) =>
  isBinary(content) ? bytesOf(content) : content.value;

/**
 * @param {string} key
 * @param {string} prefix
 */
function details(key, prefix) {
  const title = h(
    "h2",
    h(
      "code",
      h("span.folder", keyLabel(key.slice(0, prefix.length))),
      keyLabel(key.slice(prefix.length)),
    ),
  );
  return panel(title, () => content(key), "This key no longer exists.");
}

/**
 * Explains why we can't use a key whose name a browser would treat as a relative path.
 *
 * @param {string} key
 */
const dotsProblem = (key) =>
  [".", ".."].includes(key) &&
  `Browsers can’t address a key named “${key}”, so use the CLI for it.`;

/** @param {string} key */
function content(key) {
  if (dotsProblem(key)) return h("p", dotsProblem(key));
  const path = `v1/kv/${enc(key)}`;
  const entryPath = `v1/kv-entries/${enc(key)}`;
  /** @type {Source<KeyRow>} */
  const source = polled(entryPath, { intervalMs: 2000 });
  const current = source.value;
  const stored = current && {
    value: current.value,
    encoding: current.encoding,
  };
  const edit = editor(path, stored, current?.mod_revision);
  // The user's text stays on screen for as long as they're allowed to read the key.
  if (!edit.isEdited || source.error?.status === 403) need(source);
  const isDeleted = source.error?.status === 404;
  const name = keyLabel(key);
  const set = isManaged(key) ? undefined : edit.set;
  const save = async () => {
    const session = current?.session ? `?session=${current.session}` : "";
    // Make the write conditional on what we're displaying, so that we can't overwrite a change that
    // the user hasn't seen.
    const headers = current ? ifMatch(current.mod_revision) : ifAbsent;
    const { mod_revision } = await mutate(
      ["PUT", path + session, bodyOf(edit.form), headers],
      {
        done: `Saved ${name}.`,
      },
    );
    edit.markSaved(mod_revision);
    if (current) source.value = { ...current, ...edit.form, mod_revision };
  };
  return [
    !set &&
      quiet(
        `This key is read-only because it’s managed by ${MANAGED}. Editing it directly could let two clients hold the same lock.`,
      ),
    valueField({ label: "Value", name, content: edit.form, set }),
    isDeleted
      ? h(
          "p.warn",
          { role: "alert" },
          "This key was deleted while you were editing. Saving will recreate it.",
        )
      : !current
        ? guarded(() => need(source) && "")
        : edit.isStale &&
          h(
            "p.warn",
            { role: "alert" },
            "Someone else changed this value while you were editing. Saving will overwrite their version: ",
            h("code", preview(current)),
          ),
    h(
      "div.actions",
      { key: "actions" },
      set &&
        actionButton(current && edit.isStale ? "Overwrite" : "Save", save, {
          class: "primary",
          disabled: !edit.isEdited || !(current || isDeleted),
        }),
      edit.discard,
      current && deleteButton(key, path, current),
    ),
    current && [
      definitions({
        Size: formatBytes(sizeOf(current)),
        Revision: `${current.mod_revision} (created at revision ${current.create_revision})`,
        Version: current.version,
        "Expires in": current.expires_in && formatDuration(current.expires_in),
        ...(current.session && owner(current.session)),
      }),
      current.version > 1 && [
        h("h3", "Previous versions"),
        earlierVersions(entryPath, current, set),
      ],
    ],
    curlExample("GET", path),
  ];
}

/**
 * Returns the term for a key's lease. We only link to it if it's a session in this namespace, which
 * the lease behind a TTL isn't.
 *
 * @param {string} session
 */
const owner = (session) =>
  polled(apiPath(`sessions/${session}`), { intervalMs: 30000 }).value
    ? { Session: sessionLink({ session }) }
    : { Lease: h("code", session) };

/**
 * Renders the Delete button, which asks first unless we can offer to undo the deletion.
 *
 * @param {string} key
 * @param {string} path
 * @param {KeyRow} current
 */
function deleteButton(key, path, current) {
  const name = keyLabel(key);
  /** @type {ApiCall} */
  const request = ["DELETE", path, undefined, ifMatch(current.mod_revision)];
  const done = `Deleted ${name}.`;
  const undo = () =>
    mutate(["PUT", path, bodyOf(current), ifAbsent], {
      done: `Restored ${name}.`,
      conflict: `${name} wasn’t restored, because it has been created again.`,
    });
  if (!isManaged(key) && !current.session)
    return actionButton("Delete", () => mutate(request, { done, undo }), risky);
  const text = isManaged(key)
    ? `This key is managed by ${MANAGED}. Deleting it could take a lock away from a client that’s still working, or leave the recipe unusable. This can’t be undone.`
    : "This key is attached to a session or has a TTL, so deleting it can’t be undone.";
  const ask = () =>
    confirm({
      title: `Delete ${name}?`,
      text,
      action: "Delete key",
      danger: true,
      request: () => request,
      done,
    });
  return button("Delete…", ask, risky);
}

/**
 * Renders a key's previous values, with one read per version and going no further back than the
 * compacted revision.
 *
 * @param {string} path
 * @param {KeyRow} current
 * @param {(content: Content) => void} [set]
 */
function earlierVersions(path, current, set) {
  const versions = [];
  for (
    let last = current;
    versions.length < VERSIONS_MAX && last.version > 1;
  ) {
    const { value: old, error } = fetchedOnce(
      `${path}?revision=${last.mod_revision - 1}`,
    );
    if (!old) {
      const isCompacted = error?.status === 410;
      versions.push(
        h(
          "li",
          quiet(
            isCompacted
              ? "Older versions were removed by compaction."
              : error
                ? errorText(error)
                : "Loading…",
          ),
        ),
      );
      break;
    }
    const use = () => set({ value: old.value, encoding: old.encoding });
    versions.push(
      h(
        "li",
        { key: old.mod_revision },
        h("code.quiet", old.mod_revision),
        h("code", preview(old)),
        set && button("Use this value", use, { class: "plain" }),
      ),
    );
    last = old;
  }
  return h("ol.versions", versions);
}

/**
 * Opens the dialog for adding a key under `prefix`.
 *
 * @param {string} prefix
 */
const add = (prefix) =>
  confirm(
    {
      title: "Add key",
      fields: (form) => [
        inputField("Key", form, "key", { autofocus: true, required: true }),
        h("span", "Value"),
        valueField({
          label: "Value",
          name: form.key,
          content: form,
          set: setterOf(form),
        }),
      ],
      problem: ({ key }) =>
        dotsProblem(key) ||
        (isManaged(key) &&
          `Keys in this folder are managed by ${MANAGED}, so you can’t add one here.`),
      action: "Add key",
      request: (form) => [
        "PUT",
        `v1/kv/${enc(form.key)}`,
        bodyOf(form),
        ifAbsent,
      ],
      done: "Key added.",
      conflict:
        "This key already exists. Select it in the list to edit its value.",
    },
    { key: prefix, value: "", encoding: "utf8" },
  );
