// Leader election.

import { checkHandler, checkOptionNames } from "../base/checks.js";
import type { CallOptions, OnError, WaitOptions } from "../base/options.js";
import { segment } from "../base/paths.js";
import { sleep, Wait } from "../base/time.js";
import { decode, type Encoded } from "../base/values.js";
import type { Claims } from "../claims/claims.js";
import { follow } from "../transport/stream.js";
import type { Core } from "./core.js";
import { type Held, Hold, hold } from "./lock.js";
import { Service } from "./service.js";
import type { Worker } from "./worker.js";

const BETWEEN_TERMS_MS = 1000;

/** A leader: the value that it proclaims, its token, and its client's name. */
export interface Leader {
    value: string;
    token: number;
    name?: string;
}

/**
 * One replica leads, and all others can find it.
 * @example
 * q.election("reporter").run("10.0.0.7:8080", (term) => report(term.signal));
 */
export interface Election {
    /**
     * Waits to lead for one term. Its signal also aborts when `close` begins: stop the
     * work then, and release the term. Throws as {@link Quorate.lock}.
     */
    campaign(value: string, options?: WaitOptions): Promise<Held>;
    /**
     * Campaigns in the background, and calls `lead` for each term.
     * @param value What others see, such as an address.
     * @param lead Must end when `term.signal` aborts: at a loss, and when `stop`
     * or `close` begins. The client resigns only after it has ended, and then
     * campaigns again, unless it was stopped.
     */
    run(
        value: string,
        lead: (term: Held) => unknown,
        options?: { onError?: OnError },
    ): Worker;
    /** Returns the current leader, if there is one. */
    leader(options?: CallOptions): Promise<Leader | null>;
    /** Yields the leader now and after each change, until the client closes. */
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
            checkOptionNames(options, ["onError"]);
            const onError = options?.onError;
            return core.start(new Campaign(claims, path, value, lead, onError));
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

/** Leads term after term. It resigns only after the leader's function ends. */
class Campaign extends Service {
    constructor(
        private readonly claims: Claims,
        path: string,
        private readonly value: string,
        private readonly lead: (term: Held) => unknown,
        onError?: OnError,
    ) {
        super(claims.context, path, onError);
        checkHandler(lead);
        if (typeof value !== "string")
            throw new TypeError("value must be a string");
    }

    protected async step(): Promise<void> {
        const { path, value, signal } = this;
        const claim = await this.claims.acquire(
            { resource: path, body: { value } },
            new Wait({ signal }),
        );
        try {
            if (!signal.aborted && !claim.isLost())
                await this.callHandler(claim, () => this.lead(new Hold(claim)));
        } catch (error) {
            const { aborted, reason } = claim.signal;
            const isAbort =
                aborted && [error, Object(error).cause].includes(reason);
            if (!isAbort) this.logError(error);
        }
        // Tasks that the function has left behind must end with the term.
        claim.tell();
        await claim.end();
        await sleep(BETWEEN_TERMS_MS, signal);
    }
}

function leaderOf(document: Leader & Encoded): Leader {
    const { token, name } = document;
    return { value: decode(document).toString(), token, name };
}
