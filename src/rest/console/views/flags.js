// Flags: their rules in words, and a switch that turns a harmful flag off.
import {
  api,
  ask,
  bind,
  confirm,
  draw,
  enc,
  here,
  href,
  live,
  memo,
  page,
  reason,
} from "../app.js";
import {
  button,
  facts,
  field,
  h,
  head,
  link,
  listing,
  many,
  matches,
  missing,
  named,
  panel,
  pretty,
  quiet,
  tag,
  teach,
} from "../parts.js";
import { path, underway } from "./items.js";
import { abortFirst } from "./rollout.js";
import { hasRule, isFlag, reach, sentence } from "./rules.js";

export const title = "Flags";

const columns = [
  named(
    "Flag",
    1,
    (row) => h("code", row.name),
    (row) => sentence(row.value),
  ),
  {
    head: "Who gets what",
    width: 2,
    from: 640,
    cell: (row) => sentence(row.value),
  },
  {
    head: "Reach",
    width: "6rem",
    sort: (row) => reach(row.value),
    cell: (row) =>
      tag(reach(row.value), reach(row.value) === "everyone" && "good"),
  },
];

export function show() {
  const sets = live(api("configs?limit=1000")),
    all = sets.items,
    [app, env, chosen] = page.parts;
  const set =
    all.find((set) => (app ? set.app === app && set.env === env : set.flags)) ??
    all[0];
  const flag = {
    state: "ENABLED",
    variants: { on: true, off: false },
    defaultVariant: "off",
  };
  const empty = teach(
    "flags",
    "A flag is a configuration value like this one, which is off for everyone:",
    "PATCH",
    path(set?.app ?? "shop", set?.env ?? "prod", "/draft"),
    { "new-checkout": flag },
  );
  if (!set)
    return h("section.list", { key: title }, head(title), missing(sets, empty));
  const source = live(path(set.app, set.env, "?view=full"));
  const rows = memo("flags", [source.items], () =>
    Object.entries(source.items)
      .map(([name, item]) => ({ ...item, name }))
      .filter(
        (item) => isFlag(item) && matches(item.name, sentence(item.value)),
      ),
  );
  return [
    listing({
      title,
      source,
      rows,
      columns,
      filter: "Name or who gets it",
      selected: chosen,
      address: (row) => here({}, [set.app, set.env, row.name]),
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
      one(
        set,
        source,
        rows.find((row) => row.name === chosen),
        chosen,
      ),
  ];
}

// ---- One flag

const verb = (variant) =>
  ({ on: "Turn on", off: "Turn off" })[variant] ?? `Set to ${variant}`;

function one(set, source, flag, key) {
  const title = h("h2", h("code", key));
  if (!flag)
    return panel(
      title,
      quiet(source.value ? "This flag does not exist." : "Loading…"),
    );
  const { variants, defaultVariant, targeting } = flag.value,
    isRuled = hasRule(flag.value);
  const values = Object.entries(variants).map(([variant, value]) => [
    variant,
    h("code", JSON.stringify(value)),
  ]);
  return panel(
    title,
    h("p.sentence", sentence(flag.value), "."),
    h(
      "div.actions",
      Object.keys(variants)
        .sort()
        .reverse()
        .slice(0, 3)
        .map((variant) =>
          button(
            `${verb(variant)} for everyone…`,
            () => everybody(set, flag, variant),
            {
              disabled: defaultVariant === variant && !isRuled,
              class: variant === "off" && "danger quiet",
            },
          ),
        ),
    ),
    facts({
      ...Object.fromEntries(values),
      Default: defaultVariant,
      "Inherited from": flag.layer !== set.env && `${set.app}/${flag.layer}`,
    }),
    attempt(set, key),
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

// Publishes only this flag. Other changes remain in the draft.
function everybody(set, { name, value }, variant) {
  const rollout = underway(set),
    { targeting, ...rest } = value,
    changes = { [name]: { ...rest, defaultVariant: variant } };
  confirm({
    title: `${verb(variant)} ${name} for everyone?`,
    text: [
      `This goes live at once in ${set.app}/${set.env}, for ${many(set.clients, "client")}. Other changes in the draft are not published.`,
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

const trial = { context: '{ "targetingKey": "ada", "country": "DE" }' };

function attempt(set, key) {
  const { answer } = trial.key === key ? trial : {},
    address = path(set.app, set.env, `/ofrep/v1/evaluate/flags/${enc(key)}`);
  const evaluate = async (event) => {
    event.preventDefault();
    trial.key = key;
    try {
      trial.answer = await ask("POST", address, {
        body: { context: JSON.parse(trial.context) },
      });
    } catch (error) {
      trial.answer = { error };
    }
    draw();
  };
  return h(
    "form.try",
    { onsubmit: evaluate },
    h("h3", "Try it"),
    field("Context", "textarea", bind(trial, "context", { rows: 3 })),
    h("button", "Evaluate"),
    answer &&
      h(
        "output",
        answer.error
          ? h("span.bad", reason(answer.error))
          : [
              h("b", JSON.stringify(answer.value)),
              ` ${answer.variant ?? ""}, ${answer.reason.toLowerCase().replaceAll("_", " ")}`,
            ],
      ),
  );
}
