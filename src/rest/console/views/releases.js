// Shows a configuration's releases and what each one changed, and lets the user roll back.
import {
  confirm,
  guarded,
  href,
  ifMatch,
  need,
  page,
  polledList,
  setParams,
  setterOf,
} from "../app.js";
import {
  ago,
  button,
  choice,
  field,
  h,
  options,
  quiet,
  tableOf,
  tag,
} from "../components.js";
import { changesBetween, isGone, releaseOf } from "./config-data.js";
import { changeList } from "./items.js";
import { abortFirst, controls, NEWER_RELEASE } from "./rollout.js";

/** @type {Strings} */
const stateStyles = {
  live: "good",
  "rolling out": "warn",
  "never live": "bad",
};

/**
 * Returns the state to display for a release. A release's `base` is whichever release was live when
 * it was published, so any releases in between were never live.
 *
 * @param {Config} config
 * @param {Api["ListedRelease"]} release
 * @param {Api["ListedRelease"]} [newer]
 */
function stateOf(config, { version, live }, newer) {
  if (live) return "live";
  if (version === config.rollout.version) return "rolling out";
  const lastLive = newer ? newer.base : config.live.version;
  return version > (lastLive ?? 0) ? "never live" : undefined;
}

/** @type {Column<Api["ListedRelease"] & { state?: string }>[]} */
const columns = [
  {
    head: "Release",
    width: "8rem",
    cell: (row) => [
      h("b", row.version),
      " ",
      row.state && tag(row.state, stateStyles[row.state]),
    ],
  },
  {
    head: "Message",
    width: 2,
    cell: (row) => row.message,
    subtitle: (row) => [row.author, " ", ago(row.released_at)],
  },
  {
    head: "Author",
    width: "8rem",
    minTableWidth: 640,
    cell: (row) => row.author,
  },
  {
    head: "Published",
    width: "8rem",
    minTableWidth: 640,
    cell: (row) => ago(row.released_at),
  },
];

/** @param {Config} config */
function polledReleases(config) {
  /** @type {Source<Api["ReleaseList"]>} */
  const source = polledList(`${config.path}/releases`);
  const rows = source.items.map((row, index, all) => ({
    ...row,
    state: stateOf(config, row, all[index - 1]),
  }));
  return { source, rows };
}

/**
 * Renders the Releases tab.
 *
 * @param {Config} config
 * @param {string} [selected]
 */
export function releases(config, selected) {
  const { app, env } = config;
  const { source, rows } = polledReleases(config);
  return tableOf(source, "No releases yet.", {
    id: `${app}/${env} releases`,
    rows,
    columns,
    key: (row) => String(row.version),
    selected,
    url: (row) => href(page.view, [app, env, "releases", row.version]),
  });
}

/**
 * Asks what a rollback should do with the secrets that it would change. Neither answer is always
 * safe, so there's no default.
 *
 * @param {Form} form
 * @param {DiffRow[]} secrets
 */
const secretFields = (form, secrets) =>
  h(
    "fieldset",
    h(
      "legend",
      `These secrets differ: ${secrets.map(({ name }) => name).join(", ")}`,
    ),
    Object.entries({
      keep: "Keep the current secrets",
      restore: "Restore the old secrets, which may have been revoked",
    }).map(([secretChoice, label]) =>
      choice(label, {
        type: "radio",
        name: "secrets",
        required: true,
        checked: form.secretChoice === secretChoice,
        onchange: () => setterOf(form)({ secretChoice }),
      }),
    ),
  );

/**
 * Renders a release, and how it differs from its base or from the release that the user chose.
 *
 * @param {Config} config
 * @param {string} selected
 */
export function releaseDetails(config, selected) {
  if (!/^[1-9]\d*$/.test(selected))
    return h("p", "This release doesn’t exist.");
  const version = Number(selected);
  const { source, rows } = polledReleases(config);
  // Deleting a release doesn't make us read it again, but it does disappear from the list.
  const isDeleted =
    source.value &&
    !source.value.next_page_token &&
    version < rows[0]?.version &&
    !rows.some((row) => row.version === version);
  if (isDeleted) return h("p", "This release has expired or been deleted.");
  const {
    base,
    message,
    author,
    released_at: at,
    rollback_to: restored,
  } = releaseOf(config, version);
  const against = Number(page.params.against) || base;
  // The button rolls back to the release being displayed. If that's the live release, it rolls back
  // to the base instead, unless doing so would undo a rollback. Old releases expire, so the base
  // may be gone.
  const { live, rollout } = config;
  const target =
    version !== live.version
      ? version
      : !restored && base && !isGone(config, base) && base;
  const others = [
    ...new Set([against, ...rows.map((row) => row.version)]),
  ].filter((other) => other && other !== version);
  return [
    h("p", message),
    quiet(author && `${author}, `, ago(at)),
    version === rollout.version
      ? controls(config)
      : live.version > 0 &&
        target &&
        h(
          "div.actions",
          button(`Roll back to release ${target}…`, () =>
            confirm(() => rollback(config.reload(), target)),
          ),
        ),
    others.length > 0 &&
      field(
        "Compare with",
        "select",
        {
          value: String(against ?? ""),
          onchange: ({ target }) => setParams({ against: target.value }),
        },
        !base && h("option", { value: "" }, "Nothing"),
        options(
          others
            .sort((a, b) => b - a)
            .map((other) => [other, `Release ${other}`]),
        ),
      ),
    h(
      "h3",
      !against
        ? "Values"
        : `${against < version ? "Changes since" : "Differences from"} release ${against}`,
    ),
    guarded(
      () => {
        const changes = changesBetween(config, against, version);
        return changes.length ? changeList(changes) : quiet("No differences.");
      },
      { missing: `Release ${against} isn’t available for comparison.` },
    ),
  ];
}

/**
 * Returns the confirmation for rolling back from whichever release is live now.
 *
 * @param {Config} config
 * @param {number} target
 * @returns {Confirmation}
 */
function rollback(config, target) {
  const { source, rows } = polledReleases(config);
  const { secret_keys: secretKeys } = need(source);
  // Once a key has been a secret, the server encrypts any old value that it gets back.
  const undone = changesBetween(config, config.live.version, target).map(
    (row) =>
      row.now && secretKeys.includes(row.name)
        ? { ...row, now: { ...row.now, secret: true } }
        : row,
  );
  const secrets = undone.filter(({ was, now }) => was?.secret || now?.secret);
  /** @param {Form} form */
  const changes = ({ secretChoice }) =>
    undone.filter((row) => secretChoice !== "keep" || !secrets.includes(row));
  const newest = config.set.newest.version;
  return {
    title: `Roll back to release ${target}?`,
    text: `The values from release ${target} will be published to all clients immediately as release ${newest + 1}.`,
    fields: (form) => [
      rows.find(({ version }) => version === target)?.state === "never live" &&
        h(
          "p.note.warn",
          `Release ${target} was never live because its rollout failed or was aborted.`,
        ),
      changes(form).length
        ? changeList(changes(form))
        : h("p", "No values will change."),
      secrets.length > 0 && secretFields(form, secrets),
      abortFirst(form, config.rollout),
    ],
    action: "Roll back",
    done: `Rolled back to release ${target}.`,
    conflict: NEWER_RELEASE,
    request: ({ abort, secretChoice }) => [
      "POST",
      `${config.path}/releases`,
      {
        rollback_to: target,
        message: `Roll back to release ${target}`,
        ...(secretChoice && { rollback_secrets: secretChoice }),
        ...(abort && { abort_rollout: true }),
      },
      ifMatch(newest),
    ],
  };
}
