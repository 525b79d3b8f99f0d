// Takes messages, runs their handlers, and settles them.
//
// A consumer has one take in flight, and only while a handler is free. So a stop
// has only one request to withdraw, and no message waits inside the client.

import { checkCounts, checkDurations, checkHandler } from "../base/checks.js";
import { LockLost, QuorateError } from "../base/errors.js";
import { Condition, Flag, FOREVER, POLL_MS, within } from "../base/time.js";
import { decode, type Encoded, formatDuration } from "../base/values.js";
import { returnUnhandled } from "../claims/table.js";
import type { Session } from "../session/session.js";
import { Use } from "../session/use.js";
import { Request } from "../transport/request.js";
import type { Core } from "./core.js";
import { Message } from "./message.js";
import { Service } from "./service.js";
import type { Handler, WorkOptions } from "./worker.js";

/** The options that queues and schedules have in common. */
export const HANDLER_OPTIONS = ["maxAttempts", "timeoutMs", "onError"] as const;

const LONGEST_RETRY_SECONDS = 300;

interface DeliveryDocument extends Encoded {
    claim: string;
    message: string;
    attempt: number;
    token: number;
}

export class Consumer extends Service {
    readonly changed = new Condition();
    readonly #deliveries = new Set<Delivery>();
    readonly #use: Use;
    #isAbandoned = false;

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
        const { workers = 1 } = this.options;
        const hasFreeWorker = () => this.#deliveries.size < workers;
        await this.changed.waitFor(hasFreeWorker, this.untilStopped);
        await this.#use.backOff(this.untilStopped);
        const session = await this.#use.attach(this.context.limit(this));
        const table = this.core.claims.tableOf(session);
        await table.trackTake(this.path, this.#take(session));
    }

    protected override async finish(): Promise<void> {
        const { session } = this.#use;
        if (session?.openingDone.isSet) {
            await session.retry(this.path, async () => {
                // The stop has aborted a take, which may still get a message. This
                // write commits after that take, so the following read lists its
                // delivery, and returns it to the queue.
                await session.send(session.openRequest(), FOREVER);
                await this.core.claims.tableOf(session).refresh();
            });
        }
        this.#use.detach();
        await this.changed.waitFor(() =>
            [...this.#deliveries].every(
                (delivery) => this.#isAbandoned && !delivery.session,
            ),
        );
    }

    override abandon(): void {
        this.#isAbandoned = true;
        this.changed.notify();
        for (const delivery of this.#deliveries) {
            delivery.cancel(
                new QuorateError("the handler outlasted the drain"),
            );
        }
    }

    async #take(session: Session): Promise<void> {
        const body = {
            session: session.id,
            wait: formatDuration(POLL_MS),
            max_attempts: this.options.maxAttempts,
        };
        const request = new Request("POST", `${this.path}/claims`, {
            body,
            pollMs: POLL_MS,
        });
        const limit = within(
            this.context.options.timeoutMs + POLL_MS,
            this.signal,
        );
        const response = await session.send(request, limit);
        if (response.status === 204) return;
        const delivery = new Delivery(this, response.json());
        this.#deliveries.add(delivery);
        this.context.diagnostics.spawn(async () => {
            await delivery.run(session);
            this.#deliveries.delete(delivery);
            this.changed.notify();
        });
    }
}

/** One attempt to handle a message. */
class Delivery extends Use {
    readonly #cancellation = new AbortController();
    readonly #decided = new Flag();
    readonly #path: string;
    readonly #message: Message;
    #failure?: { error: unknown };

    constructor(
        private readonly consumer: Consumer,
        document: DeliveryDocument,
    ) {
        super(consumer.core.sessions);
        this.#path = `${consumer.path}/claims/${document.claim}`;
        this.#message = new Message(
            decode(document),
            document.message,
            document.attempt,
            document.token,
            this.#cancellation.signal,
        );
    }

    async run(session: Session): Promise<void> {
        const { consumer } = this;
        if (!session.isAlive() || consumer.signal.aborted) {
            return session.sendReliably(returnUnhandled(this.#path));
        }
        this.bind(session);
        session.holders.set(this, "function");
        const { deliveries } = consumer.core.claims.tableOf(session);
        deliveries.add(this.#path);
        const { handler, options } = consumer;
        const { timeoutMs = Infinity } = options;
        const handling = consumer
            .callHandler(() => handler(this.#message))
            .then(
                () => this.#decided.set(),
                (error) => this.cancel(error),
            );
        if (!(await this.#decided.wait(within(timeoutMs)))) {
            const reason = `the handler exceeded its timeout of ${timeoutMs} ms`;
            this.cancel(new QuorateError(reason));
        }
        await session.sendReliably(this.#settlement());
        deliveries.delete(this.#path);
        this.detach();
        consumer.changed.notify();
        await handling;
        session.removeHolder(this);
    }

    cancel(error: unknown): void {
        if (this.#decided.isSet) return;
        this.#failure = { error };
        this.#decided.set();
        this.#cancellation.abort(error);
    }

    protected override onSessionEnd(reason: string): void {
        this.cancel(
            new LockLost(`the delivery ended with its session: ${reason}`),
        );
    }

    /** The request that acknowledges the message, or returns it for a later attempt. */
    #settlement(): Request {
        if (!this.#failure) return new Request("DELETE", this.#path);
        const { attempt, id } = this.#message;
        const subject = `${this.consumer.path}: attempt ${attempt} of message ${id}`;
        this.consumer.logError(this.#failure.error, subject);
        const delay = Math.min(2 ** (attempt - 1), LONGEST_RETRY_SECONDS);
        return new Request("POST", `${this.#path}/nack`, { body: { delay } });
    }
}
