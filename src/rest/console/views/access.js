// Renders the Access view, which shows the current user, all users and their permissions, tokens,
// and quotas.
import {
  auth,
  codeBlock,
  confirm,
  href,
  inputField,
  keyIn,
  keyLabel,
  memo,
  mutate,
  navigate,
  need,
  now,
  page,
  polled,
  showToast,
  signIn,
  signOut,
} from "../app.js";
import {
  button,
  entries,
  formatMs,
  h,
  listing,
  matchesFilter,
  nameColumn,
  panel,
  quiet,
  risky,
  tabLink,
  tag,
} from "../components.js";
import { discardDrafts, hasDrafts } from "../drafts.js";
import { showQuotas } from "./quotas.js";
import { showTokens } from "./tokens.js";

export const title = "Access";

/**
 * Polls an operation in etcd's auth API.
 *
 * @param {string} operation
 * @param {object} body
 */
const polledAuth = (operation, body = {}) =>
  polled(`v3/auth/${operation}`, { body, intervalMs: 15000 });

/**
 * @param {string} name
 * @returns {Source<{ roles?: string[] }>}
 */
const polledUser = (name) => polledAuth("user/get", { name });

/**
 * Renders a user's roles. Only the rows that are in view need them.
 *
 * @param {User} user
 * @param {(role: string) => Child} render
 */
function rolesCell({ name }, render) {
  const { value, error } = polledUser(name);
  return value
    ? (value.roles ?? []).map(render)
    : quiet(error ? "unknown" : "…");
}

/** @param {User} user */
const roleTags = (user) => rolesCell(user, (role) => tag(role));

/** @type {Column<User>[]} */
const columns = [
  nameColumn(
    "User",
    1,
    ({ name }) => [name, " ", name === auth.user && tag("you", "good")],
    roleTags,
  ),
  { head: "Roles", width: 1, minTableWidth: 640, cell: roleTags },
  {
    head: "Permissions",
    width: 2,
    minTableWidth: 860,
    cell: (row) => rolesCell(row, (role) => quiet(permissions(role), ". ")),
  },
];

/** @type {Strings} */
const permissionLabels = {
  READ: "read",
  WRITE: "write",
  READWRITE: "read and write",
};

/**
 * Summarizes a role's permissions on one line.
 *
 * @param {string} role
 */
function permissions(role) {
  if (role === "root") return "full access";
  /** @type {Source<{ perm?: Strings[] }>} */
  const { value, error } = polledAuth("role/get", { role });
  if (!value) return error ? "unknown permissions" : "…";
  const parts = value.perm?.map(
    ({ permType = "READ", key = "", range_end: end }) =>
      `${permissionLabels[permType]} ${keyLabel(keyIn(atob(key)))}${end ? "…" : ""}`,
  );
  return parts?.join("; ") || "no permissions";
}

export function show() {
  const me = polled("v1/me", { intervalMs: 10000 }).value;
  const { tab } = page.params;
  const above = [me && authStatus(me), tabs(tab)];
  if (tab === "tokens") return showTokens(title, above);
  if (tab === "quotas") return showQuotas(title, above);
  const source = polledAuth("user/list");
  /** @type {{ users?: string[] }} */
  const { users = [] } = source.value ?? {};
  // The list doesn't include roles, and matching on them would take a request for every user.
  const rows = memo("users", [source.value, page.query], () =>
    users.filter((name) => matchesFilter(name)).map((name) => ({ name })),
  );
  const [selected] = page.parts;
  return [
    listing({
      title,
      source,
      rows,
      columns,
      filter: "Filter users",
      empty: "No users yet.",
      tools: me?.authentication && source.value && button("Add user…", add),
      above,
    }),
    selected !== undefined &&
      panel(h("h2", selected), () =>
        need(source).users?.includes(selected)
          ? details(selected)
          : h("p", "This user doesn’t exist."),
      ),
  ];
}

/** @param {string} [current] */
const tabs = (current) =>
  h(
    "nav.tabs",
    { "aria-label": "Access sections" },
    tabLink(href("access"), !current, "Users"),
    Object.entries({ tokens: "Service tokens", quotas: "Quotas" }).map(
      ([tab, label]) =>
        tabLink(href("access", [], { tab }), tab === current, label),
    ),
  );

const warnOfToken = () =>
  showToast(
    "Couldn’t confirm that you were signed out. Your access token may remain valid until it expires.",
    { isBad: true },
  );

/**
 * Shows who's signed in, or a warning if authentication is disabled.
 *
 * @param {Api["Me"]} me
 */
function authStatus({
  authentication,
  user,
  subject,
  roles,
  scopes,
  expires_at: end,
}) {
  if (!authentication) {
    return h(
      "div.note.warn",
      h(
        "p",
        h(
          "b",
          "Authentication is disabled, so every client that this member serves has full access. ",
        ),
        "To enable it for the whole cluster, run:",
      ),
      codeBlock(
        "quorate user add root\nquorate user grant-role root root\nquorate auth enable",
      ),
    );
  }
  const until = end
    ? `for another ${formatMs(Date.parse(end) - now())}`
    : "until you close this tab";
  return h(
    "div.note",
    h(
      "p",
      "Signed in as ",
      h("b", user ?? subject),
      ` (${(roles ?? scopes).join(", ")}). You’ll stay signed in ${until}.`,
    ),
    auth.token && button("Sign out", confirmSignOut),
  );
}

