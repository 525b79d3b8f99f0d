// Renders the Configuration view, which shows the live release, the edits made on this page, and
// the progress of a rollout.
import {
  apiPath,
  bindCheckbox,
  bindInput,
  confirm,
  fetchedOnce,
  href,
  hrefWith,
  memo,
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
  panelPlaceholder,
  plural,
  pretty,
  quiet,
  risky,
  tableOf,
  tag,
} from "../components.js";
import { textEditor } from "../editor.js";
import { isObject, parseExact } from "../json.js";
import { clients } from "./clients.js";
import {
  allEdits,
  discard,
  dropEdits,
  editsOf,
  keepEdit,
  SCHEMA,
} from "./edits.js";
import {
  activeRollout,
  compare,
  configPath,
  difference,
  indented,
  isEqual,
  isFile,
  itemText,
  keyOf,
  lastRollback,
  readRelease,
  schemaOf,
} from "./items.js";
import { publish } from "./publishing.js";
import { releases } from "./releases.js";
import { rollbackNote, rolloutBanner } from "./rollout.js";

export const title = "Configuration";

/** @param {ConfigSet} set */
const setName = (set) => `${set.app}/${set.env}`;

// ---- All configurations

/** @type {Column<ConfigSet>[]} */
const setColumns = [
  {
    head: "Name",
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
    cell: ({ live }) => (live ? live.message : quiet("No live release")),
  },
  {
    head: "Published",
    width: "8rem",
    minTableWidth: 860,
    sort: ({ live }) => live?.released_at,
    cell: ({ live }) => ago(live?.released_at),
  },
  {
    head: "Author",
    width: "7rem",
    minTableWidth: 1000,
    cell: ({ live }) => live?.author,
  },
  { head: "Status", width: 1.5, minTableWidth: 640, cell: statusCell },
];

/** @param {ConfigSet} set */
function statusCell(set) {
  const { state, version, stage, applied, selected } = set.rollout ?? {};
  const { length } = editsOf(set.app, set.env);
  if (length) return h("span.warn", plural(length, "unpublished change"));
  if (lastRollback(set)) return h("span.bad", `Release ${version} rolled back`);
  if (state === "running")
    return [
      bar(applied / (selected || 1)),
      `Rolling out release ${version} to ${stage === "canary" ? "canaries" : "all clients"}`,
    ];
  return quiet("Up to date");
}

/**
 * Adds the configurations that so far only exist as edits on this page.
 *
 * @param {ConfigSet[]} sets
 */
function withUnpublished(sets) {
  const edited = allEdits
    .filter(({ app, env, path }) => path === configPath(app, env))
    .map(({ app, env }) => /** @type {ConfigSet} */ ({ app, env }));
  const byName = new Map(
    [...edited, ...sets].map((set) => [setName(set), set]),
  );
  return [...byName.values()];
}

export function show() {
  const [app, env, tab = "values", selected] = page.parts;
  const source = polled(apiPath("configs?limit=1000"));
  if (env) return details(source, app, env, tab, selected);
  const sets = withUnpublished(source.items);
  return listing({
    title,
    source,
    columns: setColumns,
    rows: filtered(title, sets, (set) => [setName(set), set.live?.message]),
    filter: "Filter configurations",
    tools: button("New configuration…", () => create(sets)),
    key: setName,
    url: (set) => href(page.view, [set.app, set.env]),
    empty: emptyState(
      `No configurations in ${page.ns}`,
      "A configuration delivers live settings to your clients. Publish a value to get started:",
      "POST",
      apiPath("configs/shop/prod/releases"),
      { changes: { "pool.size": 50 } },
    ),
  });
}

// ---- A single configuration

const tabs = {
  values: "Values",
  releases: "Releases",
  clients: "Clients",
  schema: "Schema",
};

/** @type {Record<string, (tab: Tab) => Child>} */
const views = { values, releases, clients, schema, publish };

/**
 * Renders a configuration's page with the given tab open.
 *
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
  // The list tells us which release is live. Until it has loaded, every value would look new.
  if (!source.value)
    return h("section.list", { key }, header, listPlaceholder(source));
  const content = contentOf(app, env, set);
  const { rows, changes } = content;
  const [list, detail] = [
    (views[tab] ?? values)({ ...content, selected }),
  ].flat();
  return [
    h(
      "section.list",
      { key },
      header,
      rollout && rolloutBanner(app, env, rollout),
      rollbackNote(app, env, set),
      h(
        "nav.tabs",
        { "aria-label": "Configuration sections" },
        Object.entries(tabs).map(([id, text]) =>
          h(
            "a",
            { href: tabHref(env, id), "aria-current": id === tab },
            text,
            id === "values" &&
              content.source.value &&
              h("span.count", rows.length),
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

/**
 * Combines the live release, the changes in the current rollout, and the edits made on this page.
 *
 * @param {string} app
 * @param {string} env
 * @param {ConfigSet} set
 * @returns {Tab}
 */
