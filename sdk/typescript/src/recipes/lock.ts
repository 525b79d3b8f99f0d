// Implements locks, read-write locks, and semaphores.

import { hasCode, hasStatus } from "../base/caught.js";
import {
    checkCounts,
    checkDurations,
    checkOptionNames,
} from "../base/checks.js";
import { LockHeld } from "../base/errors.js";
import type { WaitOptions } from "../base/options.js";
import { segment } from "../base/paths.js";
import { onAbort, Wait } from "../base/time.js";
import { displayString } from "../base/values.js";
import type { Claim, Target } from "../claims/claim.js";
import type { Claims } from "../claims/claims.js";

/** Options for acquiring any kind of lock. `signal` only cancels the wait. */
export interface AcquireOptions extends WaitOptions {
    /**
     * How long the lock may be held once it's granted. When the time is up, the lock is considered
     * lost and its signal aborts. Other clients still can't acquire it until the holder releases it
     * or another third of `ttlMs` has passed.
     */
    holdAtMostMs?: number;
}

const ACQUIRE_OPTIONS = ["waitMs", "holdAtMostMs", "signal"] as const;

/** Options for acquiring a plain lock. */
export interface LockOptions extends AcquireOptions {
    /** Up to 4,096 bytes of JSON that other clients see alongside the holder. */
    meta?: Record<string, unknown>;
}

/**
 * A lock, permit, or leadership that this client holds.
 *
 * The handle is the sole owner, and any code that has it can release it. With `await using`, it's
 * released when the block exits.
 */
export interface Held extends AsyncDisposable {
    /**
     * The fencing token, which increases with each new holder. Store it with your data and reject
     * writes that carry a lower token. Nothing else protects you from a holder that has been
     * paused.
     */
    readonly token: number;
    /**
     * Aborts when the work must stop, which is when the lock is lost or a drain finishes. For a
     * leader, it aborts as soon as the drain starts. Releasing the lock doesn't abort it.
     *
     * The abort event only fires once, so check `aborted` before waiting for it.
     */
    readonly signal: AbortSignal;
    /**
     * Checks that the lock is still held.
     *
     * @throws LockLost if the signal has aborted or the lock has been released.
     */
    check(): void;
    /**
     * Releases the lock so that the next client can acquire it. If there's no confirmation within a
     * second, the client keeps retrying in the background. Calling this again has no effect.
     *
     * Call this even after losing the lock, or others may have to wait out the TTL.
     *
     * @throws LockLost if the lock was lost, meaning that your work wasn't protected the whole
     *   time.
     */
    release(): Promise<void>;
    /**
     * Runs a function as the holder and then releases the lock, even if the function throws.
     *
     * @throws TypeError if called again, since that would create a second holder.
     */
    run<T>(work: (held: this) => T | Promise<T>): Promise<T>;
}

/**
 * A set of locks acquired by {@link Quorate.locks}. The methods act on all of them. Losing any one
 * lock aborts `signal`, but the others stay held until you release them.
 */
export interface HeldLocks extends Omit<Held, "token" | "run"> {
    /** Each lock's fencing token, keyed by lock name. */
    readonly tokens: Readonly<Record<string, number>>;
    /**
     * Returns a single lock, for example to use as a write's `fence`.
     *
     * @throws RangeError if the set has no lock with that name.
     */
    get(name: string): Held;
    /** Runs a function and then releases the locks. See {@link Held.run}. */
    run<T>(work: (held: this) => T | Promise<T>): Promise<T>;
}

/**
 * A lock that can be held by any number of readers or by a single writer. It's granted in request
 * order.
 *
 * @example
 * await using held = await q.rwLock("catalog").read();
 */
export interface ReadWriteLock {
    /**
     * Acquires the lock for reading, after waiting for all earlier writers. Throws like
     * {@link Quorate.lock}.
     *
     * Don't nest reads. The inner read could end up waiting for a writer that's waiting for the
     * outer one.
     */
    read(options?: AcquireOptions): Promise<Held>;
    /** Acquires the lock for writing, after waiting for all earlier readers and writers. */
    write(options?: AcquireOptions): Promise<Held>;
}

