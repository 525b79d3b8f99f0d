// Barriers, which count named parties in rounds.

import { hasCode } from "../base/caught.js";
import {
    checkCounts,
    checkDurations,
    checkOptionNames,
} from "../base/checks.js";
import { WaitTimeout } from "../base/errors.js";
import type { CallOptions, WaitOptions } from "../base/options.js";
import { segment, withQuery } from "../base/paths.js";
import { Wait } from "../base/time.js";
import { formatDuration } from "../base/values.js";
import type { Context } from "../transport/context.js";

/** Options for {@link Quorate.barrier}. */
export interface BarrierOptions {
    /**
     * Makes the barrier expire this long after it's created. It only applies if an
     * arrival or an abort through this handle creates the barrier. By default,
     * barriers never expire.
     */
    ttlMs?: number;
}

/** Options for {@link Barrier.wait}. */
export interface BarrierWaitOptions extends WaitOptions {
    /** The round to wait for. Defaults to 1. */
    round?: number;
}

/** Options for {@link Barrier.arriveAndWait}. */
export interface ArriveOptions extends CallOptions {
    /** The round to arrive in. A party that restarts can repeat its latest round. */
    round: number;
    /**
     * How long to wait for the others. It's required because a timeout is the only
     * way to notice that another party has died.
     */
    waitMs: number;
}

/**
 * Opens a round once enough named parties have arrived in it. Rounds are numbered
 * from 1 and stay open, so include the run or schema version in the barrier's name.
 *
 * Its methods can throw a {@link Problem} with one of these codes:
 * - `barrier-broken`: the barrier was aborted before the round opened.
 * - `barrier-full`: the barrier already has all of its parties.
 * - `barrier-mismatch`: the count is wrong, or the party skipped a round or went back.
 * - `barrier-not-found`: the barrier expired or was deleted during the wait.
 * @example
 * await q.barrier("tests-4711").arrive("shard-3", 8); // in each shard
 * await q.barrier("tests-4711").wait(); // in the deployment
 */
export interface Barrier {
    /**
     * Records a party's arrival in round 1 without waiting for the others.
     * @param party Each party counts only once, so give it a unique name that stays
     * the same across restarts.
     * @param count The number of parties (at most 4,000). They must all agree on it.
     */
    arrive(party: string, count: number, options?: CallOptions): Promise<void>;
    /**
     * Waits until a round has opened. The caller doesn't have to be a party, and a
     * barrier that doesn't exist yet counts as closed.
     * @throws WaitTimeout after `waitMs`. There's no time limit by default.
     */
    wait(options?: BarrierWaitOptions): Promise<void>;
    /**
     * Records a party's arrival in a round, like {@link arrive}, and waits until that
     * round opens.
     * @throws WaitTimeout after `waitMs`. The arrival still counts, so you can either
     * call again or {@link abort}.
     */
    arriveAndWait(
        party: string,
        count: number,
        options: ArriveOptions,
    ): Promise<void>;
    /** Permanently breaks every round that hasn't opened yet, failing its waiters. */
    abort(reason: string, options?: CallOptions): Promise<void>;
}

/** @internal */
export function barrier(
    context: Context,
    name: string,
    creation?: BarrierOptions,
): Barrier {
    checkOptionNames(creation, ["ttlMs"]);
    checkDurations({ ttlMs: creation?.ttlMs });
    const ttl = formatDuration(creation?.ttlMs);
    const path = `barriers/${segment(name)}`;

    function sendArrival(
        party: string,
        count: number,
        round: number,
        limit?: CallOptions,
    ) {
        checkCounts({ count, round });
        return context.call<{ open: boolean; create_revision: number }>(
            "PUT",
            `${path}/parties/${segment(party)}`,
            limit,
            { body: { count, round, ttl } },
        );
    }

    /**
     * Every request carries the first create revision we saw, so the server can tell
     * if the barrier was deleted between polls. If we don't have one yet, the first
     * request doesn't wait, which lets us learn it right away.
     */
    async function poll(
        round: number,
        wait: Wait,
        revision?: number,
        timeoutNote = "",
    ): Promise<void> {
        let pollMs = revision ? wait.nextPollMs() : 0;
        for (; ; pollMs = wait.nextPollMs()) {
            const target = withQuery(path, {
                round,
                wait: formatDuration(pollMs),
                create_revision: revision,
            });
            try {
                await context.call("GET", target, wait, { pollMs });
                return;
            } catch (error) {
                if (!hasCode(error, "wait-timeout")) throw error;
                const { detail, document } = error;
                if (wait.isOver) throw new WaitTimeout(detail + timeoutNote);
                revision ??= document.create_revision as number | undefined;
            }
        }
    }

    return {
        async arrive(party, count, options) {
            checkOptionNames(options, ["signal"]);
            await sendArrival(party, count, 1, options);
        },
        async wait(options = {}) {
            checkOptionNames(options, ["round", "waitMs", "signal"]);
            const { round = 1 } = options;
            checkCounts({ round });
            await poll(round, new Wait(options));
        },
        async arriveAndWait(party, count, options) {
            checkOptionNames(options, ["round", "waitMs", "signal"]);
            if (options?.round === undefined || options.waitMs === undefined)
                throw new TypeError("arriveAndWait requires round and waitMs");
            const { round } = options;
            const wait = new Wait(options);
            const state = await sendArrival(party, count, round, wait);
            if (state.open) return;
            const note = "; your arrival still counts";
            await poll(round, wait, state.create_revision, note);
        },
        async abort(reason, options) {
            checkOptionNames(options, ["signal"]);
            const body = { reason, ttl };
            await context.call("POST", `${path}/abort`, options, { body });
        },
    };
}
