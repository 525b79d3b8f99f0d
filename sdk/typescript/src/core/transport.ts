// Requests to the members: retries, failover and authentication.

import { randomInt } from "node:crypto";
import { Problem, Unavailable } from "../errors.js";
import type { RawResponse, StreamEvent } from "../raw.js";
import type { Options } from "./defaults.js";
import { type Diagnostics, traced } from "./diagnostics.js";
import { Endpoint, Exchange } from "./exchange.js";
import { Permits } from "./permits.js";
import { AttemptFailed, Request } from "./request.js";
import { Backoff, clock, type Limit, sleep, within } from "./time.js";
import { hasStatus, messageOf, parseDuration } from "./values.js";

const ATTEMPT_MS = 3000;
const PARALLEL_REQUESTS = 64;
const LOGIN_PATH = "/v3/auth/authenticate";
const NOT_SENT = ["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN"];

/** Owns the current endpoint and the access token. */
export class Transport {
    readonly #endpoints: Endpoint[];
    readonly #movable = new Set<Exchange>();
    readonly #permits = new Permits(PARALLEL_REQUESTS);
    readonly #tokenPermit = new Permits(1);
    #index: number;
    #lastFailure = "";
    #token?: string;

    constructor(
        private readonly options: Options,
        private readonly diagnostics: Diagnostics,
    ) {
        this.#endpoints = options.urls.map(
            (url) => new Endpoint(url, options.tls),
        );
        this.#index = randomInt(this.#endpoints.length);
    }

    /** Retries until a member responds, the limit is over, or `check` throws. */
    send(
        request: Request,
        limit: Limit,
        check?: () => void,
    ): Promise<RawResponse> {
        return traced(request, () => this.#retry(request, limit, check));
    }

    unavailable(outcomeUnknown = false): Unavailable {
        const cause = this.#lastFailure || "timed out";
        return new Unavailable(
            `no member responded in time: ${cause}`,
            outcomeUnknown,
        );
    }

    /** Asks the current endpoint once. */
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
            throw this.#broken(exchange, error);
        } finally {
            this.#end(exchange);
        }
        this.#checkResponse(exchange, response);
        return response;
    }

    /** Reads one connection. `undefined` is a heartbeat. */
    async *stream<T>(
        request: Request,
        signal?: AbortSignal,
    ): AsyncGenerator<StreamEvent<T> | undefined> {
        request.headers.accept = "application/x-ndjson";
        const exchange = await this.#begin(request, request.pollMs, signal);
        let refusal;
        try {
            const { headers } = await exchange.response;
            if (headers["content-type"]?.includes("ndjson")) {
                request.outcomeUnknown = true;
                this.#connected();
                for await (const line of exchange.lines()) {
                    yield line.trim() ? JSON.parse(line) : undefined;
                }
                return;
            }
            refusal = await exchange.read();
        } catch (error) {
            throw this.#broken(exchange, error);
        } finally {
            this.#end(exchange);
        }
        this.#checkResponse(exchange, refusal);
        throw new TypeError(`${request.path} is not an event stream`);
    }

    /** Makes long polls and streams start again: those at one endpoint, or all. */
    abortWaits(endpoint?: Endpoint): void {
        for (const exchange of this.#movable) {
            if (!endpoint || exchange.endpoint === endpoint)
                exchange.end("abort");
        }
    }

    close(): void {
        for (const endpoint of this.#endpoints) endpoint.agent.destroy();
    }

    get #current(): Endpoint {
        return this.#endpoints[this.#index % this.#endpoints.length]!;
    }

    async #retry(
        request: Request,
        limit: Limit,
        check?: () => void,
    ): Promise<RawResponse> {
        const backoff = new Backoff(1000);
        const remaining = () => limit.deadline - clock();
        let timeoutMs = ATTEMPT_MS;
        let wasRefused = false;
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
                if (hasStatus(error, 401) && !wasRefused) {
                    wasRefused = true;
                    continue;
                }
                if (!(error instanceof AttemptFailed)) throw error;
                wasRefused = false;
                if (error.timedOut && timeoutMs < this.options.timeoutMs)
                    timeoutMs *= 2;
                const delay = Math.max(backoff.next(), error.retryAfterMs);
                await sleep(Math.min(delay, remaining()), limit.signal);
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
        if (request.path !== LOGIN_PATH) {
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
        const exchange = new Exchange(
            this.#current,
            request,
            path,
            timeoutMs,
            signal,
        );
        if (request.isMovable) this.#movable.add(exchange);
        return exchange;
    }

    #end(exchange: Exchange): void {
        this.#movable.delete(exchange);
        exchange.close();
    }

    #broken(exchange: Exchange, error: unknown): unknown {
        const { request, endpoint, ending, signal } = exchange;
        const isUntrusted = exchange.hasBadCertificate;
        request.outcomeUnknown ||=
            !isUntrusted && !NOT_SENT.includes(Object(error).code);
        if (signal?.aborted) return signal.reason;
        if (ending === "abort")
            return new AttemptFailed("the client aborted it");
        const failure = this.#failOver(
            endpoint,
            ending ? "timed out" : messageOf(error),
        );
        failure.timedOut = ending === "timeout";
        if (failure.timedOut) this.abortWaits(endpoint);
        return isUntrusted ? error : failure;
    }

    #checkResponse(
        { request, endpoint }: Exchange,
        response: RawResponse,
    ): void {
        const { status } = response;
        if (status < 300 || status === 304) return this.#connected();
        const problem = problemOf(response);
        if (
            status === 401 &&
            request.headers.authorization === `Bearer ${this.#token}`
        ) {
            this.#token = undefined;
        }
        const isTemporary = status >= 500 || status === 408 || status === 429;
        if (!(problem.document.retryable ?? isTemporary)) {
            if (problem.code) this.#connected();
            throw problem;
        }
        request.outcomeUnknown ||=
            !problem.code || "outcome" in problem.document;
        const failure = this.#failOver(endpoint, problem.detail);
        failure.retryAfterMs = parseDuration(problem.document.retry_after ?? 0);
        if (problem.code && hasStatus(problem, 503, 504))
            this.abortWaits(endpoint);
        throw failure;
    }

    #connected(): void {
        this.#lastFailure = "";
        this.diagnostics.setState("connected");
    }

    #failOver(endpoint: Endpoint, reason: string): AttemptFailed {
        const failure = `${endpoint.address}: ${reason}`;
        if (endpoint === this.#current) {
            this.#index++;
            if (failure !== this.#lastFailure) {
                this.diagnostics.warn(
                    `${failure}; failing over to ${this.#current.address}`,
                );
            }
            this.#lastFailure = failure;
            this.diagnostics.setState("suspended");
        }
        return new AttemptFailed(failure);
    }

    async #newToken(timeoutMs: number): Promise<string> {
        const { user, password, token = "" } = this.options;
        if (user) {
            const login = new Request("POST", LOGIN_PATH, {
                body: { name: user, password },
            });
            return (await this.attempt(login, timeoutMs)).json<{
                token: string;
            }>().token;
        }
        if (typeof token === "string") return token;
        const fresh = (await token()).trim();
        if (!fresh) throw new TypeError("the token function returned no token");
        return fresh;
    }
}

function problemOf(response: RawResponse): Problem {
    const { status, headers, body } = response;
    if (headers["content-type"]?.startsWith("application/problem+json")) {
        const document = response.json<{
            detail: string;
            code?: string;
        } | null>();
        if (document?.code)
            return new Problem(
                document.detail,
                document.code,
                status,
                document,
            );
    }
    const text = body.toString("utf8", 0, 200).replace(/\s+/g, " ");
    return new Problem(`status ${status}: ${text}`, "", status);
}
