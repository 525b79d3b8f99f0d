// Configuration: the live release, the changes of the draft, and the progress
// of a rollout.
import {
  apiPath,
  bindCheckbox,
  bindInput,
  callApi,
  confirm,
  enc,
  errorText,
  fetchedOnce,
  href,
  hrefWith,
  ifMatch,
  memo,
  mutate,
  navigate,
  page,
  polled,
} from "../app.js";
import {
  ago,
  bar,
  button,
  definitions,
  emptyState,
  field,
  filtered,
  filterInput,
  h,
  listing,
  listPlaceholder,
  nameColumn,
  pageHeader,
  panel,
  plural,
  pretty,
  quiet,
  risky,
  tableOf,
  tag,
} from "../components.js";
import { textEditor } from "../editor.js";
import { clients } from "./clients.js";
import {
  activeRollout,
  compare,
  compareSchemas,
  configPath,
  difference,
  indented,
  isEqual,
  itemText,
  keyOf,
  rolloutLabels,
  schemaOf,
} from "./items.js";
import { publish } from "./publishing.js";
import { releases } from "./releases.js";
import { rolloutBanner, silentClients } from "./rollout.js";

export const title = "Configuration";

/** @param {ConfigSet} set */
const setName = (set) => `${set.app}/${set.env}`;

// ---- All sets

/** @type {Column<ConfigSet>[]} */
const setColumns = [
  {
    head: "Set",
    width: 1,
    sort: setName,
    cell: (set) => h("span.name", h("span.folder", `${set.app}/`), set.env),
    subtitle: statusCell,
  },
  {
    head: "Live",
    width: "3rem",
    minTableWidth: 640,
    cell: ({ live }) => h("b", live?.version),
  },
  {
    head: "Message",
    width: 1.5,
    minTableWidth: 640,
    cell: ({ live }) => (live ? live.message : quiet("not released yet")),
  },
  {
    head: "Since",
    width: "8rem",
    minTableWidth: 860,
    sort: ({ live }) => live?.released_at,
    cell: ({ live }) => ago(live?.released_at),
  },
  {
    head: "By",
    width: "7rem",
    minTableWidth: 1000,
    cell: ({ live }) => live?.author,
  },
  { head: "State", width: 1.5, minTableWidth: 640, cell: statusCell },
];

/** @param {ConfigSet} configSet */
function statusCell({ rollout, draft_changes: changes }) {
  const { state, version, step, steps = [] } = rollout ?? {};
  if (state === "halted") return h("span.bad", `Release ${version} halted`);
  if (state === "paused") return h("span.warn", `Release ${version} ${state}`);
  if (state === "running")
    return [
      bar((step - 1) / steps.length),
      `Release ${version}, step ${step} of ${steps.length}`,
    ];
  return changes
    ? `${plural(changes, "change")} in the draft`
    : quiet("up to date");
}

export function show() {
  const [app, env, tab = "values", selected] = page.parts;
  const source = polled(apiPath("configs?limit=1000"));
  if (env) return details(source, app, env, tab, selected);
  return listing({
    title,
    source,
    columns: setColumns,
    words: (set) => [setName(set), set.live?.message],
    filter: "Application or environment",
    tools: button("New configuration…", () => create(source.items)),
    key: setName,
    url: (set) => href(page.view, [set.app, set.env]),
    empty: emptyState(
      "configuration",
      "Put a value into a draft. Clients get it once you publish:",
      "PATCH",
      apiPath("configs/shop/prod/draft"),
      { "pool.size": 50 },
    ),
  });
}

// ---- One set

const tabs = {
  values: "Values",
  releases: "Releases",
  clients: "Clients",
  schema: "Schema",
};

/** @type {Record<string, (tab: Tab) => Child>} */
const views = { values, releases, clients, schema, publish };

/**
 * @param {ListSource<ConfigSet>} source
 * @param {string} app
 * @param {string} env
 * @param {string} tab
 * @param {string} selected
 */
