// The tab of Access for service tokens: lists, creates and revokes them.
import {
  bindInput,
  callApi,
  closeDialog,
  codeBlock,
  confirm,
  openDialog,
  page,
  polled,
} from "../app.js";
import {
  button,
  definitions,
  field,
  h,
  listing,
  matchesFilter,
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

/** @param {Token} token */
const coverageOf = (token) =>
  token.keys?.length
    ? `${token.namespace ? `${token.namespace} and` : "only"} keys: ${token.keys.join(", ")}`
    : namespaceOf(token);

/** @param {Token} token */
function expiryOf({ expired, needs_rotation: isSoon, expires_at: end }) {
  if (expired) return tag("expired", "bad");
  const day = end?.slice(0, 10) ?? "never";
  return isSoon ? tag(`soon: ${day}`, "warn") : day;
}

/** @type {Column<Token>[]} */
const columns = [
  nameColumn("Service", 1, (row) => row.name, coverageOf),
  { head: "Covers", width: 2, minTableWidth: 640, cell: coverageOf },
  { head: "Id", width: 1, minTableWidth: 860, cell: (row) => quiet(row.id) },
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
  const source = polled("v1/tokens", 15000);
  /** @type {Token[]} */
  const tokens = source.value?.items ?? [];
  const selected = tokens.find(({ id }) => id === page.parts[0]);
  return [
    listing({
      title,
      id: "Service tokens",
      source,
      rows: tokens.filter((row) =>
        matchesFilter(row.name, row.id, coverageOf(row)),
      ),
      columns,
      filter: "Name, ID, namespace, or key",
      empty: "No service tokens yet.",
      tools: source.value && button("Create a token…", create),
      above,
    }),
    selected && details(selected),
  ];
}

/** @param {Token} token */
const details = (token) =>
  panel(
    h("h2", token.name),
    definitions({
      Id: h("code", token.id),
      Namespace: namespaceOf(token),
      Prefix: token.prefix,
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
  );

/** @param {Token} token */
const revoke = ({ id, name }) =>
  confirm({
    title: `Revoke this token of ${name}?`,
    text: "Its requests fail and its streams end. Its locks stay held until their sessions end.",
    action: "Revoke",
    danger: true,
    request: () => ["DELETE", `v1/tokens/${id}`],
    done: "Revoked the token.",
  });

/**
 * The namespace defaults to the current one only while there are no raw keys.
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
  confirm({
    title: "Create a service token",
    text: "By default, a token can use all recipes in its namespace, and read configurations without their secrets. For a running service, choose the namespace that it already uses, because another one has other locks.",
    form: { scopes: "default", expires_in: "90d" },
    fields: (form) => [
      field(
        "Service",
        "input",
        bindInput(form, "name", {
          required: true,
          autofocus: true,
          autocomplete: "off",
        }),
      ),
      field(
        "Raw keys (optional, one prefix per line, such as services/)",
        "textarea",
        bindInput(form, "keys", { rows: 2, spellcheck: "false" }),
      ),
      field(
        "Namespace",
        "input",
        bindInput(form, "namespace", {
          value: grantOf(form).namespace ?? "",
          required: !grantOf(form).keys,
          placeholder: grantOf(form).keys && "None (keys only)",
        }),
      ),
      field(
        "Prefix of names (optional, such as shop/staging/)",
        "input",
        bindInput(form, "prefix"),
      ),
      field("Scopes", "input", bindInput(form, "scopes", { required: true })),
      field(
        "Expires in (such as 12h, 30d or never)",
        "input",
        bindInput(form, "expires_in", { required: true }),
      ),
    ],
    action: "Create",
    run: async (form) => {
      const body = {
        ...form,
        ...grantOf(form),
        prefix: form.prefix || undefined,
        scopes: form.scopes.match(/[^\s,]+/g) ?? [],
      };
      showOnce(await callApi("POST", "v1/tokens", { body }));
    },
  });

/** @param {Token} created */
const showOnce = ({ name, token }) =>
  openDialog(() =>
    h(
      "div.question",
      h("h2", `The token of ${name}`),
      h(
        "p",
        "Store it now: you cannot read it again. The SDKs take it from QUORATE_TOKEN.",
      ),
      codeBlock(token, "token"),
      h("footer", button("Done", closeDialog, { class: "primary" })),
    ),
  );
