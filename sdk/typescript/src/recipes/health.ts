// Calls an application's health check, and decides when its failures have gone on for too long.

import { clock, type Limit, notifyIfLate, sleep } from "../base/time.js";

export const INTERVAL_MS = 1000;
/**
 * How long the check may keep failing. A single lost request mustn't trigger a rollback or depose a
 * leader.
 */
export const TOLERANCE_MS = 10_000;
/**
 * How much tolerance each pass restores. If a pass restored all of it, we wouldn't notice a service
 * that fails most of the time.
 */
const RESTORED_MS = 100;
export const UNHEALTHY = "health check failed: ";

/** The release or leader whose health is being checked. */
interface Subject {
    /** Whether to make another call. */
    isActive(): boolean;
    /** Called after each call that fails. */
    onFailure?(): void;
    /** Called with the last failure when the time for a call to pass runs out. */
    onUnhealthy(cause: unknown): void;
}

export class HealthCheck {
    /** When the latest call started. */
    callBegan = 0;
    #failure: unknown;

    constructor(
        private readonly health: () => unknown,
        private readonly subject: Subject,
    ) {}

    /**
     * Calls the check until it passes or the subject is no longer active, even if that takes longer
     * than `limit`. Returns how much of the limit is left as tolerance for later failures.
     */
    async untilPass(limit: Limit): Promise<number> {
        this.#failure = "timed out";
        await notifyIfLate(this.#repeat(limit.signal), limit, () =>
            this.subject.onUnhealthy(this.#failure),
        );
        return limit.deadline - this.callBegan + RESTORED_MS;
    }

    async #repeat(signal?: AbortSignal): Promise<void> {
        while (this.subject.isActive()) {
            this.callBegan = clock();
            if (await this.#passes()) return;
            this.subject.onFailure?.();
            await sleep(INTERVAL_MS, signal);
        }
    }

    async #passes(): Promise<boolean> {
        const { health } = this;
        try {
            if ((await health()) !== false) return true;
            this.#failure = "the callback returned false";
        } catch (error) {
            this.#failure = error;
        }
        return false;
    }
}
