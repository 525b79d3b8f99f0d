// Publishes the draft: shows its changes, validates them, and plans the
// rollout.
import {
  bindInput,
  curlExample,
  draw,
  href,
  hrefWith,
  ifMatch,
  mutate,
  navigate,
  polled,
} from "../app.js";
import { button, field, h, listPlaceholder, plural } from "../components.js";
import { activeRollout, changeList, configPath, keyOf } from "./items.js";
import { abortFirst } from "./rollout.js";

/** @type {Form} */
const plan = { steps: "10, 50, 100", failures: 0, onFailure: "halt" };

/**
 * The changes at the time when the user opened the page. Exactly these are
 * published.
 * @type {{ id?: string, rows?: DiffRow[], text?: string, revision?: number }}
 */
let review = {};

/** @param {Tab} tab */
export function publish({
  app,
  env,
  set,
  rows: allRows,
  changes: edited,
  draft,
}) {
  if (!draft.value) return listPlaceholder(draft);
  // Publishing aborts a rollout, which normally removes its changes from the
  // draft. Those of the first release stay, so they are published again.
  const kept = set?.live ? [] : allRows.filter(({ note }) => note);
  const rows = [...kept, ...edited];
  const id = configPath(app, env);
  const text = JSON.stringify(rows);
  if (review.id !== id || !review.rows.length) review = { id, rows, text };
  if (review.text === text) review.revision = draft.value.revision;
  if (!rows.length)
    return h("div.empty", "The draft has no changes to publish.");
  const { errors = [] } = polled(`POST ${id}/release-checks`).error ?? {};
  const isOutdated = review.text !== text;
  const clients = set?.clients ?? 0;
  const rollout = activeRollout(set);
  /** @type {"steps" | "once"} */
  const strategy = plan.strategy ?? (clients ? "steps" : "once");
  const body = releaseBody(strategy, rollout);
  /** @param {Event} event */
  const submit = async (event) => {
    event.preventDefault();
    const headers = set?.newest && ifMatch(set.newest.version);
    const done = {
      steps: "Published. The first clients get it now.",
      once: "Published.",
    }[strategy];
    if (!(await mutate("POST", `${id}/releases`, body, { headers, done })))
      return;
    Object.assign(plan, { message: "", abort: false });
    navigate(href("configuration", [app, env]));
  };
  // A schema can also refuse a value that has not changed, or that is missing.
  const otherErrors = errors.filter(
    ({ pointer }) => !review.rows.some(({ name }) => name === keyOf(pointer)),
  );
  /** @param {DiffRow} diffRow */
  const problems = ({ name }) =>
    errors
      .filter(({ pointer }) => keyOf(pointer) === name)
      .map(({ detail }) => h("p.bad", { role: "alert" }, detail));
  return h(
    "form.publish",
    { onsubmit: submit },
    h("h2", `Publish ${plural(review.rows.length, "change")} to ${app}/${env}`),
    changeList(review.rows, problems),
    otherErrors.map(({ pointer, detail }) =>
      h("p.bad", { role: "alert" }, h("code", keyOf(pointer)), " ", detail),
    ),
    isOutdated &&
      h(
        "p.note.warn",
        { role: "status" },
        "The draft has changed since you opened this page. ",
        button("Show the changes", () => {
          review = {};
          draw();
        }),
      ),
    field(
      "Message",
      "input",
      bindInput(plan, "message", {
        required: true,
        placeholder: "Larger pool for the winter sale",
      }),
    ),
    h(
      "fieldset",
      h("legend", "Rollout"),
      strategies(clients).map(([id, label, ...fields]) => [
        h(
          "label.choice",
          h("input", {
            type: "radio",
            name: "strategy",
            checked: strategy === id,
            onchange: () => {
              plan.strategy = id;
              draw();
            },
          }),
          label,
        ),
        strategy === id && fields.length > 0 && h("div.steps", fields),
      ]),
    ),
    abortFirst(plan, rollout),
    curlExample("POST", `${id}/releases`, body),
    h(
      "footer",
      h("a.button", { href: hrefWith({}, [app, env]) }, "Back to values"),
      h(
        "button.primary",
        { disabled: errors.length > 0 || isOutdated },
        errors.length
          ? `Fix ${plural(errors.length, "value")} first`
          : `Publish release ${(set?.newest?.version ?? 0) + 1}`,
      ),
    ),
  );
}

/** @param {number} clients */
const strategies = (clients) => [
  [
    "steps",
    "In steps",
    field(
      `Percent of ${plural(clients, "client")}`,
      "input",
      bindInput(plan, "steps", { inputmode: "numeric", pattern: "[\\d\\s,]+" }),
    ),
    field(
      "Failures allowed",
      "input",
      bindInput(plan, "failures", { type: "number", min: 0 }),
    ),
    field(
      "If more fail",
      "select",
      bindInput(plan, "onFailure"),
      h("option", { value: "halt" }, "halt"),
      h("option", { value: "rollback" }, "roll back"),
    ),
  ],
  ["once", "All clients at once"],
];

/**
 * @param {string} strategy
 * @param {Rollout} rollout
 */
function releaseBody(strategy, rollout) {
  /** @param {number} percent */
  const step = (percent) => ({ percent, max_failures: Number(plan.failures) });
  return {
    message: plan.message,
    draft_revision: review.revision,
    ...(strategy === "steps" && {
      rollout: {
        on_failure: plan.onFailure,
        steps: plan.steps
          .split(/[\s,]+/)
          .map(Number)
          .filter(Boolean)
          .map(step),
      },
    }),
    ...(rollout && plan.abort && { abort_rollout: true }),
  };
}