function details(source, app, env, tab, selected) {
  const sets = source.items;
  const set = sets.find((set) => set.app === app && set.env === env);
  const rollout = activeRollout(set);
  /**
   * @param {string} env
   * @param {string} tab
   */
  const tabHref = (env, tab) => hrefWith({ q: "" }, [app, env, tab]);
  const header = pageHeader(
    [
      h("a.folder", { href: href("configuration") }, "Configuration"),
      h("span.folder", " / "),
      app,
    ],
    h(
      "nav.chips",
      { "aria-label": "Environments" },
      sets
        .filter((set) => set.app === app)
        .map((set) =>
          h(
            "a",
            { href: tabHref(set.env, tab), "aria-current": set.env === env },
            set.env,
          ),
        ),
    ),
  );
  const key = `set ${app}/${env}`;
  const { rows, schemaRows, source: draft } = draftDiff(app, env, set, rollout);
  // The list names the live release. Until it loads, all values would look new.
  if (!source.value && !source.error)
    return h("section.list", { key }, header, listPlaceholder(source));
  const changes = [...rows.filter(({ change }) => change), ...schemaRows];
  const [list, detail] = [
    (views[tab] ?? values)({ app, env, set, rows, changes, draft, selected }),
  ].flat();
  return [
    h(
      "section.list",
      { key },
      header,
      rollout && rolloutBanner(app, env, rollout),
      silentClients(app, env, set),
      h(
        "nav.tabs",
        { "aria-label": "Parts" },
        Object.entries(tabs).map(([id, text]) =>
          h(
            "a",
            { href: tabHref(env, id), "aria-current": id === tab },
            text,
            id === "values" && draft.value && h("span.count", rows.length),
          ),
        ),
        changes.length > 0 &&
          tab !== "publish" &&
          h(
            "a.button.primary",
            { href: tabHref(env, "publish") },
            `Review ${plural(changes.length, "change")}`,
          ),
      ),
      list,
    ),
    detail,
  ];
}

/** @type {Source} */
const emptyRelease = { path: "", items: {}, value: { items: {} } };

/**
 * Compares the draft with the live release. The returned `source` is the draft,
 * or the first source that has no value yet, so that the view shows its state.
 * @param {string} app
 * @param {string} env
 * @param {ConfigSet} set
 * @param {Rollout} rollout
 * @returns {{ rows: DiffRow[], schemaRows: DiffRow[], source: Source }}
 */
function draftDiff(app, env, set, rollout) {
  /** @param {number} version */
  const readRelease = (version) =>
    version
      ? fetchedOnce(configPath(app, env, `/releases/${version}?view=full`))
      : emptyRelease;
  const sources = [
    polled(configPath(app, env, "/draft?view=full")),
    readRelease(set?.live?.version),
    readRelease(rollout.version),
  ];
  const values = sources.map(({ value }) => value);
  const source = sources[Math.max(0, values.indexOf(undefined))];
  const rows = memo("edits", [...values, rollout.state], () => {
    if (!source.value) return [];
    const [draft, liveRelease, rolloutRelease] = values;
    const note = `release ${rollout.version}, ${rolloutLabels[rollout.state]}`;
    // During a rollout, the draft differs from the live release by changes that
    // are published already. They get a note, and do not count as changes.
    return compare(liveRelease.items, draft.items, draft.changes).map((row) =>
      rollout && row.change && isEqual(row.now, rolloutRelease.items[row.name])
        ? { ...row, change: false, note }
        : row,
    );
  });
  const change = source.value?.schema_change ?? {};
  const rolloutSchema = rollout && set.live && schemaOf(app, env, values[2]);
  const isPublished =
    rolloutSchema && indented(rolloutSchema.text) === indented(change.new);
  const schemaRows = isPublished ? [] : compareSchemas(change.old, change.new);
  return { rows, schemaRows, source };
}

/**
 * For each key, the release that last changed its live value. A key is missing
 * if that release is not among the ten newest, or is still loading.
 * @param {string} app
 * @param {string} env
 * @param {number} version
 */
function origins(app, env, version) {
  // Responses are cached by path. The fragment, which the browser does not send,
  // changes that path with each release, so that the list is read again.
  /** @type {ListSource<Api["ListedRelease"]>} */
  const { items } = fetchedOnce(
    configPath(app, env, `/releases?limit=10#${version}`),
  );
  /** @type {Record<string, Api["ListedRelease"]>} */
  const releasesByKey = {};
  let areNewerLoaded = true;
  for (
    let release;
    (release = items.find((item) => item.version === version));
    version = release.base
  ) {
    const { value } = fetchedOnce(
      configPath(app, env, `/releases/${version}/diff`),
    );
    // An older release must not stand in for one that is still loading.
    areNewerLoaded &&= Boolean(value);
    if (areNewerLoaded)
      for (const { path } of value) releasesByKey[keyOf(path)] ??= release;
  }
  return releasesByKey;
}

