// The API reference, from the description that the member serves. The forms
// have only the required values. Names in answers, such as a session, fill the
// form of the next call.
import {
  Problem,
  ask,
  bind,
  code,
  command,
  draw,
  enc,
  events,
  memo,
  once,
  page,
  root,
} from "../app.js";
import {
  button,
  facts,
  field,
  found,
  h,
  listing,
  panel,
  pretty,
  quiet,
} from "../parts.js";

export const title = "API";

const columns = [
  {
    head: "Operation",
    width: 1.4,
    cell: (row) => row.summary,
    small: (row) => h("code", row.method, " ", row.path),
  },
  {
    head: "Call",
    width: 1,
    from: 760,
    cell: (row) => h("code", h("b", row.method), " ", row.path),
  },
];

const plain = (text) => text?.replaceAll("`", "");

// Operations outside namespaces have their own server.
const operations = ({ paths = {} }) =>
  Object.entries(paths).flatMap(([path, { servers, ...found }]) =>
    Object.entries(found).map(([method, operation]) => ({
      ...operation,
      summary: plain(operation.summary),
      name: operation.operationId,
      path,
      method: method.toUpperCase(),
      server: servers?.[0].url,
    })),
  );

export function show() {
  const source = once("openapi.json"),
    all = memo("operations", [source.value], () =>
      operations(source.value ?? {}),
    );
  const chosen = all.find(({ name }) => name === page.parts[0]);
  return [
    listing({
      title,
      source,
      columns,
      rows: found(title, all, (row) => [
        row.summary,
        row.path,
        row.method,
        row.tags[0],
      ]),
      filter: "What do you want to do?",
      tools: h(
        "a",
        { href: `${root}openapi.json`, target: "_blank" },
        "OpenAPI",
      ),
    }),
    chosen && one(chosen, source.value.components.schemas),
  ];
}

// ---- One operation

// Inputs and answers by operation; names from earlier answers; the call in
// progress.
const forms = new Map(),
  seen = {};
let running;

// The fields of a schema, those of included schemas too, with their
// descriptions.
function fields({ $ref: name, allOf: parts = [], properties = {} }, schemas) {
  const own = Object.entries(properties).map(([name, about]) => [
    name,
    plain((about.oneOf?.[0] ?? about).description),
  ]);
  const others = [...parts, ...(name ? [schemas[name.split("/").at(-1)]] : [])];
  return Object.assign(
    Object.fromEntries(own),
    ...others.map((part) => fields(part, schemas)),
  );
}

function one(operation, schemas) {
  const {
    name,
    method,
    path,
    parameters = [],
    requestBody,
    responses,
    description,
    summary,
    server,
  } = operation;
  const [[type, content] = []] = Object.entries(requestBody?.content ?? {}),
    example = content?.example ?? {};
  if (!forms.has(name))
    forms.set(name, {
      body: type && (typeof example === "string" ? example : pretty(example)),
    });
  const form = forms.get(name);
  // Fills `{name}` of a lock with the last lock that an answer named.
  const thing = (parameter) =>
    parameter.in === "path"
      ? path
          .slice(0, path.indexOf(`{${parameter.name}}`))
          .split("/")
          .at(-2) + parameter.name
      : parameter.name;
  const value = (parameter) =>
    form[parameter.name] ??
    ((parameter.required &&
      (seen[thing(parameter)] ?? seen[parameter.name] ?? parameter.example)) ||
      "");
  const given = (place) =>
    parameters
      .filter((parameter) => parameter.in === place && value(parameter))
      .map((parameter) => [parameter.name, String(value(parameter))]);
  const query = new URLSearchParams(given("query")).toString();
  const whole = given("path").reduce(
    (path, [name, value]) => path.replace(`{${name}}`, enc(value)),
    path,
  );
  const address =
    `${server ?? `/v1/ns/${enc(page.ns)}`}${whole}`.replace(/^\/+/, "") +
    (query && `?${query}`);
  const headers = {
      ...(type && { "content-type": type }),
      ...Object.fromEntries(given("header")),
    },
    body = type && form.body;
  const run = async (event) => {
    event.preventDefault();
    const { signal } = (running = new AbortController());
    form.answer = [];
    draw();
    try {
      if (!JSON.stringify(responses).includes("text/event-stream")) {
        const answer = await ask(method, address, { body, headers, signal });
        for (const parameter of parameters)
          if (parameter.in === "path")
            seen[thing(parameter)] = value(parameter);
        const { session, claim, message, id = session } = Object(answer);
        Object.assign(
          seen,
          session && { session },
          claim && { claim },
          message && { message },
          id && { sessionsid: id },
        );
        form.answer = [
          answer === ""
            ? "Done"
            : typeof answer === "string"
              ? answer
              : pretty(answer),
        ];
      } else
        for await (const { event, data } of events(address, signal)) {
          form.answer.push(`${event} ${pretty(data)}`);
          draw();
        }
    } catch (error) {
      if (!signal.aborted)
        form.answer = [
          error instanceof Problem
            ? `${error.status} ${error.message}`
            : error.message,
        ];
    }
    running = undefined;
    draw();
  };
  const input = (parameter) =>
    field(
      [parameter.name, quiet(" ", plain(parameter.description))],
      "input",
      bind(form, parameter.name, {
        value: value(parameter),
        required: parameter.required,
      }),
    );
  const needed = parameters.filter(({ required }) => required),
    others = parameters.filter(({ required }) => !required);
  const inside = fields(content?.schema ?? {}, schemas);
  return panel(
    h("h2", h("code", `${method} `, path)),
    h("p", summary),
    quiet(plain(description)),
    h(
      "form.try",
      { onsubmit: run },
      needed.map(input),
      type && field("Body", "textarea", bind(form, "body", { rows: 5 })),
      others.length > 0 &&
        h(
          "details",
          h("summary", `${others.length} optional`),
          others.map(input),
        ),
      code(command(method, address, body, headers)),
      h(
        "div.actions",
        h(
          "button.primary",
          { disabled: !!running },
          running ? "Working…" : server ? "Run" : `Run in ${page.ns}`,
        ),
        running && button("Stop", () => running.abort()),
      ),
      form.answer?.length > 0 && h("output", h("pre", form.answer.join("\n"))),
    ),
    Object.keys(inside).length > 0 && [
      h("h3", "Fields of the body"),
      h("div.fields", facts(inside)),
    ],
    h("h3", "Answers"),
    facts(
      Object.fromEntries(
        Object.entries(responses).map(([status, { description }]) => [
          status,
          plain(description),
        ]),
      ),
    ),
  );
}
