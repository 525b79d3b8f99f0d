// Flags, and a switch that turns a harmful one off. The server's evaluator says
// which items are flags, and who gets what. The console interprets no rule.
import {
  api,
  bind,
  callApi,
  confirm,
  draw,
  enc,
  errorText,
  here,
  href,
  live,
  memo,
  page,
} from "../app.js";
import {
  button,
  definitions,
  emptyState,
  field,
  h,
  head,
  link,
  listPlaceholder,
  listing,
  matches,
  named,
  panel,
  plural,
  pretty,
  quiet,
  tag,
} from "../components.js";
import { parseExact } from "../json.js";
import { activeRollout, path } from "./items.js";
import { abortFirst } from "./rollout.js";

export const title = "Flags";

const OWN_DEFAULT = "the program’s own default";

/** @type {Column<FlagRow>[]} */
const columns = [
  named(
    "Flag",
    1,
    (row) => h("code", row.name),
    (row) => sentence(row),
  ),
  {
    head: "Who gets what",
    width: 2,
    from: 640,
    cell: (row) => sentence(row),
  },
  {
    head: "Reach",
    width: "6rem",
    sort: (row) => reach(row),
    cell: (row) => tag(reach(row), reach(row) === "everyone" && "good"),
  },
];

export function show() {
  /** @type {ListSource<ConfigSet>} */
  const sets = live(api("configs?limit=1000"));
  const all = sets.items;
  const [app, env, chosen] = page.parts;
  const set =
    all.find((set) => (app ? set.app === app && set.env === env : set.flags)) ??
    all[0];
  const flag = {
    state: "ENABLED",
    variants: { on: true, off: false },
    defaultVariant: "off",
  };
  const empty = emptyState(
    "flags",
    "A flag is a boolean in a configuration, or a value like this one, which is off for everyone:",
    "PATCH",
    path(set?.app ?? "shop", set?.env ?? "prod", "/draft"),
    { "new-checkout": flag },
  );
  if (!set)
    return h(
      "section.list",
      { key: title },
      head(title),
      listPlaceholder(sets, empty),
    );
  const release = live(path(set.app, set.env, "?view=full"));
  const evaluations = live(
    `POST ${path(set.app, set.env, "/ofrep/v1/evaluate/flags")}`,
  );
  const source = release.value ? evaluations : release;
  const rows = memo("flags", [release.items, evaluations.value], () => {
    /** @type {FlagRow["result"][]} */
    const results = evaluations.value?.flags ?? [];
    return (
      results
        .map((result) => ({
          name: result.key,
          value: release.items[result.key]?.value,
          result,
        }))
        // For a moment, the two responses can be of different releases.
        .filter((row) => definitionOf(row) && matches(row.name, sentence(row)))
    );
  });
  return [
    listing({
      title,
      source,
      rows,
      columns,
      filter: "Name or who gets it",
      selected: chosen,
      url: (row) => here({}, [set.app, set.env, row.name]),
      tools: h(
        "nav.chips",
        { "aria-label": "Sets" },
        all
          .filter((other) => other.flags || other === set)
          .map((other) =>
            h(
              "a",
              {
                href: here({}, [other.app, other.env]),
                "aria-current": other === set,
              },
              `${other.app}/${other.env}`,
            ),
          ),
      ),
      empty,
    }),
    chosen !== undefined &&
      details(
        set,
        source,
        rows.find((row) => row.name === chosen),
        chosen,
      ),
  ];
}

// ---- One flag

/**
 * A plain boolean appears as a flag with two variants.
 * @param {FlagRow} flag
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
 * The variant that every context gets, if there is one.
 * @param {FlagRow} flag
 */
function staticVariant({ value, result }) {
  if (result.reason !== "STATIC") return undefined;
  if (typeof value !== "boolean") return result.variant;
  return result.value ? "on" : "off";
}

/** @param {FlagRow} flag */
function sentence(flag) {
  const { reason, errorCode, errorDetails } = flag.result;
  if (errorCode === "PARSE_ERROR") return `invalid: ${errorDetails}`;
  if (reason === "STATIC") return `${staticVariant(flag)} for everyone`;
  if (reason === "DISABLED") return `disabled: ${OWN_DEFAULT}`;
  return hasRule(flag.value) ? "its rule decides for each user" : OWN_DEFAULT;
}

