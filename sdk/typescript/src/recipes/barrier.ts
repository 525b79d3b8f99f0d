// Barriers and latches.

import { hasCode } from "../base/caught.js";
import { checkCounts, checkOptionNames } from "../base/checks.js";
import { WaitTimeout } from "../base/errors.js";
import type { CallOptions, WaitOptions } from "../base/options.js";
import { segment, withQuery } from "../base/paths.js";
import { Backoff, type Limit, sleep, Wait } from "../base/time.js";
import { formatDuration } from "../base/values.js";
import type { Sessions } from "../session/sessions.js";
import { Use } from "../session/use.js";
import type { Context } from "../transport/context.js";
import { Request } from "../transport/request.js";

/**
 * A gate at which clients wait while it is held.
 * @example
 * await q.barrier("migration").wait();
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
 * Opens permanently after a number of count-downs.
 * @example
 * await q.latch("shards", 8).countDown({ by: "shard-3" });
 */
export interface Latch {
    /** Counts down, and returns the rest. Each name in `by` counts only once. */
    countDown(options?: CallOptions & { by?: string }): Promise<number>;
    /** Waits until it is open. Throws WaitTimeout after `waitMs`. */
    wait(options?: WaitOptions): Promise<void>;
    /** Deletes the latch, so that its next use starts at its count again. */
    delete(options?: CallOptions): Promise<void>;
}

/**
 * Lets parties begin together and end together.
 * @example
 * await using party = await q.doubleBarrier("step", 8).enter();
 */
export interface DoubleBarrier {
    /** Waits for all parties. After `waitMs`, withdraws with WaitTimeout. */
    enter(options?: WaitOptions): Promise<Party>;
}

/** A party that has entered a double barrier. */
export interface Party extends AsyncDisposable {
    /** Waits for all to leave. Throws WaitTimeout after `waitMs`. */
    leave(options?: WaitOptions): Promise<void>;
}

/**
 * A meeting point of exactly so many parties, round after round.
 * @example
 * const generation = await q.cyclicBarrier("round", 8).wait();
 */
export interface CyclicBarrier {
    /**
     * Waits for all parties. After `waitMs`, withdraws with WaitTimeout.
     * @returns The number of the round, from 1.
     */
    wait(options?: WaitOptions): Promise<number>;
}

interface Round {
    generation: number;
}

/** @internal */
export function barrier(context: Context, name: string): Barrier {
    const path = `barriers/${segment(name)}`;
    return {
        async hold(options) {
            checkOptionNames(options, ["signal"]);
            await context.call("PUT", path, options);
        },
        async release(options) {
            checkOptionNames(options, ["signal"]);
            await context.call("DELETE", path, options);
        },
        async wait(options) {
            checkOptionNames(options, ["waitMs", "signal"]);
            await waitWhile(context, path, "held", new Wait(options));
        },
    };
}

/** @internal */
export function latch(context: Context, name: string, count: number): Latch {
    checkCounts({ count });
    const path = `latches/${segment(name)}`;
    const create = (limit: Limit) =>
        context.call("PUT", path, limit, { body: { count } });
    return {
        async countDown(options) {
            checkOptionNames(options, ["by", "signal"]);
            const limit = context.limit(options);
            await create(limit);
            const state = await context.call<{ remaining: number }>(
                "POST",
                `${path}/count-downs`,
                limit,
                { body: { by: options?.by } },
            );
            return state.remaining;
        },
        async wait(options) {
            checkOptionNames(options, ["waitMs", "signal"]);
            const wait = new Wait(options);
            await create(wait);
            await waitWhile(context, path, "remaining", wait);
        },
        async delete(options) {
            checkOptionNames(options, ["signal"]);
            await context.call("DELETE", path, options);
        },
    };
}

