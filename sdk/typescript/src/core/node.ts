// Finds the items of a field. A dotted key and a nested object mean the same.

import { ConfigError } from "../errors.js";
import type { Release } from "./release.js";

interface Entry {
    item: string;
    /** The rest of a dotted key. It is empty for the field's own value. */
    path: string;
    /** `undefined` for a hidden secret. */
    value: unknown;
    isSecret: boolean;
}

/** All that a release has for one field. `name` is that field in errors. */
export class Node {
    private constructor(
        readonly name: string,
        private readonly entries: Entry[],
    ) {}

    static root(release: Release): Node {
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
        return new Node("settings", entries);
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
        throw new ConfigError(`${this.name} matches several items: ${items}`);
    }

    value(): unknown {
        return this.isObject()
            ? this.mapMembers((member) => member.value())
            : this.entries[0]!.value;
    }

    element(value: unknown): Node {
        return new Node(`${this.name}[]`, [{ ...this.entries[0]!, value }]);
    }

    mapMembers(convert: (member: Node) => unknown): object {
        const members = new Map<string, Node>();
        for (const [key, entry] of this.entries.flatMap(children)) {
            if (!members.has(key))
                members.set(key, new Node(`${this.name}[]`, []));
            members.get(key)!.entries.push(entry);
        }
        return Object.fromEntries(
            [...members].map(([key, member]) => [key, convert(member)]),
        );
    }

    field(name: string): Node | undefined {
        const wanted = letters(name);
        const found = this.entries.flatMap((entry) => find(entry, wanted));
        if (found.length === 0) return undefined;
        const own = found.filter((entry) => !entry.path);
        // Beside a plain `log`, the item `log.level` belongs to another field.
        const isPlain = own.some(
            ({ value }) => value !== null && !isObject(value),
        );
        return new Node(`${this.name}.${name}`, isPlain ? own : found);
    }
}

export function hiddenSecret(key: string): ConfigError {
    return new ConfigError(
        `${key} is a secret: it needs "secrets: true", and is never in the cache`,
    );
}

function find(entry: Entry, wanted: string): Entry[] {
    return children(entry).flatMap(([key, child]) => {
        if (!entry.path) return find({ ...child, path: key }, wanted);
        const segment = letters(key);
        if (segment === wanted) return [child];
        return segment && wanted.startsWith(segment)
            ? find(child, wanted.slice(segment.length))
            : [];
    });
}

function children(entry: Entry): [string, Entry][] {
    if (entry.path) {
        const [segment, ...rest] = entry.path.split(".");
        return [[segment!, { ...entry, path: rest.join(".") }]];
    }
    const members = isObject(entry.value) ? Object.entries(entry.value) : [];
    return members.map(([key, value]) => [key, { ...entry, value }]);
}

function isObject(value: unknown): value is object {
    return typeof value === "object" && value !== null && !Array.isArray(value);
}

function letters(name: string): string {
    return name.replace(/[^\p{L}\p{N}]/gu, "").toLowerCase();
}
