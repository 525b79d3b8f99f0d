// Renders the Configuration view, which shows the live release, the edits made on this page, and
// the progress of a rollout.
import {
  apiPath,
  confirm,
  guarded,
  guardedForm,
  href,
  ifReady,
  inputField,
  nameProps,
  navigate,
  onScreen,
  page,
} from "../app.js";
import {
  ago,
  bar,
  button,
  emptyState,
  filtered,
  h,
  listing,
  pageHeader,
  panel,
  plural,
  quiet,
  tabLink,
} from "../components.js";
import { drafts } from "../drafts.js";
import { clients } from "./clients.js";
import {
  configOf,
  configPath,
  lastRollback,
  polledConfigs,
} from "./config-data.js";
import { contentOf, editsOf, keepEdit } from "./edits.js";
import { itemOf, NEW_ITEM } from "./item-form.js";
import { publish } from "./publishing.js";
import { releaseDetails, releases } from "./releases.js";
import { rollbackNote, rolloutBanner } from "./rollout.js";
import { newItemFields, schema, valueEditor, values } from "./values.js";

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
  const { state, version, stage, applied, selected, failed } =
    set.rollout ?? {};
  const isRolling = state === "running";
  const failures = (set.failed_clients ?? 0) + (isRolling ? failed : 0);
  const { length } = editsOf({ path: configPath(set.app, set.env) });
  const parts = [
    failures > 0 && h("span.bad", `${plural(failures, "client")} failed`),
    lastRollback(set) && h("span.bad", `Release ${version} rolled back`),
    isRolling && [
      bar(applied / (selected || 1)),
      `Rolling out release ${version} to ${stage === "canary" ? "canaries" : "all clients"}`,
    ],
    length > 0 && h("span.warn", plural(length, "unpublished change")),
  ].filter(Boolean);
  if (parts.length)
    return parts.map((part, index) => [index > 0 && ", ", part]);
  return quiet(
    set.clients
      ? `${plural(set.clients, "client")}, no failures`
      : "No clients",
  );
}

/**
 * Adds the configurations that so far only exist as edits on this page.
 *
 * @param {ConfigSet[]} sets
 */
function withUnpublished(sets) {
  const edited = drafts.edits
    .filter(({ app, env, path }) => path === configPath(app, env))
    .map(({ app, env }) => /** @type {ConfigSet} */ ({ app, env }));
  const byName = new Map(
    [...edited, ...sets].map((set) => [setName(set), set]),
  );
  return [...byName.values()];
}

export function show() {
  const [app, env, tab = "values", selected] = page.parts;
  if (env)
    return details(
      app,
      env,
      Object.hasOwn(tabs, tab) ? tab : "values",
      selected,
    );
  const source = polledConfigs();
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

/** @type {Record<string, Tab>} */
const tabs = {
  values: { title: "Values", show: values, details: valueEditor },
  releases: { title: "Releases", show: releases, details: releaseDetails },
  clients: { title: "Clients", show: clients },
  schema: { title: "Schema", show: schema },
  publish: { show: publish },
};

/**
 * Renders a configuration's page with the given tab open.
 *
 * @param {string} app
 * @param {string} env
 * @param {string} tab
 * @param {string} [selected]
 */
function details(app, env, tab, selected) {
  /**
   * @param {string} env
   * @param {string} tab
   */
  const tabHref = (env, tab) => href(page.view, [app, env, tab]);
  const header = pageHeader(
    [
      h("a.folder", { href: href("configuration") }, "Configuration"),
      h("span.folder", " / "),
      app,
    ],
    h(
      "nav.chips",
      { "aria-label": "Environments" },
      polledConfigs()
        .items.filter((set) => set.app === app)
        .map((set) => tabLink(tabHref(set.env, tab), set.env === env, set.env)),
    ),
  );
  const body = () => {
    const config = configOf(app, env);
    const count = ifReady(() => contentOf(config).rows.length);
    const { length } = editsOf(config);
    return [
      config.rollout && rolloutBanner(config),
      rollbackNote(config),
      h(
        "nav.tabs",
        { key: "tabs", "aria-label": "Configuration sections" },
        Object.entries(tabs).map(
          ([id, { title }]) =>
            title &&
            tabLink(
              tabHref(env, id),
              id === tab,
              title,
              id === "values" && h("span.count", count),
            ),
        ),
        length > 0 &&
          tab !== "publish" &&
          h(
            "a.button.primary",
            { href: tabHref(env, "publish") },
            `Review ${plural(length, "change")}`,
          ),
      ),
      h(
        "div",
        { key: tab },
        guardedForm(
          onScreen(`tab ${config.path} ${tab}`, () => ({})),
          () => tabs[tab].show(config, selected),
        ),
      ),
    ];
  };
  return [
    h(
      "section.list",
      { key: `set ${page.ns}/${app}/${env}` },
      header,
      guarded(body),
    ),
    selected !== undefined &&
      tabs[tab].details &&
      panel(
        h("h2", tab === "values" ? h("code", selected) : `Release ${selected}`),
        () => tabs[tab].details(configOf(app, env), selected),
      ),
  ];
}

/**
 * Opens the dialog for a new configuration. It asks for a first value, because a configuration
 * doesn't exist until it has a release.
 *
 * @param {ConfigSet[]} existing
 */
function create(existing) {
  const { ns } = page;
  const form = { ...NEW_ITEM, app: "", env: "", key: "" };
  confirm(
    {
      title: "New configuration",
      text: "Add a first value to get started. The configuration exists only in this browser tab until you publish it.",
      fields: () => [
        inputField("Application", form, "app", {
          ...nameProps,
          autofocus: true,
          placeholder: "shop",
        }),
        inputField("Environment", form, "env", {
          ...nameProps,
          placeholder: "prod",
        }),
        newItemFields(form, form),
      ],
      problem: ({ app, env }) =>
        existing.some((set) => set.app === app && set.env === env)
          ? `The configuration ${app}/${env} already exists.`
          : itemOf(form).problem,
      action: "Create",
      async run({ app, env, key }) {
        const edit = {
          name: key,
          item: itemOf(form).item,
          seen: [{ version: 0 }],
        };
        keepEdit({ app, env, path: configPath(app, env, ns) }, edit);
        navigate(href("configuration", [app, env], {}, ns));
      },
    },
    form,
  );
}