function contentOf(app, env, set) {
  const live = set?.live?.version ?? 0;
  const { version } = activeRollout(set);
  const source = readRelease(app, env, live);
  const next = version ? readRelease(app, env, version) : source;
  const patch =
    version && fetchedOnce(configPath(app, env, `/releases/${version}/diff`));
  const schema = schemaOf(app, env, source.value);
  const tab = { app, env, set, live, liveSchema: schema?.text };
  const missing = [source, next, patch].find((part) => part && !part.value);
  if (missing || !schema)
    return {
      ...tab,
      rows: [],
      changes: [],
      source: missing ?? { path: "", items: [] },
    };
  const inputs = [configPath(app, env), source.value, next.value, allEdits];
  const all = memo("edits", inputs, () => {
    const note = `release ${version}, rolling out`;
    // The rollout's changes have already been published, so we just show a note instead of marking
    // them as changes.
    const rows = compare(source.items, next.items, patch?.value ?? []).map(
      (row) => (row.change ? { ...row, change: false, note } : row),
    );
    const was = schema.text && { value: indented(schema.text) };
    return withEdits(
      [...rows, { name: SCHEMA, isSchema: true, was }],
      editsOf(app, env),
    );
  });
  const rows = memo("items", [all], () => all.filter((row) => !row.isSchema));
  return { ...tab, source, rows, changes: all.filter((row) => row.edit) };
}

/**
 * Overlays edits on the rows, and drops any edit that doesn't change anything.
 *
 * @param {DiffRow[]} rows
 * @param {Edit[]} edits
 */
function withEdits(rows, edits) {
  const byName = new Map(rows.map((row) => [row.name, row]));
  for (const edit of edits) {
    const { name, item: now } = edit;
    const row = byName.get(name);
    if (isEqual(row?.was, now)) dropEdits([edit]);
    else byName.set(name, { ...row, name, now, edit, change: true });
  }
  return [...byName.keys()].sort().map((name) => byName.get(name));
}

/**
 * Maps each key to the release that last changed its live value. A key is absent if that release
 * isn't among the ten newest or is still loading.
 *
 * @param {string} app
 * @param {string} env
 * @param {number} version
 */
function origins(app, env, version) {
  // The cache is keyed by path. We add a fragment so that the path changes with each release, which
  // makes us refetch the list. The browser doesn't send the fragment.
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
    // Don't let an older release stand in for one that's still loading.
    areNewerLoaded &&= Boolean(value);
    if (areNewerLoaded)
      for (const { path } of value) releasesByKey[keyOf(path)] ??= release;
  }
  return releasesByKey;
}

// ---- Values

/** @param {Item} item */
const valueCode = (item) => h("code", item ? itemText(item) : "none");

/**
 * Renders a value, including any change that's unpublished or still rolling out.
 *
 * @param {DiffRow} row
 */
const valueCell = (row) =>
  row.change
    ? difference(row)
    : row.note
      ? h(
          "span.difference",
          valueCode(row.was),
          " → ",
          valueCode(row.now),
          tag(row.note, "warn"),
        )
      : valueCode(row.now);

/** @type {Column<DiffRow>[]} */
const columns = [
  nameColumn("Key", 1, (row) => h("code", row.name), valueCell),
  { head: "Value", width: 1.7, minTableWidth: 640, cell: valueCell },
];

/**
 * Renders the Values tab, and the editor for the selected value.
 *
 * @param {Tab} tab
 */
