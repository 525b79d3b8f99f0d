// Background work that runs until it is stopped.

import { Closed } from "../base/errors.js";
import type { OnError } from "../base/options.js";
import { Flag, type Limit, SHORTEST_CALL_MS, within } from "../base/time.js";
import { retry } from "../session/retry.js";
import { type Context, runningService } from "../transport/context.js";

/** Repeats `step`, with a backoff after errors. `Core.start` runs it. */
export abstract class Service {
    readonly #stopping = new AbortController();
    readonly #done = new Flag();
    /** Aborts when the service must take no new work. */
    readonly signal: AbortSignal = this.#stopping.signal;
    protected readonly untilStopped = within(Infinity, this.signal);

    constructor(
        readonly context: Context,
        readonly path: string,
        readonly onError?: OnError,
    ) {}

    protected abstract step(): Promise<void>;

    /** Runs after the last step. A drain waits for it. */
    protected async finish(): Promise<void> {}

    /** Gives up the handlers that outlast a drain. */
    abandon(): void {}

    async run(): Promise<void> {
        const step = () => this.step();
        while (!this.signal.aborted)
            await retry(step, this.signal, (error) => this.logError(error));
        await this.finish();
        this.#done.set();
    }

    /** Takes no new work, and returns whether the running work has ended in time. */
    async stop(limit: Limit): Promise<boolean> {
        this.stopIntake();
        // A handler cannot wait for its own end.
        if (runningService.getStore() === this) return false;
        if (await this.#done.wait(limit)) return true;
        this.abandon();
        await this.#done.wait(within(SHORTEST_CALL_MS));
        return false;
    }

    stopIntake(): void {
        this.#stopping.abort(new Closed("the worker stops"));
    }

    async callHandler(handler: () => unknown): Promise<void> {
        await runningService.run(this, handler);
    }

    logError(error: unknown, subject = this.path): void {
        this.context.diagnostics.report(subject, error, this.onError);
    }
}
