// Keys and watches.

import { hasCode } from "../base/caught.js";
import {
    checkCounts,
    checkDurations,
    checkOptionNames,
} from "../base/checks.js";
import type { CallOptions } from "../base/options.js";
import { segment, withQuery } from "../base/paths.js";
import {
    decode,
    decodeText,
    encode,
    type Encoded,
    formatDuration,
} from "../base/values.js";
import type { Context } from "../transport/context.js";
import { follow } from "../transport/stream.js";
import { type Held, Hold } from "./lock.js";

/** A key, its value, and the revision at which it was last written. */
export interface Entry {
    key: string;
    value: Buffer;
    revision: number;
}

/** A change to a key. `value` is null if the key was deleted. */
export interface Change {
    key: string;
    value: Buffer | null;
    revision: number;
}

/** Conditions for a write. */
export interface WriteOptions extends CallOptions {
    /** Write only if the key is at this revision. Use 0 to write only if the key doesn't exist. */
    ifRevision?: number;
    /** Write only if this lock or leadership is still held. */
    fence?: Held;
}

/**
 * Reads and writes UTF-8 keys. Keys are global to the store rather than namespaced.
 *
 * @example
 * const ifRevision = await q.kv.put("/shop/color", "red");
 * await q.kv.put("/shop/color", "blue", { ifRevision });
 */
export interface KV {
    /** Returns the key's latest state, or null if it doesn't exist. */
    get(key: string, options?: CallOptions): Promise<Entry | null>;
    /**
     * Writes a key and returns its new revision. If you set `ttlMs`, the key is deleted after that
     * long.
     *
     * @param value Bytes are stored as is, strings as UTF-8, and anything else as JSON.
     * @throws Problem with the code `version-conflict` or `fencing-token-stale` if a condition
     *   failed. Nothing was written.
     * @throws Unavailable with `outcomeUnknown` set if the write may have been applied, or may
     *   still be applied later. The client doesn't resend it, because a duplicate could overwrite a
     *   later write from another client. Use `ifRevision` to retry safely.
     */
    put(
        key: string,
        value: unknown,
        options?: WriteOptions & { ttlMs?: number },
    ): Promise<number>;
    /** Deletes a key. It's not an error if the key doesn't exist. Throws like `put`. */
    delete(key: string, options?: WriteOptions): Promise<void>;
    /** Returns the keys that start with `prefix`, in byte order and as of a single revision. */
    list(prefix: string, options?: CallOptions): Promise<Entry[]>;
    /**
     * Yields the existing keys under `prefix`, and then each change, until the client closes.
     *
     * The watch resumes after an outage. If the changes it missed have been compacted, it yields
     * the differences from the current state instead.
     */
    watch(prefix: string, options?: CallOptions): AsyncGenerator<Change, void>;
}

interface KeyDocument extends Encoded {
    key: string;
    key_encoding?: string;
    mod_revision: number;
}

interface Page {
    items: KeyDocument[];
    next_page_token?: string;
}

interface WatchDocument {
    revision: number;
    items?: KeyDocument[];
    changes?: (KeyDocument & { type: "put" | "delete" })[];
}

/** @internal */
export function kv(context: Context): KV {
    return {
        async get(key, options) {
            checkOptionNames(options, ["signal"]);
            const path = `/v1/kv-entries/${segment(key)}`;
            try {
                return entryOf(await context.get(path, options));
            } catch (error) {
                if (hasCode(error, "key-not-found")) return null;
                throw error;
            }
        },
        async put(key, value, options = {}) {
            checkOptionNames(options, [
                "ifRevision",
                "fence",
                "ttlMs",
                "signal",
            ]);
            const { ttlMs } = options;
            checkDurations({ ttlMs });
            const path = withQuery(pathOf(key), { ttl: formatDuration(ttlMs) });
            const { bytes } = encode(value);
            const written = await write(context, "PUT", path, options, bytes);
            return written.mod_revision;
        },
        async delete(key, options = {}) {
            checkOptionNames(options, ["ifRevision", "fence", "signal"]);
            checkCounts({ ifRevision: options.ifRevision });
            await write(context, "DELETE", pathOf(key), options);
        },
        async list(prefix, options) {
            checkOptionNames(options, ["signal"]);
            const limit = context.limit(options);
            const entries: Entry[] = [];
            let token: string | undefined;
            do {
                const query = { prefix, limit: 1000, page_token: token };
                const path = withQuery("/v1/kv", query);
                const page: Page = await context.get(path, limit);
                entries.push(...page.items.map(entryOf));
                token = page.next_page_token;
            } while (token);
            return entries;
        },
        watch: (prefix, options) => watch(context, prefix, options),
    };
}

async function write(
    context: Context,
    method: string,
    path: string,
    { ifRevision, fence, signal }: WriteOptions,
    body?: Buffer,
): Promise<KeyDocument> {
    const headers: Record<string, string> = {};
    if (fence !== undefined) headers["if-lock"] = Hold.ifLock(fence);
    if (ifRevision === 0) headers["if-none-match"] = "*";
    else if (ifRevision !== undefined) headers["if-match"] = `"${ifRevision}"`;
    const parts = { body, headers, kind: "unrepeatable" as const };
    return context.call(method, path, { signal }, parts);
}

async function* watch(
    context: Context,
    prefix: string,
    options?: CallOptions,
): AsyncGenerator<Change, void> {
    checkOptionNames(options, ["signal"]);
    const path = withQuery("/v1/watch", { prefix });
    const events = follow<WatchDocument>(context, path, options);
    const known = new Map<string, number>();
    const snapshot: Entry[] = [];
    for await (const { event, data } of events) {
        for (const item of data.items ?? []) snapshot.push(entryOf(item));
        const changes =
            event === "snapshot" || event === "reset"
                ? difference(known, snapshot.splice(0), data.revision)
                : changesOf(data);
        for (const change of changes) {
            if (change.value) known.set(change.key, change.revision);
            else known.delete(change.key);
            yield change;
        }
    }
}

function difference(
    known: Map<string, number>,
    snapshot: Entry[],
    revision: number,
): Change[] {
    const present = new Set(snapshot.map(({ key }) => key));
    const gone = [...known.keys()].filter((key) => !present.has(key));
    return [
        ...gone.map((key) => ({ key, value: null, revision })),
        ...snapshot.filter((entry) => known.get(entry.key) !== entry.revision),
    ];
}

function changesOf({ changes = [], revision }: WatchDocument): Change[] {
    return changes.map((change) =>
        change.type === "put"
            ? entryOf(change)
            : { key: keyOf(change), value: null, revision },
    );
}

function entryOf(document: KeyDocument): Entry {
    return {
        key: keyOf(document),
        value: decode(document),
        revision: document.mod_revision,
    };
}

function keyOf({ key, key_encoding }: KeyDocument): string {
    return decodeText({ value: key, encoding: key_encoding });
}

function pathOf(key: string): string {
    return `/v1/kv/${segment(key)}`;
}
