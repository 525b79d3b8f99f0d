// Publishes the edits made on this page. The form shows the diff, any conflicts and validation
// errors, and the rollout plan.
import {
  act,
  actionButton,
  base64Of,
  bindCheckbox,
  curlExample,
  draw,
  errorAlert,
  hrefWith,
  ifAbsent,
  ifMatch,
  inputField,
  memo,
  mutate,
  navigate,
  page,
  setterOf,
  showError,
  showToast,
  violation,
} from "../app.js";
import { button, choice, find, h, link, plural, quiet } from "../components.js";
import { keptForm } from "../drafts.js";
import { parseExact } from "../json.js";
import { canariesOf, canaryPicker } from "./clients.js";
import { keyOf, SCHEMA } from "./config-data.js";
import {
  contentOf,
  discard,
  dropEdits,
  hasConflict,
  keepEdit,
  releasesInView,
} from "./edits.js";
import { changeList, itemType } from "./items.js";
import { abortFirst, NEWER_RELEASE } from "./rollout.js";
import { unaddedText } from "./values.js";

/**
 * Renders the form for reviewing and publishing changes.
 *
 * @param {Config} config
 */
export function publish(config) {
  const { app, env, path, set, live, rollout } = config;
  const { changes, rows } = contentOf(config);
  const reminders = unaddedText(config).map(({ name, url }) =>
    h(
      "p.note.warn",
      h(
        "span",
        "What you typed for ",
        link(url, name),
        " isn’t included, because you haven’t added it to your changes.",
      ),
    ),
  );
  if (!changes.length)
    return h("div.empty", "You have no changes to publish.", reminders);
  // Each configuration has its own form, so that canaries don't carry over to a different fleet.
  const plan = keptForm(path, { bake: "60s", failures: 0 });
  const content = memo("release", [changes], () =>
    releaseContent(changes, live.version),
  );
  const { error } = config.read("/release-checks", {
    ...content,
    abort_rollout: true,
  });
  const errors = error?.errors ?? [];
  const conflicts = changes.filter(({ edit }) => hasConflict(config, edit));
  const abort = abortFirst(plan, rollout);
  // Once we've offered a rollout, it stays selected even if the clients disconnect.
  if (set?.clients) plan.hasRollout ??= true;
  const exposed = error?.code === "secret-exposed" && error.keys;
  // Agreeing to reuse one exposed value doesn't mean agreeing to reuse a different one.
  if (plan.checked !== content)
    Object.assign(plan, { checked: content, allowExposed: false });
  const body = { ...content, ...releaseOptions(plan) };
  const request = JSON.stringify(body);
  if (plan.request !== request)
    Object.assign(plan, { request, rejected: undefined });
  const send = async () => {
    plan.rejected = undefined;
    const headers = set?.newest ? ifMatch(set.newest.version) : ifAbsent;
    const release = await mutate(["POST", `${path}/releases`, body, headers], {
      done: body.rollout ? "Rollout started." : "Release published.",
      conflict: NEWER_RELEASE,
    });
    dropEdits(changes.map(({ edit }) => edit));
    if (plan.message === body.message) plan.message = "";
    if (page.parts[2] === "publish")
      navigate(hrefWith({}, page.parts.slice(0, 2)));
    find("main")?.scrollTo(0, 0);
    if (release.shown_in?.length)
      showToast(
        `Warning: a secret’s previous value is still visible in these releases: ${release.shown_in.join(", ")}.`,
        { isWarning: true },
      );
  };
  /** @param {Event} event */
  const submit = (event) => {
    event.preventDefault();
    const { hash } = location;
    act(send, (error) => {
      // These are about the plan, so they belong next to its fields, if those are still on screen.
      const isShown = location.hash === hash && plan.request === request;
      if (isShown && (error.status === 400 || error.code === "no-clients"))
        plan.rejected = error;
      else showError(error);
    });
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
    conflicts.includes(row) && conflict(config, row.edit),
    errors.filter(({ pointer }) => keyOf(pointer) === row.name).map(violation),
  ];
  return h(
    "form.publish",
    { onsubmit: submit, onkeydown },
    h("h2", `Publish ${plural(changes.length, "change")} to ${app}/${env}`),
    quiet(
      "Your changes exist only in this browser tab until you publish them.",
    ),
    reminders,
    // Any change may have a problem that blocks publishing, so we can't hide any of them.
    changeList(changes, { annotate: problems, shown: Infinity }),
    otherErrors.map(violation),
    exposed
      ? exposedSecrets(plan, exposed)
      : !errors.length && errorAlert(error, "validate this release"),
    error?.status === 400 && otherSpellings(config, rows, error),
    h(
      "div",
      { key: "message" },
      inputField(["Message ", quiet("(required)")], plan, "message", {
        required: true,
        placeholder: "Describe what changed and why",
      }),
    ),
    h(
      "fieldset",
      { key: "rollout" },
      h("legend", "Rollout"),
      strategy(plan, true, "Roll out with automatic rollback if clients fail"),
      plan.hasRollout && rolloutFields(plan, config),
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
    abort,
    // Don't show the command if it would expose secrets.
    !body.secret && curlExample("POST", `${path}/releases`, body),
    plan.rejected &&
      h(
        "div",
        {
          key: "rejected",
          ready: (node) => node.scrollIntoView({ block: "center" }),
        },
        errorAlert(plan.rejected),
      ),
    h(
      "footer",
      { key: "footer" },
      h("a.button", { href: hrefWith({}, [app, env]) }, "Back to values"),
      actionButton(
        conflicts.length
          ? `Resolve ${plural(conflicts.length, "conflict")} first`
          : errors.length
            ? `Fix ${plural(errors.length, "value")} first`
            : `Publish release ${(set?.newest?.version ?? 0) + 1}`,
        undefined,
        {
          class: "primary",
          disabled: errors.length > 0 || conflicts.length > 0,
        },
      ),
    ),
  );
}

/**
 * Offers to send the unchanged keys that a rejection names. The server only accepts a second
 * spelling of a key, such as `maxSize` next to `max-size`, from a request that has both.
 *
 * @param {Config} config
 * @param {DiffRow[]} rows
 * @param {Problem} error
 */
const otherSpellings = (config, rows, { message }) =>
  rows
    .filter(
      ({ name, was, edit }) =>
        was && !was.secret && !edit && message.includes(` ${name} instead`),
    )
    .map(({ name, was }) =>
      h(
        "p",
        button(`Keep ${name} as well`, () =>
          keepEdit(config, {
            name,
            item: was,
            seen: releasesInView(config),
            isUnchanged: true,
          }),
        ),
      ),
    );

/**
 * Lets the user choose between their own edit and someone else's change to the same value.
 *
 * @param {Config} config
 * @param {Edit} edit
 */
const conflict = (config, edit) =>
  h(
    "p.note.warn",
    { role: "alert" },
    "Someone else changed this after you started editing.",
    button("Keep mine", () => {
      edit.seen = releasesInView(config);
      draw();
    }),
    button("Keep theirs", () => discard(edit)),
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
  choice(
    "Publish the exposed value anyway",
    { ...bindCheckbox(plan, "allowExposed"), required: true },
    "warn",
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
  choice(label, {
    type: "radio",
    name: "strategy",
    checked: Boolean(plan.hasRollout) === hasRollout,
    onchange: () => setterOf(plan)({ hasRollout }),
  });

/**
 * @param {Form} plan
 * @param {Config} config
 */
const rolloutFields = (plan, config) =>
  h(
    "div.plan",
    { key: "plan" },
    canaryPicker(plan, config),
    inputField(
      ["Bake time ", quiet("(how long to monitor each stage)")],
      plan,
      "bake",
      { required: true },
    ),
    inputField("Client failures allowed before rollback", plan, "failures", {
      type: "number",
      min: 0,
      required: true,
    }),
    choice(
      "Allow restarts during the bake (for short-lived workers)",
      bindCheckbox(plan, "allowRestarts"),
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
  const schema = rows.find((row) => row.name === SCHEMA);
  const items = rows.filter((row) => row !== schema);
  /** @param {Item} [item] */
  const isFile = (item) => item && itemType(item) === "file";
  const secret = items.filter(({ now }) => now?.secret).map(({ name }) => name);
  const values = items
    .filter(({ now }) => !isFile(now))
    .map(({ name, now }) => [name, now?.value ?? null]);
  const files = items
    .filter(({ now }) => isFile(now))
    .map(({ name, now }) => [name, base64Of(now)]);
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
