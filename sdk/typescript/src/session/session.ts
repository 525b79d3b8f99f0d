// Manages a single session, which the client considers lost before any member can expire it.
//
// Holders need time to stop, and deleting a session immediately lets the next holders in. We
// therefore only delete it after its last holder has finished. If a holder never finishes, the
// session expires instead.

import { randomBytes } from "node:crypto";
import { EventEmitter } from "node:events";
import { hasCode, hasStatus, messageOf } from "../base/caught.js";
import type { RawResponse } from "../base/raw.js";
import {
    clamp,
    clock,
    Flag,
    FOREVER,
    GRACE_MS,
    inBackground,
    type Limit,
    SHORTEST_CALL_MS,
    sleep,
    within,
} from "../base/time.js";
import { formatDuration, parseDuration } from "../base/values.js";
import type { Context } from "../transport/context.js";
import {
    AttemptFailed,
    Request,
    type RequestParts,
} from "../transport/request.js";
import { Deadline } from "./deadline.js";
import { Renewal } from "./renewal.js";
import { retry, SessionEnded } from "./retry.js";

const IDLE_MS = 60_000;
/**
 * How often we poll the clock. A single timer for the deadline isn't enough, because timers pause
 * while the machine is suspended.
 */
const TICK_MS = 200;

/**
 * Whether a session is shared. A dedicated session serves a single `Use`, and ends along with it.
 */
export type Sharing = "shared" | "dedicated";

interface SessionDocument {
    scope?: string;
    ttl: string;
    keepalive_interval_ms: number;
    client_deadline_ms: number;
}

/** Called when a session ends. `isGone` means that the session no longer exists on the server. */
type OnEnd = (reason: string, isGone: boolean) => void;

interface SessionEvents {
    /** A member has confirmed that the session is open. */
    open: [];
    /** Fires at least every `TICK_MS` while the session is open. */
    tick: [];
    keepalive: [response: RawResponse];
    /** The session is in use and is about to end because it missed its deadline. */
    overdue: [];
}

/** Opens a session, keeps it alive while it's in use, and then deletes it. */
export class Session extends EventEmitter<SessionEvents> {
    /** A positive 64-bit number. */
    readonly id = `4${randomBytes(8).toString("hex").slice(1)}`;
    readonly path = `sessions/${this.id}`;
    /** Everything that needs this session, each with a callback for when the session ends. */
    readonly uses = new Map<object, OnEnd>();
    /** The claims and deliveries that the application is still working with. */
    readonly holders = new Set<object>();
    /** Set once the session is ready, or once it has ended without becoming ready. */
    readonly openingDone = new Flag();
    readonly ended = new Flag();
    readonly deleted = new Flag();
    readonly #background = new AbortController();
    /** Aborts when the session ends. */
    readonly signal: AbortSignal = this.#background.signal;
    /** The session's deadline, which is infinite until it opens. */
    deadline = new Deadline(clock(), Infinity, Infinity);
    /** The time between the client's deadline and the session's expiry on the server. */
    timeToStopMs = 0;
    /** Identifies the session's cluster and namespace. Empty if the member didn't say. */
    scope = "";
    /** The error that kept the session from opening, if any. */
    openError?: unknown;
    /** The calls that are waiting for the session to open. */
    readonly #callers = new Set<{ deadline: number }>();
    #timer?: NodeJS.Timeout;
    #usedAt = clock();
    #isRenewing = false;
    /** Whether the server may have this session, in which case we need to delete it. */
    #mayExist = true;
    #wasOverdue = false;
    #wasIdle = false;

    constructor(
        readonly context: Context,
        readonly sharing: Sharing,
    ) {
        super();
    }

    /**
     * Opens the session and starts sending keepalives. If opening fails, the session ends. Opening
     * doesn't keep the process alive, but any call that's waiting for it does.
     */
    async open(): Promise<void> {
        const request = this.openRequest({ isBackground: true });
        request.neededBy = () => this.neededBy();
        try {
            await this.#sendOpening(request);
            this.#tick();
        } catch (error) {
            this.#mayExist &&= request.phase === "in-doubt";
            this.failToOpen(error);
        }
    }

    /** Ends the session, and fails the calls that are waiting for it to open. */
    failToOpen(error: unknown): void {
        if (!(error instanceof SessionEnded)) this.openError = error;
        this.end(messageOf(error));
    }

