// The sessions of one client, and what each passes on to the next: a backoff after a
// missed deadline, and a deletion that no member has confirmed.

import { EventEmitter } from "node:events";
import { within } from "../base/time.js";
import type { Context } from "../transport/context.js";
import { Request } from "../transport/request.js";
import { Session, type Sharing } from "./session.js";

/** Creates sessions on demand, and emits `created` before it opens one. */
export class Sessions extends EventEmitter<{ created: [Session] }> {
    /** Includes the sessions that have ended, until their deletion. */
    readonly all = new Set<Session>();
    /** The session of all claims, deliveries and reports. */
    shared?: Session;
    /** After a missed deadline, the next session opens at this time. */
    reopenAt = -Infinity;
    /** The paths of deletions that no member has confirmed within a TTL. */
    readonly #undeleted: string[] = [];

    constructor(readonly context: Context) {
        super();
    }

    /** Returns a session for a new use. It may still be opening. */
    obtain(sharing: Sharing): Session {
        this.context.checkOpen();
        if (sharing === "dedicated") return this.#create(sharing);
        if (!this.shared?.isAlive()) this.shared = this.#create(sharing);
        return this.shared;
    }

    #create(sharing: Sharing): Session {
        const session = new Session(this.context, sharing);
        session.on("open", () => {
            this.reopenAt = -Infinity;
            this.context.backoffChanged.notify();
        });
        session.on("overdue", () => {
            const { lostAt, intervalMs } = session.deadline;
            this.reopenAt = lostAt + Math.random() * intervalMs;
        });
        this.all.add(session);
        this.emit("created", session);
        this.context.backoffChanged.notify();
        this.context.diagnostics.spawn(() => this.#run(session));
        return session;
    }

    /** The life of a session, from its opening to its deletion. */
    async #run(session: Session): Promise<void> {
        await session.open();
        if (!session.ended.isSet) await this.#deletePredecessors(session);
        session.openingDone.set();
        const unconfirmed = await session.deleteAfterEnd();
        if (unconfirmed) this.#undeleted.push(unconfirmed);
        this.all.delete(session);
        session.deleted.set();
    }

    /**
     * Repeats the deletions that an outage has outlasted. Sessions do not expire
     * without a quorum, and a new leader gives each a whole TTL. So the client would
     * otherwise wait for its own old claims.
     */
    async #deletePredecessors(session: Session): Promise<void> {
        for (const path of this.#undeleted.splice(0)) {
            const request = new Request("DELETE", path);
            request.isPaced = false;
            // After a failure, the old session expires by itself.
            await this.context.transport
                .send(request, within(Infinity, session.signal), () =>
                    session.check(),
                )
                .catch(() => {});
        }
    }
}
