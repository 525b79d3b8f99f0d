// Reads a session's event stream and notifies its claims of grants and losses.
//
// The stream only makes things faster, since keepalives also detect every loss and a waiter can
// always repeat its PUT. We therefore only open it when a claim is waiting or has been held for a
// while. That way, a short, uncontended hold doesn't need an extra connection.
//
// We ask the member to withdraw our queued claims if the stream closes, so that a crashed process
// leaves the queue. A member can't tell a crash from a client that hangs up, so while a claim is
// waiting, we park a stream that we've given up on: its connection stays open, but we ignore it.
// A proxy that keeps cutting streams would send a waiter to the back again and again, so the client
// stops asking for good once a broken stream has cost it a place.

import type { ClientRequest } from "node:http";
import type { StreamEvent } from "../base/raw.js";
import { Backoff, clock, onAbort, pause } from "../base/time.js";
import type { Session } from "../session/session.js";
import { AttemptFailed, Request } from "../transport/request.js";
import type { Claim } from "./claim.js";
import type { ClaimTable, Holdings, ListedClaim } from "./table.js";

const LONG_HOLD_MS = 1000;
const LONGEST_SILENCE_MS = 20_000;
const ON_CLOSE = "quorate-on-close";
const MAX_PARKED = 3;

interface ClaimEvent extends ListedClaim {
    reason?: string;
    detail?: string;
}

/** What all of a client's session streams share. */
export interface StreamPolicy {
    /** Whether streams may have the `ON_CLOSE` header. */
    withdrawsOnClose: boolean;
}

/** One of the stream's connections. */
interface Connection {
    readonly controller: AbortController;
    /** Whether the connection was opened with the `ON_CLOSE` header. */
    readonly hasHeader: boolean;
    isParked?: boolean;
    /** Whether the member sent us away, in which case it doesn't withdraw anything. */
    isDismissed?: boolean;
}

export class SessionStream {
    /** Whether the current connection has delivered an event or a heartbeat. */
    isUp = false;
    readonly #backoff = new Backoff(1000);
    readonly #parked = new Set<ClientRequest>();
    #current?: Connection;
    #state: "unused" | "open" | "down" = "unused";
    #request?: Request;
    /** The reconnect delay, if one has started. */
    #delay?: { isOver: boolean };

    constructor(
        private readonly session: Session,
        readonly table: ClaimTable,
        private readonly policy: StreamPolicy,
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
     * Once no claim is waiting, closes the parked connections. It also closes a connection that
     * lacks the header because of them, so that the next one has it again.
     */
    onWaitEnded(): void {
        if (!this.policy.withdrawsOnClose) return;
        const plain = this.#current?.hasHeader ? undefined : this.#current;
        if (!this.#parked.size && !plain) return;
        if (this.table.hasClaim(({ isWaiting }) => isWaiting)) return;
        this.#closeParked();
        plain?.controller.abort();
    }

    /**
     * Gives up on the header if a broken stream explains the loss. Call this before claiming again,
     * since closing a connection that has the header would withdraw the new claim too.
     */
    onPlaceLost(claim: Claim): void {
        if (!claim.mayBeWithdrawn) return;
        this.policy.withdrawsOnClose = false;
        this.#closeParked();
        if (this.#current?.hasHeader) this.#current.controller.abort();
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
        const controller = new AbortController();
        const hasHeader =
            this.policy.withdrawsOnClose && this.#parked.size < MAX_PARKED;
        const connection: Connection = { controller, hasHeader };
        const unsubscribe = onAbort(session.signal, () => controller.abort());
        if (session.signal.aborted) controller.abort();
        this.#current = connection;
        await this.#read(connection);
        unsubscribe();
        this.#current = undefined;
        if (!connection.isParked) this.#onClosed(connection);
        const hasFailed = !controller.signal.aborted;
        if (hasFailed) await pause(this.#backoff.next(), session.signal);
        this.#state = hasFailed ? "down" : "unused";
        this.#delay = undefined;
        if (session.isAlive()) this.connectIfDue();
    }

    #requestFor(connection: Connection): Request {
        const { session } = this;
        this.#request ??= new Request("GET", `${session.path}/events`, {
            pollMs: Math.min(session.deadline.spanMs, LONGEST_SILENCE_MS),
            isBackground: true,
            phase: "resuming",
            onError: (error) => session.handleError(error),
        });
        const request = this.#request;
        if (connection.hasHeader) {
            request.headers[ON_CLOSE] = "withdraw-queued";
            request.park = (outgoing) => this.#park(connection, outgoing);
        } else {
            delete request.headers[ON_CLOSE];
            request.park = undefined;
        }
        return request;
    }

    async #read(connection: Connection): Promise<void> {
        const { session } = this;
        const { signal } = connection.controller;
        const request = this.#requestFor(connection);
        const lines = session.context.transport.stream(request, signal);
        try {
            for await (const line of lines) {
                this.isUp = true;
                this.#backoff.reset();
                if (line && session.isAlive()) this.#handle(line);
            }
        } catch (error) {
            connection.isDismissed =
                error instanceof AttemptFailed &&
                error.result === "unavailable";
            if (!signal.aborted) session.handleError(error);
        }
        this.isUp = false;
    }

    #park(connection: Connection, outgoing: ClientRequest): boolean {
        if (!this.session.isAlive() || !this.policy.withdrawsOnClose)
            return false;
        if (!this.table.hasClaim(({ isWaiting }) => isWaiting)) return false;
        connection.isParked = true;
        this.#parked.add(outgoing);
        outgoing.once("close", () => {
            if (this.#parked.delete(outgoing)) this.#onClosed(connection);
        });
        return true;
    }

    #onClosed({ hasHeader, isDismissed }: Connection): void {
        if (!hasHeader || isDismissed) return;
        for (const claim of this.table.claims.values())
            claim.mayBeWithdrawn ||= claim.isWaiting;
    }

    #closeParked(): void {
        for (const outgoing of this.#parked) outgoing.destroy();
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
