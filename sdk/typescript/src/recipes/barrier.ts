// Barriers and latches.

import { hasCode } from "../base/caught.js";
import { checkOptionNames } from "../base/checks.js";
import { WaitTimeout } from "../base/errors.js";
import type { CallOptions, WaitOptions } from "../base/options.js";
import { segment, withQuery } from "../base/paths.js";
import { Wait } from "../base/time.js";
import { formatDuration } from "../base/values.js";
import type { Context } from "../transport/context.js";
import { newIdempotencyKey } from "../transport/request.js";

/** Options of a call that can create a latch or a cyclic barrier. */
export interface BarrierOptions {
    /** The time from its creation after which it is deleted. By default it stays. */
    ttlMs?: number;
}

/** Options of a party's wait. */
export interface ArriveOptions extends CallOptions {
    /** The longest wait. It is required, because only a timeout reveals a dead party. */
    waitMs: number;
}

/**
 * A gate at which clients wait while it is held.
 * @example
 * await q.barrier("imports").wait();
 */
export interface Barrier {
    /** Closes the barrier. It stays closed, also if this client dies. */
    hold(options?: CallOptions): Promise<void>;
    /** Opens the barrier. Any client may do so. */
    release(options?: CallOptions): Promise<void>;
    /** Waits while it is held. Throws WaitTimeout after `waitMs`. */
    wait(options?: WaitOptions): Promise<void>;
}

/**
 * Opens for good when `count` differently named parties have counted down.
 * @example
 * await q.latch("import-42").countDown(8, "shard-3");
 */
export interface Latch {
    /**
     * States that a party has finished. It does not wait for the others.
     * @param count The number of parties, up to 4,000. All must give the same.
     * @param party Each name counts only once, also after a restart.
     * @throws Problem `barrier-mismatch` for another count, or `barrier-broken`.
     */
    countDown(
        count: number,
        party: string,
        options?: BarrierOptions & CallOptions,
    ): Promise<void>;
    /**
     * Waits until it is open. A latch that does not exist yet is closed.
     * @throws WaitTimeout after `waitMs`.
     * @throws Problem `barrier-broken` after an abort, or `barrier-not-found` if it has
     * expired or was deleted during the wait.
     */
    wait(options?: WaitOptions): Promise<void>;
    /** Fails all waiters for good, unless it is open. */
    abort(
        reason: string,
        options?: BarrierOptions & CallOptions,
    ): Promise<void>;
}

/**
 * A meeting point of the same named parties, round after round.
 * @example
 * await q.cyclicBarrier("run-42", 8, "worker-3").arrive(1, { waitMs: 600_000 });
 */
export interface CyclicBarrier {
    /**
     * States that this party has reached a round, and waits for the others.
     * @param round From 1. A party may repeat its latest round, as after a restart.
     * @throws WaitTimeout after `waitMs`. The arrival still counts, so call again, or
     * abort.
     * @throws Problem `barrier-broken` after an abort, `barrier-full` for a surplus
     * party, `barrier-mismatch` for a wrong count or round, or `barrier-not-found` if it
     * has expired or was deleted during the wait.
     */
    arrive(round: number, options: ArriveOptions): Promise<void>;
    /** Breaks all unfinished rounds for good, so that the others fail at once. */
    abort(reason: string, options?: CallOptions): Promise<void>;
}

/**
 * Lets named parties begin together and end together. Its waits throw as
 * {@link CyclicBarrier.arrive}.
 */
export interface DoubleBarrier {
    /** Waits for all parties to enter. */
    enter(options: ArriveOptions): Promise<void>;
    /**
     * Waits for all parties to leave. Do not call it in a `finally`, because the others
     * would take failed work for finished.
     */
    leave(options: ArriveOptions): Promise<void>;
    /** Breaks the barrier for good, so that the others fail at once. */
    abort(reason: string, options?: CallOptions): Promise<void>;
}

/** @internal */
export function barrier(context: Context, name: string): Barrier {
    const path = `barriers/${segment(name)}`;
    async function write(method: string, options?: CallOptions) {
        checkOptionNames(options, ["signal"]);
        const headers = newIdempotencyKey();
        await context.call(method, path, options, { headers });
    }
    return {
        hold: (options) => write("PUT", options),
        release: (options) => write("DELETE", options),
        wait: (options) => waitUntilOpen(context, "GET", path, options),
    };
}

/** @internal */
export function latch(context: Context, name: string): Latch {
    const path = `latches/${segment(name)}`;
    return {
        async countDown(count, party, options) {
            checkOptionNames(options, ["ttlMs", "signal"]);
            const partyPath = `${path}/parties/${segment(party)}`;
            const body = { count, ttl: formatDuration(options?.ttlMs) };
            await context.call("PUT", partyPath, options, { body });
        },
        wait: (options) => waitUntilOpen(context, "GET", path, options),
        async abort(reason, options) {
            checkOptionNames(options, ["ttlMs", "signal"]);
            const body = { reason, ttl: formatDuration(options?.ttlMs) };
            await context.call("POST", `${path}/abort`, options, { body });
        },
    };
}

/** @internal */
export function cyclicBarrier(
    context: Context,
    name: string,
    count: number,
    party: string,
    creation?: BarrierOptions,
): CyclicBarrier {
    checkOptionNames(creation, ["ttlMs"]);
    const ttl = formatDuration(creation?.ttlMs);
    const path = `cyclic-barriers/${segment(name)}`;
    const partyPath = `${path}/parties/${segment(party)}`;
    return {
        async arrive(round, options) {
            if (options?.waitMs === undefined)
                throw new TypeError("a party needs the option waitMs");
            const body = { count, round, ttl };
            await waitUntilOpen(context, "PUT", partyPath, options, body);
        },
        async abort(reason, options) {
            checkOptionNames(options, ["signal"]);
            const body = { reason, ttl };
            await context.call("POST", `${path}/abort`, options, { body });
        },
    };
}

/** @internal */
export function doubleBarrier({ arrive, abort }: CyclicBarrier): DoubleBarrier {
    return {
        enter: (options) => arrive(1, options),
        leave: (options) => arrive(2, options),
        abort,
    };
}

/**
 * Repeats a request while the member responds with `wait-timeout`. The first one does
 * not wait, so that the client learns the `create_revision` at once. With that, a member
 * can tell what has happened between two polls.
 */
async function waitUntilOpen(
    context: Context,
    method: string,
    path: string,
    options?: WaitOptions,
    body?: object,
): Promise<void> {
    checkOptionNames(options, ["waitMs", "signal"]);
    const wait = new Wait(options);
    let revision: number | undefined;
    for (let pollMs = 0; ; pollMs = wait.nextPollMs()) {
        const target = withQuery(path, {
            wait: formatDuration(pollMs),
            create_revision: revision,
        });
        try {
            await context.call(method, target, wait, { body, pollMs });
            return;
        } catch (error) {
            if (!hasCode(error, "wait-timeout")) throw error;
            if (wait.isOver) throw new WaitTimeout(error.detail);
            revision ??= error.document.create_revision as number | undefined;
        }
    }
}
