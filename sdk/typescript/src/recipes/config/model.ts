// Binds a release to typed fields.

import { ConfigError } from "../../base/errors.js";
import { ItemNode, type MapLayout } from "./items.js";
import { plainValue } from "./json.js";
import type { Release } from "./release.js";
import {
    isNumeric,
    toBoolean,
    toDuration,
    toFloat,
    toInteger,
    toText,
} from "./scalars.js";

/** The names of the scalar types that a {@link Model} can use. */
export interface FieldTypes {
    string: string;
    number: number;
    integer: number;
    boolean: boolean;
    /** A string such as `"30s"`, converted to milliseconds. */
    duration: number;
}

/** A Standard Schema validator, such as a Zod schema. */
export interface Schema<T = unknown> {
    readonly "~standard": {
        readonly types?: { readonly output: T } | undefined;
        validate(value: unknown): unknown;
    };
}

/**
 * A configuration's fields, or a Zod 4 object schema.
 *
 * The item `pool.size` fills either `poolSize` or a `size` field nested in `pool`. Names must match
 * exactly inside a union, or inside a schema from another library.
 *
 * @example { poolSize: "integer", hosts: z.array(z.string()).default([]) }
 */
export type Model = Schema<object> | Record<string, keyof FieldTypes | Schema>;

/**
 * A release's values. These are the model's fields or, if there's no model, all the items by key.
 */
export type Values<M extends Model = Model> = Model extends M
    ? Readonly<Record<string, unknown>>
    : M extends Schema<infer T>
      ? Readonly<T>
      : {
            readonly [Field in keyof M]: M[Field] extends keyof FieldTypes
                ? FieldTypes[M[Field]]
                : M[Field] extends Schema<infer T>
                  ? T
                  : unknown;
        };

interface Validation {
    value?: unknown;
    issues?: Issue[];
}

interface Issue {
    message: string;
    path?: unknown[];
    /** Zod's name for the expected type. */
    expected?: unknown;
}

/** The schema metadata that Zod 4 exposes to libraries. */
interface Definition {
    type?: string;
    format?: string;
    checks?: Schema[];
    options?: Schema[];
    shape?: Record<string, Schema>;
    element?: Schema;
    items?: Schema[];
    valueType?: Schema;
    entries?: Record<string, unknown>;
    innerType?: Schema;
    in?: Schema;
    out?: Schema;
    left?: Schema;
    right?: Schema;
    getter?: () => Schema;
}

type FieldType = keyof FieldTypes | Schema;

const DURATION_FORMS = 'a duration in ms, s, m, or h, such as "30s" or "1h30m"';
const BOOLEAN_FORMS = "true or false";

const TYPE_NAMES = ["string", "number", "integer", "boolean", "duration"];

/** The Zod types that are never read from an object. */
const FLAT_TYPES = new Set(
    "string number bigint boolean date null enum literal template_literal array tuple".split(
        " ",
    ),
);

/**
 * Converts a duration such as `"1m30s"` to milliseconds. For any other input, returns NaN and
 * reports an issue through Zod's `context`, listing the accepted formats.
 *
 * @example z.preprocess(toMilliseconds, z.number())
 */
export function toMilliseconds(
    text: unknown,
    context?: { addIssue(message: string): void },
): number {
    const milliseconds = toDuration(text);
    if (milliseconds === undefined)
        context?.addIssue(`expected ${DURATION_FORMS}`);
    return milliseconds ?? NaN;
}

/** @internal */
export function checkModel(model: Model): void {
    if ("~standard" in model) return;
    for (const [field, type] of Object.entries(model)) {
        if (TYPE_NAMES.includes(type as string) || "~standard" in Object(type))
            continue;
        throw new TypeError(
            `invalid type for the model field ${field}: expected one of ` +
                `${TYPE_NAMES.join(", ")}, or a schema (for nested fields, ` +
                "use one such as Zod's z.object)",
        );
    }
}

/** @internal */
export async function bind(model: Model, release: Release): Promise<unknown> {
    const root = ItemNode.root(release);
    if ("~standard" in model) {
        const { value, issues } = await validate(root, model as Schema);
        if (issues) throw refusal(root, [], issues[0]!);
        return value;
    }
    const values: Record<string, unknown> = {};
    const nodeFor = root.fields(Object.keys(model));
    for (const [field, type] of Object.entries(model)) {
        const { value, issues } = await validate(nodeFor(field), type);
        if (issues) throw refusal(root, [field], issues[0]!);
        values[field] = value;
    }
    return values;
}

function refusal(root: ItemNode, prefix: string[], issue: Issue): ConfigError {
    const path = [...prefix, ...(issue.path ?? [])];
    const names = path.map((step) => String(Object(step).key ?? step));
    const node = names[0] ? root.field(names[0]) : root;
    if (!node)
        return new ConfigError(`${names[0]} is missing from the release`);
    // The validator's message might include the value, and errors are sent to the server.
    if (node.hasSecret())
        return new ConfigError(
            `${node.name}: invalid value (details hidden because they ` +
                "may contain a secret)",
        );
    const item = names
        .slice(1)
        .reduce((at, name) => at.field(name) ?? at, node)
        .item();
    const source = item === undefined ? "" : ` (item ${item})`;
    const forms = issue.expected === "boolean" ? ` (${BOOLEAN_FORMS})` : "";
    return new ConfigError(
        `${[root.name, ...names].join(".")}: ${issue.message}${forms}${source}`,
    );
}

