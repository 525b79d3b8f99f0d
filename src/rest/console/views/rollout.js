// A rollout: its progress, and buttons to pause, resume, promote or abort it.
import { bindCheckbox, confirm, href, mutate, polled } from "../app.js";
import {
  bar,
  button,
  formatCount,
  formatPairs,
  h,
  plural,
  quiet,
  risky,
} from "../components.js";
import { configPath, rolloutLabels } from "./items.js";

/**
 * Another release can be published only after the rollout has been aborted.
 * @param {Form} form
 * @param {Rollout} rollout
 */
export const abortFirst = (form, { version, state }) =>
  version &&
  h(
    "label.choice.warn",
    h("input", { ...bindCheckbox(form, "abort"), required: true }),
    `Abort release ${version}, which is ${rolloutLabels[state]}`,
  );

/**
 * @param {string} app
 * @param {string} env
 * @param {Rollout} rollout
 */
export function controls(app, env, { version, state, applied }) {
  /** @param {string} operation */
  const operationPath = (operation) =>
    configPath(app, env, `/rollout/${operation}?version=${version}`);
  /**
   * @param {string} operation
   * @param {string} done
   */
  const post = (operation, done) => () =>
    mutate("POST", operationPath(operation), undefined, { done });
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
      request: () => ["POST", operationPath(operation)],
      done,
    });
  const promote = confirmAction(
    "promote",
    `Release ${version} to all clients?`,
    "Release to all",
    "The remaining steps are skipped.",
    "All clients get it now.",
  );
  const abort = confirmAction(
    "abort",
    `Abort the rollout of release ${version}?`,
    "Abort the rollout",
    [
      applied > 0 &&
        `The ${plural(applied, "client")} that already run it return to the live release.`,
      "No other client gets it. Its changes leave the draft too.",
    ],
    `Aborted the rollout of release ${version}.`,
  );
  return h(
    "div.actions",
    state === "running" &&
      button("Pause", post("pause", "Paused. No further clients get it.")),
    ["paused", "halted"].includes(state) &&
      button(
        "Resume",
        post("resume", "Resumed. Earlier failures no longer count."),
      ),
    button("Release to all…", promote),
    button("Abort…", abort, risky),
  );
}

/**
 * @param {string} app
 * @param {string} env
 * @param {Rollout} rollout
 */
export function rolloutBanner(app, env, rollout) {
  const { version, state, steps, failed, lost, cause } = rollout;
  return h(
    "section.rollout",
    { class: state, key: "rollout" },
    h(
      "p",
      h("b", `Release ${version} `),
      `is ${rolloutLabels[state]}`,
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
      cause === "timeout" && " · the step timed out",
    ),
    h(
      "ol",
      steps.map((_, index) => stepProgress(rollout, index)),
    ),
    controls(app, env, rollout),
  );
}

/**
 * Names the clients that let a step time out. The note outlasts a rollback,
 * until the next release.
 * @param {string} app
 * @param {string} env
 * @param {ConfigSet} set
 */
export function silentClients(app, env, set) {
  const { cause, version } = set?.rollout ?? {};
  if (cause !== "timeout" || version !== set.newest?.version) return;
  /** @type {Rollout} */
  const { silent_clients: names } =
    polled(configPath(app, env, "/rollout")).value ?? {};
  return (
    names &&
    h(
      "p.note.warn",
      { role: "status", key: "silent" },
      `Release ${version} timed out without a result from ${names.join(", ")}.`,
    )
  );
}

/**
 * @param {Rollout} rollout
 * @param {number} index
 */
function stepProgress(
  { state, step, steps, applied, baking, min_acks: needed },
  index,
) {
  const { selector, percent, bake } = steps[index];
  const isDone = index + 1 < step;
  const isCurrent = index + 1 === step;
  const progress = baking
    ? `${formatCount(applied)} applied; waits for ${bake}`
    : `${formatCount(applied)} of ${formatCount(needed)}`;
  return h(
    "li",
    bar(
      isCurrent ? applied / (needed || 1) : +isDone,
      state === "halted" && "bad",
    ),
    h("span", selector ? formatPairs(selector) : `${percent} %`),
    quiet(isCurrent ? progress : isDone ? "done" : "later"),
  );
}
