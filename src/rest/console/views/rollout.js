// Shows a rollout's progress, with buttons to promote or abort it.
import { bindCheckbox, confirm, href, polled } from "../app.js";
import {
  bar,
  button,
  choice,
  formatCount,
  h,
  plural,
  quiet,
  risky,
} from "../components.js";
import { lastRollback } from "./config-data.js";

/**
 * Renders a required checkbox if a rollout is running, since it has to be aborted before another
 * release can be published.
 *
 * @param {Form} form
 * @param {Rollout} rollout
 */
export function abortFirst(form, { version }) {
  // Agreeing to abort one rollout doesn't mean agreeing to abort a different one.
  if (form.abortVersion !== version)
    Object.assign(form, { abortVersion: version, abort: false });
  const props = { ...bindCheckbox(form, "abort"), required: true };
  return (
    version &&
    choice(`Abort the current rollout of release ${version}`, props, "warn")
  );
}

export const NEWER_RELEASE =
  "Nothing was published, because someone else published a release first. Check the changes and try again.";

/**
 * Renders the Promote and Abort buttons.
 *
 * @param {Config} config
 */
export function controls({ path, rollout: { version, applied } }) {
  /**
   * @param {string} operation
   * @param {string} title
   * @param {string} action
   * @param {Child} text
   * @param {string} done
   */
  const confirmAction = (operation, title, action, text, done) => () =>
    confirm({
      title,
      text,
      action,
      danger: operation === "abort",
      request: () => [
        "POST",
        `${path}/rollout/${operation}?version=${version}`,
      ],
      done,
    });
  const promote = confirmAction(
    "promote",
    `Promote release ${version} to all clients?`,
    "Promote release",
    "Promoting skips the rest of the rollout. The release will go live immediately and will no longer roll back automatically.",
    `Promoted release ${version} to all clients.`,
  );
  const abort = confirmAction(
    "abort",
    `Abort the rollout of release ${version}?`,
    "Abort rollout",
    [
      applied > 0 &&
        `${plural(applied, "client")} already running this release will revert to the live release.`,
      "The release won’t be sent to any more clients.",
    ],
    `Aborted the rollout of release ${version}.`,
  );
  return h(
    "div.actions",
    button("Promote…", promote),
    button("Abort…", abort, risky),
  );
}

/** @param {Config} config */
export function rolloutBanner(config) {
  const { app, env, rollout } = config;
  const { version, canaries, failed, lost } = rollout;
  return h(
    "section.rollout",
    { key: "rollout" },
    h(
      "p",
      h("b", `Release ${version} `),
      "is rolling out",
      failed > 0 && [
        " · ",
        h(
          "a.bad",
          {
            href: href("configuration", [app, env, "clients"], { q: "failed" }),
          },
          `${plural(failed, "client")} failed`,
        ),
      ],
      lost > 0 && ` (${formatCount(lost)} lost)`,
      h("br"),
      quiet(detailOf(config, rollout)),
    ),
    h(
      "ol",
      canaries.length > 0 &&
        stageProgress(rollout, "canary", `Canaries: ${canaries.join(", ")}`),
      stageProgress(rollout, "all", "All clients"),
    ),
    controls(config),
  );
}

/**
 * Explains why the newest release was rolled back, and which release is live.
 *
 * @param {Config} config
 */
export function rollbackNote(config) {
  const { set } = config;
  const rollout = lastRollback(set);
  return (
    rollout &&
    h(
      "p.note.warn",
      { role: "status", key: "rollback" },
      h(
        "b",
        `Release ${rollout.version} was rolled back. `,
        set.live
          ? `Release ${set.live.version} is live.`
          : "No release is live.",
      ),
      detailOf(config, rollout),
    )
  );
}

/**
 * Returns the member's explanation of a rollout that came from the list. Client names and errors
 * only appear in the rollout's own document, so we fetch that too.
 *
 * @param {Config} config
 * @param {Rollout} rollout
 */
function detailOf({ path }, { version, state, detail }) {
  /** @type {Rollout} */
  const own = polled(`${path}/rollout`).value;
  if (own?.version !== version || own.state !== state) return detail;
  const failure = own.failures?.find(({ error }) => error);
  return [own.detail, failure && ` ${failure.name}: ${failure.error}`];
}

/**
 * @param {Rollout} rollout
 * @param {Rollout["stage"]} stage
 * @param {string} label
 */
function stageProgress(rollout, stage, label) {
  const { applied, selected, baking, bake } = rollout;
  const isCurrent = stage === rollout.stage;
  const isDone = !isCurrent && stage === "canary";
  const progress = [
    `${formatCount(applied)} of ${formatCount(selected)} applied`,
    baking && `, baking for ${bake}`,
  ];
  return h(
    "li",
    { "aria-current": isCurrent && "step" },
    bar(isCurrent ? applied / (selected || 1) : +isDone),
    h("span", label),
    quiet(isCurrent ? progress : isDone ? "Passed" : "Up next"),
  );
}
