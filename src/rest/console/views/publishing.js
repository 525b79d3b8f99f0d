// Publishes the edits of this page: shows their diff and their conflicts,
// validates them, and plans the rollout.
import {
  bindCheckbox,
  bindInput,
  curlExample,
  draw,
  errorAlert,
  fetchedOnce,
  href,
  hrefWith,
  ifMatch,
  mutate,
  navigate,
  showToast,
} from "../app.js";
import {
  button,
  field,
  h,
  listPlaceholder,
  plural,
  quiet,
} from "../components.js";
import { parseExact } from "../json.js";
import { discard, dropEdits, hasConflict } from "./edits.js";
import {
  activeRollout,
  changeList,
  configPath,
  isFile,
  keyOf,
} from "./items.js";
import { abortFirst } from "./rollout.js";

/** @type {Form} */
const plan = { steps: "10, 50, 100", failures: 0 };

/** @param {Tab} tab */
export function publish({ app, env, set, live, changes, source }) {
  if (!source.value) return listPlaceholder(source);
  if (!changes.length)
    return h("div.empty", "This page has no changes to publish.");
  const id = configPath(app, env);
  const content = releaseContent(changes, live);
  const check = JSON.stringify({ ...content, abort_rollout: true });
  const { error } = fetchedOnce(`POST ${id}/release-checks ${check}`);
  const errors = error?.errors ?? [];
  const conflicts = changes.filter((row) => hasConflict(row, live));
  const isClear = changes.every((row) => hasConflict(row, live) === false);
  const clients = set?.clients ?? 0;
  const rollout = activeRollout(set);
  // The consent to abort one rollout does not extend to another.
  const rolloutId = `${id} ${rollout.version}`;
  if (plan.rolloutId !== rolloutId)
    Object.assign(plan, { rolloutId, abort: false });
  /** @type {"steps" | "once"} */
  const strategy = plan.strategy ?? (clients ? "steps" : "once");
  const body = { ...content, ...releaseOptions(strategy) };
  /** @param {Event} event */
  const submit = async (event) => {
    event.preventDefault();
    const headers = set?.newest && ifMatch(set.newest.version);
    const done = {
      steps: "Published. The first clients get it now.",
      once: "Published.",
    }[strategy];
    const release = await mutate("POST", `${id}/releases`, body, {
      headers,
      done,
    });
    if (!release) return;
    dropEdits(changes.map(({ edit }) => edit));
    plan.message = "";
    navigate(href("configuration", [app, env]));
    if (release.shown_in?.length)
      showToast(
        `Warning: these releases still show an earlier value of a secret: ${release.shown_in.join(", ")}.`,
        { isWarning: true },
      );
  };
  // A schema can also refuse a value that has not changed, or that is missing.
  const otherErrors = errors.filter(
    ({ pointer }) => !changes.some(({ name }) => name === keyOf(pointer)),
  );
  /** @param {DiffRow} row */
  const problems = (row) => [
    conflicts.includes(row) && conflict(row.edit, live),
    errors
      .filter(({ pointer }) => keyOf(pointer) === row.name)
      .map(({ detail }) => h("p.bad", { role: "alert" }, detail)),
  ];
  return h(
    "form.publish",
    { onsubmit: submit },
    h("h2", `Publish ${plural(changes.length, "change")} to ${app}/${env}`),
    quiet("Your changes exist only in this page until you publish them."),
    changeList(changes, problems),
    otherErrors.map(({ pointer, detail }) =>
      h("p.bad", { role: "alert" }, h("code", keyOf(pointer)), " ", detail),
    ),
    !errors.length && errorAlert(error, "check this release"),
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
    // The command would show the secrets.
    !body.secret && curlExample("POST", `${id}/releases`, body),
    h(
      "footer",
      h("a.button", { href: hrefWith({}, [app, env]) }, "Back to values"),
      h(
        "button.primary",
        { disabled: errors.length > 0 || !isClear },
        conflicts.length
          ? `Resolve ${plural(conflicts.length, "conflict")} first`
          : errors.length
            ? `Fix ${plural(errors.length, "value")} first`
            : `Publish release ${(set?.newest?.version ?? 0) + 1}`,
      ),
    ),
  );
}

/**
 * Lets the user choose between an edit and another user's change of its value.
 * @param {Edit} edit
 * @param {number} live
 */
const conflict = (edit, live) =>
  h(
    "p.note.warn",
    { role: "alert" },
    "Somebody has changed this since you edited it.",
    button("Keep mine", () => {
      edit.base = live;
      draw();
    }),
    button("Keep theirs", () => discard([edit])),
  );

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
      "Failures allowed before a rollback",
      "input",
      bindInput(plan, "failures", { type: "number", min: 0 }),
    ),
    h(
      "label.choice",
      h("input", bindCheckbox(plan, "allowRestarts")),
      "Allow restarts: clients are recycled faster than a step bakes",
    ),
  ],
  ["once", "All clients at once"],
];

/**
 * With `base`, the member refuses the release if the diff on the screen is out
 * of date.
 * @param {DiffRow[]} rows
 * @param {number} base
 */
function releaseContent(rows, base) {
  const schema = rows.find((row) => row.isSchema);
  const items = rows.filter((row) => !row.isSchema);
  const secret = items.filter(({ now }) => now?.secret).map(({ name }) => name);
  const values = items
    .filter(({ now }) => !isFile(now))
    .map(({ name, now }) => [name, now?.value ?? null]);
  const files = items
    .filter(({ now }) => isFile(now))
    .map(({ name, now }) => [name, toBase64(now.value)]);
  return {
    base,
    changes: Object.fromEntries(values),
    ...(files.length > 0 && { files: Object.fromEntries(files) }),
    ...(secret.length > 0 && { secret }),
    ...(schema?.now && { schema: parseExact(schema.now.value) }),
    ...(schema && !schema.now && { delete_schema: true }),
  };
}

/** @param {string} text */
function toBase64(text) {
  const bytes = new TextEncoder().encode(text);
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

/** @param {string} strategy */
function releaseOptions(strategy) {
  /** @param {number} percent */
  const step = (percent) => ({ percent, max_failures: Number(plan.failures) });
  return {
    message: plan.message,
    ...(strategy === "steps" && {
      rollout: {
        allow_restarts: plan.allowRestarts,
        steps: plan.steps
          .split(/[\s,]+/)
          .map(Number)
          .filter(Boolean)
          .map(step),
      },
    }),
    ...(plan.abort && { abort_rollout: true }),
  };
}
