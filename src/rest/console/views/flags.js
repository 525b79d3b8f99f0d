// Shows feature flags, with buttons that set a variant for everyone.
//
// We let the server evaluate the flags, so that the console can't interpret a rule differently from
// what clients get.
import {
  bindInput,
  confirm,
  enc,
  errorText,
  guarded,
  href,
  hrefWith,
  inputField,
  memo,
  need,
  page,
  polled,
  setterOf,
} from "../app.js";
import {
  button,
  definitions,
  emptyState,
  field,
  filtered,
  h,
  link,
  listing,
  nameColumn,
  pageHeader,
  panel,
  plural,
  pretty,
  quiet,
  tabLink,
  tag,
} from "../components.js";
import { keptForm } from "../drafts.js";
import { tryParse } from "../json.js";
import {
  configOf,
  configPath,
  polledConfigs,
  releaseOf,
} from "./config-data.js";
import { keyProps } from "./item-form.js";
import { abortFirst, NEWER_RELEASE } from "./rollout.js";

export const title = "Flags";

const OWN_DEFAULT = "application default";

/** @type {Column<FlagRow>[]} */
const columns = [
  nameColumn("Flag", 1, (row) => h("code", row.name), whoGetsWhat),
  {
    head: "Behavior",
    width: 2,
    minTableWidth: 640,
    cell: whoGetsWhat,
  },
  {
    head: "Audience",
    width: "6rem",
    sort: reach,
    cell: (row) => tag(reach(row), reach(row) === "everyone" && "good"),
  },
];

export function show() {
  const [app, env, selected] = page.parts;
  /** @param {Child} child */
  const wrap = (child) =>
    h("section.list", { key: title }, pageHeader(title), child);
  const content = () => {
    const sets = need(polledConfigs()).items;
    const set = app
      ? sets.find((set) => set.app === app && set.env === env)
      : (sets.find((set) => set.flags) ?? sets[0]);
    if (set) return flagList(configOf(set.app, set.env), sets, selected);
    return wrap(
      h(
        "div.empty",
        app
          ? `The configuration ${app}/${env} doesn’t exist.`
          : noFlags("shop", "prod"),
      ),
    );
  };
  return guarded(content, { wrap });
}

/**
 * @param {Config} config
 * @param {ConfigSet[]} sets
 * @param {string} [selected]
 */
function flagList(config, sets, selected) {
  const { app, env } = config;
  const { source, rows } = flagsOf(config);
  return [
    listing({
      title,
      id: `Flags in ${app}/${env}`,
      source,
      rows: filtered(title, rows, (row) => [row.name, whoGetsWhat(row)]),
      columns,
      filter: "Filter by name or behavior",
      selected,
      url: (row) => hrefWith({}, [app, env, row.name]),
      tools: [
        configLinks(sets, config.set),
        button("New flag…", () => create(config)),
      ],
      empty: noFlags(app, env),
    }),
    selected !== undefined &&
      panel(h("h2", h("code", selected)), () => details(config, selected)),
  ];
}

/**
 * @param {string} app
 * @param {string} env
 */
const noFlags = (app, env) =>
  emptyState(
    "No feature flags yet",
    "Any boolean or flag definition in a configuration appears here as a feature flag. This command creates one that’s off for everyone:",
    "POST",
    `${configPath(app, env)}/releases`,
    { changes: { "new-checkout": definitionOf({ value: false }) } },
  );

/**
 * Pairs each flag in the live release with its evaluation.
 *
 * @param {Config} config
 * @returns {{ source: Source, rows: FlagRow[] }}
 */
function flagsOf(config) {
  const release = config.read(`/releases/${config.live.version}?view=full`);
  const evaluations = polled(`${config.path}/ofrep/v1/evaluate/flags`, {
    body: {},
    edition: config.live,
  });
  const rows = memo("flags", [release.value, evaluations.value], () =>
    /** @type {FlagRow["result"][]} */ (evaluations.value?.flags ?? [])
      .map((result) => ({
        name: result.key,
        value: release.value?.items[result.key]?.value,
        result,
      }))
      .filter((row) => definitionOf(row)),
  );
  // The list needs both responses, so report the state of whichever one is missing.
  return { source: evaluations.value ? release : evaluations, rows };
}

/**
 * Returns the named flag, if it exists.
 *
 * @param {Config} config
 * @param {string} name
 */
function flagOf(config, name) {
  const { source, rows } = flagsOf(config);
  need(source);
  return rows.find((row) => row.name === name);
}