/** @internal */
export function doubleBarrier(
    sessions: Sessions,
    name: string,
    parties: number,
): DoubleBarrier {
    checkCounts({ parties });
    const path = `double-barriers/${segment(name)}`;
    return {
        async enter(options) {
            checkOptionNames(options, ["waitMs", "signal"]);
            const party = new Use(sessions, "dedicated");
            try {
                const wait = new Wait(options);
                const generation = await arrive(party, path, { parties }, wait);
                return {
                    leave: (options) => leave(party, path, generation, options),
                    [Symbol.asyncDispose]: () => leave(party, path, generation),
                };
            } catch (error) {
                party.detach();
                throw error;
            }
        },
    };
}

/** @internal */
export function cyclicBarrier(
    sessions: Sessions,
    name: string,
    parties: number,
): CyclicBarrier {
    checkCounts({ parties });
    const { context } = sessions;
    const path = `cyclic-barriers/${segment(name)}`;
    return {
        async wait(options) {
            checkOptionNames(options, ["waitMs", "signal"]);
            const wait = new Wait(options);
            // With the generation, a retry cannot arrive in the next round.
            const { generation } = await context.get<Round>(path, wait);
            const party = new Use(sessions, "dedicated");
            try {
                return await arrive(party, path, { parties, generation }, wait);
            } finally {
                party.detach();
            }
        },
    };
}

async function waitWhile(
    context: Context,
    path: string,
    field: string,
    wait: Wait,
): Promise<void> {
    do {
        const pollMs = wait.nextPollMs();
        const query = withQuery(path, { wait: formatDuration(pollMs) });
        const state = await context.call<Record<string, unknown>>(
            "GET",
            query,
            wait,
            { pollMs },
        );
        if (!state[field]) return;
    } while (!wait.isOver);
    throw new WaitTimeout(`${path} did not open in time`);
}

/** Waits for the other parties, and returns the generation. */
async function arrive(
    party: Use,
    resource: string,
    arrival: object,
    wait: Wait,
): Promise<number> {
    const backoff = new Backoff(1000);
    let session;
    do {
        session = await party.attach(wait);
        await awaitWithdrawals(party.sessions, wait);
        const pollMs = wait.nextPollMs();
        const path = `${resource}/parties/${session.id}`;
        const body = { ...arrival, wait: formatDuration(pollMs) };
        const request = new Request("PUT", path, { body, pollMs });
        try {
            const response = await session.context.send(request, wait);
            if (response.status === 200)
                return response.json<Round>().generation;
        } catch (error) {
            if (hasCode(error, "session-not-found")) session.lose(error.detail);
            else if (!hasCode(error, "barrier-full", "claim-lost")) throw error;
            await sleep(backoff.next(), wait.signal);
        }
    } while (!wait.isOver);
    // After the timeout, other parties must not count this one.
    party.detach();
    await session.deleted.wait(wait);
    throw new WaitTimeout(`${resource} did not open in time`);
}

/**
 * Waits until the sessions of abandoned parties are deleted. A caller that tries
 * again after a timeout would otherwise count twice.
 */
async function awaitWithdrawals(sessions: Sessions, wait: Wait): Promise<void> {
    const withdrawing = [...sessions.all].filter(
        (session) => session.sharing === "dedicated" && !session.isAlive(),
    );
    for (const session of withdrawing) {
        if (!(await session.deleted.wait(wait)))
            throw sessions.context.transport.unavailable();
    }
}

async function leave(
    party: Use,
    resource: string,
    generation: number,
    options?: WaitOptions,
): Promise<void> {
    checkOptionNames(options, ["waitMs", "signal"]);
    if (!party.session) return;
    const path = `${resource}/parties/${party.session.id}`;
    const wait = new Wait(options);
    try {
        do {
            const pollMs = wait.nextPollMs();
            const query = withQuery(path, {
                generation,
                wait: formatDuration(pollMs),
            });
            const request = new Request("DELETE", query, { pollMs });
            const { status } = await party.sessions.context.send(request, wait);
            if (status === 204) return;
        } while (!wait.isOver);
        throw new WaitTimeout(
            `the parties of ${resource} did not leave in time`,
        );
    } finally {
        party.detach();
    }
}
