// Tells the server which release a client runs. Rollouts depend on that.

import type { Context } from "./context.js";
import { segment } from "./endpoints.js";
import { Request } from "./request.js";
import { Service } from "./service.js";
import { Use } from "./session.js";
import { clock, type Limit, SHORTEST_CALL_MS, within } from "./time.js";
import { hasCode, messageOf } from "./values.js";

const NAME_RETRY_MS = 1000;

interface Result {
    version: number;
    status: "applied" | "failed";
    error?: string;
}

/**
 * Reports the newest result, and again in each new session.
 *
 * Another session may have the client's name: a sibling process, or this service
 * before its restart. So the reporter takes a numbered name at once, and tries
 * its own until a dead session must have ended. The numbered name has a
 * dedicated session, because only the end of a session removes a report.
 */
export class Reporter extends Service {
    name = this.context.options.name;
    readonly #own = new Use(this.context);
    readonly #numbered = new Use(this.context, this.path, "dedicated");
    #result?: Result;
    #number = 2;
    #retryOwnUntil = Infinity;

    constructor(
        context: Context,
        config: string,
        private readonly labels?: Record<string, string>,
    ) {
        super(context, `${config}/clients`);
    }

    applied(version: number): void {
        this.#record({ version, status: "applied" });
    }

    failed(version: number, error: unknown): void {
        this.#record({
            version,
            status: "failed",
            error: messageOf(error).slice(0, 1000),
        });
    }

    /** Tries briefly to report why the service does not start. */
    async reportOnce(): Promise<void> {
        await this.#send(within(SHORTEST_CALL_MS)).catch((error) =>
            this.report(error),
        );
        await this.finish();
    }

    protected async step(): Promise<void> {
        const result = this.#result;
        const use = await this.#send(this.context.limit(this));
        const triesOwn =
            use === this.#numbered && clock() < this.#retryOwnUntil;
        if (use === this.#numbered && !triesOwn) this.#own.detach();
        await use.changed.waitFor(
            () => this.#result !== result || use.session?.ended.isSet,
            within(triesOwn ? NAME_RETRY_MS : Infinity, this.signal),
        );
    }

    protected override async finish(): Promise<void> {
        this.#own.detach();
        this.#numbered.detach();
    }

    #record(result: Result): void {
        this.#result = result;
        this.#own.changed.notify();
        this.#numbered.changed.notify();
    }

    /** Reports once, and returns the use whose session has the report. */
    async #send(limit: Limit): Promise<Use> {
        const { name, ttlMs } = this.context.options;
        if (
            clock() < this.#retryOwnUntil &&
            (await this.#put(this.#own, name, limit))
        ) {
            this.#numbered.detach();
            this.#retryOwnUntil = Infinity;
            return this.#own;
        }
        this.#retryOwnUntil = Math.min(
            this.#retryOwnUntil,
            clock() + 2 * ttlMs,
        );
        while (
            !(await this.#put(this.#numbered, `${name}-${this.#number}`, limit))
        ) {
            this.#number++;
        }
        return this.#numbered;
    }

    async #put(use: Use, name: string, limit: Limit): Promise<boolean> {
        const session = await use.attach(limit);
        const path = `${this.path}/${segment(name)}`;
        const body = {
            session: session.id,
            labels: this.labels,
            ...this.#result,
        };
        try {
            await session.send(new Request("PUT", path, { body }), limit);
        } catch (error) {
            if (hasCode(error, "client-conflict")) return false;
            throw error;
        }
        this.name = name;
        return true;
    }
}
