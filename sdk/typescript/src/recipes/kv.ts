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
    encode,
    type Encoded,
    formatDuration,
} from "../base/values.js";
import type { Context } from "../transport/context.js";
import { follow } from "../transport/stream.js";
import { type Held, Hold } from "./lock.js";

/** A key with its value, and the revision of its last write. */
export interface Entry {
    key: string;
    value: Buffer;
    revision: number;
}

/** A write to a key. `value` is null after a deletion. */
export interface Change {
    key: string;
    value: Buffer | null;
    revision: number;
}

/** The conditions of a write. */
export interface WriteOptions extends CallOptions {
    /** Only if the key has this revision. With 0: only if it does not exist. */
    ifRevision?: number;
    /** Only while this lock or leadership is held. */
    fence?: Held;
}

/**
 * The keys of the whole store, in UTF-8. No namespace applies.
 * @example
 * const ifRevision = await q.kv.put("/shop/color", "red");
 * await q.kv.put("/shop/color", "blue", { ifRevision });
 */
export interface KV {
    /** Returns the newest state of a key, or null if it does not exist. */
    get(key: string, options?: CallOptions): Promise<Entry | null>;
    /**
     * Writes a key, and returns its new revision. After `ttlMs` it is deleted.
     * @param value Bytes stay as they are, a string becomes UTF-8, all else JSON.
     * @throws Problem `version-conflict` or `fencing-token-stale` if a condition
     * failed, and nothing was written.
     * @throws Unavailable with `outcomeUnknown` if the write may have taken effect, or
     * may still do so. The client does not resend it, because a duplicate could undo
     * another client's later write. To retry safely, use `ifRevision`.
     */
    put(
        key: string,
        value: unknown,
        options?: WriteOptions & { ttlMs?: number },
    ): Promise<number>;
    /** Deletes a key if it exists. Throws as `put`. */
    delete(key: string, options?: WriteOptions): Promise<void>;
    /** Returns the keys with this prefix, in byte order and from one revision. */
    list(prefix: string, options?: CallOptions): Promise<Entry[]>;
    /**
     * Yields the keys with this prefix, then each change, until the client closes.
     * It resumes after an outage. If the server has compacted the missed changes
     * by then, it yields the difference to the current state.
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
    const parts = { body, headers, isRepeatable: false };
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
    return decode({ value: key, encoding: key_encoding }).toString();
}

function pathOf(key: string): string {
    return `/v1/kv/${segment(key)}`;
}
