// Manages a client's sessions, along with the state that carries over from one session to the next:
// any unconfirmed deletions, and the backoff after a missed deadline.

import { EventEmitter } from "node:events";
import { within } from "../base/time.js";
import type { Context } from "../transport/context.js";
import { Request } from "../transport/request.js";
import { SessionDirectory } from "./directory.js";
import { Session, type Sharing } from "./session.js";

/** Creates sessions on demand, and emits `created` for each one before opening it. */
export class Sessions extends EventEmitter<{ created: [Session] }> {
    /** Every session, including those that have ended but haven't been deleted yet. */
    readonly all = new Set<Session>();
    readonly directory?: SessionDirectory;
    /** The session used for all claims, deliveries, and reports. */
    shared?: Session;
    /** The earliest time we may open a new session after a missed deadline. */
    reopenAt = -Infinity;
    /** The paths of deletions that were still unconfirmed after a TTL. */
    readonly #undeleted: string[] = [];

    constructor(readonly context: Context) {
        super();
        this.directory = SessionDirectory.of(context);
    }

    /** Returns a session for a new use. The session may still be opening. */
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

    /** Takes a session through its life cycle, from opening to deletion. */
    async #run(session: Session): Promise<void> {
        await session.open();
        let removeSocket;
        if (!session.ended.isSet)
            removeSocket = await this.directory?.register(session);
        if (!session.ended.isSet) {
            await Promise.all([
                this.#deletePredecessors(session),
                this.directory?.scanBeforeUse(session),
            ]);
        }
        session.openingDone.set();
        const unconfirmed = await session.deleteAfterEnd(removeSocket);
        if (unconfirmed) this.#undeleted.push(unconfirmed);
        this.all.delete(session);
        session.deleted.set();
    }

    /**
     * Retries any deletions that didn't get through during an outage. Sessions don't expire without
     * a quorum, and a new leader resets each of them to its full TTL, so the client would otherwise
     * block on its own old claims.
     */
    async #deletePredecessors(session: Session): Promise<void> {
        for (const path of this.#undeleted.splice(0)) {
            const request = new Request("DELETE", path, { isBackground: true });
            request.isPaced = false;
            // If this fails, the old session will just expire.
            await this.context.transport
                .send(request, within(Infinity, session.signal), () =>
                    session.check(),
                )
                .catch(() => {});
        }
    }
}
