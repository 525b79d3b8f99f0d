// Compares the member at QUORATE with flagd's JavaScript evaluator, using generated rules and
// contexts. Set QUORATE_FLAGS_SEED to generate different cases.
//
// flagd-core has both a compiler and an interpreter. We only count a case if the two agree and
// neither one hits an error in the rule. The generator avoids the known differences between Quorate
// and flagd, and docs/reference/flagd.md lists the main ones.
//
// The last test enables authentication in order to test the OpenFeature web provider.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { createRequire } from "node:module";
import { test } from "node:test";

// Node packages are installed outside the checkout, in NODE_PACKAGES.
const require = createRequire(`${process.env.NODE_PACKAGES}/`);
const { FeatureFlag } = require("@openfeature/flagd-core");
const { OFREPWebProvider } = require("@openfeature/ofrep-web-provider");
const { OpenFeature, ProviderEvents } = require("@openfeature/web-sdk");

const SEED = process.env.QUORATE_FLAGS_SEED ?? "1";
const RULES = 3000;
const RULES_PER_RELEASE = 250;
const CONTEXTS_PER_RULE = 8;

// Many of these strings are equal when they're parsed as floats.
const NUMERIC = ["1", "1.0", "01", "1e0", " 1", "1.1", "1.10", "10", "9", ""];
const IDS = ["1234567890123456789", "1234567890123456700"];
const WORDS = ["ada", "Ada", "ada@example.com", "example.com", "a", "é", "DE"];
const NUMBERS = [0, 1, 2, 3, -1, -7, 10, 100, 0.5, 1.1, 1e-7, 1e21];
const VERSIONS = ["1.2.3", "v1.2", "1", "1.10.0", "2.0.0-rc.1", "2.0.0+7", 1.2];
const PATHS = ["name", "age", "user.plan", "groups.1", "absent", "absent.a"];
const ORDERS = ["<", "<=", ">", ">="];

let draws = 0;

function below(bound) {
  const hash = createHash("sha256").update(`${SEED} ${draws++}`).digest();
  return hash.readUInt32BE() % bound;
}

const pick = (choices) => choices[below(choices.length)];
const oneOf = (...generators) => pick(generators)();
const several = (least, most, generate) =>
  Array.from({ length: least + below(most - least + 1) }, () => generate());
const word = () => pick(pick([NUMERIC, IDS, WORDS]));
const attribute = (...paths) => ({ var: pick(paths) });

function context() {
  return {
    targetingKey: word(),
    name: word(),
    age: pick(NUMBERS),
    beta: pick([true, false]),
    version: pick([...VERSIONS, "1.2.3.4", "1.2-rc", "01.2.3", "new", null]),
    user: pick([{ plan: word() }, {}, undefined]),
    groups: several(0, 3, word),
    scores: several(0, 3, () => pick(NUMBERS)),
    cohort: `user-${below(1e6)}`,
  };
}

function string(depth) {
  if (depth <= 0) {
    return oneOf(
      word,
      () => attribute("name", "targetingKey", "$flagd.flagKey"),
      () => ({ var: [pick(["user.plan", "groups.0"]), word()] }),
    );
  }
  const inner = () => string(below(depth));
  return oneOf(
    () => ({ cat: several(2, 3, () => scalar(below(depth))) }),
    () => ({ substr: [inner(), ...several(1, 2, () => below(9) - 4)] }),
    () => ({ if: [condition(depth - 1), inner(), inner()] }),
    () => ({ [pick(["and", "or"])]: several(1, 3, inner) }),
  );
}

function number(depth) {
  if (depth <= 0) return pick([pick(NUMBERS), { var: "age" }]);
  const inner = () => number(below(depth));
  const coerced = () =>
    oneOf(inner, inner, () => pick([...NUMERIC, true, null]));
  const step = [{ var: "accumulator" }, { var: "current" }];
  return oneOf(
    () => ({ [pick(["+", "-", "*"])]: several(1, 3, coerced) }),
    () => ({ [pick(["/", "%"])]: [coerced(), pick([2, -3, 0.5, "10"])] }),
    () => ({ [pick(["min", "max"])]: several(1, 3, inner) }),
    () => ({ [pick(["+", "max"])]: { merge: [{ var: "scores" }, inner()] } }),
    () => ({
      reduce: [{ var: "scores" }, { [pick(["+", "-"])]: step }, inner()],
    }),
  );
}

function scalar(depth) {
  return oneOf(
    () => string(depth),
    () => number(depth),
    () => pick([true, false, { var: "beta" }]),
  );
}

