// Builds the layers of one client from the bottom up, and closes them from the top.

import { drainLimit } from "../base/defaults.js";
import { Closed } from "../base/errors.js";
import type { DrainOptions } from "../base/options.js";
import {
    GRACE_MS,
    type Limit,
    SHORTEST_CALL_MS,
    within,
} from "../base/time.js";
import { Claims } from "../claims/claims.js";
import { Sessions } from "../session/sessions.js";
import type { Context } from "../transport/context.js";
import type { Service } from "./service.js";
import type { Worker } from "./worker.js";

/** One client, without its public API. */
export class Core {
    readonly sessions: Sessions;
    readonly claims: Claims;
    readonly #services = new Set<Service>();
    #closing?: Promise<void>;

    constructor(readonly context: Context) {
        this.sessions = new Sessions(context);
        this.claims = new Claims(context, this.sessions);
    }

    /** Runs a service in the background, until it is stopped or the client closes. */
    start(service: Service): Worker {
        if (this.context.phase !== "open") throw new Closed();
        this.#services.add(service);
        this.context.diagnostics.spawn(async () => {
            await service.run();
            this.#services.delete(service);
            this.context.workEnded.notify();
        });
        const stop = async (options?: DrainOptions) =>
            service.stop(drainLimit(options));
        return { stop, [Symbol.asyncDispose]: async () => void (await stop()) };
    }

    close(drain: Limit): Promise<void> {
        return (this.#closing ??= this.#close(drain));
    }

    async #close(drain: Limit): Promise<void> {
        const { workEnded, shutdown, transport } = this.context;
        this.context.phase = "draining";
        for (const service of this.#services) service.stopIntake();
        this.#wakeWaiters();
        const isDrained = () =>
            !this.#services.size && !this.sessions.holders().length;
        if (!(await workEnded.waitFor(isDrained, drain))) {
            // A holder may keep the session until it expires. Claims that are being
            // withdrawn would block other clients as long, so let their requests end.
            await workEnded.waitFor(
                () => this.#hasOnlyHolders(),
                within(GRACE_MS),
            );
        }

        this.context.phase = "closed";
        this.#wakeWaiters();
        await this.#endSessions();
        shutdown.abort();
        transport.close();
        // A service that abandons its handler releases that handler's claim. This comes
        // last, when no release can be sent, because the handler may still be working.
        for (const service of this.#services) service.abandon();
    }

    /** Makes each waiting call notice the new phase. */
    #wakeWaiters(): void {
        this.context.transport.abortWaits();
        this.context.backoffChanged.notify();
        this.claims.wakeWaiters();
    }

    #hasOnlyHolders(): boolean {
        const { shared } = this.sessions;
        if (!shared?.isAlive()) return true;
        return [...shared.uses.keys()].every((use) => shared.holders.has(use));
    }

    /** Signals the losses, and deletes the sessions in which nobody works. */
    async #endSessions(): Promise<void> {
        const { context, sessions } = this;
        for (const session of sessions.all)
            session.end("the client was closed");
        // Functions get a moment to obey their signal. With an unreleased handle, the
        // session stays anyway, so that wait would gain nothing.
        if (sessions.holders().every(([, kind]) => kind === "function")) {
            const haveReturned = () => !sessions.holders().length;
            await context.workEnded.waitFor(haveReturned, within(GRACE_MS));
        }
        const limit = within(SHORTEST_CALL_MS);
        for (const session of sessions.all) {
            if (!session.holders.size) await session.deleted.wait(limit);
        }
        const { length } = sessions.holders();
        if (length > 0) {
            context.diagnostics.warn(
                `the drain is over, and ${length} holders still work; their session expires by itself`,
            );
        }
    }
}
