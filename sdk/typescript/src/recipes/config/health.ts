// Runs the application's health check for one release, and reports every change in its status.

import { messageOf } from "../../base/caught.js";
import { ConfigError } from "../../base/errors.js";
import {
    clock,
    Condition,
    type Limit,
    sleep,
    within,
} from "../../base/time.js";
import {
    HealthCheck,
    INTERVAL_MS,
    TOLERANCE_MS,
    UNHEALTHY,
} from "../health.js";
import type { Reporter } from "./reporter.js";

export class HealthChecks {
    readonly #stopping = new AbortController();
    readonly #changed = new Condition();
    readonly #check: HealthCheck;
    #isInRollout = false;
    #status?: "applying" | "applied" | "failed";

    constructor(
        private readonly reporter: Reporter,
        private readonly version: number,
        health: () => unknown,
        private readonly applyTimeoutMs: number,
    ) {
        this.#check = new HealthCheck(health, {
            isActive: () => this.#isActive,
            onFailure: () => {
                if (!this.#status) this.#report("applying");
            },
            onUnhealthy: (cause) => this.#fail(cause),
        });
    }

    /**
     * Runs the check until it passes, which must happen by `passBy`. After that, keeps checking for
     * as long as the release is in a rollout.
     */
    async run(passBy: number): Promise<void> {
        const { signal } = this.#stopping;
        let limit: Limit = { deadline: passBy, signal };
        if (clock() >= passBy) {
            // A slow `apply` has used up the time. Give the first check one interval, so that it
            // doesn't fail before it has even run.
            this.#status = "applying";
            limit = within(INTERVAL_MS, signal);
        }
        while (this.#isActive) {
            const unusedMs = await this.#check.untilPass(limit);
            let leftMs = Math.min(TOLERANCE_MS, this.applyTimeoutMs);
            if (this.#status === "applied") leftMs = Math.min(leftMs, unusedMs);
            this.#report("applied");
            await sleep(INTERVAL_MS, signal);
            await this.#changed.waitFor(
                () => this.#isInRollout || signal.aborted,
                within(Infinity, signal),
            );
            limit = within(leftMs, signal);
        }
    }

    setInRollout(isInRollout = false): void {
        this.#isInRollout = isInRollout;
        this.#changed.notify();
    }

    /** Stops checking, and ignores the result of any check that's in progress. */
    stop(): void {
        this.#stopping.abort();
    }

    /**
     * Whether to keep checking. A service that's shutting down isn't unhealthy, so we stop during
     * shutdown, but only once the rollout has at least one result.
     */
    get #isActive(): boolean {
        if (this.#stopping.signal.aborted) return false;
        return this.reporter.context.phase === "open" || !this.#status;
    }

    #report(status: "applying" | "applied"): void {
        if (!this.#isActive || status === this.#status) return;
        this.#status = status;
        this.reporter.report(this.version, status);
    }

    #fail(cause: unknown): void {
        if (!this.#isActive) return;
        this.#status = "failed";
        this.reporter.failed(this.version, cause, UNHEALTHY);
        this.reporter.logError(
            new ConfigError(UNHEALTHY + messageOf(cause), { cause }),
            `${this.reporter.config}: release ${this.version}`,
        );
    }
}
