// Ends every hold with the same sequence: signal the application, wait for it to stop, and release.
//
// The next holder starts as soon as we release, so we first need the application to confirm that it
// has stopped by calling `end`. The only exception is a holder that we evict.

import { LockLost } from "../base/errors.js";
import { clock, Flag, GRACE_MS, inBackground, within } from "../base/time.js";
import type { Session } from "./session.js";
import type { Sessions } from "./sessions.js";
import { Use } from "./use.js";

const LIMIT_IS_OVER = "the time limit was reached";

/** A claim or delivery that a handle or an application function is using. */
export abstract class Holder extends Use {
    abstract readonly name: string;
    abstract readonly isLeader: boolean;
    readonly #controller = new AbortController();
    heldSince = Infinity;
    /** Set if the hold was cut short. It isn't set for a leader that was signaled by a drain. */
    loss?: LockLost;
    protected readonly stopped = new Flag();
    protected readonly released = new Flag();
    #signalReason?: LockLost;
    #holdUntil = Infinity;
    #timeToStopMs = 0;
    #isReleasing = false;
    #hasWarned = false;

    /** Returns the holders that haven't started releasing yet. */
    static allOf({ all }: Sessions): Holder[] {
        const holders = [...all].flatMap((session) => [...session.holders]);
        return holders.filter((holder) => holder instanceof Holder);
    }

    /** Node creates the signal on first use, which is costly, so only read it when it's needed. */
    get signal(): AbortSignal {
        return this.#controller.signal;
    }

    /** Sends the release, and resolves once a member has confirmed it or it's no longer needed. */
    protected abstract sendRelease(): Promise<void>;

    /** Starts the hold. The session won't be deleted until the hold is released. */
    beginHold(session: Session): void {
        this.heldSince = clock();
        this.#timeToStopMs = session.timeToStopMs;
        session.holders.add(this);
    }

    /** Evicts the holder after `ms`. */
    holdAtMost(ms: number | undefined): void {
        if (ms === undefined) return;
        this.#holdUntil = clock() + ms;
        this.#unlessStoppedWithin(ms, () => this.evict(LIMIT_IS_OVER));
    }

    /** Signals a loss, gives the holder its allotted time to stop, and then releases the hold. */
    evict(reason: string): void {
        this.lose(reason);
        this.#unlessStoppedWithin(this.#timeToStopMs, () => this.release());
    }

    /** Signals the application to stop. If this is called more than once, the first reason wins. */
    tell(reason = new LockLost(`giving up ${this.name}`)): void {
        this.#signalReason ??= reason;
        // Aborting runs the application's listeners. We defer the abort so that, by the time they
        // run, `check` already fails for every holder that the same event affected.
        queueMicrotask(() => this.#controller.abort(reason));
        this.#unlessStoppedWithin(this.#timeToStopMs, () =>
            this.logIfRunning(),
        );
    }

    lose(reason: string): void {
        if (this.loss || !this.session?.holders.has(this)) return;
        this.loss = new LockLost(`lost ${this.name}: ${reason}`);
        this.tell(this.loss);
        this.sessions.context.diagnostics.warn(this.loss.message);
    }

    /**
     * Returns whether the hold is lost. This reads the clock directly because timers fire late
     * after a process pause.
     */
    isLost(): boolean {
        this.session?.endIfOverdue();
        if (clock() >= this.#holdUntil) this.lose(LIMIT_IS_OVER);
        return Boolean(this.loss);
    }

    check(): void {
        if (this.isLost()) throw this.loss;
        if (this.#signalReason) throw this.#signalReason;
        if (this.stopped.isSet)
            throw new LockLost(`${this.name} was already released`);
    }

    logIfRunning(): void {
        if (this.stopped.isSet || this.#hasWarned) return;
        this.#hasWarned = true;
        this.sessions.context.diagnostics.warn(
            `the holder of ${this.name} is still running after being ` +
                "told to stop",
        );
    }

    /**
     * Releases the hold because the application has stopped or never started. The caller waits for
     * at most `GRACE_MS`, after which we keep retrying in the background.
     */
    async end(): Promise<void> {
        this.stopped.set();
        void this.release();
        await this.released.wait(within(GRACE_MS));
    }

    protected async release(): Promise<void> {
        if (this.#isReleasing) return;
        this.#isReleasing = true;
        this.session?.removeHolder(this);
        await this.sendRelease();
        this.detach();
        this.released.set();
    }

    protected override onSessionEnd(reason: string, isGone: boolean): void {
        this.changed.notify();
        this.lose(reason);
        // If the session is gone from the server, the hold no longer protects anything. Otherwise,
        // it has to keep others out until the application stops.
        if (isGone && this.loss) void this.release();
    }

    #unlessStoppedWithin(ms: number, action: () => unknown): void {
        this.sessions.context.diagnostics.spawn(async () => {
            if (!(await this.stopped.wait(inBackground(ms)))) await action();
        });
    }
}