/**
 * A pool of permits that all clients share. The client declares the limit on its first `acquire`.
 * That limit then applies to every client, unless an operator has overridden it.
 *
 * @example
 * await using permit = await q.semaphore("gpu", 4).acquire();
 */
export interface Semaphore {
    /**
     * Waits until it can acquire all the requested permits. `permits` defaults to 1. Throws like
     * {@link Quorate.lock}.
     */
    acquire(options?: AcquireOptions & { permits?: number }): Promise<Held>;
}

/**
 * The base class for handles to one lock or several.
 *
 * @internal
 */
abstract class Handle {
    #hasRun = false;

    abstract check(): void;

    abstract release(): Promise<void>;

    async run<T>(work: (held: this) => T | Promise<T>): Promise<T> {
        if (this.#hasRun) {
            throw new TypeError(
                "this handle was already used to run a function; " +
                    "acquire the lock again for each run",
            );
        }
        this.#hasRun = true;
        let result: T;
        try {
            this.check();
            result = await work(this);
        } catch (error) {
            // The function's error takes precedence over a lost lock.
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

/**
 * The handle for a single claim.
 *
 * @internal
 */
export class Hold extends Handle implements Held {
    readonly token: number;
    readonly #claim: Claim;
    #isReleased = false;

    constructor(claim: Claim) {
        super();
        this.token = claim.token;
        this.#claim = claim;
    }

    get signal(): AbortSignal {
        return this.#claim.signal;
    }

    /** Returns the header value that makes a write conditional on a lock or leadership. */
    static ifLock(fence: Held): string {
        const claim = fence instanceof Hold ? fence.#claim : undefined;
        const [kind, name = ""] = claim?.target.resource.split("/") ?? [];
        if (kind !== "locks" && kind !== "elections")
            throw new TypeError(
                "only a plain lock or an election leadership can fence a write",
            );
        // If the namespace comes from a service token, the client doesn't know it, so we parse it
        // from the claim's key.
        const namespace = claim?.document?.etcd_key.split("/")[1];
        const parameter = kind === "elections" ? ';kind="election"' : "";
        const item = displayString(decodeURIComponent(name));
        return `${item}${parameter};token=${fence.token};ns="${namespace}"`;
    }

    check(): void {
        this.#claim.check();
    }

    async release(): Promise<void> {
        if (this.#isReleased) return;
        this.#isReleased = true;
        const isLost = this.#claim.isLost();
        await this.#claim.end();
        if (isLost) throw this.#claim.loss;
    }
}

class Holds extends Handle implements HeldLocks {
    readonly tokens: Readonly<Record<string, number>>;
    readonly signal: AbortSignal;
    readonly #holds: Map<string, Held>;

    constructor(holds: [string, Held][]) {
        super();
        this.#holds = new Map(holds);
        this.tokens = Object.fromEntries(
            holds.map(([name, { token }]) => [name, token]),
        );
        const loss = new AbortController();
        this.signal = loss.signal;
        for (const [, { signal }] of holds)
            onAbort(signal, () => loss.abort(signal.reason));
    }

    get(name: string): Held {
        const held = this.#holds.get(name);
        if (!held)
            throw new RangeError(`${name} is not one of the acquired locks`);
        return held;
    }

    check(): void {
        for (const held of this.#holds.values()) held.check();
    }

    async release(): Promise<void> {
        const releases = [...this.#holds.values()].map((held) =>
            held.release(),
        );
        // Let every release settle before throwing the first error.
        await Promise.allSettled(releases);
        await Promise.all(releases);
    }
}

/** @internal */
export async function hold(
    claims: Claims,
    resource: string,
    body: Target["body"],
    options: AcquireOptions = {},
    wait = new Wait(options),
): Promise<Held> {
    const { holdAtMostMs } = options;
    checkDurations({ holdAtMostMs });
    const claim = await claims.acquire({ resource, body }, wait);
    claim.holdAtMost(holdAtMostMs);
    return new Hold(claim);
}

/** @internal */
export async function holdAll(
    claims: Claims,
    names: readonly string[],
    options: AcquireOptions = {},
): Promise<HeldLocks> {
    if (typeof names === "string")
        throw new TypeError(
            "locks() expects an array of names, not a single string",
        );
    checkOptionNames(options, ACQUIRE_OPTIONS);
    const { holdAtMostMs } = options;
    checkDurations({ holdAtMostMs });
    // The SDKs for all languages must use the same order, or they could deadlock. We compare UTF-8
    // bytes, whereas JavaScript's `sort` would compare UTF-16.
    const locks = [...new Set(names)]
        .map((name) => ({ name, resource: `locks/${segment(name)}` }))
        .sort((a, b) => Buffer.from(a.name).compare(Buffer.from(b.name)));
    if (locks.length === 0)
        throw new RangeError("at least one lock name is required");
    const wait = new Wait(options);
    const acquired: Claim[] = [];
    const releaseAll = () =>
        Promise.all(acquired.splice(0).map((claim) => claim.end()));
    try {
        while (acquired.length < locks.length) {
            const { resource } = locks[acquired.length]!;
            acquired.push(await claims.acquire({ resource, body: {} }, wait));
            // If we lost an earlier lock during this wait, start over. Reacquiring just that lock
            // would break the ordering and could deadlock.
            if (acquired.some((claim) => claim.isLost())) await releaseAll();
        }
    } catch (error) {
        const release = releaseAll();
        if (error instanceof LockHeld) await release;
        throw error;
    }
    for (const claim of acquired) claim.holdAtMost(holdAtMostMs);
    return new Holds(
        locks.map(({ name }, index) => [name, new Hold(acquired[index]!)]),
    );
}

/** @internal */
export function rwLock(claims: Claims, name: string): ReadWriteLock {
    const path = `rw-locks/${segment(name)}`;
    type Mode = Target["body"]["mode"];
    const acquireAs = (mode: Mode) => async (options?: AcquireOptions) => {
        checkOptionNames(options, ACQUIRE_OPTIONS);
        return hold(claims, path, { mode }, options);
    };
    return { read: acquireAs("shared"), write: acquireAs("exclusive") };
}

/** @internal */
export function semaphore(
    claims: Claims,
    name: string,
    limit: number,
): Semaphore {
    checkCounts({ limit });
    const path = `semaphores/${segment(name)}`;
    async function declare(wait: Wait): Promise<void> {
        const parts = { body: { declared_limit: limit } };
        try {
            await claims.context.call("PUT", path, wait, parts);
        } catch (error) {
            if (!hasStatus(error, 400, 403)) throw error;
            // The member runs 0.1, or we may use the semaphore but not change it.
            await create(wait);
        }
        claims.declaredLimits.set(path, limit);
    }
    async function create(wait: Wait): Promise<void> {
        const parts = { body: { limit }, headers: { "if-none-match": "*" } };
        try {
            await claims.context.call("PUT", path, wait, parts);
        } catch (error) {
            if (!hasCode(error, "version-conflict")) throw error;
        }
    }
    return {
        async acquire(options = {}) {
            checkOptionNames(options, [...ACQUIRE_OPTIONS, "permits"]);
            const { permits = 1 } = options;
            checkCounts({ permits });
            const body = { permits };
            const wait = new Wait(options);
            if (claims.declaredLimits.get(path) !== limit) await declare(wait);
            for (;;) {
                try {
                    return await hold(claims, path, body, options, wait);
                } catch (error) {
                    if (!hasCode(error, "semaphore-not-found")) throw error;
                }
                await declare(wait);
            }
        },
    };
}
