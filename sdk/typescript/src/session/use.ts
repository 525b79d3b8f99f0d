// Lets claims and recipes obtain a session, and replace it if it's lost.

import { clock, Condition, type Limit } from "../base/time.js";
import type { Session, Sharing } from "./session.js";
import type { Sessions } from "./sessions.js";

/** Something that needs a session and keeps it from going idle. */
export class Use {
    session?: Session;
    readonly changed = new Condition();

    constructor(
        readonly sessions: Sessions,
        readonly sharing: Sharing = "shared",
    ) {}

    /**
     * Returns this use's session once it's open, obtaining a new one if the previous session has
     * ended.
     */
    async attach(limit: Limit): Promise<Session> {
        for (;;) {
            if (!this.session?.isAlive() && !this.#mayObtain())
                await this.backOff(limit);
            const session = this.session?.isAlive()
                ? this.session
                : this.bind(this.sessions.obtain(this.sharing));
            if (
                !session.openingDone.isSet &&
                !(await session.waitUntilOpen(limit))
            )
                throw session.context.transport.unavailable();
            if (session.openError) throw session.openError;
            if (session.isAlive()) return session;
        }
    }

    /**
     * Waits until a new session may open, but for no more than half the remaining time. When the
     * cluster is overloaded, many clients miss their deadlines together, and they would keep it
     * overloaded if they all came back at the same time.
     */
    async backOff({ deadline, signal }: Limit): Promise<void> {
        if (this.#mayObtain()) return;
        const { reopenAt, context } = this.sessions;
        const halfway = (clock() + deadline) / 2;
        await context.backoffChanged.waitFor(() => this.#mayObtain(), {
            deadline: Math.min(reopenAt, halfway),
            signal,
        });
    }

    bind(session: Session): Session {
        this.detach();
        session.uses.set(this, this.onSessionEnd.bind(this));
        session.noteUse();
        this.session = session;
        return session;
    }

    detach(): void {
        const { session } = this;
        if (!session) return;
        this.session = undefined;
        session.uses.delete(this);
        session.noteUse();
        if (this.sharing === "dedicated")
            session.end("the session is no longer in use");
    }

    #mayObtain(): boolean {
        const { sessions, sharing } = this;
        for (const session of sessions.all) session.endIfOverdue();
        return (
            (sharing === "shared" && sessions.shared?.isAlive()) ||
            clock() >= sessions.reopenAt ||
            sessions.context.phase !== "open"
        );
    }

    /** Called by the session when it ends. */
    protected onSessionEnd(_reason: string, _isGone: boolean): void {
        this.changed.notify();
    }
}
