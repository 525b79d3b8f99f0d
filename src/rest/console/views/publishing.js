// Publishes the edits made on this page. The form shows the diff, any conflicts and validation
// errors, and the rollout plan.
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
  find,
  h,
  listPlaceholder,
  plural,
  quiet,
} from "../components.js";
import { parseExact } from "../json.js";
import { canariesOf, canaryPicker } from "./clients.js";
import { discard, dropEdits, hasConflict } from "./edits.js";
import {
  activeRollout,
  changeList,
  configPath,
  isFile,
  keyOf,
} from "./items.js";
import { abortFirst } from "./rollout.js";

/**
 * Each configuration has its own form, so that canaries don't carry over to a different fleet.
 *
 * @type {Record<string, Form>}
 */
const plans = {};

/**
 * Renders the form for reviewing and publishing changes.
 *
 * @param {Tab} tab
 */
export function publish(tab) {
  const { app, env, set, live, changes, source } = tab;
  if (!source.value) return listPlaceholder(source);
  if (!changes.length) return h("div.empty", "You have no changes to publish.");
  const id = configPath(app, env);
  const plan = (plans[id] ??= { bake: "60s", failures: 0 });
  const content = releaseContent(changes, live);
  const check = JSON.stringify({ ...content, abort_rollout: true });
  const { error } = fetchedOnce(`POST ${id}/release-checks ${check}`);
  const errors = error?.errors ?? [];
  const conflicts = changes.filter((row) => hasConflict(row, live));
  const isClear = changes.every((row) => hasConflict(row, live) === false);
  const rollout = activeRollout(set);
  // Agreeing to abort one rollout doesn't mean agreeing to abort a different one.
  if (plan.abortVersion !== rollout.version)
    Object.assign(plan, { abortVersion: rollout.version, abort: false });
  // Once we've offered a rollout, it stays selected even if the clients disconnect.
  if (set?.clients) plan.hasRollout ??= true;
  const exposed = error?.code === "secret-exposed" && error.keys;
  // Agreeing to reuse one exposed value doesn't mean agreeing to reuse a different one.
  if (plan.checked !== check)
    Object.assign(plan, { checked: check, allowExposed: false });
  const body = { ...content, ...releaseOptions(plan) };
  const request = JSON.stringify(body);
  /**
   * Handles the rejections that we show in the form rather than in a toast.
   *
   * @param {Problem} error
   */
  const onError = (error) => {
    if (error.status !== 400 && error.code !== "no-clients") return false;
    plan.rejected = { request, error };
    draw();
    return true;
  };
  if (plan.rejected?.request !== request) plan.rejected = undefined;
  /** @param {Event} event */
  const submit = async (event) => {
    event.preventDefault();
    const headers = set?.newest && ifMatch(set.newest.version);
    const done = body.rollout ? "Rollout started." : "Release published.";
    plan.rejected = undefined;
    const release = await mutate("POST", `${id}/releases`, body, {
      headers,
      done,
      onError,
    });
    if (!release) return;
    dropEdits(changes.map(({ edit }) => edit));
    Object.assign(plan, { message: "", checked: undefined });
    navigate(href("configuration", [app, env]));
    find("main").scrollTop = 0;
    if (release.shown_in?.length)
      showToast(
        `Warning: a secret’s previous value is still visible in these releases: ${release.shown_in.join(", ")}.`,
        { isWarning: true },
      );
  };
  /**
   * Prevents the user from starting a rollout by pressing Enter in a field before they've chosen
   * the canaries.
   *
   * @param {EventOf<KeyboardEvent>} event
   */
  const onkeydown = (event) => {
    if (
      plan.hasRollout &&
      event.key === "Enter" &&
      event.target.matches("input")
    )
      event.preventDefault();
  };
  // The schema can also reject a value that's unchanged or missing.
  const otherErrors = errors.filter(
    ({ pointer }) => !changes.some(({ name }) => name === keyOf(pointer)),
  );
  /**
   * Renders a row's conflict and validation errors.
   *
   * @param {DiffRow} row
   */
  const problems = (row) => [
    conflicts.includes(row) && conflict(row.edit, live),
    errors
      .filter(({ pointer }) => keyOf(pointer) === row.name)
      .map(({ detail }) => h("p.bad", { role: "alert" }, detail)),
  ];
  return h(
    "form.publish",
    { onsubmit: submit, onkeydown },
    h("h2", `Publish ${plural(changes.length, "change")} to ${app}/${env}`),
    quiet(
      "Your changes exist only in this browser tab until you publish them.",
    ),
    changeList(changes, problems),
    otherErrors.map(({ pointer, detail }) =>
      h("p.bad", { role: "alert" }, h("code", keyOf(pointer)), " ", detail),
    ),
    exposed
      ? exposedSecrets(plan, exposed)
      : !errors.length && errorAlert(error, "validate this release"),
    field(
      ["Message ", quiet("(required)")],
      "input",
      bindInput(plan, "message", {
        required: true,
        placeholder: "Describe what changed and why",
      }),
    ),
    h(
      "fieldset",
      { key: "rollout" },
      h("legend", "Rollout"),
      strategy(plan, true, "Roll out with automatic rollback if clients fail"),
      plan.hasRollout && rolloutFields(plan, tab),
      strategy(
        plan,
        false,
        "Publish to all clients without automatic rollback",
      ),
      !plan.hasRollout &&
        !set?.clients &&
        quiet(
          "No clients are connected. They’ll get this release when they connect.",
        ),
    ),
    abortFirst(plan, rollout),
    // Don't show the command if it would expose secrets.
    !body.secret && curlExample("POST", `${id}/releases`, body),
    plan.rejected &&
      h(
        "div",
        {
          key: "rejected",
          ready: (node) => node.scrollIntoView({ block: "center" }),
        },
        errorAlert(plan.rejected.error),
      ),
    h(
      "footer",
      { key: "footer" },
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
 * Lets the user choose between their own edit and someone else's change to the same value.
 *
 * @param {Edit} edit
 * @param {number} live
 */
const conflict = (edit, live) =>
  h(
    "p.note.warn",
    { role: "alert" },
    "Someone else changed this after you started editing.",
    button("Keep mine", () => {
      edit.base = live;
      draw();
    }),
    button("Keep theirs", () => discard([edit])),
  );

/**
 * Asks the user to confirm that `keys` should become secret with values that are already readable.
 *
 * @param {Form} plan
 * @param {string[]} keys
 */
const exposedSecrets = (plan, keys) => [
  h(
    "p.note.warn",
    { role: "alert" },
    `Encrypting ${keys.join(", ")} won’t hide the value, because an earlier release has it in plaintext. Use a new value if you can.`,
  ),
  h(
    "label.choice.warn",
    h("input", { ...bindCheckbox(plan, "allowExposed"), required: true }),
    "Publish the exposed value anyway",
  ),
];

/**
 * Renders the radio button for publishing with or without a rollout.
 *
 * @param {Form} plan
 * @param {boolean} hasRollout
 * @param {string} label
 */
const strategy = (plan, hasRollout, label) =>
  h(
    "label.choice",
    { key: label },
    h("input", {
      type: "radio",
      name: "strategy",
      checked: Boolean(plan.hasRollout) === hasRollout,
      onchange: () => {
        plan.hasRollout = hasRollout;
        draw();
      },
    }),
    label,
  );

/**
 * @param {Form} plan
 * @param {Tab} tab
 */
const rolloutFields = (plan, tab) =>
  h(
    "div.plan",
    { key: "plan" },
    canaryPicker(plan, tab),
    field(
      ["Bake time ", quiet("(how long to monitor each stage)")],
      "input",
      bindInput(plan, "bake", { required: true }),
    ),
    field(
      "Client failures allowed before rollback",
      "input",
      bindInput(plan, "failures", { type: "number", min: 0 }),
    ),
    h(
      "label.choice",
      h("input", bindCheckbox(plan, "allowRestarts")),
      "Allow restarts during the bake (for short-lived workers)",
    ),
  );

/**
 * Builds the content of a release request. Including `base` makes the member reject the release if
 * the diff on screen is out of date.
 *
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

/**
 * Encodes the UTF-8 bytes of `text` in base64.
 *
 * @param {string} text
 */
function toBase64(text) {
  const bytes = new TextEncoder().encode(text);
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

/**
 * Builds the message and rollout options of a release request.
 *
 * @param {Form} plan
 */
const releaseOptions = (plan) => ({
  message: plan.message,
  ...(plan.hasRollout && {
    rollout: {
      canaries: canariesOf(plan),
      bake: plan.bake,
      max_failures: String(Number(plan.failures)),
      allow_restarts: plan.allowRestarts,
    },
  }),
  ...(plan.allowExposed && { allow_exposed: true }),
  ...(plan.abort && { abort_rollout: true }),
});
