// Renews a session once. If a keepalive is slow, we hedge by leaving it open while sending more
// attempts to other members.
//
// Attempts have no timeout other than the session's deadline. Timing out would close the
// connection, and new handshakes from many clients would make a slow member even slower.

import { EventEmitter } from "node:events";
import type { RawResponse } from "../base/raw.js";
import {
    Backoff,
    clock,
    Condition,
    inBackground,
    pause,
} from "../base/time.js";
import type { Context } from "../transport/context.js";
import type { Endpoint } from "../transport/endpoint.js";
import { Request } from "../transport/request.js";
import type { Deadline } from "./deadline.js";

const PARALLEL_ATTEMPTS = 3;

/**
 * A single renewal. It emits `failed` for each failed attempt and `confirmed` on the first success.
 */
export class Renewal extends EventEmitter<{
    confirmed: [RawResponse];
    failed: [unknown];
}> {
    readonly #hedgeDelayMs: number;
    readonly #changed = new Condition();
    /** The endpoint of each in-flight attempt, keyed by attempt number. */
    readonly #open = new Map<number, Endpoint>();
    #attempts = 0;
    #isConfirmed = false;

    /** `signal` aborts when the session ends. */
    constructor(
        private readonly context: Context,
        private readonly sessionPath: string,
        private readonly deadline: Deadline,
        private readonly signal: AbortSignal,
    ) {
        super();
        this.#hedgeDelayMs = (deadline.lostAt - clock()) / PARALLEL_ATTEMPTS;
    }

    /**
     * Sends keepalives and resolves on the first confirmation, leaving any other attempts running.
     */
    async run(): Promise<void> {
        const { diagnostics, transport } = this.context;
        for (
            let count = 0;
            count < PARALLEL_ATTEMPTS && !this.#isOver();
            count++
        ) {
            if (count > 0) {
                transport.current.name.refresh();
                diagnostics.setState("suspended");
            }
            diagnostics.spawn(() => this.#sendUntilConfirmed());
            await this.#changed.waitFor(
                () => this.#isOver(),
                inBackground(this.#hedgeDelayMs, this.signal),
            );
        }
    }

    #isOver(): boolean {
        return this.#isConfirmed || this.#isTooLate();
    }

    #isTooLate(): boolean {
        return this.signal.aborted || this.deadline.hasPassed();
    }

    async #sendUntilConfirmed(): Promise<void> {
        const backoff = new Backoff(500);
        const request = new Request("POST", `${this.sessionPath}/keepalive`, {
            kind: "keepalive",
            isBackground: true,
            onError: (error) => this.emit("failed", error),
        });
        while (!this.#isOver()) {
            const number = this.#attempts++;
            const endpoint = this.#chooseEndpoint(number);
            try {
                const response = await this.#attempt(request, number, endpoint);
                if (this.#isOver()) return;
                this.#isConfirmed = true;
                this.#changed.notify();
                this.context.transport.endDetour();
                this.emit("confirmed", response);
                // After an election, all the healthy members answer at about the same time. The
                // margin keeps us from failing over just because another member answered slightly
                // sooner.
                const marginMs = this.#hedgeDelayMs / 2;
                return await this.#moveIfOvertaken(number, endpoint, marginMs);
            } catch (error) {
                // A 401 calls for a new login, which goes to the current endpoint. If that endpoint
                // is unresponsive, switch to this member, which has just responded.
                if (request.wasUnauthorized)
                    await this.#moveIfOvertaken(number, endpoint, 0);
                this.emit("failed", error);
            }
            await pause(backoff.next(), this.signal);
        }
    }

    /** Picks an endpoint that has no attempt in flight, preferring the current one. */
    #chooseEndpoint(number: number): Endpoint {
        const { transport } = this.context;
        const busy = new Set(this.#open.values());
        const candidates = [
            transport.current,
            ...transport.endpoints.list(number),
        ];
        return candidates.find((each) => !busy.has(each)) ?? transport.current;
    }

    async #attempt(
        request: Request,
        number: number,
        endpoint: Endpoint,
    ): Promise<RawResponse> {
        const { deadline, signal } = this;
        const { transport } = this.context;
        request.endpoint = endpoint;
        request.isHedge = this.#open.size > 0;
        const timeoutMs = Math.max(deadline.lostAt - clock(), 1);
        this.#open.set(number, endpoint);
        try {
            const response = await transport.attempt(
                request,
                timeoutMs,
                signal,
            );
            deadline.confirm(request.sentAt);
            return response;
        } finally {
            this.#open.delete(number);
        }
    }

    /**
     * Fails over to `faster` if an earlier attempt on the current endpoint is still unanswered
     * after `marginMs`.
     */
    async #moveIfOvertaken(
        number: number,
        faster: Endpoint,
        marginMs: number,
    ): Promise<void> {
        const { transport } = this.context;
        const isOvertaken = () =>
            [...this.#open].some(
                ([other, at]) => other < number && at === transport.current,
            );
        if (isOvertaken()) await pause(marginMs, this.signal);
        if (isOvertaken() && !this.#isTooLate())
            transport.moveTo(
                faster,
                "another endpoint answered a keepalive faster",
            );
    }
}
