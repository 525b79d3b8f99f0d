// Locks, lock sets, read-write locks and semaphores.

import { createHash } from "node:crypto";
import { acquire, type Claim, type Target } from "./core/claim.js";
import { type Context, scope } from "./core/context.js";
import { segment } from "./core/endpoints.js";
import { Wait } from "./core/time.js";
import {
    checkCounts,
    checkHandler,
    checkOptionNames,
    hasCode,
} from "./core/values.js";
import { LockLost } from "./errors.js";
import type { WaitOptions } from "./options.js";

/** Options of all kinds of locks. `signal` ends only the wait. */
export interface AcquireOptions extends WaitOptions {
    /** After this time, the lock is lost and released. */
    holdAtMostMs?: number;
}

const ACQUIRE_OPTIONS = ["waitMs", "holdAtMostMs", "signal"] as const;

/** Options of a plain lock. */
export interface LockOptions extends AcquireOptions {
    /** Lets the function of `withLock` or `held.run` take its lock again. */
    reentrant?: boolean;
    /** JSON that others see beside the holder, up to 4096 bytes. */
    meta?: Record<string, unknown>;
}

/** A lock, a permit or a leadership. `await using` releases it. */
export interface Held extends AsyncDisposable {
    /**
     * The fencing token, which rises with each holder. Store it with your data,
     * and refuse writes with a lower one. Only that stops a paused holder.
     */
    readonly token: number;
    /** Aborts when this is lost. A release does not abort it. */
    readonly signal: AbortSignal;
    /** @throws LockLost if this is released, or another client may hold it. */
    check(): void;
    /** Calls the hook when a client asks for the lock. */
    onReleaseRequest(hook: (reason: string) => unknown): void;
    /**
     * Lets the next client have the lock. A second call does nothing. If no member
     * confirms within a second, the client retries in the background.
     * Call it after a loss too: others may wait for it until the TTL is over.
     * @throws LockLost if it was lost, so the work was not protected to its end.
     */
    release(): Promise<void>;
    /** Runs a function as the holder, and then releases, also after an error. */
    run<T>(work: (held: Held) => T | Promise<T>): Promise<T>;
}

/**
 * Many readers or one writer, in order of arrival. Each concurrent reader of
 * one client needs a session, and so a connection.
 * @example
 * await using held = await q.rwLock("catalog").read();
 */
export interface ReadWriteLock {
    /**
     * Waits for all earlier writers, except inside a reader's {@link Held.run}.
     * Throws as {@link Quorate.lock}.
     */
    read(options?: AcquireOptions): Promise<Held>;
    /** Waits for all earlier readers and writers. */
    write(options?: AcquireOptions): Promise<Held>;
}

/**
 * Permits that all clients share. `acquire` stores the limit only if the
 * semaphore does not exist. Each concurrent holder of one client needs a
 * session, and so a connection.
 * @example
 * await using permit = await q.semaphore("gpu", 4).acquire();
 */
export interface Semaphore {
    /** Waits for all `permits`, by default 1. Throws as {@link Quorate.lock}. */
    acquire(options?: AcquireOptions & { permits?: number }): Promise<Held>;
}

/** @internal One hold on a claim. */
export class Hold implements Held {
    readonly token: number;
    readonly #claim: Claim;
    readonly #controller: AbortController;
    #isReleased = false;

    constructor(claim: Claim, controller = claim.loss) {
        this.token = claim.token;
        this.#claim = claim;
        this.#controller = controller;
    }

    /** The header that makes a write depend on a lock or a leadership. */
    static ifLock(fence: Held): string {
        if (!(fence instanceof Hold) || fence.#claim.hasManyHolders) {
            throw new TypeError(
                "a fence must be a lock, a lock set or a leadership",
            );
        }
        const { document, target, isElection } = fence.#claim;
        // Only the response knows the namespace if it comes from the access token.
        const namespace = document?.etcd_key.split("/")[1];
        const name = target.gates[0]?.split("/")[1];
        const kind = isElection ? ';kind="election"' : "";
        return `%"${name}"${kind};token=${fence.token};ns="${namespace}"`;
    }

    get signal(): AbortSignal {
        return this.#controller.signal;
    }

    check(): void {
        this.#claim.check();
        if (this.#isReleased)
            throw new LockLost(`${this.#claim.name} was released`);
    }

    onReleaseRequest(hook: (reason: string) => unknown): void {
        checkHandler(hook);
        this.#claim.onReleaseRequest(hook);
    }

    async release(): Promise<void> {
        if (this.#isReleased) return;
        this.#isReleased = true;
        await this.#claim.release();
    }

    async run<T>(work: (held: Held) => T | Promise<T>): Promise<T> {
        const { service, claims = [] } = scope.getStore() ?? {};
        const outer = claims.filter((claim) => claim.session);
        let result: T;
        try {
            this.check();
            result = await scope.run(
                { service, claims: [...outer, this.#claim] },
                work,
                this,
            );
        } catch (error) {
            // The function's own error takes precedence over a loss.
            await this.release().catch(() => {});
            throw error;
        }
        await this.release();
        return result;
    }

    [Symbol.asyncDispose](): Promise<void> {
        return this.release();
    }
}

/** @internal */
export async function hold(
    context: Context,
    resource: string,
    body: Target["body"],
    options?: LockOptions,
    wait?: Wait,
): Promise<Held> {
    const target = { resource, gates: [resource], body };
    return new Hold(await acquire(context, target, options, wait));
}

/** @internal */
export async function lockSet(
    context: Context,
    names: readonly string[],
    options?: AcquireOptions,
): Promise<Held> {
    if (typeof names === "string") throw new TypeError("locks takes an array");
    checkOptionNames(options, ACQUIRE_OPTIONS);
    const locks = [...new Set(names)].sort();
    const gates = locks.map((name) => `locks/${segment(name)}`);
    const digest = createHash("sha256").update(locks.join("\n")).digest("hex");
    const resource = `lock-sets/${digest.slice(0, 32)}`;
    return new Hold(
        await acquire(context, { resource, gates, body: { locks } }, options),
    );
}

/** @internal */
export function rwLock(context: Context, name: string): ReadWriteLock {
    const path = `rw-locks/${segment(name)}`;
    return {
        async read(options) {
            checkOptionNames(options, ACQUIRE_OPTIONS);
            return hold(context, path, { mode: "shared" }, options);
        },
        async write(options) {
            checkOptionNames(options, ACQUIRE_OPTIONS);
            return hold(context, path, { mode: "exclusive" }, options);
        },
    };
}

/** @internal */
export function semaphore(
    context: Context,
    name: string,
    limit: number,
): Semaphore {
    checkCounts({ limit });
    const path = `semaphores/${segment(name)}`;
    async function create(wait: Wait): Promise<void> {
        const parts = { body: { limit }, headers: { "if-none-match": "*" } };
        try {
            await context.call("PUT", path, wait, parts);
        } catch (error) {
            if (!hasCode(error, "version-conflict")) throw error;
        }
    }
    return {
        async acquire(options = {}) {
            checkOptionNames(options, [...ACQUIRE_OPTIONS, "permits"]);
            const { permits = 1 } = options;
            checkCounts({ permits });
            const wait = new Wait(options);
            for (;;) {
                try {
                    return await hold(
                        context,
                        path,
                        { permits },
                        options,
                        wait,
                    );
                } catch (error) {
                    if (!hasCode(error, "semaphore-not-found")) throw error;
                }
                await create(wait);
            }
        },
    };
}