// ---- Values

/** @param {Item} item */
const valueCode = (item) => h("code", item ? itemText(item) : "none");

/** @param {DiffRow} row */
const valueCell = (row) =>
  row.change
    ? difference(row)
    : row.note
      ? h(
          "span.difference",
          valueCode(row.was),
          tag(row.note, "warn"),
          valueCode(row.now),
        )
      : valueCode(row.now);

/** @type {Column<DiffRow>[]} */
const columns = [
  nameColumn("Key", 1, (row) => h("code", row.name), valueCell),
  { head: "Value", width: 1.7, minTableWidth: 640, cell: valueCell },
];

/** @type {Omit<Column<DiffRow>, "cell">} */
const changedColumn = {
  head: "Changed",
  width: "14rem",
  minTableWidth: 900,
  descending: true,
  sort: ({ now }) => now?.written_at && -Date.parse(now.written_at),
};

/** @param {Tab} tab */
function values({ app, env, set, rows, draft, selected }) {
  const releases = origins(app, env, set?.live?.version);
  /** @param {DiffRow} diffRow */
  const lastChange = ({ name, now, change }) => {
    const {
      version,
      author,
      released_at: at,
    } = (!change && releases[name]) || {
      author: now?.author,
      released_at: now?.written_at,
    };
    return [change ? "draft" : version && `release ${version}`, author, ago(at)]
      .filter(Boolean)
      .flatMap((part, index) => (index ? [", ", part] : part));
  };
  /** @param {DiffRow} row */
  const url = (row) => hrefWith({}, [app, env, "values", row.name]);
  return [
    h(
      "div",
      h(
        "div.tools",
        filterInput("Key or value"),
        button("Add a value…", () => add(app, env)),
      ),
      tableOf(draft, "No values yet.", {
        id: `Values of ${app}/${env}`,
        rows: filtered("values", rows, (row) => [row.name, itemText(row.now)]),
        selected,
        url,
        columns: [
          ...columns,
          { ...changedColumn, cell: (row) => quiet(lastChange(row)) },
        ],
      }),
    ),
    selected !== undefined &&
      editor(
        app,
        env,
        rows.find(({ name }) => name === selected),
        selected,
        lastChange,
      ),
  ];
}

/** @param {string} text */
function tryParse(text) {
  try {
    return { value: JSON.parse(text) };
  } catch (error) {
    return { error };
  }
}

/** @param {Item} item */
const editableText = (item) =>
  !item || item.secret
    ? ""
    : item.encoding === "json"
      ? pretty(item.value)
      : item.value;

/**
 * @param {string} app
 * @param {string} env
 * @param {DiffRow} row
 * @param {string} key
 * @param {(row: DiffRow) => Child} lastChange
 */
function editor(app, env, row, key, lastChange) {
  const url = configPath(app, env, `/draft/${enc(key)}`);
  const title = h("h2", h("code", key));
  if (!row) return panel(title, quiet("This value does not exist."));
  const { was, now, change: isChanged, note } = row;
  const item = now ?? was;
  const revision = now?.mod_revision;
  const isBinary = now?.encoding === "base64";
  const stage = isChanged
    ? "Changed in the draft, not published yet."
    : note
      ? `Not live yet: ${note}.`
      : "Live.";
  const edit = textEditor(url, editableText(now), revision);
  const { error } =
    item.encoding === "json" && edit.isEdited ? tryParse(edit.text) : {};
  const precondition = revision ? ifMatch(revision) : { "if-none-match": "*" };
  /**
   * @param {string} text
   * @param {Item} item has the media type
   * @param {string} done
   */
  const put = (text, item, done) => () => {
    const headers = {
      "content-type": item.content_type ?? "text/plain",
      ...precondition,
    };
    return mutate("PUT", url, text, { headers, done }).then(edit.markSaved);
  };
  const remove = () =>
    mutate("DELETE", url, undefined, {
      headers: precondition,
      done: `Deleted ${key} from the draft.`,
    });
  return panel(
    title,
    (isChanged || note) &&
      was && [
        h("h3", "Live value"),
        h("pre", was.secret ? itemText(was) : editableText(was)),
        h("h3", "Draft"),
      ],
    quiet(stage),
    edit.area(`Value of ${key}`, { readonly: isBinary }),
    now?.secret &&
      quiet("A secret: its value is not shown. Saving replaces it."),
    isBinary &&
      quiet("Binary data, in base64. It can be replaced over the API."),
    error && h("p.bad", { role: "status" }, `Not valid JSON: ${error.message}`),
    edit.conflict(now && itemText(now), now?.author),
    h(
      "div.actions",
      button(
        edit.isStale ? "Overwrite" : "Save to draft",
        put(edit.text, item, `Saved ${key} to the draft.`),
        { class: "primary", disabled: !edit.isEdited || error },
      ),
      edit.discard,
      isChanged &&
        was &&
        !was.secret &&
        was.encoding !== "base64" &&
        button("Revert", put(editableText(was), was, `Reverted ${key}.`)),
      now && button("Delete", remove, risky),
    ),
    definitions({
      Changed: lastChange(row),
      Type: item.content_type,
      Revision: revision,
    }),
  );
}

