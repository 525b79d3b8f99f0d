// Reads a session's event stream and notifies its claims of grants and losses.
//
// The stream only makes things faster, since keepalives also detect every loss and a waiter can
// always repeat its PUT. We therefore only open it when a claim is waiting or has been held for a
// while. That way, a short, uncontended hold doesn't need an extra connection.

import type { StreamEvent } from "../base/raw.js";
import { Backoff, clock, pause } from "../base/time.js";
import type { Session } from "../session/session.js";
import { Request } from "../transport/request.js";
import type { ClaimTable, Holdings, ListedClaim } from "./table.js";

const LONG_HOLD_MS = 1000;
const LONGEST_SILENCE_MS = 20_000;

interface ClaimEvent extends ListedClaim {
    reason?: string;
    detail?: string;
}

export class SessionStream {
    /** Whether the current connection has delivered an event or a heartbeat. */
    isUp = false;
    readonly #backoff = new Backoff(1000);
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
    }

    connectIfDue(): void {
        if (this.#state === "open" || !this.#isDue()) return;
        this.#state = "open";
        this.session.context.diagnostics.spawn(() => this.#follow());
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
        return [...this.table.claims.values()].some(
            ({ isQueued, heldSince }) =>
                isQueued ||
                (this.#state === "unused" && now >= heldSince + LONG_HOLD_MS),
        );
    }

    async #follow(): Promise<void> {
        const { session } = this;
        const { context, path, deadline, signal } = session;
        this.#request ??= new Request("GET", `${path}/events`, {
            pollMs: Math.min(deadline.spanMs, LONGEST_SILENCE_MS),
            isBackground: true,
            phase: "resuming",
            onError: (error) => session.handleError(error),
        });
        const lines = context.transport.stream(this.#request, signal);
        try {
            for await (const line of lines) {
                this.isUp = true;
                this.#backoff.reset();
                if (line && session.isAlive()) this.#handle(line);
            }
        } catch (error) {
            session.handleError(error);
        }
        this.isUp = false;
        await pause(this.#backoff.next(), signal);
        this.#state = "down";
        this.#delay = undefined;
        if (session.isAlive()) this.connectIfDue();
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
