// Tests typed settings with models that the shared table doesn't cover.

const { z } = require("zod");
const {
  parseExact,
  stringifyExact,
} = require("../dist/recipes/config/json.js");
const { bind, toMilliseconds } = require("../dist/recipes/config/model.js");

const release = {
  values: { db: { "max-conns": "9", host: "a" } },
  secrets: [],
};
const db = z.object({ maxConns: z.int().default(1) });

test("binds published values through preprocessors and intersections", async () => {
  const empty = z.object({});
  for (const model of [
    { db: z.preprocess((input) => input, db) },
    { db: db.and(empty) },
    { db: empty.and(db) },
    z.object({ db }).and(z.object({ db: empty })),
  ]) {
    expect(await bind(model, release)).toEqual({ db: { maxConns: 9 } });
  }
});

test("preprocessor receives properties missing from its schema", async () => {
  const renamed = z.preprocess(
    ({ host }) => ({ name: host }),
    z.object({ name: z.string() }),
  );
  expect(await bind({ db: renamed }, release)).toEqual({ db: { name: "a" } });
});

test("string field coerces numbers and booleans", async () => {
  const numbers = { values: { db: { pin: 123456, on: true } }, secrets: [] };
  const texts = z.object({ pin: z.string(), on: z.enum(["true", "false"]) });
  for (const schema of [texts, z.preprocess((input) => input, texts)]) {
    expect(await bind({ db: schema, dbPin: "string" }, numbers)).toEqual({
      db: { pin: "123456", on: "true" },
      dbPin: "123456",
    });
  }
  const inexact = { values: { pin: 2 ** 63 }, secrets: [] };
  await expect(bind({ pin: "string" }, inexact)).rejects.toThrow("pin");
});

test("the error for a simple type lists the accepted formats", async () => {
  await expect(bind({ dbHost: "boolean" }, release)).rejects.toThrow(
    /true or false/,
  );
  await expect(bind({ dbHost: "duration" }, release)).rejects.toThrow(
    /ms, s, m, or h/,
  );
});

test("numbers must fit their fields", async () => {
  const text = '{"big": 9007199254740993, "near": "1.0000000000000000001"}';
  const numbers = { values: parseExact(text), secrets: [] };
  expect(await bind({ big: z.bigint(), near: "number" }, numbers)).toEqual({
    big: 9007199254740993n,
    near: 1,
  });
  for (const type of ["integer", "number", z.int(), z.coerce.number()]) {
    await expect(bind({ big: type }, numbers)).rejects.toThrow("item big");
  }
  for (const type of ["integer", z.number().int()]) {
    await expect(bind({ near: type }, numbers)).rejects.toThrow("item near");
  }
});

test("dotted map keys work with wrapped and combined schemas", async () => {
  const levels = { values: { "map.a.b": "1s" }, secrets: [] };
  for (const [schema, value] of [
    [z.preprocess(toMilliseconds, z.number()), 1000],
    [z.enum(["1s"]).optional(), "1s"],
    [z.union([z.number(), z.string()]), "1s"],
  ]) {
    const model = { map: z.record(z.string(), schema) };
    expect(await bind(model, levels)).toEqual({ map: { "a.b": value } });
  }
});

test("exact JSON survives a round trip", () => {
  const text = String.raw`{"a":[2.0,-0.0,1e+300,18446744073709551615,"\\","\"2.0"]}`;
  expect(stringifyExact(parseExact(text))).toBe(text);
  const long = { text: '"1.0\n'.repeat(500_000) };
  expect(parseExact(JSON.stringify(long)).text === long.text).toBe(true);
});