function values(tab) {
  const { app, env, live, rows, source, selected } = tab;
  const releases = origins(app, env, live);
  /** @param {DiffRow} diffRow */
  const lastChange = ({ name, edit }) => {
    if (edit) return "Unpublished";
    const { version, author, released_at: at } = releases[name] ?? {};
    return (
      version && [
        `Release ${version}`,
        author && ` by ${author}`,
        ", ",
        ago(at),
      ]
    );
  };
  /** @param {DiffRow} row */
  const url = (row) => hrefWith({}, [app, env, "values", row.name]);
  return [
    h(
      "div",
      h(
        "div.tools",
        filterInput("Filter by key or value"),
        button("Add value…", () => add(tab), { disabled: !source.value }),
      ),
      tableOf(source, "No values yet.", {
        id: `${app}/${env} values`,
        rows: filtered("values", rows, (row) => [row.name, itemText(row.now)]),
        selected,
        url,
        columns: [
          ...columns,
          {
            head: "Last changed",
            width: "14rem",
            minTableWidth: 900,
            cell: (row) => quiet(lastChange(row)),
          },
        ],
      }),
    ),
    selected !== undefined && editor(tab, lastChange),
  ];
}

/**
 * Parses JSON, and returns either the value or the error.
 *
 * @param {string} text
 */
function tryParse(text) {
  try {
    return { value: parseExact(text) };
  } catch (error) {
    return { error };
  }
}

/**
 * Returns the text that an item's editor starts with, which is empty for a secret.
 *
 * @param {Item} item
 */
const editableText = (item) =>
  !item || item.secret
    ? ""
    : item.encoding === "json"
      ? pretty(item.value)
      : item.value;

/**
 * Creates a text item if `value` is a string, and a JSON item otherwise.
 *
 * @param {Json} value
 * @param {boolean} secret
 * @returns {Item}
 */
const itemOf = (value, secret) =>
  typeof value === "string"
    ? { value, secret, encoding: "utf8", content_type: "text/plain" }
    : { value, secret, encoding: "json", content_type: "application/json" };

/** @type {Strings} */
const TYPE_NAMES = {
  array: "an array",
  boolean: "a boolean",
  number: "a number",
  object: "an object",
};

/**
 * Names the type of a value for use in a sentence, such as "an array".
 *
 * @param {Json} value
 */
function typeName(value) {
  if (Array.isArray(value)) return "an array";
  if (isObject(value)) return "an object";
  // `parseExact` wraps numbers like 1.0 in opaque objects.
  return typeof value === "object" ? "a number" : `a ${typeof value}`;
}

/**
 * Describes how `value` would change the item's type, if it would. If the member can't decrypt a
 * secret, we only know whether it's JSON or a string.
 *
 * @param {Item} item
 * @param {Json} value
 */
function typeChange(item, value) {
  const isJson = item.content_type === "application/json";
  const from = !isJson
    ? "a string"
    : item.secret
      ? (TYPE_NAMES[item.secret_type] ?? "JSON")
      : typeName(item.value);
  const to = typeName(value);
  const isSame = from === "JSON" ? typeof value !== "string" : from === to;
  return !isSame && `from ${from} to ${to}`;
}

/**
 * Renders the panel for editing the selected value.
 *
 * @param {Tab} tab
 * @param {(row: DiffRow) => Child} lastChange
 */
function editor({ app, env, live, rows, source, selected: name }, lastChange) {
  const title = h("h2", h("code", name));
  if (!source.value) return panelPlaceholder(title, source);
  const row = rows.find((row) => row.name === name) ?? { name };
  const { was, now, edit, note } = row;
  const input = textEditor(
    configPath(app, env, `/values/${name}`),
    editableText(now),
    live,
  );
  // Keep the text that the user typed, even if someone has deleted the value in the meantime.
  const item =
    now ?? was ?? (input.isEdited && guessItem({ value: input.text }));
  if (!item) return panel(title, quiet("Value not found."));
  const isBinary = now?.encoding === "base64";
  const stage = edit
    ? `This ${now ? "change" : "deletion"} hasn’t been published yet.`
    : note
      ? `This change isn’t live yet (${note}).`
      : was
        ? "This value is live."
        : "Someone else deleted this value while you were editing.";
  const { value, error } =
    item.content_type === "application/json" && input.isEdited
      ? tryParse(input.text)
      : { value: input.text };
  const change =
    input.isEdited && !error && value !== null && typeChange(item, value);
  const problem = error
    ? `Invalid JSON: ${error.message}`
    : value === null
      ? "Values can’t be null. To remove this value, select Delete."
      : change && `This would change the type ${change}.`;
  /**
   * Returns a handler that adds `value` to the unpublished changes. As in the API, `null` deletes
   * the item.
   *
   * @param {Json} value
   */
  const keep = (value) => () => {
    const edited = isFile(item)
      ? { ...item, value }
      : itemOf(value, item.secret);
    input.clear();
    keepEdit(app, env, {
      name,
      item: value === null ? undefined : edited,
      base: input.since,
    });
  };
  return panel(
    title,
    (edit || note) &&
      was && [
        h("h3", "Live value"),
        h("pre", was.secret ? itemText(was) : editableText(was)),
        h("h3", "New value"),
      ],
    quiet(stage),
    input.area(`Value of ${name}`, { readonly: isBinary, spellcheck: "false" }),
    now?.secret &&
      quiet("Secret values are hidden. Enter a new value to replace this one."),
    isBinary &&
      quiet("This binary value is shown as base64. Use the API to change it."),
    problem && h("p.bad", { role: "status" }, problem),
    h(
      "div.actions",
      button("Add to changes", keep(value), {
        class: "primary",
        disabled: !input.isEdited || problem,
      }),
      input.discard,
      change && button("Change type", keep(value)),
      edit && button("Revert", () => discard([edit])),
      was && now && button("Delete", keep(null), risky),
    ),
    definitions({ "Last changed": lastChange(row), Type: item.content_type }),
  );
}