/**
 * Guesses the media type of a new value.
 * @param {string} text
 */
const typeOf = (text) =>
  tryParse(text).error ? "text/plain" : "application/json";

/**
 * @param {string} app
 * @param {string} env
 */
const add = (app, env) =>
  confirm({
    title: `Add a value to ${app}/${env}`,
    form: { key: "", value: "" },
    fields: itemFields,
    action: "Add to draft",
    done: "Added to the draft.",
    request: (form) => putNew(app, env, form),
  });

/**
 * A configuration exists from its first value on.
 * @param {ConfigSet[]} existing
 */
const create = (existing) =>
  confirm({
    title: "New configuration",
    text: "It begins as a draft with one value. Clients get it once you publish.",
    form: { key: "", value: "" },
    fields: (form) => [
      field(
        "Application",
        "input",
        bindInput(form, "app", {
          autofocus: true,
          required: true,
          placeholder: "shop",
        }),
      ),
      field(
        "Environment",
        "input",
        bindInput(form, "env", { required: true, placeholder: "prod" }),
      ),
      itemFields(form),
    ],
    action: "Create",
    done: "Created the draft.",
    run: async (form) => {
      const { app, env } = form;
      if (existing.some((set) => set.app === app && set.env === env))
        throw new Error(`${app}/${env} exists already.`);
      const [method, url, body, headers] = putNew(app, env, form);
      await callApi(method, url, { body, headers });
      navigate(href("configuration", [app, env]));
    },
  });

/** @param {Form} form */
const itemFields = (form) => [
  field(
    "Key",
    "input",
    bindInput(form, "key", { autofocus: true, required: true }),
  ),
  field("Value", "textarea", bindInput(form, "value", { rows: 3 })),
  form.value && quiet(`Clients get this as ${typeOf(form.value)}.`),
  h(
    "label.choice",
    h("input", bindCheckbox(form, "secret")),
    "A secret: encrypt it, and do not show it",
  ),
];

/**
 * @param {string} app
 * @param {string} env
 * @param {Form} form
 * @returns {ApiCall}
 */
const putNew = (app, env, { key, value, secret }) => [
  "PUT",
  configPath(app, env, `/draft/${enc(key)}${secret ? "?secret=true" : ""}`),
  value,
  { "content-type": typeOf(value), "if-none-match": "*" },
];

// ---- The schema

/** @param {Tab} tab */
function schema({ app, env }) {
  const url = configPath(app, env, "/schema");
  const { value, error } = polled(url);
  if (!value && error?.status !== 404)
    return h("p.schema", error ? errorText(error, "see this") : "Loading…");
  const edit = textEditor(
    url,
    value ? pretty(value) : '{\n  "properties": {}\n}',
  );
  const headers = { "content-type": "application/schema+json" };
  const save = () =>
    mutate("PUT", url, edit.text, {
      headers,
      done: "Saved the schema to the draft.",
    });
  return h(
    "div.schema",
    quiet(
      "Every release is validated against this JSON Schema (2020-12), with one property per key.",
    ),
    edit.area("Schema", { rows: 22 }),
    h(
      "div.actions",
      button("Save to draft", save, {
        class: "primary",
        disabled: !edit.isEdited,
      }),
      edit.discard,
    ),
  );
}
