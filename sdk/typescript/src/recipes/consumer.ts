// Takes messages from a queue, runs their handlers, and settles them.
//
// Each take in flight reserves a free handler, so the client never buffers messages. One take waits
// for a message. While messages keep coming, we add extra takes that don't wait, so an idle worker
// has a single request open and there's only ever one to abort.

import { checkCounts, checkDurations, checkHandler } from "../base/checks.js";
import { Condition, FOREVER, POLL_MS, within } from "../base/time.js";
import { decode, type Encoded, formatDuration } from "../base/values.js";
import { returnUnhandled } from "../claims/table.js";
import { Holder } from "../session/holder.js";
import { SessionEnded } from "../session/retry.js";
import type { Session } from "../session/session.js";
import { Use } from "../session/use.js";
import { Request } from "../transport/request.js";
import type { Core } from "./core.js";
import { Message } from "./message.js";
import { Service } from "./service.js";
import type { Handler, WorkOptions } from "./worker.js";

/** The options that queues and schedules share. */
export const HANDLER_OPTIONS = ["maxAttempts", "timeoutMs", "onError"] as const;

const MAX_TAKES = 32;

interface DeliveryDocument extends Encoded {
    claim: string;
    message: string;
    attempt: number;
    token: number;
}

export class Consumer extends Service {
    readonly #changed = new Condition();
    readonly #deliveries = new Set<Promise<void>>();
    readonly #use: Use;
    #allowedTakes = 1;
    /** How many takes are in flight, not counting the one that waits. */
    #extraTakes = 0;

    constructor(
        readonly core: Core,
        path: string,
        readonly handler: Handler,
        readonly options: WorkOptions,
    ) {
        super(core.context, path, options.onError);
        this.#use = new Use(core.sessions);
        const { workers, maxAttempts, timeoutMs } = options;
        checkHandler(handler);
        checkCounts({ workers, maxAttempts });
        checkDurations({ timeoutMs });
    }

    protected async step(): Promise<void> {
        await this.#changed.waitFor(() => this.#room > 0, this.untilStopped);
        await this.#use.backOff(this.untilStopped);
        const session = await this.#use.attach(this.context.limit(this));
        await this.#take(session, POLL_MS);
        this.#fillRoom(session);
    }

    protected override async finish(): Promise<void> {
        await this.#changed.waitFor(() => this.#extraTakes === 0);
        const { session } = this.#use;
        if (session?.openingDone.isSet) {
            await session.retry(this.path, async () => {
                // A take that we aborted while stopping may still receive a message. This write
                // commits after the take, so the next read will list the delivery, and we can then
                // return it to the queue.
                await session.send(session.openRequest(), FOREVER);
                await this.core.claims.tableOf(session).refresh();
            });
        }
        this.#use.detach();
        await Promise.all(this.#deliveries);
    }

    /** How many takes may be in flight besides the extra ones. */
    get #room(): number {
        const { workers = 1 } = this.options;
        const freeHandlers = workers - this.#deliveries.size;
        return Math.min(this.#allowedTakes, freeHandlers) - this.#extraTakes;
    }

    /** Uses any room for more takes, always leaving one place for the take that waits. */
    #fillRoom(session: Session): void {
        this.#changed.notify();
        while (this.#room > 1 && session.isAlive() && !this.signal.aborted)
            this.context.diagnostics.spawn(() => this.#takeExtra(session));
    }

    async #takeExtra(session: Session): Promise<void> {
        this.#extraTakes++;
        try {
            await this.#take(session);
        } catch (error) {
            if (!this.signal.aborted && !(error instanceof SessionEnded))
                this.logError(error);
        }
        this.#extraTakes--;
        this.#fillRoom(session);
    }

    #take(session: Session, waitMs?: number): Promise<void> {
        const table = this.core.claims.tableOf(session);
        return table.trackTake(this.path, this.#sendTake(session, waitMs));
    }

    async #sendTake(session: Session, waitMs?: number): Promise<void> {
        const body = {
            session: session.id,
            wait: formatDuration(waitMs),
            max_attempts: this.options.maxAttempts,
        };
        const request = new Request("POST", `${this.path}/claims`, {
            body,
            pollMs: waitMs,
        });
        // Stopping aborts the take that waits, but lets the others finish their current attempt.
        const limit = within(
            this.context.options.timeoutMs + request.pollMs,
            waitMs ? this.signal : undefined,
        );
        let document: DeliveryDocument | null = null;
        try {
            const check = () => this.signal.throwIfAborted();
            document = (await session.send(request, limit, check)).json();
        } finally {
            this.#allowedTakes = document
                ? Math.min(this.#allowedTakes + 1, MAX_TAKES)
                : 1;
        }
        if (document) this.#deliver(session, document);
    }

    #deliver(session: Session, document: DeliveryDocument): void {
        const delivery = new Delivery(this, document).run(session);
        this.#deliveries.add(delivery);
        this.context.diagnostics.spawn(async () => {
            await delivery;
            this.#deliveries.delete(delivery);
            this.#fillRoom(session);
        });
    }
}

/** A single attempt at handling a message. */
class Delivery extends Holder {
    readonly name: string;
    readonly isLeader = false;
    readonly #path: string;
    readonly #message: Message;
    #failure?: { error: unknown };

    constructor(
        private readonly consumer: Consumer,
        document: DeliveryDocument,
    ) {
        super(consumer.core.sessions);
        this.name =
            `message ${document.message} in ` +
            decodeURIComponent(consumer.path);
        this.#path = `${consumer.path}/claims/${document.claim}`;
        this.#message = new Message(
            decode(document),
            document.message,
            document.attempt,
            document.token,
            this.signal,
        );
    }

    async run(session: Session): Promise<void> {
        const { consumer } = this;
        if (!session.isAlive() || consumer.signal.aborted) {
            return session.sendReliably(returnUnhandled(this.#path));
        }
        this.bind(session);
        this.beginHold(session);
        this.holdAtMost(consumer.options.timeoutMs);
        const { deliveries } = consumer.core.claims.tableOf(session);
        deliveries.add(this.#path);
        const { handler } = consumer;
        try {
            await consumer.callHandler(this, () => handler(this.#message));
        } catch (error) {
            this.#failure = { error };
            this.tell();
        }
        await this.end();
        await this.released.wait();
        deliveries.delete(this.#path);
    }

    protected async sendRelease(): Promise<void> {
        // If the handler returned because we signaled it, its work may be unfinished.
        if (this.loss) this.#failure = { error: this.loss };
        await this.session?.sendReliably(this.#settlement());
    }

    /**
     * Builds the request that either acknowledges the message or returns it to be retried later.
     */
    #settlement(): Request {
        if (!this.#failure) return new Request("DELETE", this.#path);
        const { attempt } = this.#message;
        const subject = `${this.name} (attempt ${attempt})`;
        this.consumer.logError(this.#failure.error, subject);
        return new Request("POST", `${this.#path}/nack`, { body: {} });
    }
}
