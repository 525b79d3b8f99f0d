// Defines the client class, which is the entry point to every recipe.

import {
    checkDurations,
    checkHandler,
    checkOptionNames,
} from "./base/checks.js";
import { drainLimit, withDefaults } from "./base/defaults.js";
import { LockHeld } from "./base/errors.js";
import type {
    CallOptions,
    ClientOptions,
    DrainOptions,
} from "./base/options.js";
import { relativePath, segment } from "./base/paths.js";
import type { RawResponse, RequestOptions, StreamEvent } from "./base/raw.js";
import { within } from "./base/time.js";
import {
    type Barrier,
    barrier,
    type BarrierOptions,
} from "./recipes/barrier.js";
import {
    type ConfigOptions,
    Follower,
    publish,
    type PublishOptions,
    type Settings,
} from "./recipes/config/config.js";
import type { Model, Values } from "./recipes/config/model.js";
import { HANDLER_OPTIONS } from "./recipes/consumer.js";
import { Core } from "./recipes/core.js";
import { type Counter, counter } from "./recipes/counter.js";
import { type Election, election } from "./recipes/election.js";
import { type Group, group } from "./recipes/group.js";
import { type KV, kv } from "./recipes/kv.js";
import {
    type AcquireOptions,
    type Held,
    type HeldLocks,
    hold,
    holdAll,
    type LockOptions,
    type ReadWriteLock,
    rwLock,
    type Semaphore,
    semaphore,
} from "./recipes/lock.js";
import { type Queue, queue } from "./recipes/queue.js";
import { Schedule, type ScheduleOptions } from "./recipes/schedule.js";
import type { Handler, Worker } from "./recipes/worker.js";
import { Context } from "./transport/context.js";
import { kindOf, Request } from "./transport/request.js";
import { follow } from "./transport/stream.js";

const TRY_LOCK_OPTIONS = ["holdAtMostMs", "meta", "signal"] as const;

/**
 * A Quorate client. You only need one per process.
 *
 * Any call that sends a request may throw {@link Unavailable}, {@link Problem}, {@link Closed}, or
 * Node's error for an untrusted certificate.
 *
 * @example
 * const q = new Quorate();
 * await q.withLock("nightly", (held) => payInvoices(held.token));
 */
export class Quorate implements AsyncDisposable {
    /** Keys and watches. */
    readonly kv: KV;
    readonly #context: Context;
    readonly #core: Core;