// Signing out discards any edits. They may contain secrets, so they must not be left for the next
// person who uses this tab.
function confirmSignOut() {
  const run = async () => {
    signOut().catch(warnOfToken);
    discardDrafts();
  };
  if (!hasDrafts()) return run();
  confirm({
    title: "Discard changes and sign out?",
    text: "You have unsaved or unpublished changes that will be lost if you sign out.",
    action: "Discard and sign out",
    danger: true,
    run,
  });
}

// ---- A single user

/**
 * Renders a user's details, with a checkbox for each role.
 *
 * @param {string} name
 */
function details(name) {
  const roleList = polledAuth("role/list");
  const { roles: granted = [] } = need(polledUser(name));
  // The root role can be granted even if nobody has created it.
  /** @type {string[]} */
  const roles = [
    ...new Set(["root", ...granted, ...(need(roleList).roles ?? [])]),
  ];
  /**
   * Grants or revokes a role. The checkbox only changes once the server has confirmed it.
   *
   * @param {Event} event
   * @param {string} role
   */
  const toggle = (event, role) => {
    event.preventDefault();
    (granted.includes(role) ? revoke : grant)(name, role);
  };
  /**
   * @param {string} role
   * @returns {Props}
   */
  const checkboxProps = (role) => ({
    type: "checkbox",
    checked: granted.includes(role),
    onclick: (event) => toggle(event, role),
  });
  return [
    h(
      "p",
      granted.length
        ? "Select the roles to grant this user."
        : "This user has no access until you grant them a role.",
    ),
    entries(
      roles,
      (role) =>
        h(
          "li",
          { key: role },
          h(
            "label",
            h("input", checkboxProps(role)),
            h("span", h("b", role), quiet(permissions(role))),
          ),
        ),
      { tag: "ul.roles" },
    ),
    h(
      "details",
      h("summary", "How to create a role"),
      codeBlock(
        "quorate role add NAME\nquorate role grant-permission NAME --prefix readwrite PREFIX",
      ),
    ),
    h(
      "div.actions",
      button("Change password…", () => changePassword(name)),
      button("Delete user…", () => remove(name), risky),
    ),
  ];
}

/**
 * @param {string} name
 * @param {string} role
 */
const revoke = (name, role) =>
  confirm({
    title: `Revoke the ${role} role from ${name}?`,
    text: "The change applies from the user’s next request, and their open streams will be closed.",
    action: "Revoke role",
    danger: true,
    request: () => ["POST", "v3/auth/user/revoke", { name, role }],
    done: `Revoked the ${role} role from ${name}.`,
  });

/**
 * @param {string} user
 * @param {string} role
 */
const grant = (user, role) =>
  confirm(() => ({
    title: `Grant the ${role} role to ${user}?`,
    text: `This will give ${user} ${role === "root" ? "" : "the role’s permissions: "}${permissions(role)}.`,
    action: "Grant role",
    request: () => ["POST", "v3/auth/user/grant", { user, role }],
    done: `Granted the ${role} role to ${user}.`,
  }));

/** @param {string} name */
const remove = (name) =>
  confirm({
    title: `Delete user ${name}?`,
    text: "Any locks this user holds won’t be released until their sessions expire or are closed.",
    action: "Delete user",
    danger: true,
    request: () => ["POST", "v3/auth/user/delete", { name }],
    done: `Deleted user ${name}.`,
  });

/**
 * Renders a password input. Dialogs with this field use `run`, which hides the equivalent command.
 * Pasting that command would put the password in the shell's history.
 *
 * @param {Form} form
 * @param {boolean} [autofocus]
 */
const passwordField = (form, autofocus) =>
  inputField("Password", form, "password", {
    type: "password",
    required: true,
    autocomplete: "new-password",
    autofocus,
  });

/** @param {string} name */
const changePassword = (name) =>
  confirm({
    title: `Change password for ${name}`,
    fields: (form) => passwordField(form, true),
    action: "Change password",
    async run({ password }) {
      const isOwn = name === auth.user;
      await mutate(["POST", "v3/auth/user/changepw", { name, password }]);
      // Changing a password ends all of that user's logins.
      if (isOwn) await signIn(name, password);
      showToast("Password changed.");
    },
  });

const add = () =>
  confirm({
    title: "Add user",
    text: "You can choose the user’s roles next.",
    fields: (form) => [
      inputField("Username", form, "name", {
        autofocus: true,
        required: true,
        autocomplete: "off",
      }),
      passwordField(form),
    ],
    action: "Add user",
    async run({ name, password }) {
      await mutate(["POST", "v3/auth/user/add", { name, password }], {
        done: "User added.",
      });
      navigate(href("access", [name]));
    },
  });
