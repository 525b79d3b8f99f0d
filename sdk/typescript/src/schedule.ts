// Schedules. The server sends each tick to the queue of the same name.

import { Consumer } from "./core/consumer.js";
import type { Context } from "./core/context.js";
import { segment } from "./core/endpoints.js";
import { type Limit, SHORTEST_CALL_MS, within } from "./core/time.js";
import { Unavailable } from "./errors.js";
import type { Handler, Worker, WorkOptions } from "./worker.js";

/** Options of a schedule. `maxAttempts` is 3 by default. */
export interface ScheduleOptions extends Omit<WorkOptions, "workers"> {
    /** An IANA name, such as `Europe/Berlin`. Default: UTC. */
    timeZone?: string;
}

/** @internal A consumer that stores its schedule first. */
export class Schedule extends Consumer {
    readonly #schedule: string;
    readonly #body: object;
    #isStored = false;

    constructor(
        context: Context,
        name: string,
        cron: string,
        handler: Handler,
        { timeZone, maxAttempts = 3, ...options }: ScheduleOptions = {},
    ) {
        super(context, `queues/${segment(name)}`, handler, {
            ...options,
            maxAttempts,
        });
        this.#schedule = `schedules/${segment(name)}`;
        this.#body = { cron, time_zone: timeZone };
    }

    /** Throws if a member rejects the schedule, but not in an outage. */
    async storeAndStart(): Promise<Worker> {
        try {
            await this.#store(within(SHORTEST_CALL_MS));
        } catch (error) {
            if (!(error instanceof Unavailable)) throw error;
            this.report(error, this.#schedule);
        }
        return this.start();
    }

    protected override async step(): Promise<void> {
        if (!this.#isStored) await this.#store(this.context.limit(this));
        await super.step();
    }

    async #store(limit: Limit): Promise<void> {
        await this.context.call("PUT", this.#schedule, limit, {
            body: this.#body,
        });
        this.#isStored = true;
    }
}