    /** Validates the options. The client doesn't connect until it's first used. */
    constructor(options: ClientOptions = {}) {
        const env = new.target.environment();
        this.#context = new Context(withDefaults(options, env));
        this.#core = new Core(this.#context);
        this.kv = kv(this.#context);
    }

    /**
     * Returns the variables that supply the defaults. The test helper overrides this.
     *
     * @internal
     */
    protected static environment(): NodeJS.ProcessEnv {
        return process.env;
    }

    /**
     * Acquires a lock. Release it with `await using` or by calling `release`.
     *
     * Locks aren't reentrant, so a holder that acquires its lock again waits like anyone else.
     *
     * @throws LockHeld if the lock doesn't become free within `waitMs`.
     * @example
     * await using held = await q.lock("job", { waitMs: 5000 });
     */
    async lock(name: string, options?: LockOptions): Promise<Held> {
        if (typeof options === "function")
            throw new TypeError(
                "lock() doesn't accept a callback; use withLock() instead",
            );
        checkOptionNames(options, [...TRY_LOCK_OPTIONS, "waitMs"]);
        const body = { meta: options?.meta };
        return hold(this.#core.claims, `locks/${segment(name)}`, body, options);
    }

    /**
     * Holds a lock while running a function, and returns the function's result. Can throw anything
     * that {@link lock} throws.
     *
     * @throws LockLost if the lock was lost while the function was running.
     */
    async withLock<T>(
        name: string,
        work: (held: Held) => T | Promise<T>,
        options?: LockOptions,
    ): Promise<T> {
        checkHandler(work);
        return (await this.lock(name, options)).run(work);
    }

    /** Acquires a lock like {@link lock}, but returns null immediately if it's already held. */
    async tryLock(
        name: string,
        options?: Omit<LockOptions, "waitMs">,
    ): Promise<Held | null> {
        checkOptionNames(options, TRY_LOCK_OPTIONS);
        try {
            return await this.lock(name, { ...options, waitMs: 0 });
        } catch (error) {
            if (error instanceof LockHeld) return null;
            throw error;
        }
    }

    /**
     * Acquires several locks, with a single `waitMs` covering all of them.
     *
     * The locks are acquired in order of their names' UTF-8 bytes, so two of these calls can't
     * deadlock with each other. Earlier locks stay held while the call waits for later ones. If any
     * step fails, the call releases them all and throws like {@link lock}. `holdAtMostMs` is
     * measured from when the last lock is granted.
     *
     * @example
     * await using both = await q.locks(["account-1", "account-2"]);
     * await transfer(both.tokens);
     */
    locks(
        names: readonly string[],
        options?: AcquireOptions,
    ): Promise<HeldLocks> {
        return holdAll(this.#core.claims, names, options);
    }

    /** Returns the read-write lock with the given name. */
    rwLock(name: string): ReadWriteLock {
        return rwLock(this.#core.claims, name);
    }

    /**
     * Returns the semaphore with the given name. `limit` is its number of permits.
     */
    semaphore(name: string, limit: number): Semaphore {
        return semaphore(this.#core.claims, name, limit);
    }

    /** Returns the election with the given name. */
    election(name: string): Election {
        return election(this.#core, name);
    }

    /** Returns a handle to the barrier with the given name, which doesn't have to exist yet. */
    barrier(name: string, options?: BarrierOptions): Barrier {
        return barrier(this.#context, name, options);
    }

    /** Returns the counter with the given name. */
    counter(name: string): Counter {
        return counter(this.#context, name);
    }

    /** Returns the group with the given name. */
    group(name: string): Group {
        return group(this.#core, name);
    }

    /** Returns the queue with the given name. */
    queue(name: string): Queue {
        return queue(this.#core, name);
    }

    /**
     * Runs a job on a schedule, once per tick across all the clients that use the same name. During
     * an outage, the call still succeeds and the client keeps retrying.
     *
     * @param cron A schedule in crontab(5) syntax, with an optional leading field for seconds.
     * @throws Problem if a member rejects the schedule.
     * @example
     * await q.every("invoices", "0 3 * * *", sendInvoices);
     */
    async every(
        name: string,
        cron: string,
        handler: Handler,
        options?: ScheduleOptions,
    ): Promise<Worker> {
        checkOptionNames(options, ["timeZone", ...HANDLER_OPTIONS]);
        const schedule = new Schedule(this.#core, name, cron, handler, options);
        return schedule.storeAndStart();
    }

    /**
     * Loads a config and watches for new releases until the client closes.
     *
     * @throws ConfigError if a field is missing, has the wrong type, or is a hidden secret.
     * @throws Problem with the code `config-not-found` if there's no release yet.
     * @example
     * const shop = await q.config("shop/prod", { model: { poolSize: "integer" } });
     * shop.current.poolSize;
     */
    async config<const M extends Model = Model>(
        name: string,
        options: ConfigOptions<M> = {},
    ): Promise<Settings<Values<M>>> {
        return new Follower(this.#core, name, options).loadAndStart();
    }

    /**
     * Applies `changes` to the live release, publishes the result as a new release, and returns the
     * new version.
     *
     * @param changes The new value for each key. Use `null` to delete an item.
     * @throws TypeError if JSON can't represent a value, such as `NaN`, a `Map`, or a `Buffer`.
     * @throws Problem, with a code such as `schema-violation` or `rollout-active`.
     */
    publish(
        name: string,
        changes: Record<string, unknown>,
        options?: PublishOptions,
    ): Promise<number> {
        return publish(this.#context, name, changes, options);
    }

    /**
     * Sends an arbitrary REST request, with retries and failover.
     *
     * If the outcome of a write is unknown, the client only resends the request if its path is
     * under `/v1` and it has an `Idempotency-Key`. Other writes throw {@link Unavailable} with
     * `outcomeUnknown` set.
     *
     * @param path Both `queues/x` and `/v1/queues/x` are resolved within the client's namespace.
     */
    async request(
        method: string,
        path: string,
        options: RequestOptions = {},
    ): Promise<RawResponse> {
        checkOptionNames(options, ["body", "headers", "waitMs", "signal"]);
        const { body, headers, waitMs = 0, signal } = options;
        checkDurations({ waitMs });
        method = method.toUpperCase();
        path = relativePath(path);
        const request = new Request(method, path, {
            body,
            headers,
            pollMs: waitMs,
            kind: kindOf(method, path, headers),
        });
        const limit = within(this.#context.options.timeoutMs + waitMs, signal);
        return this.#context.send(request, limit);
    }

    /** Subscribes to an event stream, such as `locks/job/events`, until the client closes. */
    events<T = unknown>(
        path: string,
        options?: CallOptions,
    ): AsyncGenerator<StreamEvent<T>, void> {
        checkOptionNames(options, ["signal"]);
        return follow(this.#context, relativePath(path), options);
    }

    /**
     * Drains and closes the client.
     *
     * The client stops accepting work and aborts each leader's signal. It then waits for leaders,
     * handlers, and all unreleased locks before deleting its session. In the meantime, handlers and
     * `Election.run` functions can still make any call, but other waiting calls throw
     * {@link Closed}.
     *
     * After `drainMs`, the client aborts the remaining signals and waits one more second. Anything
     * it still holds at that point stays held until the holder stops or the session expires.
     *
     * If a config release is being applied, the client waits up to 3 seconds for that to finish and
     * up to 3 seconds for the final report. It waits because a rollout counts a client as failed if
     * it leaves without a result.
     */
    async close(options: DrainOptions = {}): Promise<void> {
        await this.#core.close(drainLimit(options));
    }

    /** Calls {@link close}. */
    [Symbol.asyncDispose](): Promise<void> {
        return this.close();
    }
}