/**
 * Renders links to the current configuration and to every configuration that has flags.
 *
 * @param {ConfigSet[]} sets
 * @param {ConfigSet} current
 */
const configLinks = (sets, current) =>
  h(
    "nav.chips",
    { "aria-label": "Configurations" },
    sets
      .filter((set) => set.flags || set === current)
      .map((set) =>
        tabLink(
          hrefWith({}, [set.app, set.env]),
          set === current,
          `${set.app}/${set.env}`,
        ),
      ),
  );

// ---- A single flag

/**
 * Returns a flag's definition. A plain boolean is presented as a flag with two variants.
 *
 * @param {Pick<FlagRow, "value">} flag
 * @returns {Flag}
 */
function definitionOf({ value }) {
  if (typeof value !== "boolean") return value;
  return {
    state: "ENABLED",
    variants: { on: true, off: false },
    defaultVariant: value ? "on" : "off",
  };
}

/** @param {Flag} flag */
const hasRule = ({ targeting }) =>
  targeting && Object.keys(targeting).length > 0;

/**
 * Returns the variant that every context gets, if there is one.
 *
 * @param {FlagRow} flag
 */
function staticVariant({ value, result }) {
  if (result.reason !== "STATIC") return undefined;
  if (typeof value !== "boolean") return result.variant;
  return result.value ? "on" : "off";
}

/**
 * Describes a flag's behavior in a short phrase.
 *
 * @param {FlagRow} flag
 */
function whoGetsWhat(flag) {
  const { reason, errorCode, errorDetails } = flag.result;
  if (errorCode === "PARSE_ERROR") return `invalid: ${errorDetails}`;
  if (reason === "STATIC")
    return `${variantLabel(flag, staticVariant(flag))} for everyone`;
  if (reason === "DISABLED")
    return `disabled, so clients use the ${OWN_DEFAULT}`;
  return hasRule(flag.value)
    ? "varies by user, based on a targeting rule"
    : `clients use the ${OWN_DEFAULT}`;
}

/**
 * Returns a flag's label for the Audience column.
 *
 * @param {FlagRow} flag
 */
function reach({ value, result }) {
  if (result.errorCode === "PARSE_ERROR") return "invalid";
  if (result.reason === "DISABLED") return "disabled";
  if (result.reason === "STATIC")
    return result.value === false ? "no one" : "everyone";
  return hasRule(value) ? "targeted" : "no one";
}

/**
 * Returns whether a variant is `on` or `off`, with the value that its name suggests.
 *
 * @param {FlagRow} flag
 * @param {string} variant
 */
const isSwitch = (flag, variant) =>
  ["on", "off"].includes(variant) &&
  definitionOf(flag).variants?.[variant] === (variant === "on");

/**
 * @param {FlagRow} flag
 * @param {string} variant
 */
const variantLabel = (flag, variant) =>
  isSwitch(flag, variant) ? variant : `variant “${variant}”`;

/**
 * @param {FlagRow} flag
 * @param {string} variant
 */
const actionLabel = (flag, variant) =>
  `${isSwitch(flag, variant) ? "Turn" : "Set to"} ${variantLabel(flag, variant)}`;

/**
 * @param {Config} config
 * @param {string} key
 */
function details(config, key) {
  const flag = flagOf(config, key);
  if (!flag) return quiet("This flag doesn’t exist.");
  const { variants = {}, defaultVariant, targeting } = definitionOf(flag);
  const values = Object.entries(variants).map(([variant, value]) => [
    variant,
    h("code", JSON.stringify(value)),
  ]);
  return [
    h("p.sentence", whoGetsWhat(flag), "."),
    h(
      "div.actions",
      // Reverse the order so that "on" comes before "off".
      Object.keys(variants)
        .sort()
        .reverse()
        .map((variant) =>
          button(
            `${actionLabel(flag, variant)} for everyone…`,
            () => confirm(() => setForEveryone(config.reload(), key, variant)),
            {
              disabled: staticVariant(flag) === variant,
              class: variants[variant] === false && "danger quiet",
            },
          ),
        ),
    ),
    definitions(Object.fromEntries(values)),
    definitions({ "Default variant": defaultVariant }),
    evaluationForm(config, key),
    hasRule(flag.value) && [
      h("h3", "Targeting rule"),
      h("pre", pretty(targeting)),
    ],
    h(
      "p",
      link(
        href("configuration", [config.app, config.env, "values", key]),
        "Edit in Configuration",
      ),
    ),
  ];
}

