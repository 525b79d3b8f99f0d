// Spreads new connections over a time window that grows with the members' load.
//
// An overloaded member lacks the CPU for TLS handshakes, so the client judges the
// load by how long they take. The duration of requests would mislead, because it also
// grows during an election.
//
// A timeout closes a connection, so its retry costs a handshake too. That is why the
// timeout of a request grows while the members respond slowly.

import { clamp, clock } from "../base/time.js";

const SHORTEST_WINDOW_MS = 1000;
const LONGEST_WINDOW_MS = 20_000;
const WINDOW_PER_EXCESS = 20;
export const ATTEMPT_MS = 3000;
const LONGEST_FIRST_ATTEMPT_MS = 20_000;
const TIMEOUT_PER_RESPONSE = 4;
/** An older measurement says nothing about the present load. */
const MEASUREMENT_TTL_MS = 30_000;

/** Measures connection setups (TCP and TLS) and responses, and derives waits. */
export class Pacing {
    #fastestMs?: number;
    #latestMs = 0;
    #measuredAt = -Infinity;
    #responseMs = 0;
    #respondedAt = -Infinity;

    constructor(private readonly now = clock) {}

    /**
     * The time over which reconnects are spread. It depends on how much slower the
     * latest setup was than the fastest, so that a slow link does not count as
     * overload.
     */
    get windowMs(): number {
        if (this.now() - this.#measuredAt > MEASUREMENT_TTL_MS)
            return SHORTEST_WINDOW_MS;
        const excessMs = this.#latestMs - (this.#fastestMs ?? 0);
        const ms = WINDOW_PER_EXCESS * excessMs;
        return clamp(ms, SHORTEST_WINDOW_MS, LONGEST_WINDOW_MS);
    }

    /** The time for the first attempt of a request, without its long poll. */
    get firstTimeoutMs(): number {
        if (this.now() - this.#respondedAt > MEASUREMENT_TTL_MS)
            return ATTEMPT_MS;
        const ms = TIMEOUT_PER_RESPONSE * this.#responseMs;
        return clamp(ms, ATTEMPT_MS, LONGEST_FIRST_ATTEMPT_MS);
    }

    onResponse(ms: number): void {
        this.#responseMs = ms;
        this.#respondedAt = this.now();
    }

    onConnected(ms: number): void {
        this.#fastestMs = Math.min(this.#fastestMs ?? ms, ms);
        this.#record(ms);
    }

    onHandshakeClosed(ms: number): void {
        this.#record(ms);
    }

    streamDelayMs(): number {
        return Math.random() * this.windowMs;
    }

    /** Without overload, a request has only its backoff. */
    retryDelayMs(): number {
        return this.windowMs > SHORTEST_WINDOW_MS ? this.streamDelayMs() : 0;
    }

    /** Delays a stream. The caller's `pause` may return early. */
    async waitToReconnect(
        pause: (ms: number) => Promise<unknown>,
        backoffMs = 0,
    ): Promise<void> {
        const { windowMs } = this;
        await pause(Math.max(backoffMs, this.streamDelayMs()));
        // If another connection has shown a higher load meanwhile, the first delay
        // came from too small a window, so draw a second one.
        if (this.windowMs >= 2 * windowMs) await pause(this.streamDelayMs());
    }

    #record(ms: number): void {
        this.#latestMs = ms;
        this.#measuredAt = this.now();
    }
}
