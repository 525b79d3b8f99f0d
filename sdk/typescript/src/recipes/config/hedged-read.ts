// Performs the initial read of a configuration. It queries the endpoints one after another while
// leaving the earlier requests open, so unresponsive members can't use up all the available time.

import {
    Backoff,
    clock,
    Condition,
    type Limit,
    sleep,
    within,
} from "../../base/time.js";
import type { Context } from "../../transport/context.js";
import type { Endpoint } from "../../transport/endpoint.js";
import { ATTEMPT_MS } from "../../transport/pacing.js";
import { AttemptFailed, Request } from "../../transport/request.js";
import { traced } from "../../transport/tracing.js";
import { parseExact } from "./json.js";
import { type Release, releaseOf } from "./release.js";

/** A healthy member answers faster than this, so we normally send only one request. */
const HEDGE_DELAY_MS = 500;

export class HedgedRead {
    /** A current response if we have one, or else the stale response with the highest revision. */
    #best?: { release: Release; endpoint: Endpoint };
    #failure?: { error: unknown };
    readonly #changed = new Condition();
    readonly #stopping = new AbortController();

    /** Queries the current endpoint immediately, and all the others within `hedgeWithinMs`. */
    constructor(
        private readonly context: Context,
        path: string,
        hedgeWithinMs: number,
        private readonly limit: Limit,
    ) {
        const read = new Request("GET", path);
        void traced(read, () => this.#askAll(read, hedgeWithinMs)).catch(
            () => {},
        );
    }

    /**
     * Waits for the current release. If the limit is reached first, returns the best stale release,
     * if there is one.
     */
    async current(limit: Limit): Promise<Release | undefined> {
        await this.#changed.waitFor(() => this.#stopping.signal.aborted, limit);
        if (this.#failure) throw this.#failure.error;
        return this.#take();
    }

    /** Waits for any release, even a stale one, until the read's deadline. */
    async first(): Promise<Release> {
        await this.#changed.waitFor(
            () => this.#best ?? this.#failure,
            this.limit,
        );
        const release = this.#take();
        if (release) return release;
        throw this.#failure?.error ?? this.context.transport.unavailable();
    }

    stop(): void {
        this.#stopping.abort();
        this.#changed.notify();
    }

    /**
     * Starts reading from each endpoint in turn. This keeps running until the read finishes, since
     * a DNS lookup may add more endpoints.
     */
    async #askAll(
        { path, headers }: Request,
        hedgeWithinMs: number,
    ): Promise<void> {
        const { endpoints } = this.context.transport;
        const { signal } = this.#stopping;
        const began = clock();
        const asked: Endpoint[] = [];
        const unasked = () =>
            endpoints.list().find((each) => !asked.includes(each));
        for (;;) {
            await endpoints.changed.waitFor(
                () => signal.aborted || unasked(),
                within(Infinity, signal),
            );
            if (signal.aborted) break;
            const endpoint = unasked();
            if (!endpoint) continue;
            const request = new Request("GET", path, { headers, endpoint });
            // All requests normally share one login, so if that login got stuck at an unresponsive
            // member, it would block them all. Each hedge therefore logs in at its own endpoint.
            request.logsInLocally = asked.length > 0;
            asked.at(-1)?.name.refresh();
            asked.push(endpoint);
            this.#repeat(request, endpoint).catch((error) => {
                this.#failure = { error };
                this.stop();
            });
            const stepMs = Math.min(
                HEDGE_DELAY_MS,
                hedgeWithinMs / endpoints.list().length,
            );
            await sleep(began + asked.length * stepMs - clock(), signal);
        }
        // Callers get the error from `current` or `first`. We only throw here to mark the span as
        // failed.
        if (this.#failure) throw this.#failure.error;
    }

    /** Finishes the read with the best response, and prefers its endpoint from now on. */
    #take(): Release | undefined {
        if (!this.#best) return undefined;
        const { release, endpoint } = this.#best;
        const { transport } = this.context;
        this.stop();
        if (endpoint !== transport.current)
            transport.prefer(
                endpoint,
                "another endpoint returned the configuration",
            );
        return release;
    }

    /** Reads from one endpoint, retrying after each failure or stale response. */
    async #repeat(request: Request, endpoint: Endpoint): Promise<void> {
        const { transport, checkOpen } = this.context;
        const { signal } = this.#stopping;
        const backoff = new Backoff(1000);
        let timeoutMs = ATTEMPT_MS;
        while (!signal.aborted && clock() < this.limit.deadline) {
            checkOpen();
            let delayMs = backoff.next();
            try {
                const response = await transport.attempt(
                    request,
                    timeoutMs,
                    signal,
                );
                const isStale = "quorate-stale" in response.headers;
                const document = parseExact(response.body.toString());
                this.#record(releaseOf(document, isStale), endpoint);
            } catch (error) {
                if (signal.aborted) return;
                if (!(error instanceof AttemptFailed)) throw error;
                if (error.result === "timeout") timeoutMs *= 2;
                delayMs = Math.max(delayMs, error.retryAfterMs);
            }
            // Behind a load balancer, a token from a local login may reach a different member,
            // which will reject it. So after a 401, we retry with a normal login.
            request.logsInLocally = !request.wasUnauthorized;
            await sleep(delayMs, signal);
        }
    }

    #record(release: Release, endpoint: Endpoint): void {
        const bestRevision = this.#best?.release.revision ?? -1;
        if (!release.stale || release.revision > bestRevision)
            this.#best = { release, endpoint };
        if (release.stale) this.#changed.notify();
        else this.stop();
    }
}
