// Access: the current user, all users with their permissions, tokens and quotas.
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
    head: "Can",
    width: 2,
    minTableWidth: 860,
    cell: (row) => quiet(row.roles.map(permissions).join("; ")),
  },
];

/**
 * The JSON gateway of the etcd API encodes keys in base64.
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
 * @param {string} operation
 * @param {object} body
 */
const polledAuth = (operation, body = {}) =>
  polled(`POST v3/auth/${operation} ${JSON.stringify(body)}`, 15000);

/** @param {string} role */
function permissions(role) {
  if (role === "root") return "do everything";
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
      filter: "Name or role",
      empty: "No users yet.",
      tools:
        me?.authentication &&
        source.value &&
        button("Add a user…", () => add(roles)),
      above,
    }),
    selected && details(selected, roles),
  ];
}

/** @param {string} [current] */
const tabs = (current) =>
  h(
    "nav.tabs",
    { "aria-label": "Parts" },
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
    "The cluster did not confirm the sign-out. Your token may stay valid until it expires.",
    { isBad: true },
  );

/** @param {Api["Me"]} me */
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
        h("b", "Anyone who can reach this port can do anything. "),
        "Turn on authentication for the whole cluster:",
      ),
      codeBlock(
        "quorate user add root\nquorate user grant-role root root\nquorate auth check && quorate auth enable",
      ),
    );
  }
  const until = end
    ? `for ${formatMs(Date.parse(end) - now())}`
    : "until this tab is closed";
  return h(
    "div.note",
    h(
      "p",
      "Signed in as ",
      h("b", user ?? subject),
      ` (${(roles ?? scopes).join(", ")}) ${until}.`,
    ),
    auth.token && button("Sign out", confirmSignOut),
  );
}

// The next user of this tab must not get the edits, which can contain secrets.
function confirmSignOut() {
  const run = async () => {
    discardEverything();
    signOut().catch(warnOfToken);
  };
  if (!hasEdits()) return run();
  confirm({
    title: "Sign out and lose your edits?",
    text: "This page has edits that are not saved or published yet.",
    action: "Discard and sign out",
    danger: true,
    run,
  });
}

// ---- One user

/**
 * @param {User} user
 * @param {string[]} roles
 */
function details({ name, roles: granted }, roles) {
  /**
   * The box changes after the server has confirmed it.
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
      granted.length ? "Has these roles:" : "Has no roles, and so no access.",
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
      button("Delete…", () => remove(name), risky),
    ),
  );
}

/**
 * @param {string} name
 * @param {string} role
 */
const revoke = (name, role) =>
  confirm({
    title: `Remove ${role} from ${name}?`,
    text: "This takes effect with the next request, and ends open streams.",
    action: "Remove",
    danger: true,
    request: () => ["POST", "v3/auth/user/revoke", { name, role }],
    done: `Removed ${role} from ${name}.`,
  });

/**
 * @param {string} user
 * @param {string} role
 */
const grant = (user, role) =>
  confirm({
    title: `Give ${role} to ${user}?`,
    text: permissions(role)
      ? `${user} can then ${permissions(role)}.`
      : "The role grants nothing yet.",
    action: "Give",
    request: () => ["POST", "v3/auth/user/grant", { user, role }],
    done: `Gave ${role} to ${user}.`,
  });

/** @param {string} name */
const remove = (name) =>
  confirm({
    title: `Delete ${name}?`,
    text: "Locks it holds stay held until their sessions end.",
    action: "Delete",
    danger: true,
    request: () => ["POST", "v3/auth/user/delete", { name }],
    done: `Deleted ${name}.`,
  });

/**
 * Dialogs with this field use `run`, and so show no command, because a pasted
 * password would remain in the history of the shell.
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
    title: `Change the password of ${name}`,
    fields: (form) => passwordField(form, true),
    action: "Change",
    run: ({ password }) =>
      callApi("POST", "v3/auth/user/changepw", { body: { name, password } }),
    done: "Changed the password.",
  });

/** @param {string[]} roles */
const add = (roles) =>
  confirm({
    title: "Add a user",
    fields: (form) => [
      field(
        "Name",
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
        h("option", { value: "" }, "none yet"),
        roles.map((role) => h("option", { value: role }, role)),
      ),
    ],
    action: "Add",
    run: async ({ name, password, role }) => {
      await callApi("POST", "v3/auth/user/add", { body: { name, password } });
      if (role)
        await callApi("POST", "v3/auth/user/grant", {
          body: { user: name, role },
        });
    },
    done: "Added the user.",
  });
