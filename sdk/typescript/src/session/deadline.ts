// How long a client may trust its session.
//
// Only a confirmed keepalive moves the deadline, because only that is a promise of
// the quorum. The heartbeats of a stream prove nothing: a member that is cut off from
// its peers still sends them.

import { clock } from "../base/time.js";

/** The times of a session that was opened at `sentAt`, as read from `clock`. */
export class Deadline {
    constructor(
        private sentAt: number,
        readonly intervalMs: number,
        readonly spanMs: number,
    ) {}

    get keepaliveAt(): number {
        return this.sentAt + this.intervalMs;
    }

    get lostAt(): number {
        return this.sentAt + this.spanMs;
    }

    isKeepaliveDue(): boolean {
        return clock() >= this.keepaliveAt;
    }

    hasPassed(): boolean {
        return clock() >= this.lostAt;
    }

    /**
     * Extends the deadline from the time when a keepalive was sent, because the
     * member may have renewed the session right then. A session that is overdue stays
     * lost.
     */
    confirm(sentAt: number): void {
        if (!this.hasPassed()) this.sentAt = Math.max(this.sentAt, sentAt);
    }
}