function array(depth) {
  if (depth <= 0) {
    return oneOf(
      () => attribute("groups", "scores"),
      () => several(0, 3, () => scalar(0)),
    );
  }
  const inner = () => array(below(depth));
  const paths = () => several(1, 3, () => pick(PATHS));
  return oneOf(
    () => ({ merge: [inner(), scalar(0), inner()] }),
    () => ({ map: [inner(), { cat: [{ var: "" }, word()] }] }),
    () => ({ filter: [inner(), elementCondition()] }),
    () => ({ missing: pick([paths(), { merge: [paths(), paths()] }]) }),
    () => ({ missing_some: [below(3), paths()] }),
  );
}

function elementCondition() {
  const operator = pick(["==", "!==", ...ORDERS]);
  return { [operator]: [{ var: "" }, pick(pick([NUMERIC, IDS]))] };
}

function condition(depth) {
  const inner = (generate) => generate(below(depth + 1));
  const nullable = () =>
    oneOf(
      () => inner(scalar),
      () => attribute(...PATHS),
    );
  const comparison = pick(["==", "!=", ...ORDERS]);
  const versionComparison = pick(["=", "!=", "^", "~", ...ORDERS]);
  if (depth > 0 && below(5) === 0) {
    return { [pick(["and", "or"])]: several(1, 3, () => condition(depth - 1)) };
  }
  return oneOf(
    () => ({ [comparison]: [inner(string), inner(string)] }),
    () => ({ [comparison]: [inner(number), inner(scalar)] }),
    () => ({ "==": [attribute("name", "user.plan"), pick([word(), null])] }),
    () => ({ [pick(["===", "!=="])]: [nullable(), nullable()] }),
    () => ({ [pick(ORDERS)]: [attribute("age", "absent"), inner(number)] }),
    () => ({ [pick(ORDERS)]: several(3, 3, () => inner(number)) }),
    () => ({ [pick(["!", "!!"])]: [pick([nullable(), { var: "user" }])] }),
    () => ({ "!!": [{ if: [inner(array), true, false] }] }),
    () => ({ in: several(2, 2, () => pick(["", "a", { var: "name" }])) }),
    () => ({ in: [inner(scalar), inner(pick([array, string]))] }),
    () => ({
      [pick(["all", "some", "none"])]: [inner(array), elementCondition()],
    }),
    () => ({
      [pick(["starts_with", "ends_with"])]: [
        attribute(...PATHS),
        inner(string),
      ],
    }),
    () => ({
      sem_ver: [{ var: "version" }, versionComparison, pick(VERSIONS)],
    }),
  );
}

function rule() {
  const variant = () => pick(["on", "off", null]);
  const weight = () => pick([0, 1, 50, -5, { var: "age" }, { "*": [2, 10] }]);
  const bucket = () => [variant(), ...several(0, 1, weight)];
  const branch = () => [condition(1), variant()];
  return oneOf(
    () => condition(0),
    () => condition(1),
    () => condition(2),
    () => pick([string, number, array])(2),
    () => ({ if: [...branch(), ...branch(), ...several(0, 1, variant)] }),
    () => ({ fractional: [{ var: "cohort" }, ...several(1, 4, bucket)] }),
  );
}

// flagd hashes the CBOR encoding of the key, but flagd-core still hashes the raw key. A short
// string is encoded in CBOR as one length byte followed by the string itself.
function withCborCohort(context) {
  const head = String.fromCharCode(0x60 + context.cohort.length);
  return { ...context, cohort: head + context.cohort };
}

function evaluators(key, flag) {
  const logger = { debug() {}, info() {}, warn() {}, error() {} };
  return [false, true].map(
    (disableDynamicCodeGeneration) =>
      new FeatureFlag(key, flag, logger, { disableDynamicCodeGeneration }),
  );
}

// Generates a flag that has a variant for every value its rule computes. This lets the test see the
// exact strings and numbers, rather than just which branch was taken.
function generateFlag(key, contexts) {
  const names = ["on", "off", ...NUMERIC, ...IDS, ...WORDS];
  const flag = {
    state: "ENABLED",
    variants: Object.fromEntries(names.map((name) => [name, name])),
    defaultVariant: pick(["off", null]),
    targeting: rule(),
  };
  const [compiler] = evaluators(key, flag);
  for (const context of contexts) {
    const { errorMessage } = compiler.evaluate(withCborCohort(context));
    const name = errorMessage?.match(/^Variant '(.*)' not found/)?.[1];
    if (name !== undefined) flag.variants[name] = name;
  }
  return flag;
}

