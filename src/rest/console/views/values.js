// Renders a configuration's Values and Schema tabs, where the user makes their edits.
import {
  confirm,
  guarded,
  hrefWith,
  ifReady,
  inputField,
  setterOf,
} from "../app.js";
import {
  ago,
  button,
  definitions,
  filtered,
  filterInput,
  h,
  nameColumn,
  pretty,
  quiet,
  risky,
  tableOf,
  tag,
} from "../components.js";
import { drafts, editor } from "../drafts.js";
import { tryParse } from "../json.js";
import { keyOf, recentReleases, SCHEMA, schemaItem } from "./config-data.js";
import { contentOf, dropEdits, keepEdit, releasesInView } from "./edits.js";
import { formOf, itemFields, itemOf, keyProps, NEW_ITEM } from "./item-form.js";
import { difference, itemText, itemType } from "./items.js";

/**
 * Maps each key to the release that last changed its live value. A key is absent if that release
 * isn't among the newest ones or is still loading.
 *
 * @param {Config} config
 */
function origins(config) {
  const { items } = recentReleases(config);
  /** @type {Map<string, Api["ListedRelease"]>} */
  const releasesByKey = new Map();
  let areNewerLoaded = true;
  for (
    let release, { version } = config.live;
    (release = items.find((item) => item.version === version));
    version = release.base
  ) {
    const { value } = config.read(`/releases/${version}/diff`);
    // Don't let an older release stand in for one that's still loading.
    areNewerLoaded &&= Boolean(value);
    for (const { path } of areNewerLoaded ? value : [])
      if (!releasesByKey.has(keyOf(path)))
        releasesByKey.set(keyOf(path), release);
  }
  return releasesByKey;
}

/** @param {Api["ListedRelease"]} [release] */
const origin = (release) =>
  release && [
    `Release ${release.version}`,
    release.author && ` by ${release.author}`,
    ", ",
    ago(release.released_at),
  ];

/** @param {Item} item */
const valueCode = (item) => h("code", item ? itemText(item) : "none");

/**
 * Renders a value, including any change that's unpublished or still rolling out.
 *
 * @param {DiffRow} row
 */
const valueCell = (row) =>
  row.edit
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

/**
 * Renders the Values tab.
 *
 * @param {Config} config
 * @param {string} [selected]
 */
export function values(config, selected) {
  const { app, env } = config;
  const releases = origins(config);
  const list = () =>
    tableOf(
      recentReleases(config),
      config.set
        ? "No values yet."
        : `The configuration ${app}/${env} doesn’t exist.`,
      {
        id: `${app}/${env} values`,
        rows: filtered("values", contentOf(config).rows, (row) => [
          row.name,
          itemText(row.now),
        ]),
        selected,
        url: (row) => hrefWith({}, [app, env, "values", row.name]),
        columns: [
          nameColumn("Key", 1, (row) => h("code", row.name), valueCell),
          { head: "Value", width: 1.7, minTableWidth: 640, cell: valueCell },
          {
            head: "Last changed",
            width: "14rem",
            minTableWidth: 900,
            cell: (row) =>
              quiet(row.edit ? "Unpublished" : origin(releases.get(row.name))),
          },
        ],
      },
    );
  return h(
    "div",
    h(
      "div.tools",
      filterInput("Filter by key or value"),
      button("Add value…", () => add(config)),
    ),
    guarded(list),
  );
}

/**
 * Returns the ID of the editor for one of a configuration's items or its schema.
 *
 * @param {Config} config
 * @param {string} name
 */
const editorId = ({ path }, name) => `${path}/${name}`;

/**
 * Returns the editors whose text the user hasn't added to their changes.
 *
 * @param {Config} config
 */
export function unaddedText(config) {
  const prefix = editorId(config, "");
  return [...drafts.typed]
    .filter(([id, { isEdited }]) => isEdited && id.startsWith(prefix))
    .map(([id, { url }]) => ({
      name: id.slice(prefix.length) || "the schema",
      url,
    }));
}

/**
 * @param {Edit} edit
 * @param {{ clear(): void }} input
 */
const revertButton = (edit, input) =>
  button("Revert", () => {
    dropEdits([edit]);
    input.clear();
  });

/**
 * Renders the editor for a value. The user's text stays on screen even while we load a newer
 * release, or if someone deletes the value.
 *
 * @param {Config} config
 * @param {string} name
 */