    /** Returns the earliest deadline among the calls that are waiting for the session to open. */
    neededBy(): number {
        return [...this.#callers].reduce(
            (first, { deadline }) => Math.min(first, deadline),
            Infinity,
        );
    }

    /**
     * Once the session has ended and its last holder has finished, calls `onFinished` and deletes
     * the session. Returns the request path if the deletion wasn't confirmed and needs to be
     * retried.
     */
    async deleteAfterEnd(onFinished?: () => void): Promise<string | undefined> {
        const forever = inBackground(Infinity);
        await this.ended.wait(forever);
        await this.context.workEnded.waitFor(() => !this.holders.size, forever);
        onFinished?.();
        return this.#mayExist ? this.#delete() : undefined;
    }

    /**
     * Returns whether the session is alive. This reads the clock, so it's accurate even right after
     * a process pause.
     */
    isAlive(): boolean {
        return !this.ended.isSet && !this.deadline.hasPassed();
    }

    check(): void {
        if (!this.isAlive())
            throw new SessionEnded("the session is no longer active");
    }

    async waitUntilOpen(limit: Limit): Promise<boolean> {
        const caller = { deadline: limit.deadline };
        this.#callers.add(caller);
        try {
            return await this.openingDone.wait(limit);
        } finally {
            this.#callers.delete(caller);
        }
    }

    /**
     * Resets the idle time after `uses` changes. The session's tick timer only keeps the process
     * alive while the session is in use, so an idle client lets the process exit.
     */
    noteUse(): void {
        this.#usedAt = clock();
        if (this.uses.size > 0) this.#timer?.ref();
        else this.#timer?.unref();
    }

    removeHolder(holder: object): void {
        this.holders.delete(holder);
        this.context.workEnded.notify();
    }

    /**
     * Sends a request that depends on this session. Throws `SessionEnded` once the session has
     * ended.
     */
    async send(
        request: Request,
        limit: Limit,
        check?: () => void,
    ): Promise<RawResponse> {
        try {
            return await this.context.transport.send(request, limit, () => {
                this.check();
                check?.();
            });
        } catch (error) {
            if (!hasCode(error, "session-not-found")) throw error;
            this.lose(error.detail);
            throw new SessionEnded(error.detail);
        }
    }

