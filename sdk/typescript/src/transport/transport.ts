// Sends requests to members, and handles retries, failover, and authentication.
//
// A timeout may just mean that a member is busy, and switching away from it would add more
// handshakes to the load. So while keepalives are running, we let them decide whether the member is
// gone, and a request that times out takes a detour through the next endpoint.

import { hasStatus, messageOf } from "../base/caught.js";
import type { Options } from "../base/defaults.js";
import type { Diagnostics } from "../base/diagnostics.js";
import { Problem, Unavailable } from "../base/errors.js";
import type { RawResponse, StreamEvent } from "../base/raw.js";
import {
    Backoff,
    clock,
    type Limit,
    pause,
    sleep,
    within,
} from "../base/time.js";
import { parseDuration } from "../base/values.js";
import {
    classify,
    classifyLine,
    Failure,
    final,
    LOGIN_PATH,
    STREAM_TYPE,
} from "./classification.js";
import { decide, type Result, type Route } from "./decision.js";
import type { Endpoint } from "./endpoint.js";
import { Exchange } from "./exchange.js";
import { ATTEMPT_MS, Pacing } from "./pacing.js";
import { Permits } from "./permits.js";
import { AttemptFailed, Request, type RequestParts } from "./request.js";
import { Rotation } from "./rotation.js";
import { traced } from "./tracing.js";

/** How each version of OpenSSL reports a plain HTTP response to its handshake. */
const NOT_TLS = /wrong version number|record layer failure|length too long/;

const FAILBACK_MS = 10_000;
const PARALLEL_REQUESTS = 64;
/**
 * If the peer takes at least this long to close a connection during the handshake, we treat it as
 * overload. A busy member closes connections whose handshakes have been queued for too long,
 * whereas a proxy with no backend closes them immediately.
 */
const SHEDDING_MS = 500;
const LONGEST_BACKOFF_MS = 1000;
const LOCAL_LOGIN = { "grpc-metadata-quorate-local-login": "true" };
/**
 * Members ignore this token until authentication is enabled. After that, they return a 401, which
 * makes us log in.
 */
const PLACEHOLDER_TOKEN = "anonymous";
/** Heartbeats are most of what an idle client costs the cluster, so we ask for fewer of them. */
const HEARTBEAT_INTERVAL = "10s";

/** Picks an endpoint for each attempt, and owns the access token. */
export class Transport {
    readonly pacing = new Pacing();
    readonly endpoints: Rotation;
    /**
     * While there are any live sessions, we fail over based on their keepalives rather than on
     * timeouts.
     */
    readonly #liveSessions = new Set<object>();
    /** The open streams and long polls, which a failover has to abort. */
    readonly #longExchanges = new Set<Exchange>();
    readonly #permits = new Permits(PARALLEL_REQUESTS);
    readonly #tokenPermit = new Permits(1);
    /** Where requests go after a timeout at the current endpoint. */
    #detour?: Endpoint;
    #failbackTimer?: NodeJS.Timeout;
    #isClosed = false;
    #lastFailure = "";
    #token?: string;

    constructor(
        private readonly options: Options,
        private readonly diagnostics: Diagnostics,
    ) {
        this.endpoints = new Rotation(options);
        if (options.endpointsInOrder) this.#scheduleFailback();
    }

