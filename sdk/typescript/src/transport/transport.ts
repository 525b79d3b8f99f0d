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
import { Backoff, clock, type Limit, sleep, within } from "../base/time.js";
import { parseDuration } from "../base/values.js";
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
const LOGIN_PATH = "/v3/auth/authenticate";
const LOCAL_LOGIN = { "grpc-metadata-quorate-local-login": "true" };
/**
 * Members ignore this token until authentication is enabled. After that, they return a 401, which
 * makes us log in.
 */
const PLACEHOLDER_TOKEN = "anonymous";
const STREAM_TYPE = "application/x-ndjson";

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

    /** Makes a single attempt at a single endpoint. */
    async attempt(
        request: Request,
        timeoutMs: number,
        signal?: AbortSignal,
    ): Promise<RawResponse> {
        const exchange = await this.#begin(request, timeoutMs, signal);
        let response;
        try {
            response = await exchange.read();
        } catch (error) {
            throw this.#handleFailure(exchange, error);
        } finally {
            this.#end(exchange);
        }
        this.#checkResponse(exchange, response);
        return response;
    }

    /** Yields the events from a single connection, or `undefined` for a heartbeat. */
    async *stream<T>(
        request: Request,
        signal?: AbortSignal,
    ): AsyncGenerator<StreamEvent<T> | undefined> {
        request.headers.accept = STREAM_TYPE;
        const exchange = await this.#begin(request, request.pollMs, signal);
        let refusal;
        try {
            const { headers } = await exchange.response;
            if (headers["content-type"]?.includes("ndjson")) {
                // The stream is open, so we no longer need the detour. If it goes silent later, it
                // will reconnect at the current endpoint.
                request.detour = undefined;
                this.#noteConnected();
                for await (const line of exchange.lines()) {
                    const event = line.trim() ? request.parse(line) : undefined;
                    if (event?.event === "goaway") {
                        this.#failOver(
                            exchange.endpoint,
                            "the member asked the client to reconnect (goaway)",
                        );
                        return this.abortWaits(exchange.endpoint);
                    }
                    yield event;
                }
                return;
            }
            refusal = await exchange.read();
        } catch (error) {
            throw this.#handleFailure(exchange, error);
        } finally {
            this.#end(exchange);
        }
        this.#checkResponse(exchange, refusal);
        throw new TypeError(`${request.path} is not an event stream`);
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
        let wasUnauthorized = false;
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
                if (hasStatus(error, 401) && !wasUnauthorized) {
                    wasUnauthorized = true;
                    continue;
                }
                if (!(error instanceof AttemptFailed)) throw error;
                if (request.outcomeUnknown && !request.isRepeatable) {
                    const reason = `the write may have taken effect: ${error.message}`;
                    throw new Unavailable(reason, true);
                }
                wasUnauthorized = false;
                if (error.timedOut && timeoutMs < this.options.timeoutMs)
                    timeoutMs *= 2;
                const backoffMs = Math.max(backoff.next(), error.retryAfterMs);
                const isPaced = request.isPaced && !error.wasAborted;
                const paceMs = isPaced ? this.pacing.retryDelayMs() : 0;
                await waitToRetry(request, { backoffMs, paceMs }, limit, check);
            }
        }
        throw this.unavailable(
            request.outcomeUnknown && request.method !== "GET",
        );
    }

    async #begin(
        request: Request,
        timeoutMs: number,
        signal?: AbortSignal,
    ): Promise<Exchange> {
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
        const path = request.path.startsWith("/")
            ? request.path
            : `${this.options.base}/${request.path}`;
        const endpoint = request.endpoint ?? this.#route(request);
        if (!request.isRepeatable) await endpoint.dropClosed(request.pool);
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
        const { current } = this;
        const { detour } = request;
        let next = isStream(request) ? current : this.#nextEndpoint;
        if (detour?.from === current && this.endpoints.has(detour.next))
            next = detour.next;
        request.detour = { from: current, next };
        return next;
    }

    #end(exchange: Exchange): void {
        this.#longExchanges.delete(exchange);
        exchange.close();
    }

    /** Decides whether to fail over after a failed exchange, and returns the error to throw. */
    #handleFailure(exchange: Exchange, error: unknown): unknown {
        const { request, endpoint, endReason, signal } = exchange;
        const handshakeMs = exchange.closedHandshakeMs(error);
        request.outcomeUnknown ||= exchange.mayBeSent;
        if (signal?.aborted) return signal.reason;
        if (endReason === "abort") {
            request.detour = undefined;
            const failure = new AttemptFailed("the client aborted the request");
            failure.wasAborted = true;
            return failure;
        }
        if (handshakeMs !== undefined)
            this.pacing.onHandshakeClosed(handshakeMs);
        const reason = endReason ? "timed out" : messageOf(error);
        if (request.detour)
            request.detour.next = this.endpoints.after(endpoint);
        if (endReason === "timeout" || (handshakeMs ?? 0) >= SHEDDING_MS)
            return this.#handleTimeout(exchange, reason);
        const failure = this.#failOver(endpoint, reason);
        if (NOT_TLS.test(reason)) {
            return new TypeError(
                `${endpoint.address} doesn't use TLS; if you really want ` +
                    "an unencrypted connection, start the address with http://",
                { cause: error },
            );
        }
        return exchange.hasBadCertificate ? error : failure;
    }

    #handleTimeout(
        { request, endpoint }: Exchange,
        reason: string,
    ): AttemptFailed {
        let failure;
        if (request.endpoint || this.#liveSessions.size > 0) {
            endpoint.name.refresh();
            if (request.detour && endpoint === this.#nextEndpoint)
                this.#advanceDetour(endpoint);
            failure = new AttemptFailed(`${endpoint.address}: ${reason}`);
        } else {
            failure = this.#failOver(endpoint, reason);
            this.abortWaits(endpoint);
        }
        failure.timedOut = true;
        return failure;
    }

    #advanceDetour(failed: Endpoint): void {
        const next = this.endpoints.after(failed);
        this.#detour = next === this.current ? undefined : next;
    }

    /**
     * Throws `AttemptFailed` for an error that a retry may fix, or `Problem` for a rejection. Only
     * problems from members have a `code`, so a problem without one must have come from a proxy.
     */
    #checkResponse(
        { request, endpoint }: Exchange,
        response: RawResponse,
    ): void {
        const { status } = response;
        if (status < 300 || status === 304) {
            this.#measure(request);
            return this.#noteConnected();
        }
        const problem = problemOf(response);
        if (problem.code) this.#measure(request);
        // Another request may have refreshed the token in the meantime, and we don't want to
        // discard the new one.
        const usedCurrentToken =
            request.headers.authorization === `Bearer ${this.#token}`;
        if (status === 401 && usedCurrentToken) this.#token = undefined;
        const isTemporary = status >= 500 || status === 408 || status === 429;
        const isUnknown = "outcome" in problem.document;
        if (!isUnknown && !(problem.document.retryable ?? isTemporary)) {
            if (problem.code) this.#noteConnected();
            throw problem;
        }
        request.outcomeUnknown ||= isUnknown || !problem.code;
        // There's no point in leaving streams and long polls waiting at a member that can't serve
        // them.
        const cannotServe = problem.code && hasStatus(problem, 503, 504);
        if (cannotServe && endpoint !== this.#detour) this.abortWaits(endpoint);
        // After a 429 from a member, switching endpoints would only add more connections.
        const keepsEndpoint = problem.code && status < 500;
        if (request.detour && !keepsEndpoint)
            request.detour.next = this.endpoints.after(endpoint);
        const failure = keepsEndpoint
            ? new AttemptFailed(`${endpoint.address}: ${problem.detail}`)
            : this.#failOver(endpoint, problem.detail);
        failure.retryAfterMs = parseDuration(problem.document.retry_after ?? 0);
        throw failure;
    }

    #measure({ isMeasured, sentAt }: Request): void {
        if (isMeasured) this.pacing.onResponse(clock() - sentAt);
    }

    #noteConnected(): void {
        this.#lastFailure = "";
        this.diagnostics.setState("connected");
    }

    #failOver(endpoint: Endpoint, reason: string): AttemptFailed {
        const failure = `${endpoint.address}: ${reason}`;
        endpoint.name.refresh();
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
        return new AttemptFailed(failure);
    }

    #move(endpoint: Endpoint): void {
        // Abort any streams that took a detour, so that they reconnect at the new endpoint.
        this.#abortStreamsExceptAt(this.current, endpoint);
        this.endpoints.moveTo(endpoint);
        this.endDetour();
    }

    #abortStreamsExceptAt(...kept: Endpoint[]): void {
        for (const exchange of this.#longExchanges) {
            if (isStream(exchange.request) && !kept.includes(exchange.endpoint))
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

function isStream({ headers }: Request): boolean {
    return headers.accept === STREAM_TYPE;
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
    const remaining = () => {
        const halfMs = (Math.min(deadline, request.neededBy()) - began) / 2;
        const delayMs = Math.max(backoffMs, Math.min(paceMs, halfMs));
        return Math.min(began + delayMs, deadline) - clock();
    };
    while (remaining() > LONGEST_BACKOFF_MS) {
        await sleep(LONGEST_BACKOFF_MS, signal);
        signal?.throwIfAborted();
        check?.();
    }
    await sleep(remaining(), signal);
}

async function probe(endpoint: Endpoint, pacing: Pacing): Promise<boolean> {
    const path = "/readyz";
    const request = new Request("GET", path, { isBackground: true });
    let exchange;
    try {
        exchange = new Exchange(endpoint, request, path, ATTEMPT_MS, pacing);
        return (await exchange.read()).status === 200;
    } catch {
        return false;
    } finally {
        exchange?.close();
    }
}

function problemOf(response: RawResponse): Problem {
    const { status, headers, body } = response;
    if (headers["content-type"]?.startsWith("application/problem+json")) {
        const document = response.json<Record<string, string> | null>() ?? {};
        const { detail = "", code } = document;
        if (code) return new Problem(detail, code, status, document);
    }
    const text = body.toString("utf8", 0, 200).replace(/\s+/g, " ");
    return new Problem(`status ${status}: ${text}`, "", status);
}