async function validate(
    node: ItemNode | undefined,
    type: FieldType,
): Promise<Validation> {
    const value = node && inputFor(node, type);
    if (typeof type !== "string") {
        return (await type["~standard"].validate(value)) as Validation;
    }
    const fits = {
        string: typeof value === "string",
        boolean: typeof value === "boolean",
        number: Number.isFinite(value),
        duration: Number.isFinite(value),
        integer: Number.isSafeInteger(value),
    }[type];
    const message = `expected ${type === "duration" ? DURATION_FORMS : type}`;
    return fits ? { value } : { issues: [{ message, expected: type }] };
}

/** Converts the items to the names and types that the validator expects. */
function inputFor(node: ItemNode, expected?: FieldType): unknown {
    const definition = definitionOf(expected);
    const { type, shape, element, items, valueType } = definition;
    if (type === "intersection") {
        return merge(
            inputFor(node, definition.left),
            inputFor(node, definition.right),
            // If either side converted a string to a number or boolean, keep the converted value.
            (left, right) => (typeof left === "string" ? right : left),
        );
    }
    if (definitionOf(definition.in).type === "transform") {
        // A `z.preprocess` function may read properties that aren't in its schema, so pass it the
        // published properties as well as the converted ones.
        const published = node.value();
        return isContainer(published)
            ? merge(
                  published,
                  inputFor(node, definition.out),
                  (_, converted) => converted,
              )
            : published;
    }
    const inner = innerOf(definition);
    if (inner) return inputFor(node, inner);
    if (node.isObject()) {
        if (!shape)
            return node.mapMembers(layoutFor(valueType), (member) =>
                inputFor(member, valueType),
            );
        const nodeFor = node.fields(Object.keys(shape));
        const fields = Object.entries(shape).flatMap(([name, schema]) => {
            const field = nodeFor(name);
            return field ? [[name, inputFor(field, schema)]] : [];
        });
        return Object.fromEntries(fields);
    }
    const value = node.leafValue();
    if (Array.isArray(value)) {
        return value.map((each, index) =>
            inputFor(node.element(each), element ?? items?.[index]),
        );
    }
    return scalarFor(value, definition) ?? plainValue(value);
}

/** Converts a scalar, or returns `undefined` to leave it to the validator. */
function scalarFor(value: unknown, definition: Definition): unknown {
    switch (definition.type) {
        case "string":
            return toText(value);
        case "boolean":
            return toBoolean(value);
        case "duration":
            return toMilliseconds(value);
        case "bigint":
            return toInteger(value);
        case "integer":
        case "number":
            if (!isNumeric(value)) return undefined;
            // The validator rejects NaN, whereas it might accept a rounded number.
            return isInteger(definition)
                ? Number(toInteger(value))
                : (toFloat(value) ?? NaN);
        default: {
            const text = toText(value);
            return Object.values(definition.entries ?? {}).includes(text)
                ? text
                : undefined;
        }
    }
}

function isInteger({ type, format, checks = [] }: Definition): boolean {
    return (
        type === "integer" ||
        Boolean(format?.includes("int")) ||
        checks.map(definitionOf).some(isInteger)
    );
}

/** Returns the layout of a map whose values have the given schema. */
function layoutFor(schema?: Schema): MapLayout {
    const definition = definitionOf(schema);
    const { type = "", shape, options } = definition;
    const isPreprocessed = definitionOf(definition.in).type === "transform";
    const inner = isPreprocessed ? definition.out : innerOf(definition);
    if (inner) return layoutFor(inner);
    if (shape) return Object.keys(shape);
    const isFlat =
        options?.every((each) => layoutFor(each) === "flat") ??
        FLAT_TYPES.has(type);
    return isFlat ? "flat" : "nested";
}

function innerOf(definition: Definition): Schema | undefined {
    return definition.innerType ?? definition.in ?? definition.getter?.();
}

function definitionOf(type?: FieldType): Definition {
    return typeof type === "string" ? { type } : (Object(type)._zod?.def ?? {});
}

/**
 * Merges two inputs that were derived from the same items, calling `choose` to pick between two
 * scalars.
 */
function merge(
    first: unknown,
    second: unknown,
    choose: (first: unknown, second: unknown) => unknown,
): unknown {
    if (first === undefined) return second;
    if (!isContainer(first) || !isContainer(second))
        return choose(first, second);
    const members = new Map(Object.entries(first));
    for (const [key, value] of Object.entries(second)) {
        members.set(key, merge(members.get(key), value, choose));
    }
    return Array.isArray(first)
        ? [...members.values()]
        : Object.fromEntries(members);
}

function isContainer(value: unknown): value is object {
    return typeof value === "object" && value !== null;
}
