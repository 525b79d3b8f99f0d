// Reads a release into typed fields.

import type { Release } from "./core/cache.js";
import { ConfigError } from "./errors.js";

/** The names of simple types in a {@link Model}. */
export interface FieldTypes {
    string: string;
    number: number;
    integer: number;
    boolean: boolean;
}

/** A validator that follows Standard Schema, such as those of Zod. */
export interface Schema<T = unknown> {
    readonly "~standard": {
        readonly types?: { readonly output: T } | undefined;
        validate(value: unknown): unknown;
    };
}

/**
 * The fields of a configuration. The item `pool.size` fills `poolSize`.
 * @example
 * { poolSize: "integer", hosts: z.array(z.string()).default([]) }
 */
export type Model = Record<string, keyof FieldTypes | Schema>;

/** The values of a release: the fields of a model, or else all items by key. */
export type Values<M extends Model = Model> = {
    readonly [Field in keyof M]: M[Field] extends keyof FieldTypes
        ? FieldTypes[M[Field]]
        : M[Field] extends Schema<infer T>
          ? T
          : unknown;
};

interface Validation {
    value?: unknown;
    issues?: { message: string }[];
}

/** @internal */
export async function bind(model: Model, release: Release): Promise<Values> {
    const keys = [
        ...new Set([...Object.keys(release.values), ...release.secrets]),
    ];
    const values: Record<string, unknown> = {};
    for (const [field, type] of Object.entries(model)) {
        const [key, other] = keys.filter(
            (key) => normalize(key) === normalize(field),
        );
        if (other)
            throw new ConfigError(`${field} matches ${key} and ${other}`);
        if (key && !Object.hasOwn(release.values, key)) throw hiddenSecret(key);
        const { value, issues } = await validate(
            key && release.values[key],
            type,
        );
        if (issues && !key)
            throw new ConfigError(`the release has no item for ${field}`);
        if (issues) {
            // A validator may quote the value, and errors are reported to the server.
            const isSecret = key && release.secrets.includes(key);
            throw new ConfigError(
                `${field}: ${isSecret ? "invalid" : issues[0]?.message}`,
            );
        }
        values[field] = value;
    }
    return values;
}

/** @internal */
export function hiddenSecret(key: string): ConfigError {
    return new ConfigError(
        `${key} is a secret: it needs "secrets: true", and is never in the cache`,
    );
}

async function validate(
    value: unknown,
    type: Model[string],
): Promise<Validation> {
    if (typeof type !== "string") {
        return (await type["~standard"].validate(value)) as Validation;
    }
    const fits =
        type === "integer"
            ? Number.isSafeInteger(value)
            : typeof value === type;
    return fits ? { value } : { issues: [{ message: `expected ${type}` }] };
}

function normalize(name: string): string {
    return name.replace(/[^\p{L}\p{N}]/gu, "").toLowerCase();
}
