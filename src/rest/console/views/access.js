// Access: the current user, all users, and their permissions.
import {
  ask,
  bind,
  code,
  confirm,
  live,
  now,
  page,
  signOut,
  who,
} from "../app.js";
import {
  button,
  field,
  h,
  listing,
  matches,
  named,
  panel,
  quiet,
  risky,
  span,
  tag,
} from "../parts.js";

export const title = "Access";

const columns = [
  named(
    "User",
    1,
    ({ name }) => [name, " ", name === who.user && tag("you", "good")],
    (row) => row.roles.join(", "),
  ),
  {
    head: "Roles",
    width: 1,
    from: 640,
    cell: (row) => row.roles.map((role) => tag(role)),
  },
  {
    head: "Can",
    width: 2,
    from: 860,
    cell: (row) => quiet(row.roles.map(may).join("; ")),
  },
];

// The JSON gateway of the etcd API encodes keys in base64.
const text = (key) =>
  new TextDecoder().decode(
    Uint8Array.from(atob(key ?? ""), (part) => part.charCodeAt()),
  );
const kinds = { READ: "read", WRITE: "write", READWRITE: "read and write" };
const read = (what, body = {}) =>
  live(`POST v3/auth/${what} ${JSON.stringify(body)}`, 15000);

function may(role) {
  if (role === "root") return "do everything";
  const { perm = [] } = read("role/get", { role }).value ?? {};
  return perm
    .map(
      ({ permType = "READ", key, range_end: end }) =>
        `${kinds[permType]} ${text(key)}${end ? "…" : ""}`,
    )
    .join("; ");
}

export function show() {
  const me = live("v1/me", 10000).value,
    source = read("user/list"),
    { users = [] } = source.value ?? {},
    { roles = [] } = read("role/list").value ?? {};
  const rows = users
    .map((name) => ({
      name,
      roles: read("user/get", { name }).value?.roles ?? [],
    }))
    .filter((row) => matches(row.name, ...row.roles));
  const chosen = rows.find(({ name }) => name === page.parts[0]);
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
      above: me && standing(me),
    }),
    chosen && one(chosen, roles),
  ];
}

function standing({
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
      code(
        "quorate user add root\nquorate user grant-role root root\nquorate auth enable",
      ),
    );
  }
  const until = end
    ? `for ${span(new Date(end) - now())}`
    : "until this tab is closed";
  return h(
    "div.note",
    h(
      "p",
      "Signed in as ",
      h("b", user ?? subject),
      ` (${(roles ?? scopes).join(", ")}) ${until}.`,
    ),
    who.token && button("Sign out", signOut),
  );
}

// ---- One user

function one({ name, roles: own }, roles) {
  // The box changes after the server has confirmed it.
  const turn = (event, role) => {
    event.preventDefault();
    (own.includes(role) ? revoke : grant)(name, role);
  };
  const box = (role) => ({
    type: "checkbox",
    checked: own.includes(role),
    onclick: (event) => turn(event, role),
  });
  return panel(
    h("h2", name),
    h("p", own.length ? "Has these roles:" : "Has no roles, and so no access."),
    h(
      "ul.roles",
      roles.map((role) =>
        h(
          "li",
          { key: role },
          h(
            "label",
            h("input", box(role)),
            h("span", h("b", role), quiet(may(role))),
          ),
        ),
      ),
    ),
    h(
      "div.actions",
      button("Change password…", () => password(name)),
      button("Delete…", () => remove(name), risky),
    ),
  );
}

const revoke = (name, role) =>
  confirm({
    title: `Remove ${role} from ${name}?`,
    text: "This takes effect with the next request, and ends open streams.",
    action: "Remove",
    danger: true,
    request: () => ["POST", "v3/auth/user/revoke", { name, role }],
    done: `Removed ${role} from ${name}.`,
  });
const grant = (user, role) =>
  confirm({
    title: `Give ${role} to ${user}?`,
    text: may(role)
      ? `${user} can then ${may(role)}.`
      : "The role grants nothing yet.",
    action: "Give",
    request: () => ["POST", "v3/auth/user/grant", { user, role }],
    done: `Gave ${role} to ${user}.`,
  });
const remove = (name) =>
  confirm({
    title: `Delete ${name}?`,
    text: "Locks it holds stay held until their sessions end.",
    action: "Delete",
    danger: true,
    request: () => ["POST", "v3/auth/user/delete", { name }],
    done: `Deleted ${name}.`,
  });

// Shows no command with a password, because it would remain in the history of
// the shell.
const secret = (form, autofocus) =>
  field(
    "Password",
    "input",
    bind(form, "password", {
      type: "password",
      required: true,
      autocomplete: "new-password",
      autofocus,
    }),
  );
const password = (name) =>
  confirm({
    title: `Change the password of ${name}`,
    more: (form) => secret(form, true),
    action: "Change",
    run: ({ password }) =>
      ask("POST", "v3/auth/user/changepw", { body: { name, password } }),
    done: "Changed the password.",
  });
const add = (roles) =>
  confirm({
    title: "Add a user",
    more: (form) => [
      field(
        "Name",
        "input",
        bind(form, "name", {
          autofocus: true,
          required: true,
          autocomplete: "off",
        }),
      ),
      secret(form),
      field(
        "Role",
        "select",
        bind(form, "role"),
        h("option", { value: "" }, "none yet"),
        roles.map((role) => h("option", { value: role }, role)),
      ),
    ],
    action: "Add",
    run: async ({ name, password, role }) => {
      await ask("POST", "v3/auth/user/add", { body: { name, password } });
      if (role)
        await ask("POST", "v3/auth/user/grant", { body: { user: name, role } });
    },
    done: "Added the user.",
  });
