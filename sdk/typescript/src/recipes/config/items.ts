// Finds the items that belong to a field, treating dotted keys and nested objects as equivalent.

import { ConfigError } from "../../base/errors.js";
import { ExactNumber, plainValue } from "./json.js";
import type { Release } from "./release.js";

interface Entry {
    item: string;
    /** The rest of the dotted key, or empty if this is the field's own value. */
    path: string;
    /** The value, or `undefined` for a hidden secret. */
    value: unknown;
    isSecret: boolean;
}

/** A map key, and the entry for what's left after it. */
type Member = [key: string, rest: Entry];

/**
 * Determines where a map's keys end: after one segment, at the end of the item's key, or just
 * before one of the given fields.
 */
export type MapLayout = "nested" | "flat" | string[];

const BRACKETED_SEGMENT = /^\[([^\]]+)\](?:\.|(?=\[)|$)/;
const PLAIN_SEGMENT = /^(\[?[^.[]*)\.?/;

/**
 * The items in a release that belong to one field. `name` identifies the field in error messages.
 */
export class ItemNode {
    private constructor(
        readonly name: string,
        private readonly entries: Entry[],
    ) {}

    static root(release: Release): ItemNode {
        const values = new Map(Object.entries(release.values));
        const secrets = new Set(release.secrets);
        const entries = [...new Set([...values.keys(), ...secrets])].map(
            (item) => ({
                item,
                path: item,
                value: values.get(item),
                isSecret: secrets.has(item),
            }),
        );
        return new ItemNode("settings", entries);
    }

    hasSecret(): boolean {
        return this.entries.some((entry) => entry.isSecret);
    }

    isObject(): boolean {
        const own = this.entries.filter((entry) => !entry.path);
        const hidden = own.find((entry) => entry.value === undefined);
        if (hidden) throw hiddenSecret(hidden.item);
        if (own.every((entry) => isObject(entry.value))) return true;
        if (this.entries.length === 1) return false;
        const items = this.entries.map((entry) => entry.item).join(", ");
        throw new ConfigError(`${this.name} matches multiple items: ${items}`);
    }

    /** Returns the key of the node's item, unless it has several. */
    item(): string | undefined {
        return this.entries.length === 1 ? this.entries[0]!.item : undefined;
    }

    /** Returns the value as it was parsed, for a node that isn't an object. */
    leafValue(): unknown {
        return this.entries[0]!.value;
    }

    value(): unknown {
        return this.isObject()
            ? this.mapMembers("nested", (member) => member.value())
            : plainValue(this.leafValue());
    }

    element(value: unknown): ItemNode {
        return new ItemNode(`${this.name}[]`, [{ ...this.entries[0]!, value }]);
    }

    mapMembers(
        layout: MapLayout,
        convert: (member: ItemNode) => unknown,
    ): object {
        const members = new Map<string, ItemNode>();
        for (const [key, entry] of this.#members(layout)) {
            if (!members.has(key))
                members.set(key, new ItemNode(`${this.name}[]`, []));
            members.get(key)!.entries.push(entry);
        }
        return Object.fromEntries(
            [...members].map(([key, member]) => [key, convert(member)]),
        );
    }

    field(name: string): ItemNode | undefined {
        return this.fields([name])(name);
    }

    /** Finds the items for all of `names` in one pass, and returns a function to look them up. */
    fields(names: string[]): (name: string) => ItemNode | undefined {
        const wanted = names.map(normalize);
        const longest = longestOf(wanted);
        const found = new Map(wanted.map((name) => [name, [] as Entry[]]));
        const hidden = new Map<string, string>();
        for (const entry of this.entries) {
            for (const [name, rest] of namesOf(entry, longest)) {
                found.get(name)?.push(rest);
                if (rest.value === undefined && !rest.path)
                    hidden.set(name, rest.item);
            }
        }
        return (field) => {
            const name = normalize(field);
            const entries = found.get(name)!;
            if (entries.length) return this.#field(field, entries);
            // We can't see inside a hidden secret, so `pool` may contain `poolSize`.
            for (let end = 1; end < name.length; end++) {
                const item = hidden.get(name.slice(0, end));
                if (item) throw hiddenSecret(item);
            }
            return undefined;
        };
    }

    #field(name: string, found: Entry[]): ItemNode {
        const own = found.filter((entry) => !entry.path);
        // If the item `log` has a scalar value, it's the only item that goes into the field `log`.
        // The item `log.level` then belongs to a different field, such as `logLevel`.
        const isLeaf = own.some(
            ({ value }) => value !== null && !isObject(value),
        );
        return new ItemNode(`${this.name}.${name}`, isLeaf ? own : found);
    }

    #members(layout: MapLayout): Member[] {
        if (layout === "nested") return this.entries.flatMap(children);
        const members = this.entries.flatMap(readingsOf);
        if (layout === "flat") return members.map((each) => each.at(-1)!);
        const wanted = new Set(layout.map(normalize));
        const longest = longestOf([...wanted]);
        const keysBeforeField = members.map(
            (readings) =>
                readings.find(([, rest]) =>
                    namesOf(rest, longest).some(([name]) => wanted.has(name)),
                )?.[0],
        );
        const keys = new Set(keysBeforeField);
        return members.map((readings, index) => {
            const member = readings.find(([key]) => keys.has(key));
            if (!member) {
                // The item sets no field. Unless it's an object, it ends in an unknown one.
                const endsInField =
                    readings.length > 1 && !isObject(readings[0]![1].value);
                return readings.at(endsInField ? -2 : -1)!;
            }
            const [key, { item }] = member;
            if (key === (keysBeforeField[index] ?? key)) return member;
            throw new ConfigError(
                `${this.name}: ${item} could belong to two map entries; put ` +
                    "its map key in brackets, as in hosts[example.com].port",
            );
        });
    }
}

export function hiddenSecret(key: string): ConfigError {
    return new ConfigError(
        `${key} is a secret; reading it requires "secrets: true" and a ` +
            "reachable member (secrets are never cached)",
    );
}

/**
 * Lists each normalized field name that `entry` could fill, along with the remainder. A name can
 * span several levels, so `pool.size` has both `pool` and `poolsize`. The search stops once a name
 * has `longest` characters.
 */
function namesOf(
    entry: Entry,
    longest: number,
    prefix = "",
    names: Member[] = [],
): Member[] {
    if (prefix.length >= longest) return names;
    for (const [key, child] of children(entry)) {
        if (!entry.path) {
            namesOf({ ...child, path: key }, longest, prefix, names);
            continue;
        }
        const name = prefix + normalize(key);
        if (name === prefix) continue;
        names.push([name, child]);
        namesOf(child, longest, name, names);
    }
    return names;
}

function longestOf(names: string[]): number {
    return names.reduce((longest, name) => Math.max(longest, name.length), 0);
}

/**
 * Lists the map members in an entry, each with all the ways to divide it into a map key and a
 * remainder, from the shortest key to the longest.
 */
function readingsOf(entry: Entry): Member[][] {
    const { path } = entry;
    const readings = children(entry);
    if (!path || BRACKETED_SEGMENT.test(path))
        return readings.map((member) => [member]);
    let [, rest] = readings[0]!;
    while (rest.path) {
        [, rest] = children(rest)[0]!;
        const key = rest.path
            ? path.slice(0, -rest.path.length).replace(/\.$/, "")
            : path;
        readings.push([key, rest]);
    }
    return [readings];
}

function children(entry: Entry): Member[] {
    const { path } = entry;
    if (path) {
        const [text, segment] =
            BRACKETED_SEGMENT.exec(path) ?? PLAIN_SEGMENT.exec(path)!;
        return [[segment!, { ...entry, path: path.slice(text.length) }]];
    }
    const members = isObject(entry.value) ? Object.entries(entry.value) : [];
    return members.map(([key, value]) => [key, { ...entry, value }]);
}

export function isObject(value: unknown): value is Record<string, unknown> {
    return (
        typeof value === "object" &&
        value !== null &&
        !Array.isArray(value) &&
        !(value instanceof ExactNumber)
    );
}

/** Lowercases a name and strips its punctuation, so that `pool_size` matches `poolSize`. */
function normalize(name: string): string {
    return name.replace(/[^\p{L}\p{N}]/gu, "").toLowerCase();
}