/** @param {FlagRow} flag */
function reach({ value, result }) {
  if (result.errorCode === "PARSE_ERROR") return "invalid";
  if (result.reason === "DISABLED") return "disabled";
  if (result.reason === "STATIC")
    return result.value === false ? "no one" : "everyone";
  return hasRule(value) ? "by rule" : "no one";
}

/** @param {string} variant */
const verb = (variant) =>
  ({ on: "Turn on", off: "Turn off" })[variant] ?? `Set to ${variant}`;

/**
 * @param {ConfigSet} set
 * @param {Source} source
 * @param {FlagRow} flag
 * @param {string} key
 */
function details(set, source, flag, key) {
  const title = h("h2", h("code", key));
  if (!flag)
    return panel(
      title,
      quiet(source.value ? "This flag does not exist." : "Loading…"),
    );
  const { variants = {}, defaultVariant, targeting } = definitionOf(flag);
  const isRuled = hasRule(flag.value);
  const values = Object.entries(variants).map(([variant, value]) => [
    variant,
    h("code", JSON.stringify(value)),
  ]);
  return panel(
    title,
    h("p.sentence", sentence(flag), "."),
    h(
      "div.actions",
      Object.keys(variants)
        .sort()
        .reverse()
        .slice(0, 3)
        .map((variant) =>
          button(
            `${verb(variant)} for everyone…`,
            () => setForEveryone(set, flag, variant),
            {
              disabled: staticVariant(flag) === variant,
              class: variant === "off" && "danger quiet",
            },
          ),
        ),
    ),
    definitions({
      ...Object.fromEntries(values),
      Default: defaultVariant,
    }),
    evaluationForm(set, key),
    isRuled && [h("h3", "Rule"), h("pre", pretty(targeting))],
    h(
      "p",
      link(
        href("configuration", [set.app, set.env, "values", key]),
        "Edit in Configuration",
      ),
    ),
  );
}

/**
 * Publishes only this flag. Other changes remain in the draft.
 * @param {ConfigSet} set
 * @param {FlagRow} flag
 * @param {string} variant
 */
function setForEveryone(set, { name, value }, variant) {
  const rollout = activeRollout(set);
  const { targeting, ...rest } = value;
  const changes = {
    [name]:
      typeof value === "boolean"
        ? variant === "on"
        : { ...rest, state: "ENABLED", defaultVariant: variant },
  };
  confirm({
    title: `${verb(variant)} ${name} for everyone?`,
    text: [
      `This goes live at once in ${set.app}/${set.env}, for ${plural(set.clients, "client")}. Other changes in the draft are not published.`,
      hasRule(value) &&
        `To get the rule back, roll back to release ${set.live?.version}.`,
    ],
    more: (form) => abortFirst(form, rollout),
    action: verb(variant),
    danger: variant === "off",
    done: `${name} is now ${variant} for everyone.`,
    request: ({ abort }) => [
      "POST",
      path(set.app, set.env, "/releases"),
      {
        message: `${name}: ${variant} for everyone`,
        changes,
        ...(abort && { abort_rollout: true }),
      },
    ],
  });
}

/** @type {Form} */
const evaluation = { context: '{ "targetingKey": "ada", "country": "DE" }' };

/**
 * @param {ConfigSet} set
 * @param {string} key
 */
function evaluationForm(set, key) {
  const { response } = evaluation.key === key ? evaluation : {};
  const url = path(set.app, set.env, `/ofrep/v1/evaluate/flags/${enc(key)}`);
  /** @param {Event} event */
  const evaluate = async (event) => {
    event.preventDefault();
    evaluation.key = key;
    try {
      evaluation.response = await callApi("POST", url, {
        body: { context: parseExact(evaluation.context) },
      });
    } catch (error) {
      evaluation.response = { error };
    }
    draw();
  };
  return h(
    "form.try",
    { onsubmit: evaluate },
    h("h3", "Try it"),
    field("Context", "textarea", bind(evaluation, "context", { rows: 3 })),
    h("button", "Evaluate"),
    response &&
      h(
        "output",
        response.error
          ? h("span.bad", errorText(response.error))
          : [
              h("b", JSON.stringify(response.value) ?? OWN_DEFAULT),
              ` ${response.variant ?? ""}, ${response.reason.toLowerCase().replaceAll("_", " ")}`,
            ],
      ),
  );
}
