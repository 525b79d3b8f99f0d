// Performs a single HTTP request. We use `node:http` because `fetch` takes about three times as
// much CPU. The `undici` package takes less, but it doesn't work in an ESM bundle.

import { on } from "node:events";
import type http from "node:http";
import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { RawResponse } from "../base/raw.js";
import { clamp, clock, LONGEST_TIMER_MS, onAbort } from "../base/time.js";
import { applyIdleLimit } from "./agent.js";
import { isEventStream } from "./classification.js";
import type { Endpoint } from "./endpoint.js";
import type { Pacing } from "./pacing.js";
import type { Request } from "./request.js";

const CONNECTION_CLOSED = ["ECONNRESET", "EPIPE"];
const INTERRUPTED =
    "the request was interrupted, so the response may be incomplete";

export class Exchange {
    /** Why the client ended the exchange, if it did. */
    endReason?: "timeout" | "abort";
    /** Whether we got a connection, meaning that the member may have received the request. */
    mayBeSent = false;
    /** Whether the whole response has been read. */
    isComplete = false;
    readonly #outcome = Promise.withResolvers<RawResponse>();
    readonly #unsubscribe: () => void;
    /** Aborts when the stream is parked, which interrupts its reader. */
    readonly #parking = new AbortController();
    #outgoing!: http.ClientRequest;
    #incoming?: http.IncomingMessage;
    #isParked = false;
    #wasResent = false;
    #timer?: NodeJS.Timeout;
    /** When connection setup started. This is only set during the TLS handshake. */
    #handshakeSince?: number;

    constructor(
        readonly endpoint: Endpoint,
        readonly request: Request,
        private readonly path: string,
        private readonly timeoutMs: number,
        private readonly pacing: Pacing,
        signal?: AbortSignal,
    ) {
        signal?.throwIfAborted();
        request.sentAt = clock();
        this.#send();
        this.#startTimer();
        this.#unsubscribe = onAbort(signal, () => this.end("abort"));
    }

    /** The whole response, except that a stream leaves its body for `lines` to read. */
    get response(): Promise<RawResponse> {
        return this.#outcome.promise;
    }