/**
 * Returns the request that publishes a single flag, leaving any edits on the page unpublished. We
 * write the whole definition, so without `base` we could undo a newer change.
 *
 * @param {Config} config
 * @param {Form} form
 * @param {{ name: string, value: Json, message: string }} flag
 * @returns {ApiCall}
 */
const flagRequest = ({ path, live }, { abort }, { name, value, message }) => [
  "POST",
  `${path}/releases`,
  {
    message,
    changes: { [name]: value },
    base: live.version,
    ...(abort && { abort_rollout: true }),
  },
];

/**
 * Returns the confirmation for setting a flag to `variant` for everyone.
 *
 * @param {Config} config
 * @param {string} name
 * @param {string} variant
 * @returns {Confirmation}
 */
function setForEveryone(config, name, variant) {
  const { app, env, set, live, rollout } = config;
  const flag = flagOf(config, name);
  if (!flag || !(variant in definitionOf(flag).variants))
    return {
      title: name,
      action: "Set flag",
      problem: () => "Someone else removed this flag or variant.",
    };
  const value =
    typeof flag.value === "boolean"
      ? variant === "on"
      : {
          ...flag.value,
          targeting: undefined,
          state: "ENABLED",
          defaultVariant: variant,
        };
  const label = variantLabel(flag, variant);
  return {
    title: isSwitch(flag, variant)
      ? `Turn ${variant} ${name} for everyone?`
      : `Set ${name} to ${label} for everyone?`,
    text: [
      `This change will go live immediately in ${app}/${env} (${plural(set.clients, "client")}). No other values are affected.`,
      hasRule(flag.value) &&
        `The flag’s targeting rule will be removed. To restore it, roll back to release ${live.version}.`,
    ],
    fields: (form) => abortFirst(form, rollout),
    action: actionLabel(flag, variant),
    danger: definitionOf(flag).variants[variant] === false,
    done: `${name} is now ${label} for everyone.`,
    conflict: NEWER_RELEASE,
    request: (form) =>
      flagRequest(config, form, {
        name,
        value,
        message: `${name}: ${label} for everyone`,
      }),
  };
}

/**
 * Opens the dialog for adding a flag.
 *
 * @param {Config} opened
 */
const create = (opened) =>
  confirm(
    () => {
      const config = opened.reload();
      const { items } = releaseOf(config, config.live.version);
      const value = definitionOf({ value: false });
      return {
        title: `New flag in ${config.app}/${config.env}`,
        text: "The flag will be published immediately, and starts out off for everyone.",
        fields: (form) => [
          inputField("Name", form, "name", {
            ...keyProps,
            placeholder: "new-checkout",
          }),
          abortFirst(form, config.rollout),
        ],
        problem: ({ name }) =>
          name in items && `The key ${name} already exists.`,
        action: "Create flag",
        done: "Flag created.",
        conflict: NEWER_RELEASE,
        request: (form) =>
          flagRequest(config, form, {
            name: form.name,
            value,
            message: `Add flag ${form.name}`,
          }),
      };
    },
    { name: "" },
  );

/**
 * Renders a form for evaluating a flag against a context that the user enters. The result follows
 * the flag until the user changes the context.
 *
 * @param {Config} config
 * @param {string} key
 */
function evaluationForm(config, key) {
  const form = keptForm("evaluation", {
    context: '{ "targetingKey": "ada", "country": "DE" }',
  });
  const path = `${config.path}/ofrep/v1/evaluate/flags/${enc(key)}`;
  const submission = path + form.context;
  const result = () => {
    const { value: context, problem } = tryParse(form.context);
    if (problem) return h("span.bad", problem);
    const { value, error } = polled(path, {
      body: { context },
      edition: config.live,
    });
    if (!value)
      return error ? h("span.bad", errorText(error)) : quiet("Loading…");
    return [
      h("b", JSON.stringify(value.value) ?? OWN_DEFAULT),
      ` (${value.variant ? `variant: ${value.variant}, ` : ""}reason: ${value.reason.toLowerCase().replaceAll("_", " ")})`,
    ];
  };
  /** @param {Event} event */
  const evaluate = (event) => {
    event.preventDefault();
    setterOf(form)({ submission });
  };
  return h(
    "form.try",
    { key: "evaluation", onsubmit: evaluate },
    h("h3", "Test this flag"),
    field(
      "Evaluation context (JSON)",
      "textarea",
      bindInput(form, "context", { rows: 3 }),
    ),
    h("button", "Evaluate"),
    form.submission === submission && h("output", result()),
  );
}
