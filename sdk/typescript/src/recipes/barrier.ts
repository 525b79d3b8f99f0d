// Implements barriers, which count the named parties that arrive in each round.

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
import { Request } from "../transport/request.js";

/** Options for {@link Quorate.barrier}. */
export interface BarrierOptions {
    /**
     * The barrier's lifetime, measured from when it's created. This only applies if you create the
     * barrier by arriving or aborting through this handle. By default, the barrier never expires.
     */
    ttlMs?: number;
}

/** Options for {@link Barrier.wait}. */
export interface BarrierWaitOptions extends WaitOptions {
    /**
     * The round to wait for. By default, the call waits for round 1, but fails if the barrier was
     * aborted even after that round.
     */
    round?: number;
}

/** Options for {@link Barrier.arriveAndWait}. */
export interface ArriveOptions extends CallOptions {
    /** The round to arrive in. A party that has restarted may repeat its latest round. */
    round: number;
    /**
     * How long to wait for the other parties. This is required because a timeout is the only way to
     * detect that a party has died.
     */
    waitMs: number;
}

/**
 * A barrier that opens for each round once enough named parties have arrived. Rounds are numbered
 * from 1, and a round stays open once it has opened, so include the run or the schema version in
 * the barrier's name.
 *
 * The methods may throw a {@link Problem} with one of these codes:
 *
 * - `barrier-broken`: The barrier was aborted.
 * - `barrier-full`: The barrier already has all of its parties.
 * - `barrier-mismatch`: The count is wrong, or the party skipped a round or went backward.
 * - `barrier-not-found`: The barrier expired or was deleted during the wait.
 *
 * @example
 * await q.barrier("tests-4711").arrive("shard-3", 8); // in each shard
 * await q.barrier("tests-4711").wait(); // in the deployment
 */
export interface Barrier {
    /**
     * Arrives in round 1 without waiting for it to open.
     *
     * @param party The party's name. Each name is counted once, so it must be unique and stay the
     *   same across restarts.
     * @param count The number of parties, up to 4,000. Every party must pass the same count.
     */
    arrive(party: string, count: number, options?: CallOptions): Promise<void>;
    /**
     * Waits for a round to open. The caller doesn't have to be a party. A barrier that doesn't
     * exist yet counts as closed.
     *
     * @throws WaitTimeout after `waitMs`, which is unlimited by default.
     */
    wait(options?: BarrierWaitOptions): Promise<void>;
    /**
     * Arrives in the given round, like {@link arrive}, and waits for it to open.
     *
     * @throws WaitTimeout after `waitMs`. Your arrival still counts, so either call this method
     *   again or call {@link abort}.
     */
    arriveAndWait(
        party: string,
        count: number,
        options: ArriveOptions,
    ): Promise<void>;
    /**
     * Permanently breaks every round that hasn't opened yet. Any wait for one of those rounds
     * fails.
     */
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
     * Polls until the round opens. Each request includes the first create revision we saw, so the
     * server can tell if the barrier was deleted between polls. If we don't know the revision yet,
     * we send the first request without a wait so that we get the revision right away.
     */
    async function poll(
        round: number | undefined,
        wait: Wait,
        revision?: number,
        timeoutNote = "",
    ): Promise<void> {
        let pollMs = revision ? wait.nextPollMs() : 0;
        for (; ; pollMs = wait.nextPollMs()) {
            const request = new Request("GET", path, { pollMs });
            // A retry only asks for what's left of the wait.
            const setQuery = () => {
                request.path = withQuery(path, {
                    round,
                    wait: formatDuration(wait.nextPollMs(request.pollMs)),
                    create_revision: revision,
                });
            };
            try {
                await context.send(request, wait, setQuery);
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
            const { round } = options;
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
