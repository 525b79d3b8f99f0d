// Renders the Service tokens tab of the Access view, where users can list, create, and revoke
// tokens.
import {
  bindCheckbox,
  bindInput,
  closeDialog,
  codeBlock,
  confirm,
  inputField,
  mutate,
  need,
  openDialog,
  page,
  polled,
} from "../app.js";
import {
  button,
  choice,
  definitions,
  field,
  h,
  listing,
  nameColumn,
  panel,
  quiet,
  risky,
  tag,
} from "../components.js";

/** @typedef {Api["ServiceToken"]} Token */

/** @param {Token} token */
const namespaceOf = (token) =>
  token.namespace ?? (token.keys ? "none (keys only)" : "all namespaces");

/**
 * Describes the namespace and keys that a token applies to.
 *
 * @param {Token} token
 */
const coverageOf = (token) =>
  token.keys?.length
    ? `${token.namespace ? `${token.namespace} and` : "only"} keys: ${token.keys.join(", ")}`
    : namespaceOf(token);

/** @param {Token} token */
function expiryOf({ expired, needs_rotation: isSoon, expires_at: end }) {
  if (expired) return tag("expired", "bad");
  const day = end?.slice(0, 10) ?? "never";
  return isSoon ? tag(`${day} (soon)`, "warn") : day;
}

/** @type {Column<Token>[]} */
const columns = [
  nameColumn("Service", 1, (row) => row.name, coverageOf),
  { head: "Applies to", width: 2, minTableWidth: 640, cell: coverageOf },
  { head: "ID", width: 1, minTableWidth: 860, cell: (row) => quiet(row.id) },
  {
    head: "Expires",
    width: 1,
    sort: (row) => row.expires_at ?? "never",
    cell: expiryOf,
  },
];

/**
 * @param {string} title
 * @param {Child} above
 */
export function showTokens(title, above) {
  /** @type {ListSource<Token>} */
  const source = polled("v1/tokens", { intervalMs: 15000 });
  const [selected] = page.parts;
  const token = source.items.find(({ id }) => id === selected);
  return [
    listing({
      title,
      id: "Service tokens",
      source,
      words: (row) => [row.name, row.id, coverageOf(row)],
      columns,
      filter: "Filter tokens",
      empty: "No service tokens yet.",
      tools: source.value && button("Create token…", create),
      above,
    }),
    selected !== undefined &&
      panel(h("h2", token?.name ?? selected), () =>
        need(source) && token
          ? details(token)
          : h("p", "This token was revoked or never existed."),
      ),
  ];
}

/** @param {Token} token */
const details = (token) => [
  definitions({
    ID: h("code", token.id),
    Namespace: namespaceOf(token),
    "Name prefix": token.prefix,
    "Key prefixes": token.keys?.map((key) => h("div", h("code", key))),
    Scopes: token.scopes.join(", "),
    Created: token.created_at,
    "Created by": token.created_by,
    [token.expired ? "Expired" : "Expires"]: token.expires_at ?? "never",
  }),
  h(
    "div.actions",
    button("Revoke…", () => revoke(token), risky),
  ),
];

/** @param {Token} token */
const revoke = ({ id, name }) =>
  confirm({
    title: `Revoke this token for ${name}?`,
    text: "Requests that use this token will fail, and its open streams will be closed. Any locks it holds won’t be released until their sessions expire or are closed.",
    action: "Revoke token",
    danger: true,
    request: () => ["DELETE", `v1/tokens/${id}`],
    done: "Token revoked.",
  });

/**
 * Returns the keys and namespace to grant to a new token. The namespace only defaults to the
 * current one if no raw keys were given.
 *
 * @param {Form} form
 */
function grantOf(form) {
  /** @type {string[] | undefined} */
  const keys = form.keys?.match(/\S(.*\S)?/g) ?? undefined;
  return {
    keys,
    namespace: (form.namespace ?? (!keys && page.ns)) || undefined,
  };
}

const create = () =>
  confirm(
    {
      title: "Create service token",
      text: "By default, a token can use locks, elections, and all other recipes in its namespace, and can read configurations but not their secrets. If the service is already running, choose the namespace it uses now, since locks aren’t shared between namespaces.",
      fields: (form) => [
        inputField("Service name", form, "name", {
          required: true,
          autofocus: true,
          autocomplete: "off",
        }),
        field(
          [
            "Raw key prefixes ",
            quiet("(optional, one per line, such as services/)"),
          ],
          "textarea",
          bindInput(form, "keys", { rows: 2, spellcheck: "false" }),
        ),
        inputField("Namespace", form, "namespace", {
          value: grantOf(form).namespace ?? "",
          required: !grantOf(form).keys,
          placeholder: grantOf(form).keys && "None (keys only)",
        }),
        inputField(
          ["Name prefix ", quiet("(optional, such as shop/staging/)")],
          form,
          "prefix",
        ),
        inputField("Scopes", form, "scopes", { required: true }),
        inputField(
          ["Expires in ", quiet("(such as 12h, 30d, or never)")],
          form,
          "expires_in",
          { required: true },
        ),
        "widen" in form &&
          choice(
            "Give this token more access than the one it replaces",
            bindCheckbox(form, "widen"),
          ),
      ],
      action: "Create token",
      run: async (form) => {
        const body = {
          ...form,
          ...grantOf(form),
          prefix: form.prefix || undefined,
          scopes: form.scopes.match(/[^\s,]+/g) ?? [],
        };
        try {
          showOnce(await mutate(["POST", "v1/tokens", body]));
        } catch (error) {
          // We only offer the checkbox once the member has said what would change.
          if (/** @type {Problem} */ (error).code === "token-widens")
            form.widen = false;
          throw error;
        }
      },
    },
    { scopes: "default", expires_in: "90d" },
  );

/**
 * Shows a newly created token. This is the user's only chance to copy it.
 *
 * @param {Token} created
 */
const showOnce = ({ name, token }) =>
  openDialog({
    holdsWork: true,
    show: () =>
      h(
        "div.question",
        h("h2", `Token created for ${name}`),
        h(
          "p",
          "Copy this token now, because you won’t be able to see it again. The SDKs read it from the QUORATE_TOKEN environment variable.",
        ),
        codeBlock(token, "token"),
        h("footer", button("Done", closeDialog, { class: "primary" })),
      ),
  });
