// Spreads the streams of a failed member's clients over time. Each needs a new
// connection, and their handshakes must not delay keepalives.

import { clock, sleep } from "./time.js";

const LONGEST_DELAY_MS = 3000;
const POLL_MS = 100;

export class Reconnects {
    isKeepaliveOverdue = false;
    #resumeAt = 0;

    /** Begins a random delay, unless one is running. */
    postpone(): void {
        if (this.#resumeAt <= clock())
            this.#resumeAt = clock() + Math.random() * LONGEST_DELAY_MS;
    }

    /** Returns when a stream may connect again, is urgent, or is aborted. */
    async wait(isUrgent: () => boolean, signal?: AbortSignal): Promise<void> {
        const resumeAt = this.#resumeAt;
        while (clock() < resumeAt || this.isKeepaliveOverdue) {
            if (isUrgent() || signal?.aborted) return;
            await sleep(POLL_MS, signal);
        }
    }
}