const SET = "/v1/configs/flags/test";

async function post(path, body, headers) {
  const response = await fetch(`${process.env.QUORATE}${path}`, {
    method: "POST",
    headers: { "content-type": "application/json", ...headers },
    body: JSON.stringify(body),
  });
  const document = await response.json();
  assert.ok(response.ok, JSON.stringify(document));
  return document;
}

const outcome = ({ value, variant, reason, errorCode }) =>
  JSON.stringify({ value, variant, reason, errorCode });

// Publishes a fresh set of rules, evaluates them, and returns the cases that count toward the
// comparison.
async function evaluateRelease() {
  const contexts = Array.from({ length: CONTEXTS_PER_RULE }, context);
  const changes = {};
  const references = {};
  for (let index = 0; index < RULES_PER_RELEASE; index++) {
    const key = `flag-${index}`;
    changes[key] = generateFlag(key, contexts);
    references[key] = evaluators(key, changes[key]);
  }
  await post(`${SET}/releases`, { changes });

  const cases = [];
  for (const context of contexts) {
    const { flags } = await post(`${SET}/ofrep/v1/evaluate/flags`, { context });
    assert.equal(flags.length, RULES_PER_RELEASE);
    for (const flag of flags) {
      const [compiled, interpreted] = references[flag.key].map((reference) =>
        reference.evaluate(withCborCohort(context)),
      );
      const expected = outcome(compiled);
      if (compiled.errorCode || expected !== outcome(interpreted)) continue;
      const { targeting } = changes[flag.key];
      cases.push({ targeting, context, expected, actual: outcome(flag) });
    }
  }
  return cases;
}

test(`flags agree with flagd-core, seed ${SEED}`, async (t) => {
  const cases = [];
  for (let rules = 0; rules < RULES; rules += RULES_PER_RELEASE) {
    cases.push(...(await evaluateRelease()));
  }
  const generated = RULES * CONTEXTS_PER_RULE;
  t.diagnostic(`compared ${cases.length} of ${generated} cases`);
  assert.ok(cases.length > 0.9 * generated, "too few cases count");

  const differences = cases
    .filter(({ expected, actual }) => expected !== actual)
    .map((difference) => JSON.stringify(difference))
    .sort((a, b) => a.length - b.length);
  const shortest = differences.slice(0, 10).join("\n");
  assert.equal(differences.length, 0, `the shortest differences:\n${shortest}`);
});

// Enables authentication and returns the headers for making requests as root.
async function enableAuthentication() {
  const root = { name: "root", password: "secret" };
  await post("/v3/auth/user/add", root);
  await post("/v3/auth/role/add", { name: "root" });
  await post("/v3/auth/user/grant", { user: "root", role: "root" });
  await post("/v3/auth/enable", {});
  const { token } = await post("/v3/auth/authenticate", root);
  return { authorization: `Bearer ${token}` };
}

test(
  "web provider receives flag updates with authentication enabled",
  { timeout: 60_000 },
  async (t) => {
    const root = await enableAuthentication();
    const set = "/v1/configs/flags/web";
    const publish = (dark) =>
      post(`${set}/releases`, { changes: { dark } }, root);
    await publish(false);
    const page = {
      name: "page",
      namespace: "default",
      scopes: ["config:read"],
    };
    const { token } = await post("/v1/tokens", page, root);

    // Check that the stream really opens. If it were rejected, the provider would fall back to
    // polling and still see the change.
    const { EventSource } = globalThis;
    const opened = new Promise((resolve, reject) => {
      globalThis.EventSource = class extends EventSource {
        constructor(url) {
          super(url);
          this.onopen = resolve;
          this.onerror = () => reject(new Error("the stream was refused"));
        }
      };
    });
    t.after(() => OpenFeature.close());
    const provider = new OFREPWebProvider({
      baseUrl: `${process.env.QUORATE}${set}`,
      headers: [["authorization", `Bearer ${token}`]],
    });
    await Promise.all([OpenFeature.setProviderAndWait(provider), opened]);
    const flags = OpenFeature.getClient();
    assert.equal(flags.getBooleanValue("dark", true), false);
    const changed = new Promise((resolve) =>
      flags.addHandler(ProviderEvents.ConfigurationChanged, resolve),
    );
    await publish(true);
    await changed;
    assert.equal(flags.getBooleanValue("dark", false), true);
  },
);
