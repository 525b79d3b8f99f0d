// Performs a single HTTP request. We use `node:http` because `fetch` takes about three times as
// much CPU.

import type http from "node:http";
import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { RawResponse } from "../base/raw.js";
import { clamp, clock, LONGEST_TIMER_MS, onAbort } from "../base/time.js";
import type { Endpoint } from "./endpoint.js";
import type { Pacing } from "./pacing.js";
import type { Request } from "./request.js";

const CONNECTION_CLOSED = ["ECONNRESET", "EPIPE"];

export class Exchange {
    /** Why the client ended the exchange, if it did. */
    endReason?: "timeout" | "abort";
    /** Whether we got a connection, meaning that the member may have received the request. */
    mayBeSent = false;
    /** Whether the whole response has been read. */
    isComplete = false;
    readonly response: Promise<http.IncomingMessage>;
    readonly #unsubscribe: () => void;
    #outgoing!: http.ClientRequest;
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
        this.response = this.#send().catch((error) => this.#resend(error));
        this.#startTimer();
        this.#unsubscribe = onAbort(signal, () => this.end("abort"));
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

    async read(): Promise<RawResponse> {
        const response = await this.response;
        const chunks: Buffer[] = [];
        await new Promise((resolve, reject) => {
            if (response.destroyed)
                reject(new Error("the connection closed unexpectedly"));
            response
                .on("data", (chunk) => chunks.push(chunk))
                .on("end", resolve)
                .on("error", reject);
        });
        if (this.endReason)
            throw new Error(
                "the request was interrupted, so the response may be " +
                    "incomplete",
            );
        this.isComplete = true;
        return new RawResponse(
            response.statusCode ?? 0,
            response.headers,
            Buffer.concat(chunks),
        );
    }

    /**
     * Yields the lines of the response body. The timeout applies to each wait for data and is
     * suspended while the caller handles a line, so a slow caller doesn't cause a reconnect.
     */
    async *lines(): AsyncGenerator<string> {
        let rest = "";
        for await (const chunk of (await this.response).setEncoding("utf8")) {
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
        // Don't pass an error to `destroy`. If the response is already complete, Node would emit it
        // on a socket with no listeners and crash the process.
        this.#outgoing.destroy();
    }

    close(): void {
        clearTimeout(this.#timer);
        this.#unsubscribe();
        if (!this.isComplete) this.#outgoing.destroy();
    }

    #send(): Promise<http.IncomingMessage> {
        const { endpoint, request, path } = this;
        const { method, headers } = request;
        const outgoing = endpoint.open(request.pool, { method, path, headers });
        this.#outgoing = outgoing;
        outgoing.on("socket", (socket) => {
            if (request.isBackground) socket.unref();
            if (outgoing.reusedSocket) this.#onConnected();
            else this.#timeSetup(socket);
        });
        return new Promise((resolve, reject) => {
            outgoing
                .on("response", resolve)
                .on("error", reject)
                .end(request.body);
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
     * Resends the request once if it's safe to repeat and its reused connection was closed. A proxy
     * may close an idle connection just as we reuse it. That says nothing about the member's
     * health, so we try the same member again.
     */
    #resend(error: unknown): Promise<http.IncomingMessage> {
        if (this.request.kind === "unrepeatable") throw error;
        const wasClosed =
            this.#outgoing.reusedSocket &&
            CONNECTION_CLOSED.includes(Object(error).code);
        if (!wasClosed || this.endReason || this.endpoint.isClosed) throw error;
        this.request.markInDoubt();
        this.endpoint.closeIdle(this.request.pool);
        return this.#send();
    }

    #startTimer(ms = this.timeoutMs): void {
        const delayMs = clamp(Math.ceil(ms), 1, LONGEST_TIMER_MS);
        this.#timer = setTimeout(() => this.end("timeout"), delayMs);
        if (this.request.isBackground) this.#timer.unref();
    }
}