    /** Retries a release request until a member confirms it or the session ends. */
    async sendReliably(request: Request): Promise<void> {
        request.isPaced = false;
        const isConfirmed = await this.retry(request.path, async () => {
            try {
                await this.send(request, FOREVER);
            } catch (error) {
                // A 404 or 412 from a member means that there's nothing left to release. The same
                // status from a proxy doesn't confirm anything, and we can tell the two apart
                // because a proxy's response has no code.
                if (!hasStatus(error, 404, 412) || !error.code) throw error;
            }
        });
        if (isConfirmed || this.#wasOverdue || !this.#mayExist) return;
        // The session wasn't lost, so after `close`, another holder may keep it from being deleted
        // until it expires. Try the release again, but only briefly, since retrying keeps the
        // process running.
        const limit = within(SHORTEST_CALL_MS);
        await this.context.transport.send(request, limit).catch(() => {});
    }

    /** Retries `step` until it succeeds or the session ends. */
    retry(subject: string, step: () => Promise<unknown>): Promise<boolean> {
        return retry(step, this.signal, (error) =>
            this.context.diagnostics.report(subject, error),
        );
    }

    openRequest(parts?: RequestParts): Request {
        const { name, ttlMs } = this.context.options;
        const body = { name, ttl: formatDuration(ttlMs) };
        return new Request("PUT", this.path, { ...parts, body });
    }

    handleError(error: unknown): void {
        if (hasCode(error, "session-not-found")) {
            this.lose(error.detail);
        } else if (this.isAlive() && !(error instanceof AttemptFailed)) {
            this.context.diagnostics.report(`session ${this.id}`, error);
        }
    }

    /** Ends the session because a member reported that it no longer exists. */
    lose(reason: string): void {
        if (this.ended.isSet) return;
        this.#mayExist = false;
        this.#endWithWarning(reason);
    }

    endIfOverdue(): void {
        if (this.ended.isSet || !this.deadline.hasPassed()) return;
        if (this.uses.size > 0) this.emit("overdue");
        this.#endWithWarning("the session couldn't be renewed in time");
    }

    /** Stops the session's background work and notifies each of its uses. */
    end(reason: string): void {
        if (this.ended.isSet) return;
        this.#wasOverdue = this.deadline.hasPassed();
        this.#wasIdle = this.sharing === "shared" && this.uses.size === 0;
        this.ended.set();
        this.openingDone.set();
        clearTimeout(this.#timer);
        this.context.transport.onSessionEnd(this);
        this.#background.abort();
        for (const onEnd of this.uses.values()) onEnd(reason, !this.#mayExist);
    }

    #endWithWarning(reason: string): void {
        // Losing an idle session is harmless, so we don't log it.
        if (this.uses.size > 0) {
            const { diagnostics } = this.context;
            diagnostics.warn(`lost session ${this.id}: ${reason}`);
            diagnostics.setState("lost");
        }
        this.end(reason);
    }

    async #sendOpening(request: Request): Promise<void> {
        const response = await this.context.transport.send(
            request,
            FOREVER,
            () => {
                // Give up once there are no callers left. Otherwise, we'd keep retrying for as
                // long as an outage lasts.
                this.#endIfUnused(GRACE_MS);
                this.check();
            },
        );
        let lastRenewal = request;
        if (response.status !== 201) {
            // An earlier attempt opened the session, so we don't know when its TTL began. A
            // keepalive gives the deadline a known starting point.
            lastRenewal = new Request("POST", `${this.path}/keepalive`, {
                isBackground: true,
            });
            lastRenewal.isPaced = false;
            lastRenewal.isMeasured = false;
            await this.send(lastRenewal, FOREVER);
        }
        const document = response.json<SessionDocument>();
        this.scope = document.scope ?? "";
        this.deadline = new Deadline(
            lastRenewal.sentAt,
            document.keepalive_interval_ms,
            document.client_deadline_ms,
        );
        this.timeToStopMs =
            parseDuration(document.ttl) - document.client_deadline_ms;
        if (this.ended.isSet) return;
        this.context.transport.onSessionOpen(this);
        this.emit("open");
    }

    /** Checks the clock. Requests can hang, so they're sent from separate tasks. */
    #tick(): void {
        this.endIfOverdue();
        this.#endIfUnused(IDLE_MS);
        if (this.ended.isSet) return;
        const isDue = this.deadline.isKeepaliveDue();
        if (isDue && !this.#isRenewing && this.context.phase !== "closed")
            this.context.diagnostics.spawn(() => this.#keepAlive());
        this.emit("tick");
        const wakeAt = isDue ? this.deadline.lostAt : this.deadline.keepaliveAt;
        const delayMs = clamp(wakeAt - clock(), 1, TICK_MS);
        this.#timer = setTimeout(() => this.#tick(), delayMs);
        if (this.uses.size === 0) this.#timer.unref();
    }

    async #keepAlive(): Promise<void> {
        this.#isRenewing = true;
        const { context, path, deadline, signal } = this;
        await new Renewal(context, path, deadline, signal)
            .on("confirmed", (response) => this.emit("keepalive", response))
            .on("failed", (error) => this.handleError(error))
            .run();
        this.#isRenewing = false;
    }

    #endIfUnused(ms: number): void {
        if (this.uses.size === 0 && clock() > this.#usedAt + ms)
            this.end("the session is no longer in use");
    }

    /** Deletes the session so that other clients don't have to wait for it to expire. */
    async #delete(): Promise<string | undefined> {
        const { options, transport, shutdown, phase } = this.context;
        const path = this.#wasOverdue ? `${this.path}?lost=true` : this.path;
        const isBackground = this.#wasIdle && phase === "open";
        const request = new Request("DELETE", path, { isBackground });
        if (isBackground || shutdown.signal.aborted) {
            // Don't retry, since that would keep the process alive for an idle or closed client.
            await transport.attempt(request, SHORTEST_CALL_MS).catch(() => {});
            return;
        }
        const limit = within(options.ttlMs, shutdown.signal);
        request.isPaced = false;
        while (clock() < limit.deadline && !shutdown.signal.aborted) {
            try {
                await transport.send(request, limit);
                return;
            } catch {
                await sleep(GRACE_MS, shutdown.signal);
            }
        }
        // Only a session that was opened can have claims. An outage may leave behind many sessions
        // that never opened, and retrying their deletions would delay the next session.
        const wasOpen = this.deadline.lostAt < Infinity;
        return wasOpen ? path : undefined;
    }
}