/**
 * Creates an item from a new value, treating the value as JSON if it parses. A secret is always
 * text, because a password may consist entirely of digits.
 *
 * @param {Form} form
 */
const guessItem = ({ value, secret }) =>
  itemOf(secret ? value : (tryParse(value).value ?? value), secret);

/**
 * Opens the dialog for adding a value.
 *
 * @param {Tab} tab
 */
const add = ({ app, env, live, rows }) =>
  confirm({
    title: `Add a value to ${app}/${env}`,
    form: { key: "", value: "" },
    fields: (form) => {
      // The key may still be live if its deletion hasn't been published.
      const { was, now } = rows.find(({ name }) => name === form.key) ?? {};
      const change = was && !now && typeChange(was, guessItem(form).value);
      return [
        itemFields(form),
        change &&
          h(
            "label.choice.warn",
            { key: change },
            h("input", { type: "checkbox", required: true }),
            `Change the type ${change}`,
          ),
      ];
    },
    action: "Add to changes",
    run: async (form) => {
      if (rows.some(({ name, now }) => name === form.key && now))
        throw new Error(
          `The key ${form.key} already exists. Select it in the list to edit its value.`,
        );
      keepEdit(app, env, { name: form.key, item: guessItem(form), base: live });
    },
  });

/**
 * Opens the dialog for a new configuration. It asks for a first value, because a configuration
 * doesn't exist until it has a release.
 *
 * @param {ConfigSet[]} existing
 */
const create = (existing) =>
  confirm({
    title: "New configuration",
    text: "Add a first value to get started. The configuration exists only in this browser tab until you publish it.",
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
    run: async (form) => {
      const { app, env } = form;
      if (existing.some((set) => set.app === app && set.env === env))
        throw new Error(`The configuration ${app}/${env} already exists.`);
      keepEdit(app, env, { name: form.key, item: guessItem(form), base: 0 });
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
  field(
    "Value",
    "textarea",
    bindInput(form, "value", { rows: 3, spellcheck: "false" }),
  ),
  form.value &&
    quiet(
      `Clients will receive this value as ${guessItem(form).content_type}.`,
    ),
  h(
    "label.choice",
    h("input", bindCheckbox(form, "secret")),
    "Store as a secret (encrypted and hidden)",
  ),
];

// ---- Schema

/**
 * Renders the Schema tab.
 *
 * @param {Tab} tab
 */
function schema({ app, env, live, liveSchema = "", changes, source }) {
  if (!source.value) return listPlaceholder(source);
  const edit = changes.find((row) => row.isSchema)?.edit;
  const stored = edit ? itemText(edit.item) : indented(liveSchema);
  const input = textEditor(configPath(app, env, "/schema"), stored, live);
  const text = input.text.trim();
  const { error } = text ? tryParse(text) : {};
  const keep = () => {
    const item = text ? { value: indented(text) } : undefined;
    input.clear();
    keepEdit(app, env, { name: SCHEMA, item, base: input.since });
  };
  return h(
    "div.schema",
    quiet(
      "Every release is validated against this JSON Schema, which can use dotted keys or nested objects. Leave it blank to skip validation.",
    ),
    input.area("Schema", { rows: 22, placeholder: '{ "properties": {} }' }),
    error && h("p.bad", { role: "status" }, `Invalid JSON: ${error.message}`),
    h(
      "div.actions",
      button("Add to changes", keep, {
        class: "primary",
        disabled: !input.isEdited || error,
      }),
      input.discard,
      edit && button("Revert", () => discard([edit])),
    ),
  );
}
