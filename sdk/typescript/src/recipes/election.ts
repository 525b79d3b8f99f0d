// Leader election.

import { checkHandler, checkOptionNames } from "../base/checks.js";
import type { CallOptions, OnError, WaitOptions } from "../base/options.js";
import { segment } from "../base/paths.js";
import { sleep, Wait } from "../base/time.js";
import { decode, type Encoded } from "../base/values.js";
import type { Claims } from "../claims/claims.js";
import { follow } from "../transport/stream.js";
import type { Core } from "./core.js";
import { LeaderHealth } from "./leader-health.js";
import { type Held, Hold, hold } from "./lock.js";
import { Service } from "./service.js";
import type { Worker } from "./worker.js";

const BETWEEN_TERMS_MS = 1000;

/** An election's leader, with the value it proclaimed, its fencing token, and its client name. */
export interface Leader {
    value: string;
    token: number;
    name?: string;
}

/** Options for {@link Election.run}. */
export interface LeadOptions {
    /**
     * Checks the leader's health, and fails by throwing or returning `false`. It may be async. It's
     * called when a term starts, and again one second after each call finishes.
     *
     * Once failing or hanging calls add up to 10 seconds, the term's signal aborts. Each pass takes
     * 0.1 seconds off that total. The client resigns when `lead` returns, or after a third of
     * `ttlMs` at the latest, and doesn't campaign again until `lead` has returned and a new call
     * has passed. Calls never overlap, so give yours a timeout.
     */
    health?: () => unknown;
    /** Called instead of the client's hook when `lead`, `health`, or a request fails. */
    onError?: OnError;
}

/**
 * An election, in which one replica leads and the others can discover it.
 *
 * @example
 * q.election("reporter").run("10.0.0.7:8080", (term) => report(term.signal));
 */
export interface Election {
    /**
     * Waits to become the leader for one term. Throws like {@link Quorate.lock}.
     *
     * The term's signal also aborts as soon as `close` is called. When it does, stop your work and
     * release the term.
     */
    campaign(value: string, options?: WaitOptions): Promise<Held>;
    /**
     * Campaigns in the background and calls `lead` for each term.
     *
     * @param value A value that others can see, such as an address.
     * @param lead The work to do as leader. It must return when `term.signal` aborts, which happens
     *   when leadership is lost and as soon as `stop` or `close` is called. The client only resigns
     *   after it returns, and then campaigns again unless it has been stopped.
     */
    run(
        value: string,
        lead: (term: Held) => unknown,
        options?: LeadOptions,
    ): Worker;
    /** Returns the current leader, or null if there isn't one. */
    leader(options?: CallOptions): Promise<Leader | null>;
    /**
     * Yields the current leader, and then yields again after each change until the client closes.
     */
    observe(options?: CallOptions): AsyncGenerator<Leader | null, void>;
}

/** @internal */
export function election(core: Core, name: string): Election {
    const { context, claims } = core;
    const path = `elections/${segment(name)}`;
    return {
        async campaign(value, options) {
            checkOptionNames(options, ["waitMs", "signal"]);
            return hold(claims, path, { value }, options);
        },
        run(value, lead, options) {
            checkOptionNames(options, ["health", "onError"]);
            return core.start(new Campaign(claims, path, value, lead, options));
        },
        async leader(options) {
            checkOptionNames(options, ["signal"]);
            const state = await context.get<{ leader?: Leader }>(path, options);
            return state.leader ? leaderOf(state.leader) : null;
        },
        async *observe(options) {
            checkOptionNames(options, ["signal"]);
            const events = follow<Leader>(context, `${path}/events`, options);
            let previous;
            for await (const { event, data } of events) {
                if (!["leader", "proclaimed", "no-leader"].includes(event))
                    continue;
                const leader = event === "no-leader" ? null : leaderOf(data);
                const current = JSON.stringify(leader);
                if (current !== previous) yield leader;
                previous = current;
            }
        },
    };
}

/** Leads one term after another, resigning only after the leader's function has returned. */
class Campaign extends Service {
    readonly #health: LeadOptions["health"];

    constructor(
        private readonly claims: Claims,
        path: string,
        private readonly value: string,
        private readonly lead: (term: Held) => unknown,
        { health, onError }: LeadOptions = {},
    ) {
        super(claims.context, path, onError);
        checkHandler(lead);
        if (health !== undefined) checkHandler(health);
        this.#health = health;
        if (typeof value !== "string")
            throw new TypeError("value must be a string");
    }

    protected async step(): Promise<void> {
        const { path, value, signal } = this;
        const claim = await this.claims.acquire(
            { resource: path, body: { value } },
            new Wait({ signal }),
        );
        const checks =
            this.#health && new LeaderHealth(this, claim, this.#health);
        try {
            if (!signal.aborted && !claim.isLost())
                await this.callHandler(claim, () => this.lead(new Hold(claim)));
        } catch (error) {
            const { aborted, reason } = claim.signal;
            const isAbort =
                aborted && [error, Object(error).cause].includes(reason);
            if (!isAbort) this.logError(error);
        }
        // If the function left any tasks running, they must stop when the term ends.
        claim.tell();
        await claim.end();
        await sleep(BETWEEN_TERMS_MS, signal);
        await checks?.mayCampaign.wait(this.untilStopped);
    }
}

function leaderOf(document: Leader & Encoded): Leader {
    const { token, name } = document;
    return { value: decode(document).toString(), token, name };
}