    get hasBadCertificate(): boolean {
        return Boolean(
            (this.#outgoing.socket as TLSSocket | null)?.authorizationError,
        );
    }

    /**
     * Returns how long connection setup took, if the peer closed the connection during the TLS
     * handshake.
     */
    closedHandshakeMs(error: unknown): number | undefined {
        if (this.endReason || this.#handshakeSince === undefined)
            return undefined;
        const wasClosed = CONNECTION_CLOSED.includes(Object(error).code);
        return wasClosed ? clock() - this.#handshakeSince : undefined;
    }

    /**
     * Yields the lines of the response body. The timeout applies to each wait for data and is
     * suspended while the caller handles a line, so a slow caller doesn't cause a reconnect.
     */
    async *lines(): AsyncGenerator<string> {
        const response = this.#incoming!.setEncoding("utf8");
        // The response's own iterator can only be interrupted by closing the connection.
        const chunks = this.request.park
            ? chunksUntil(response, this.#parking.signal)
            : response;
        let rest = "";
        for await (const chunk of chunks) {
            clearTimeout(this.#timer);
            // A line can be megabytes long, so only scan the new chunk.
            const lines: string[] = chunk.split("\n");
            lines[0] = rest + lines[0];
            rest = lines.pop() ?? "";
            yield* lines;
            this.#startTimer();
        }
    }

    end(endReason: "timeout" | "abort"): void {
        this.endReason ??= endReason;
        this.#closeOrPark();
    }

    close(): void {
        clearTimeout(this.#timer);
        this.#unsubscribe();
        if (!this.isComplete) this.#closeOrPark();
    }

    #closeOrPark(): void {
        if (this.#isParked) return;
        // A member that hasn't responded yet may still open the stream.
        const mayBeStreaming =
            !this.#outgoing.destroyed &&
            (this.#incoming
                ? isEventStream(this.#incoming.headers)
                : this.mayBeSent);
        if (mayBeStreaming && this.request.park?.(this.#outgoing)) {
            this.#isParked = true;
            this.#parking.abort();
            this.#outcome.reject(this.#parking.signal.reason);
            this.#incoming?.resume();
        } else {
            // Don't pass an error to `destroy`. If the response is already complete, Node would
            // emit it on a socket with no listeners and crash the process.
            this.#outgoing.destroy();
        }
    }

    #send(): void {
        const { endpoint, request, path } = this;
        const { pool, method, headers, body } = request;
        const outgoing = endpoint.open(pool, method, path, headers);
        this.#outgoing = outgoing;
        outgoing
            .on("socket", (socket) => {
                if (request.isBackground) socket.unref();
                if (outgoing.reusedSocket) this.#onConnected();
                else this.#timeSetup(socket);
            })
            .on("response", (incoming) => this.#receive(incoming))
            .on("error", (error) => {
                // Once there's a response, it reports the errors itself.
                if (outgoing !== this.#outgoing || this.#incoming) return;
                if (this.#mayResend(error)) this.#resend();
                else this.#outcome.reject(error);
            })
            // Node writes a string together with the headers, and Latin-1 preserves every byte.
            .end(body?.toString("latin1"), "latin1");
    }

    #receive(incoming: http.IncomingMessage): void {
        this.#incoming = incoming;
        const { resolve, reject } = this.#outcome;
        if (!this.#outgoing.reusedSocket) applyIdleLimit(incoming);
        if (this.#isParked) return void incoming.resume();
        if (this.request.isStream && isEventStream(incoming.headers))
            return resolve(new RawResponse(incoming, Buffer.alloc(0)));
        const chunks: Buffer[] = [];
        incoming
            .on("data", (chunk) => chunks.push(chunk))
            .on("error", reject)
            .on("end", () => {
                if (this.endReason) return reject(new Error(INTERRUPTED));
                this.isComplete = true;
                const body =
                    chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks);
                resolve(new RawResponse(incoming, body));
            });
    }

    #timeSetup(socket: Socket): void {
        let began = clock();
        const finish = () => {
            this.#handshakeSince = undefined;
            this.pacing.onConnected(clock() - began);
            this.#onConnected();
        };
        socket.once("lookup", () => (began = clock()));
        if ("encrypted" in socket) {
            socket.once("connect", () => (this.#handshakeSince = began));
            socket.once("secureConnect", finish);
        } else {
            socket.once("connect", finish);
        }
    }

    #onConnected(): void {
        this.mayBeSent = true;
        if (this.request.kind !== "unrepeatable") return;
        // We can't retry this request, so giving up on a slow response would fail the whole call.
        clearTimeout(this.#timer);
        this.#startTimer(this.request.deadline - clock());
    }

    /**
     * Returns whether the request is safe to repeat and its reused connection was closed. A proxy
     * may close an idle connection just as we reuse it. That says nothing about the member's
     * health, so we try the same member once more.
     */
    #mayResend(error: unknown): boolean {
        if (this.request.kind === "unrepeatable" || this.#wasResent)
            return false;
        if (this.endReason || this.#isParked || this.endpoint.isClosed)
            return false;
        return (
            this.#outgoing.reusedSocket &&
            CONNECTION_CLOSED.includes(Object(error).code)
        );
    }

    #resend(): void {
        this.#wasResent = true;
        this.request.markInDoubt();
        this.endpoint.closeIdle(this.request.pool);
        this.#send();
    }

    #startTimer(ms = this.timeoutMs): void {
        const delayMs = clamp(Math.ceil(ms), 1, LONGEST_TIMER_MS);
        this.#timer = setTimeout(() => this.end("timeout"), delayMs);
        if (this.request.isBackground) this.#timer.unref();
    }
}

async function* chunksUntil(
    response: http.IncomingMessage,
    signal: AbortSignal,
): AsyncGenerator<string> {
    const options = { signal, close: ["close"] };
    for await (const [chunk] of on(response, "data", options)) yield chunk;
}
