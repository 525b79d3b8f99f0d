// Implements a first-in, first-out semaphore.

import { Flag, type Limit } from "../base/time.js";
import { AttemptFailed } from "./request.js";

export class Permits {
    readonly #queue = new Set<Flag>();

    constructor(private free: number) {}

    async run<T>(limit: Limit, task: () => Promise<T>): Promise<T> {
        if (this.free > 0) this.free--;
        else await this.#wait(limit);
        try {
            return await task();
        } finally {
            this.#release();
        }
    }

    async #wait(limit: Limit): Promise<void> {
        const granted = new Flag();
        this.#queue.add(granted);
        try {
            if (!(await granted.wait(limit))) {
                throw new AttemptFailed(
                    "timed out waiting for this client's earlier " +
                        "requests to finish",
                );
            }
        } catch (error) {
            if (!this.#queue.delete(granted)) this.#release();
            throw error;
        }
    }

    #release(): void {
        const next = this.#queue.values().next().value;
        if (next) {
            this.#queue.delete(next);
            next.set();
        } else {
            this.free++;
        }
    }
}