    /**
     * Sends a request, retrying until a member responds, the limit is reached, or `check` throws.
     */
    send(
        request: Request,
        limit: Limit,
        check?: () => void,
    ): Promise<RawResponse> {
        request.deadline = limit.deadline;
        return traced(request, () => this.#retry(request, limit, check));
    }

    unavailable(outcomeUnknown = false): Unavailable {
        const cause = this.#lastFailure || "timed out";
        return new Unavailable(`cluster unavailable: ${cause}`, outcomeUnknown);
    }

    /** Makes a single attempt, and throws `AttemptFailed` if there should be another. */
    async attempt(
        request: Request,
        timeoutMs: number,
        signal?: AbortSignal,
    ): Promise<RawResponse> {
        let exchange;
        try {
            if (this.#hasCredentials)
                await this.#authorize(request, timeoutMs, signal);
            const endpoint = this.#route(request);
            if (request.kind === "unrepeatable")
                await endpoint.dropClosed(request.pool);
            exchange = this.#begin(endpoint, request, timeoutMs, signal);
            return this.#checkResponse(request, await exchange.response);
        } catch (error) {
            throw this.#fail(request, exchange, error, signal);
        } finally {
            if (exchange) this.#end(exchange);
        }
    }

    /**
     * Yields the events from a single connection, or `undefined` for a heartbeat. Errors are the
     * same as for `attempt`.
     */
    async *stream<T>(
        request: Request,
        signal?: AbortSignal,
    ): AsyncGenerator<StreamEvent<T> | undefined> {
        request.isStream = true;
        request.headers.accept = STREAM_TYPE;
        request.headers["quorate-heartbeat"] = HEARTBEAT_INTERVAL;
        if (request.phase === "open") request.phase = "resuming";
        let exchange;
        try {
            const { pollMs } = request;
            if (this.#hasCredentials)
                await this.#authorize(request, pollMs, signal);
            exchange = this.#begin(
                this.#route(request),
                request,
                pollMs,
                signal,
            );
            this.#checkResponse(request, await exchange.response);
            // We no longer need the detour. If the stream goes silent later, it will reconnect at
            // the current endpoint.
            request.detour = undefined;
            request.phase = "open";
            for await (const line of exchange.lines()) {
                const event = classifyLine<T>(line, request.parse);
                if (event instanceof Failure) throw event;
                yield event;
            }
        } catch (error) {
            throw this.#fail(request, exchange, error, signal);
        } finally {
            if (exchange) this.#end(exchange);
        }
    }

    /**
     * Restarts the long polls and streams at the given endpoint, or at all endpoints by default.
     */
    abortWaits(endpoint?: Endpoint): void {
        for (const exchange of this.#longExchanges) {
            if (!endpoint || exchange.endpoint === endpoint)
                exchange.end("abort");
        }
    }

    close(): void {
        this.#isClosed = true;
        clearTimeout(this.#failbackTimer);
        for (const endpoint of this.endpoints.list()) endpoint.close();
    }

    get current(): Endpoint {
        return this.endpoints.current;
    }

    onSessionOpen(session: object): void {
        this.#liveSessions.add(session);
    }

    onSessionEnd(session: object): void {
        this.#liveSessions.delete(session);
        if (this.#liveSessions.size === 0) this.endDetour();
    }

    endDetour(): void {
        this.#detour = undefined;
    }

    /** Fails over to an endpoint that has just responded. */
    moveTo(endpoint: Endpoint, reason: string): void {
        const from = this.current;
        this.diagnostics.warn(
            `${from.address}: ${reason}; failing over to ${endpoint.address}`,
        );
        this.#move(endpoint);
        this.abortWaits(from);
    }

    /** Routes later requests to an endpoint that was faster than the current one. */
    prefer(endpoint: Endpoint, reason: string): void {
        if (this.#liveSessions.size > 0) this.#detour = endpoint;
        else this.moveTo(endpoint, reason);
    }

    async #retry(
        request: Request,
        limit: Limit,
        check?: () => void,
    ): Promise<RawResponse> {
        const backoff = new Backoff(LONGEST_BACKOFF_MS);
        const remaining = () => limit.deadline - clock();
        let timeoutMs = this.pacing.firstTimeoutMs;
        const attempt = () => {
            check?.();
            const allowedMs = Math.min(timeoutMs + request.pollMs, remaining());
            return this.attempt(request, Math.max(allowedMs, 1), limit.signal);
        };
        while (remaining() > 0) {
            try {
                return await (request.pollMs
                    ? attempt()
                    : this.#permits.run(limit, attempt));
            } catch (error) {
                if (!(error instanceof AttemptFailed)) throw error;
                const { action, result } = error;
                if (action === "log-in") continue;
                if (result === "timeout" && timeoutMs < this.options.timeoutMs)
                    timeoutMs *= 2;
                const backoffMs = Math.max(backoff.next(), error.retryAfterMs);
                const isPaced = request.isPaced && result !== "closed";
                const paceMs = isPaced ? this.pacing.retryDelayMs() : 0;
                await waitToRetry(request, { backoffMs, paceMs }, limit, check);
            }
        }
        throw this.unavailable(
            request.phase === "in-doubt" && request.method !== "GET",
        );
    }

    get #hasCredentials(): boolean {
        return Boolean(this.options.user || this.options.token);
    }

    async #authorize(
        request: Request,
        timeoutMs: number,
        signal?: AbortSignal,
    ): Promise<void> {
        if (request.logsInLocally && this.options.user) {
            // A token from a local login is read-only and only valid at that member, so we don't
            // cache it for other requests.
            const parts = { headers: LOCAL_LOGIN, endpoint: request.endpoint };
            const token = await this.#logIn(timeoutMs, parts, signal);
            request.headers.authorization = `Bearer ${token}`;
        } else if (request.isHedge && this.options.user) {
            // A hedge logs in at its own endpoint without waiting for the permit. The shared login
            // may be stuck at an unresponsive member, and could hold the permit until the session
            // is lost.
            const parts = { endpoint: request.endpoint, isBackground: true };
            this.#token ??= await this.#logIn(timeoutMs, parts, signal);
            request.headers.authorization = `Bearer ${this.#token}`;
        } else if (request.path !== LOGIN_PATH) {
            const token =
                this.#token ??
                (await this.#tokenPermit.run(
                    within(timeoutMs, signal),
                    async () =>
                        (this.#token ??= await this.#newToken(timeoutMs)),
                ));
            if (token) request.headers.authorization = `Bearer ${token}`;
        }
    }

    #begin(
        endpoint: Endpoint,
        request: Request,
        timeoutMs: number,
        signal?: AbortSignal,
    ): Exchange {
        const path = request.path.startsWith("/")
            ? request.path
            : `${this.options.base}/${request.path}`;
        const exchange = new Exchange(
            endpoint,
            request,
            path,
            timeoutMs,
            this.pacing,
            signal,
        );
        if (request.pollMs) this.#longExchanges.add(exchange);
        return exchange;
    }

    /** Where to send a new request. */
    get #nextEndpoint(): Endpoint {
        const detour = this.#detour;
        return detour && this.endpoints.has(detour) ? detour : this.current;
    }

    /**
     * Picks the endpoint for an attempt. Every keepalive clears the client's detour, so each
     * request also remembers its own detour. Otherwise, a request could keep being sent back to the
     * current member and never reach a third member.
     */
    #route(request: Request): Endpoint {
        if (request.endpoint) return request.endpoint;
        const { current } = this;
        const { detour } = request;
        let next = request.isStream ? current : this.#nextEndpoint;
        if (detour?.from === current && this.endpoints.has(detour.next))
            next = detour.next;
        request.detour = { from: current, next };
        return next;
    }

