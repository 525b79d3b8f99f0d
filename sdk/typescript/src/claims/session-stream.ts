// Reads a session's event stream and notifies its claims of grants and losses.
//
// The stream only makes things faster, since keepalives also detect every loss and a waiter can
// always repeat its PUT. We therefore only open it when a claim is waiting or has been held for a
// while. That way, a short, uncontended hold doesn't need an extra connection.
//
// We ask the member to withdraw our queued claims if the stream closes, so that a crashed process
// leaves the queue. A member can't tell a crash from a client that hangs up, so while a claim is
// waiting, we park a stream that we've given up on: its connection stays open, but we ignore it.

import type { ClientRequest } from "node:http";
import type { StreamEvent } from "../base/raw.js";
import { Backoff, clock, onAbort, pause } from "../base/time.js";
import type { Session } from "../session/session.js";
import { Request } from "../transport/request.js";
import type { ClaimTable, Holdings, ListedClaim } from "./table.js";

const LONG_HOLD_MS = 1000;
const LONGEST_SILENCE_MS = 20_000;
const ON_CLOSE = "quorate-on-close";
const MAX_PARKED = 3;

interface ClaimEvent extends ListedClaim {
    reason?: string;
    detail?: string;
}

export class SessionStream {
    /** Whether the current connection has delivered an event or a heartbeat. */
    isUp = false;
    readonly #backoff = new Backoff(1000);
    readonly #parked = new Set<ClientRequest>();
    /** Closes the current connection, if it was opened without the `ON_CLOSE` header. */
    #closePlain?: () => void;
    #state: "unused" | "open" | "down" = "unused";
    #request?: Request;
    /** The reconnect delay, if one has started. */
    #delay?: { isOver: boolean };

    constructor(
        private readonly session: Session,
        readonly table: ClaimTable,
    ) {
        session.on("tick", () => this.connectIfDue());
        session.on("keepalive", () => this.#scheduleReconnect());
        onAbort(session.signal, () => this.#closeParked());
    }

    connectIfDue(): void {
        if (this.#state === "open" || !this.#isDue()) return;
        this.#state = "open";
        this.session.context.diagnostics.spawn(() => this.#follow());
    }

    /**
     * Once no claim is waiting, closes the parked connections. It also closes a connection without
     * the header, so that the next one has it again.
     */
    onWaitEnded(): void {
        if (!this.#parked.size && !this.#closePlain) return;
        if (this.table.hasClaim(({ isWaiting }) => isWaiting)) return;
        this.#closeParked();
        this.#closePlain?.();
    }

    /**
     * Starts the reconnect delay if the stream is down. We only do this after a confirmed
     * keepalive, so that the stream's TLS handshake can't delay a keepalive.
     */
    #scheduleReconnect(): void {
        if (this.#state !== "down" || this.#delay) return;
        const { session } = this;
        const delay = { isOver: false };
        this.#delay = delay;
        session.context.diagnostics.spawn(async () => {
            await session.context.transport.pacing.waitToReconnect((ms) =>
                pause(ms, session.signal),
            );
            delay.isOver = true;
        });
    }

    #isDue(): boolean {
        if (this.#delay?.isOver) return true;
        const now = clock();
        return this.table.hasClaim(
            ({ isQueued, heldSince }) =>
                isQueued ||
                (this.#state === "unused" && now >= heldSince + LONG_HOLD_MS),
        );
    }

    async #follow(): Promise<void> {
        const { session } = this;
        const request = this.#nextRequest();
        const connection = new AbortController();
        const close = () => connection.abort();
        const unsubscribe = onAbort(session.signal, close);
        if (session.signal.aborted) close();
        if (!request.park) this.#closePlain = close;
        await this.#read(request, connection.signal);
        unsubscribe();
        this.#closePlain = undefined;
        const hasFailed = !connection.signal.aborted;
        if (hasFailed) await pause(this.#backoff.next(), session.signal);
        this.#state = hasFailed ? "down" : "unused";
        this.#delay = undefined;
        if (session.isAlive()) this.connectIfDue();
    }

    #nextRequest(): Request {
        const { session } = this;
        this.#request ??= new Request("GET", `${session.path}/events`, {
            pollMs: Math.min(session.deadline.spanMs, LONGEST_SILENCE_MS),
            isBackground: true,
            phase: "resuming",
            onError: (error) => session.handleError(error),
        });
        const request = this.#request;
        // A proxy that keeps cutting streams would send a waiter to the back again and again.
        const couldStarve = this.table.hasClaim(
            ({ isWaiting, hasLostPlace }) => isWaiting && hasLostPlace,
        );
        if (couldStarve || this.#parked.size >= MAX_PARKED) {
            delete request.headers[ON_CLOSE];
            request.park = undefined;
        } else {
            request.headers[ON_CLOSE] = "withdraw-queued";
            request.park = (connection) => this.#park(connection);
        }
        return request;
    }

    async #read(request: Request, signal: AbortSignal): Promise<void> {
        const { session } = this;
        const lines = session.context.transport.stream(request, signal);
        try {
            for await (const line of lines) {
                this.isUp = true;
                this.#backoff.reset();
                if (line && session.isAlive()) this.#handle(line);
            }
        } catch (error) {
            if (!signal.aborted) session.handleError(error);
        }
        this.isUp = false;
    }

    #park(connection: ClientRequest): boolean {
        if (!this.session.isAlive()) return false;
        if (!this.table.hasClaim(({ isWaiting }) => isWaiting)) return false;
        this.#parked.add(connection);
        connection.once("close", () => this.#parked.delete(connection));
        return true;
    }

    #closeParked(): void {
        for (const connection of this.#parked) connection.destroy();
        this.#parked.clear();
    }

    #handle({ event, data }: StreamEvent): void {
        const { session, table } = this;
        if (event === "ended")
            return session.lose("the session expired or was deleted");
        if (event === "session") return table.updateClaims(data as Holdings);
        const { id, create_revision, reason, detail } = data as ClaimEvent;
        const claim = table.claims.get(id);
        if (event === "granted") {
            claim?.handleGrant(create_revision);
        } else if (event === "lost") {
            const text = [reason, detail].filter(Boolean).join(": ");
            claim?.handleGone(create_revision, text);
        }
    }
}
