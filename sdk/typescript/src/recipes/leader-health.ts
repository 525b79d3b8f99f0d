// Checks a leader's health for one term, and deposes the leader if it stays unhealthy.

import { messageOf } from "../base/caught.js";
import { QuorateError } from "../base/errors.js";
import { clock, Flag, sleep, within } from "../base/time.js";
import type { Holder } from "../session/holder.js";
import { HealthCheck, INTERVAL_MS, TOLERANCE_MS, UNHEALTHY } from "./health.js";
import type { Service } from "./service.js";

export class LeaderHealth {
    /**
     * Set once the term is over and no call is running. If the leader was unhealthy, a later call
     * must also have passed.
     */
    readonly mayCampaign = new Flag();
    readonly #check: HealthCheck;
    #deposedAt?: number;

    /** Starts the checks, which end when the campaign is stopped at the latest. */
    constructor(
        private readonly campaign: Service,
        private readonly term: Holder,
        health: () => unknown,
    ) {
        this.#check = new HealthCheck(health, {
            isActive: () => this.#isActive,
            onUnhealthy: (cause) => this.#depose(cause),
        });
        campaign.context.diagnostics.spawn(() => this.#run());
    }

    async #run(): Promise<void> {
        const { signal } = this.campaign;
        let leftMs = TOLERANCE_MS;
        while (this.#isActive) {
            const limit = within(leftMs, signal);
            const unusedMs = await this.#check.untilPass(limit);
            // A call that began before the leader was deposed doesn't show that it has recovered.
            if (this.#check.callBegan >= (this.#deposedAt ?? Infinity)) break;
            leftMs = this.#deposedAt
                ? Infinity
                : Math.min(TOLERANCE_MS, unusedMs);
            await sleep(INTERVAL_MS, signal);
        }
        this.mayCampaign.set();
    }

    get #isActive(): boolean {
        if (this.campaign.signal.aborted) return false;
        return !this.term.signal.aborted || this.#deposedAt !== undefined;
    }

    #depose(cause: unknown): void {
        this.#deposedAt = clock();
        this.campaign.logError(
            new QuorateError(UNHEALTHY + messageOf(cause), { cause }),
        );
        this.term.evict("the leader is unhealthy");
    }
}