    #end(exchange: Exchange): void {
        this.#longExchanges.delete(exchange);
        exchange.close();
    }

    #checkResponse(request: Request, response: RawResponse): RawResponse {
        const failure = classify(request, response);
        if (request.isMeasured && (!failure || isFromMember(failure)))
            this.pacing.onResponse(clock() - request.sentAt);
        if (failure) throw failure;
        request.wasUnauthorized = false;
        this.#noteConnected();
        return response;
    }

    /** Carries out the decision for a failed call or stream attempt. Returns the error to throw. */
    #fail(
        request: Request,
        exchange: Exchange | undefined,
        error: unknown,
        signal?: AbortSignal,
    ): unknown {
        let result: Result = "rejected";
        // The login was rejected, which counts as a rejection of the request that needed it.
        if (error instanceof Problem) error = final(error);
        if (error instanceof Failure)
            [result, error] = [this.#noteFailure(request, error), error.error];
        else if (exchange && !exchange.isComplete)
            [result, error] = this.#classifyBroken(exchange, error, signal);
        request.wasUnauthorized = hasStatus(error, 401);
        if (signal?.aborted && !(error instanceof Problem))
            return signal.reason;
        // The login failed, and has already been through this.
        if (error instanceof AttemptFailed) return error;
        const { kind, phase } = request;
        const hasSession = this.#liveSessions.size > 0;
        const [action, route] = decide(kind, phase, result, hasSession);
        const reason = `${exchange?.endpoint.address}: ${messageOf(error)}`;
        if (exchange) this.#take(route, exchange, reason);
        if (action === "raise") return error;
        if (action === "give-up") {
            const message = `the write may have taken effect: ${reason}`;
            return new Unavailable(message, true);
        }
        if (action === "report" && request.onError) request.onError(error);
        else if (action === "report")
            this.diagnostics.report(request.path, error);
        const delay = error instanceof Problem && error.document.retry_after;
        const retryAfterMs = parseDuration(delay || 0);
        const details = { result, action, retryAfterMs };
        return Object.assign(new AttemptFailed(reason), details);
    }

    /** Records what a failed response tells us, and returns the attempt's result. */
    #noteFailure(request: Request, failure: Failure): Result {
        const { result, isUnknown } = failure;
        if (isUnknown) request.markInDoubt();
        const isFinal = result === "rejected" || result === "unauthorized";
        if (isFinal && isFromMember(failure)) this.#noteConnected();
        if (result !== "unauthorized") return result;
        // Another request may have refreshed the token in the meantime, and we don't want to
        // discard the new one.
        if (request.headers.authorization === `Bearer ${this.#token}`)
            this.#token = undefined;
        return request.wasUnauthorized ? "rejected" : "unauthorized";
    }

    /** Classifies a connection's error, and returns it with the error to show. */
    #classifyBroken(
        exchange: Exchange,
        error: unknown,
        signal?: AbortSignal,
    ): [Result, unknown] {
        const { request, endpoint, endReason } = exchange;
        if (exchange.mayBeSent) request.markInDoubt();
        if (endReason === "abort" || signal?.aborted) {
            request.detour = undefined;
            return ["closed", error];
        }
        endpoint.name.refresh();
        // A keepalive only times out when the session is over.
        if (endReason)
            return [
                request.kind === "keepalive" ? "closed" : "timeout",
                "timed out",
            ];
        const handshakeMs = exchange.closedHandshakeMs(error);
        if (handshakeMs !== undefined) {
            this.pacing.onHandshakeClosed(handshakeMs);
            if (handshakeMs >= SHEDDING_MS) return ["shed", error];
        }
        if (NOT_TLS.test(messageOf(error))) {
            const message =
                `${endpoint.address} doesn't use TLS; if you really want ` +
                "an unencrypted connection, start the address with http://";
            return ["untrusted", new TypeError(message, { cause: error })];
        }
        return [exchange.hasBadCertificate ? "untrusted" : "broken", error];
    }

    #noteConnected(): void {
        this.#lastFailure = "";
        this.diagnostics.setState("connected");
    }

    /** Takes the route that was decided on after an exchange failed. */
    #take(route: Route, { request, endpoint }: Exchange, reason: string): void {
        if (route === "stay") return;
        endpoint.name.refresh();
        if (request.detour)
            request.detour.next = this.endpoints.after(endpoint);
        if (route === "abandon" && endpoint !== this.#detour)
            this.abortWaits(endpoint);
        if (route !== "detour") this.#failOver(endpoint, reason);
        else if (request.detour && endpoint === this.#nextEndpoint)
            this.#advanceDetour(endpoint);
    }

    #advanceDetour(failed: Endpoint): void {
        const next = this.endpoints.after(failed);
        this.#detour = next === this.current ? undefined : next;
    }

    #failOver(endpoint: Endpoint, failure: string): void {
        if (endpoint === this.current) {
            this.#move(this.endpoints.after(endpoint));
            if (failure !== this.#lastFailure) {
                this.diagnostics.warn(
                    `${failure}; failing over to ${this.current.address}`,
                );
            }
            this.#lastFailure = failure;
            this.diagnostics.setState("suspended");
        } else if (endpoint === this.#detour) {
            this.#advanceDetour(endpoint);
        }
    }

    #move(endpoint: Endpoint): void {
        // Abort any streams that took a detour, so that they reconnect at the new endpoint.
        this.#abortStreamsExceptAt(this.current, endpoint);
        this.endpoints.moveTo(endpoint);
        this.endDetour();
    }

    #abortStreamsExceptAt(...kept: Endpoint[]): void {
        for (const exchange of this.#longExchanges) {
            if (exchange.request.isStream && !kept.includes(exchange.endpoint))
                exchange.end("abort");
        }
    }

    #scheduleFailback(): void {
        this.#failbackTimer = setTimeout(() => this.#failBack(), FAILBACK_MS);
        this.#failbackTimer.unref();
    }

    /** Switches back to the first ready endpoint that's listed before the current one. */
    async #failBack(): Promise<void> {
        const from = this.current;
        for (const endpoint of this.endpoints.preferred()) {
            if (from !== this.current) break;
            const isReady = await probe(endpoint, this.pacing);
            if (this.#isClosed) return;
            if (!isReady) endpoint.name.refresh();
            else if (from === this.current) this.#returnTo(endpoint);
        }
        this.#scheduleFailback();
    }

    #returnTo(endpoint: Endpoint): void {
        this.diagnostics.warn(
            `failing back to preferred endpoint ${endpoint.address}`,
        );
        this.#move(endpoint);
        this.#abortStreamsExceptAt(endpoint);
    }

    async #logIn(
        timeoutMs: number,
        parts?: RequestParts,
        signal?: AbortSignal,
    ): Promise<string> {
        const { user, password } = this.options;
        const body = { name: user, password };
        const login = new Request("POST", LOGIN_PATH, { ...parts, body });
        // A 401 is only retried once, and the request that needs the login does that.
        login.wasUnauthorized = true;
        try {
            const response = await this.attempt(login, timeoutMs, signal);
            return response.json<{ token: string }>().token;
        } catch (error) {
            if (messageOf(error).includes("authentication is not enabled"))
                return PLACEHOLDER_TOKEN;
            throw error;
        }
    }

    async #newToken(timeoutMs: number): Promise<string> {
        const { user, token } = this.options;
        if (user) return this.#logIn(timeoutMs);
        return token?.() ?? "";
    }
}

