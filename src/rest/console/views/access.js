// Renders the Access view, which shows the current user, all users and their permissions, tokens,
// and quotas.
import {
  auth,
  bindInput,
  callApi,
  codeBlock,
  confirm,
  href,
  now,
  page,
  polled,
  showToast,
  signOut,
} from "../app.js";
import {
  button,
  field,
  formatMs,
  h,
  listing,
  matchesFilter,
  nameColumn,
  panel,
  quiet,
  risky,
  tag,
} from "../components.js";
import { discardEverything, hasEdits } from "./edits.js";
import { showQuotas } from "./quotas.js";
import { showTokens } from "./tokens.js";

export const title = "Access";

/** @type {Column<User>[]} */
const columns = [
  nameColumn(
    "User",
    1,
    ({ name }) => [name, " ", name === auth.user && tag("you", "good")],
    (row) => row.roles.join(", "),
  ),
  {
    head: "Roles",
    width: 1,
    minTableWidth: 640,
    cell: (row) => row.roles.map((role) => tag(role)),
  },
  {
    head: "Permissions",
    width: 2,
    minTableWidth: 860,
    cell: (row) => quiet(row.roles.map(permissions).join("; ")),
  },
];

/**
 * Decodes a key from etcd's JSON gateway, which encodes keys in base64.
 *
 * @param {string} key
 */
const decodeKey = (key) =>
  new TextDecoder().decode(
    Uint8Array.from(atob(key ?? ""), (part) => part.charCodeAt(0)),
  );

/** @type {Strings} */
const permissionLabels = {
  READ: "read",
  WRITE: "write",
  READWRITE: "read and write",
};

/**
 * Polls an operation in etcd's auth API.
 *
 * @param {string} operation
 * @param {object} body
 */
const polledAuth = (operation, body = {}) =>
  polled(`POST v3/auth/${operation} ${JSON.stringify(body)}`, 15000);

/**
 * Summarizes a role's permissions on one line.
 *
 * @param {string} role
 */
function permissions(role) {
  if (role === "root") return "full access";
  /** @type {{ perm?: Strings[] }} */
  const { perm = [] } = polledAuth("role/get", { role }).value ?? {};
  return perm
    .map(
      ({ permType = "READ", key, range_end: end }) =>
        `${permissionLabels[permType]} ${decodeKey(key)}${end ? "…" : ""}`,
    )
    .join("; ");
}

export function show() {
  const me = polled("v1/me", 10000).value;
  const { tab } = page.params;
  const above = [me && authStatus(me), tabs(tab)];
  if (tab === "tokens") return showTokens(title, above);
  if (tab === "quotas") return showQuotas(title, above);
  const source = polledAuth("user/list");
  /** @type {{ users?: string[] }} */
  const { users = [] } = source.value ?? {};
  const { roles = [] } = polledAuth("role/list").value ?? {};
  const rows = users
    .map((name) => ({
      name,
      roles: polledAuth("user/get", { name }).value?.roles ?? [],
    }))
    .filter((row) => matchesFilter(row.name, ...row.roles));
  const selected = rows.find(({ name }) => name === page.parts[0]);
  return [
    listing({
      title,
      source,
      rows,
      columns,
      filter: "Filter by name or role",
      empty: "No users yet.",
      tools:
        me?.authentication &&
        source.value &&
        button("Add user…", () => add(roles)),
      above,
    }),
    selected && details(selected, roles),
  ];
}

/** @param {string} [current] */
const tabs = (current) =>
  h(
    "nav.tabs",
    { "aria-label": "Access sections" },
    h("a", { href: href("access"), "aria-current": !current }, "Users"),
    Object.entries({ tokens: "Service tokens", quotas: "Quotas" }).map(
      ([tab, label]) =>
        h(
          "a",
          {
            href: href("access", [], { tab }),
            "aria-current": tab === current,
          },
          label,
        ),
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
    discardEverything();
    signOut().catch(warnOfToken);
  };
  if (!hasEdits()) return run();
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
 * Renders a user's panel, with a checkbox for each of the cluster's `roles`.
 *
 * @param {User} user
 * @param {string[]} roles
 */
function details({ name, roles: granted }, roles) {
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
  return panel(
    h("h2", name),
    h(
      "p",
      granted.length
        ? "Select the roles to grant this user."
        : "This user has no access until you grant them a role.",
    ),
    h(
      "ul.roles",
      roles.map((role) =>
        h(
          "li",
          { key: role },
          h(
            "label",
            h("input", checkboxProps(role)),
            h("span", h("b", role), quiet(permissions(role))),
          ),
        ),
      ),
    ),
    h(
      "div.actions",
      button("Change password…", () => changePassword(name)),
      button("Delete user…", () => remove(name), risky),
    ),
  );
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
  confirm({
    title: `Grant the ${role} role to ${user}?`,
    text: permissions(role)
      ? `${user} will get these permissions: ${permissions(role)}`
      : "This role doesn’t have any permissions yet.",
    action: "Grant role",
    request: () => ["POST", "v3/auth/user/grant", { user, role }],
    done: `Granted the ${role} role to ${user}.`,
  });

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
  field(
    "Password",
    "input",
    bindInput(form, "password", {
      type: "password",
      required: true,
      autocomplete: "new-password",
      autofocus,
    }),
  );

/** @param {string} name */
const changePassword = (name) =>
  confirm({
    title: `Change password for ${name}`,
    fields: (form) => passwordField(form, true),
    action: "Change password",
    run: ({ password }) =>
      callApi("POST", "v3/auth/user/changepw", { body: { name, password } }),
    done: "Password changed.",
  });

/**
 * Opens the dialog for adding a user.
 *
 * @param {string[]} roles
 */
const add = (roles) =>
  confirm({
    title: "Add user",
    fields: (form) => [
      field(
        "Username",
        "input",
        bindInput(form, "name", {
          autofocus: true,
          required: true,
          autocomplete: "off",
        }),
      ),
      passwordField(form),
      field(
        "Role",
        "select",
        bindInput(form, "role"),
        h("option", { value: "" }, "No role"),
        roles.map((role) => h("option", { value: role }, role)),
      ),
    ],
    action: "Add user",
    run: async ({ name, password, role }) => {
      await callApi("POST", "v3/auth/user/add", { body: { name, password } });
      if (role)
        await callApi("POST", "v3/auth/user/grant", {
          body: { user: name, role },
        });
    },
    done: "User added.",
  });