export function valueEditor(config, name) {
  const content = ifReady(() => contentOf(config));
  const { was, now, edit, note } =
    content?.rows.find((row) => row.name === name) ?? {};
  const shown = now ?? was;
  const input = editor(
    editorId(config, name),
    shown && formOf(shown),
    releasesInView(config),
  );
  if (!input.isEdited && !shown)
    return contentOf(config) && quiet("This value doesn’t exist.");
  const isSecret = Boolean(content?.secretKeys.includes(name));
  const form = /** @type {ItemForm} */ ({
    ...input.form,
    secret: input.form.secret || isSecret,
  });
  const { item, problem } = input.isEdited ? itemOf(form) : {};
  /** @param {Item} [item] The new item, or nothing to delete it. */
  const keep = (item) => {
    keepEdit(config, { name, item, seen: input.since });
    input.clear();
  };
  const stage = edit
    ? `This ${now ? "change" : "deletion"} hasn’t been published yet.`
    : note
      ? `This change isn’t live yet (${note}).`
      : was
        ? "This value is live."
        : content && "Someone else deleted this value while you were editing.";
  return [
    (edit || note) &&
      was && [
        h("h3", "Live value"),
        h(
          "pre",
          typeof was.value === "string" || was.secret
            ? itemText(was)
            : pretty(was.value),
        ),
        h("h3", "New value"),
      ],
    quiet(
      stage,
      shown?.secret &&
        " Secret values are hidden, so enter a new value to replace it.",
    ),
    itemFields({
      label: `Value of ${name}`,
      name,
      form,
      set: input.set,
      isSecret,
    }),
    problem && h("p.bad", { role: "status" }, problem),
    h(
      "div.actions",
      { key: "actions" },
      button("Add to changes", () => keep(item), {
        class: "primary",
        disabled: !item,
      }),
      input.discard,
      edit && revertButton(edit, input),
      was && now && button("Delete", () => keep(), risky),
    ),
    definitions({ "Last changed": origin(origins(config).get(name)) }),
  ];
}

/**
 * Renders the key and value of a new item in a dialog.
 *
 * @param {Form} form The dialog's form.
 * @param {ItemForm} item The item's fields, including any that follow from its key.
 * @param {boolean} isSecret
 */
export const newItemFields = (form, item, isSecret = false) => [
  inputField("Key", form, "key", keyProps),
  h("span", "Value"),
  itemFields({
    label: "Value",
    name: form.key ?? "",
    form: item,
    set: setterOf(form),
    isSecret,
  }),
];

/**
 * Opens the dialog for adding a value.
 *
 * @param {Config} opened
 */
function add(opened) {
  const form = { ...NEW_ITEM, key: "" };
  confirm(() => {
    const config = opened.reload();
    const { rows, secretKeys } = contentOf(config);
    // The key may still be live if its deletion hasn't been published, and then it keeps its type.
    const { was, now } = rows.find(({ name }) => name === form.key) ?? {};
    const isSecret = secretKeys.includes(form.key);
    const fields = {
      ...form,
      secret: form.secret || isSecret,
      type: form.type ?? (was && itemType(was)),
    };
    const { item, problem } = itemOf(fields);
    return {
      title: `Add a value to ${config.app}/${config.env}`,
      fields: () => newItemFields(form, fields, isSecret),
      problem: () =>
        now
          ? `The key ${form.key} already exists. Select it in the list to edit its value.`
          : problem,
      action: "Add to changes",
      run: async () =>
        keepEdit(config, {
          name: form.key,
          item,
          seen: releasesInView(config),
        }),
    };
  }, form);
}

/**
 * Renders the Schema tab.
 *
 * @param {Config} config
 */
export function schema(config) {
  const row = ifReady(() => contentOf(config).schema);
  const input = editor(
    editorId(config, SCHEMA),
    row && { value: row.now?.value ?? "" },
    releasesInView(config),
  );
  if (!input.isEdited) contentOf(config);
  const text = input.form.value.trim();
  const { problem } = text ? tryParse(text) : {};
  const keep = () => {
    keepEdit(config, {
      name: SCHEMA,
      item: schemaItem(text),
      seen: input.since,
    });
    input.clear();
  };
  return h(
    "div.schema",
    quiet(
      "Every release is validated against this JSON Schema, which can use dotted keys or nested objects. Leave it blank to skip validation.",
    ),
    row?.note &&
      h("p.warn", `This is the live schema. It’s different in ${row.note}.`),
    h("textarea", {
      key: "schema",
      "aria-label": "Schema",
      rows: 22,
      placeholder: '{ "properties": {} }',
      value: input.form.value,
      oninput: ({ target }) => input.set({ value: target.value }),
    }),
    problem && h("p.bad", { role: "status" }, problem),
    h(
      "div.actions",
      { key: "actions" },
      button("Add to changes", keep, {
        class: "primary",
        disabled: !input.isEdited || problem,
      }),
      input.discard,
      row?.edit && revertButton(row.edit, input),
    ),
  );
}
