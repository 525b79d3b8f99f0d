// Builds a client's layers from the bottom up, and closes them from the top down.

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
import { Holder } from "../session/holder.js";
import { startLookout } from "../session/lookout.js";
import { Sessions } from "../session/sessions.js";
import { type Context, runningService } from "../transport/context.js";
import type { Service } from "./service.js";
import type { Worker } from "./worker.js";

/** What a drain waits for, which is either a single service or the whole client. */
interface Work {
    holders(): Iterable<Holder>;
    isDone(): boolean;
    onDrainOver?(): void;
}

/** The client's internals, without the public API. */
export class Core {
    readonly sessions: Sessions;
    readonly claims: Claims;
    readonly #services = new Set<Service>();
    #closing?: Promise<void>;

    constructor(readonly context: Context) {
        this.sessions = new Sessions(context);
        this.claims = new Claims(context, this.sessions);
        if (this.sessions.directory) startLookout(this.sessions);
    }

    /** Runs a service in the background until it's stopped or the client closes. */
    start(service: Service): Worker {
        if (this.context.phase !== "open") throw new Closed();
        this.#services.add(service);
        this.context.diagnostics.spawn(async () => {
            await service.run();
            this.#services.delete(service);
            this.context.workEnded.notify();
        });
        const stop = async (options?: DrainOptions) =>
            this.#stop(service, drainLimit(options));
        return { stop, [Symbol.asyncDispose]: async () => void (await stop()) };
    }

    close(drain: Limit): Promise<void> {
        return (this.#closing ??= this.#close(drain));
    }

    async #stop(service: Service, drain: Limit): Promise<boolean> {
        service.stopIntake();
        const drained = this.#drain(drain, {
            holders: () => service.holders,
            isDone: () => !this.#services.has(service),
        });
        // A handler can't wait for itself to finish.
        return runningService.getStore() === service ? false : drained;
    }

    async #close(drain: Limit): Promise<void> {
        const { context, sessions } = this;
        const woundDown = [...this.#services].map((each) => each.windDown());
        this.#enter("draining");
        await this.#drain(drain, {
            // A function can keep running after its hold has ended. In that case, only its service
            // is still tracking it.
            holders: () => [
                ...Holder.allOf(sessions),
                ...[...this.#services].flatMap(({ holders }) => [...holders]),
            ],
            isDone: () =>
                !this.#services.size && !Holder.allOf(sessions).length,
            onDrainOver: () => this.#enter("closed"),
        });
        await Promise.all(woundDown);
        for (const session of sessions.all)
            session.end("the client was closed");
        const limit = within(SHORTEST_CALL_MS);
        for (const session of sessions.all) {
            if (!session.holders.size) await session.deleted.wait(limit);
        }
        context.shutdown.abort();
        context.transport.close();
    }

    /**
     * Signals the holders and returns whether they stopped within the limit. This doesn't release
     * anything, since each holder does that itself when it stops.
     */
    async #drain(limit: Limit, work: Work): Promise<boolean> {
        const { workEnded } = this.context;
        // A leader's work never finishes by itself, so there's no point in waiting before we signal
        // it.
        for (const holder of work.holders()) if (holder.isLeader) holder.tell();
        const isInTime = await workEnded.waitFor(work.isDone, limit);
        work.onDrainOver?.();
        for (const holder of work.holders())
            if (!holder.isLeader) holder.lose("the drain period expired");
        await workEnded.waitFor(work.isDone, within(GRACE_MS));
        for (const holder of work.holders()) holder.logIfRunning();
        return isInTime;
    }

    /** Changes the phase and wakes every waiting call so that it notices. */
    #enter(phase: Context["phase"]): void {
        this.context.phase = phase;
        this.context.transport.abortWaits();
        this.context.backoffChanged.notify();
        this.claims.wakeWaiters();
    }
}