/**
 * Sleeps for the backoff or the pacing delay, whichever is longer. The pacing delay is capped at
 * half the call's remaining time so that the retry can still succeed. During a long sleep, we call
 * `check` every second so that the sleep doesn't hold up closing the client.
 */
async function waitToRetry(
    request: Request,
    { backoffMs, paceMs }: { backoffMs: number; paceMs: number },
    { deadline, signal }: Limit,
    check?: () => void,
): Promise<void> {
    const began = clock();
    const wait = request.isBackground ? pause : sleep;
    const remaining = () => {
        const halfMs = (Math.min(deadline, request.neededBy()) - began) / 2;
        const delayMs = Math.max(backoffMs, Math.min(paceMs, halfMs));
        return Math.min(began + delayMs, deadline) - clock();
    };
    while (remaining() > LONGEST_BACKOFF_MS) {
        await wait(LONGEST_BACKOFF_MS, signal);
        signal?.throwIfAborted();
        check?.();
    }
    await wait(remaining(), signal);
}

async function probe(endpoint: Endpoint, pacing: Pacing): Promise<boolean> {
    const path = "/readyz";
    const request = new Request("GET", path, { isBackground: true });
    let exchange;
    try {
        exchange = new Exchange(endpoint, request, path, ATTEMPT_MS, pacing);
        return (await exchange.response).status === 200;
    } catch {
        return false;
    } finally {
        exchange?.close();
    }
}

function isFromMember({ error }: Failure): boolean {
    return error instanceof Problem && error.code !== "";
}
