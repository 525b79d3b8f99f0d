// How long a client may trust its session.
//
// Only a confirmed keepalive moves the deadline, since only that is a promise of
// the quorum. A member without peers still sends heartbeats. And the stream may
// have closed unnoticed just after the keepalive, so a disconnect grace counts
// from there too.

import { clock } from "./time.js";

export const TTL_FRACTION = 2 / 3;
const GRACE_FRACTION = 5 / 6;
const SHORTEST_GRACE_MS = 1000;

/** The times of a session that was opened at `sentAt`, as read from `clock`. */
export class Deadline {
    readonly #spanMs: number;
    #sentAt: number;

    constructor(
        sentAt: number,
        readonly ttlMs: number,
        graceMs = Infinity,
    ) {
        this.#sentAt = sentAt;
        this.#spanMs = Math.min(
            TTL_FRACTION * ttlMs,
            GRACE_FRACTION * Math.max(graceMs, SHORTEST_GRACE_MS),
        );
    }

    get keepaliveAt(): number {
        return this.#sentAt + this.#spanMs / 2;
    }

    get lostAt(): number {
        return this.#sentAt + this.#spanMs;
    }

    get expiresAt(): number {
        return this.#sentAt + this.ttlMs;
    }

    isKeepaliveDue(): boolean {
        return clock() >= this.keepaliveAt;
    }

    hasPassed(): boolean {
        return clock() >= this.lostAt;
    }

    /** Counts from the sending of a keepalive, unless its response is too late. */
    confirm(sentAt: number): void {
        if (!this.hasPassed()) this.#sentAt = Math.max(this.#sentAt, sentAt);
    }
}
