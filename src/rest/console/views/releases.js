// Shows a configuration's releases and what each one changed, and lets the user roll back.
import {
  confirm,
  draw,
  fetchedOnce,
  hrefWith,
  ifMatch,
  polled,
} from "../app.js";
import { ago, button, h, panel, quiet, tableOf, tag } from "../components.js";
import {
  activeRollout,
  changeList,
  compare,
  compareSchemas,
  configPath,
  readRelease,
  schemaOf,
} from "./items.js";
import { abortFirst, controls } from "./rollout.js";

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
 * @param {ConfigSet} set
 * @param {Api["ListedRelease"]} release
 * @param {Api["ListedRelease"]} [newer]
 */
function stateOf(set, { version, live }, newer) {
  if (live) return "live";
  if (version === activeRollout(set).version) return "rolling out";
  const lastLive = newer ? newer.base : set?.live?.version;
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

/**
 * Renders the Releases tab.
 *
 * @param {Tab} tab
 */
export function releases({ app, env, set, selected }) {
  /** @type {Source<{ items: Api["ListedRelease"][], secret_keys: string[] }>} */
  const source = polled(configPath(app, env, "/releases?limit=100"));
  const rows = source.items.map((row, index, all) => ({
    ...row,
    state: stateOf(set, row, all[index - 1]),
  }));
  const state = rows.find((row) => row.version === Number(selected))?.state;
  /** @param {Api["ListedRelease"]} row */
  const url = (row) => hrefWith({}, [app, env, "releases", row.version]);
  /** @param {Api["ListedRelease"]} row */
  const key = (row) => String(row.version);
  return [
    tableOf(source, "No releases yet.", {
      id: `${app}/${env} releases`,
      rows,
      columns,
      key,
      selected,
      url,
    }),
    selected !== undefined &&
      details(
        app,
        env,
        set,
        Number(selected),
        source.value?.secret_keys ?? [],
        state,
      ),
  ];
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
    }).map(([choice, label]) =>
      h(
        "label.choice",
        h("input", {
          type: "radio",
          name: "secrets",
          required: true,
          checked: form.secretChoice === choice,
          onchange: () => {
            form.secretChoice = choice;
            draw();
          },
        }),
        label,
      ),
    ),
  );

/**
 * @param {string} app
 * @param {string} env
 * @param {ConfigSet} set
 * @param {number} version
 * @param {string[]} secretKeys
 * @param {string} [state]
 */
function details(app, env, set, version, secretKeys, state) {
  /**
   * @param {number} version
   * @param {string} rest
   */
  const read = (version, rest = "?view=full") =>
    version
      ? fetchedOnce(configPath(app, env, `/releases/${version}${rest}`)).value
      : { items: {} };
  const release = read(version);
  // Old releases expire, so the base may be gone.
  const lacksBase = release?.base && readRelease(app, env, release.base).error;
  const base = lacksBase ? undefined : release?.base;
  const liveVersion = set?.live?.version;
  const rollout = activeRollout(set);
  const isRolling = version === rollout.version;
  // The button rolls back to the release being displayed. If that's the live release, it rolls back
  // to the base instead, unless doing so would undo a rollback.
  const target =
    liveVersion &&
    !isRolling &&
    (version !== liveVersion ? version : !release?.rollback_to && base);
  const rollbackPatch = target
    ? read(target, `/diff?against=${liveVersion}`)
    : [];
  const title = h("h2", `Release ${version}`);
  const responses = [
    release && read(base),
    lacksBase ? [] : read(version, "/diff"),
    read(liveVersion),
    read(target),
    rollbackPatch,
  ];
  const [baseRelease, patch, liveRelease, targetRelease] = responses;
  const schemas = [baseRelease, release, liveRelease, targetRelease].map(
    (document) => schemaOf(app, env, document),
  );
  if (!release || [...responses, ...schemas].includes(undefined))
    return panel(title, quiet("Loading…"));
  /**
   * @param {Api["ReleaseDocument"]} was
   * @param {Api["ReleaseDocument"]} now
   * @param {Patch} patch
   */
  const changedRows = (was, now, patch) => [
    ...compare(was.items, now.items, patch).filter(({ change }) => change),
    ...compareSchemas(
      schemaOf(app, env, was).text,
      schemaOf(app, env, now).text,
    ),
  ];
  const undone = changedRows(liveRelease, targetRelease, rollbackPatch);
  // After an aborted rollout, a secret key can have plaintext values on both sides.
  const secrets = undone.filter(
    ({ name, was, now }) =>
      was?.secret || now?.secret || (now && secretKeys.includes(name)),
  );
  /** @param {Form} form */
  const changes = ({ secretChoice }) =>
    undone.filter((row) => secretChoice !== "keep" || !secrets.includes(row));
  const rollBack = () =>
    confirm({
      title: `Roll back to release ${target}?`,
      text: `The values from release ${target} will be published to all clients immediately as release ${set.newest.version + 1}.`,
      fields: (form) => [
        state === "never live" &&
          h(
            "p.note.warn",
            `Release ${version} was never live because its rollout failed or was aborted.`,
          ),
        changes(form).length
          ? changeList(changes(form))
          : h("p", "No values will change."),
        secrets.length > 0 && secretFields(form, secrets),
        abortFirst(form, rollout),
      ],
      action: "Roll back",
      done: `Rolled back to release ${target}.`,
      request: ({ abort, secretChoice }) => [
        "POST",
        configPath(app, env, "/releases"),
        {
          rollback_to: target,
          message: `Roll back to release ${target}`,
          ...(secretChoice && { rollback_secrets: secretChoice }),
          ...(abort && { abort_rollout: true }),
        },
        ifMatch(set.newest.version),
      ],
    });
  return panel(
    title,
    h("p", release.message),
    quiet(release.author && `${release.author}, `, ago(release.released_at)),
    isRolling
      ? controls(app, env, rollout)
      : target &&
          h("div.actions", button(`Roll back to release ${target}…`, rollBack)),
    h("h3", release.base ? `Changes since release ${release.base}` : "Values"),
    lacksBase
      ? quiet(`Release ${release.base} isn’t available for comparison.`)
      : changeList(changedRows(baseRelease, release, patch)),
  );
}
