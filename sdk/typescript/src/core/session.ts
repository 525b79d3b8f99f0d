// Sessions. The client counts one as lost before any member can end it.
//
// A member ends a session when the TTL has passed since the last keepalive, or
// when the disconnect grace has passed since its event stream broke. The client
// may not notice that, so it counts the grace from the stream's last line.

import { randomBytes, randomUUID } from "node:crypto";
import { Unavailable } from "../errors.js";
import type { RawResponse, StreamEvent } from "../raw.js";
import type { Context } from "./context.js";
import { type ClaimUpdate, Reconciler } from "./reconcile.js";
import { AttemptFailed, Request } from "./request.js";
import {
    Backoff,
    clock,
    Condition,
    Flag,
    FOREVER,
    type Limit,
    RESPONSE_MS,
    sleep,
    within,
} from "./time.js";
import {
    formatDuration,
    hasCode,
    hasStatus,
    messageOf,
    parseDuration,
} from "./values.js";

/** The rest of the grace is for a line that was long on its way. */
const GRACE_SAFETY_FACTOR = 5 / 6;
const IDLE_MS = 1000;
const TICK_MS = 200;
const SHORTEST_PAUSE_MS = 500;

/** A dedicated session has one use, and ends with it. */
type Sharing = "shared" | "dedicated";

/** The session of a request has ended. The caller continues with a new one. */
export class SessionEnded extends Unavailable {}

/** Something that needs a session. A session has one use for each `key`. */
export class Use {
    token = 0;
    session?: Session;
    readonly changed = new Condition();

    constructor(
        readonly context: Context,
        readonly key: string = randomUUID(),
        readonly sharing: Sharing = "shared",
    ) {}

    /** Returns the open session of this use. */
    async attach(limit: Limit): Promise<Session> {
        for (;;) {
            const session = this.session?.isAlive()
                ? this.session
                : this.bind(this.#chooseSession());
            if (!(await session.opened.wait(limit)))
                throw this.context.transport.unavailable();
            if (session.refusal) throw session.refusal;
            if (session.isAlive()) return session;
        }
    }

    bind(session: Session): Session {
        this.detach();
        session.uses.set(this.key, this);
        this.session = session;
        return session;
    }

    detach(): void {
        const { session } = this;
        if (!session) return;
        this.session = undefined;
        session.uses.delete(this.key);
        session.usedAt = clock();
        if (this.sharing === "dedicated") session.end("it is no longer needed");
    }

    onSessionEnd(_reason: string): void {
        this.changed.notify();
    }

    /** Gets the session's events about the resource `key`. */
    onEvent(_event: string, _update: ClaimUpdate): void {}

    #chooseSession(): Session {
        this.context.checkOpen();
        if (this.sharing === "shared") {
            for (const session of this.context.sessions) {
                if (session.accepts(this.key)) return session;
            }
        }
        return new Session(this.context, this.sharing);
    }
}

/** Opens a session, keeps it alive while it has uses, and deletes it. */
export class Session {
    /** A positive number of 64 bits. */
    readonly id = `4${randomBytes(8).toString("hex").slice(1)}`;
    readonly path = `sessions/${this.id}`;
    readonly uses = new Map<string, Use>();
    /** Resources for which a late request may still be on its way. */
    readonly retiredKeys = new Set<string>();
    readonly opened = new Flag();
    readonly ended = new Flag();
    readonly deleted = new Flag();
    readonly reconciler = new Reconciler(this);
    usedAt = clock();
    refusal?: unknown;
    readonly #background = new AbortController();
    #safeTtl = Infinity;
    #grace = Infinity;
    #lastKeepalive = 0;
    #lastHeartbeat = 0;
    #lastDisconnect = 0;
    #lastRunning = clock();
    #lastPause = 0;
    #isRenewing = false;

    constructor(
        readonly context: Context,
        readonly sharing: Sharing,
    ) {
        context.sessions.add(this);
        context.diagnostics.spawn(() => this.#run());
    }

    /** Reads the clock, so it is right just after a pause of the process. */
    isAlive(): boolean {
        return !this.ended.isSet && clock() < this.#deadline();
    }

    accepts(key: string): boolean {
        const isTaken = this.uses.has(key) || this.retiredKeys.has(key);
        return this.sharing === "shared" && !isTaken && this.isAlive();
    }

    readonly check = (): void => {
        if (!this.isAlive()) throw new SessionEnded("the session has ended");
    };

    /** Sends a request that is pointless after the end of the session. */
    async send(request: Request, limit: Limit): Promise<RawResponse> {
        try {
            return await this.context.transport.send(
                request,
                limit,
                this.check,
            );
        } catch (error) {
            if (!hasCode(error, "session-not-found")) throw error;
            this.lose(error.detail);
            throw new SessionEnded(error.detail);
        }
    }

    /** Repeats a request until a member confirms it, or the session ends. */
    confirm(request: Request): Promise<void> {
        return this.retry(request.path, async () => {
            try {
                await this.send(request, FOREVER);
            } catch (error) {
                if (!hasStatus(error, 404, 412) || !error.code) throw error;
            }
        });
    }

    /** Repeats background work until it succeeds, or the session ends. */
    retry(subject: string, step: () => Promise<unknown>): Promise<void> {
        return this.context.retry(subject, step, this.#background.signal);
    }

    openRequest(): Request {
        const { name, ttlMs, disconnectGraceMs } = this.context.options;
        const body = {
            name,
            ttl: formatDuration(ttlMs),
            disconnect_grace: formatDuration(disconnectGraceMs),
        };
        return new Request("PUT", this.path, { body });
    }

    lose(reason: string): void {
        if (this.ended.isSet) return;
        this.context.diagnostics.warn(`session ${this.id} is lost: ${reason}`);
        this.context.diagnostics.setState("lost");
        this.end(reason);
    }

    end(reason: string): void {
        if (this.ended.isSet) return;
        this.ended.set();
        this.opened.set();
        for (const use of this.uses.values()) use.onSessionEnd(reason);
        this.#background.abort();
    }

    /** The time until which no member can end the session, or a part of it. */
    #deadline(fraction = 1): number {
        const byTtl = this.#lastKeepalive + fraction * this.#safeTtl;
        const lastContact = Math.max(this.#lastKeepalive, this.#lastHeartbeat);
        const byDisconnect =
            lastContact + fraction * this.#grace * GRACE_SAFETY_FACTOR;
        return Math.min(byTtl, byDisconnect);
    }

    async #run(): Promise<void> {
        const request = this.openRequest();
        let mayExist = true;
        try {
            await this.#open(request);
            await this.#supervise();
        } catch (error) {
            if (!(error instanceof SessionEnded)) this.refusal = error;
            this.end(messageOf(error));
            mayExist = request.outcomeUnknown;
        }
        if (mayExist) await this.#delete();
        this.context.sessions.delete(this);
        this.deleted.set();
    }

    async #open(request: Request): Promise<void> {
        const response = await this.context.transport.send(
            request,
            FOREVER,
            () => {
                this.#endIfIdle();
                this.check();
            },
        );
        let renewal = request;
        if (response.status !== 201) {
            // An earlier attempt opened the session, at an unknown time.
            renewal = new Request("POST", `${this.path}/keepalive`);
            await this.send(renewal, FOREVER);
        }
        const lifetime = response.json<{
            client_deadline: string;
            disconnect_grace: string;
        }>();
        this.#lastKeepalive = renewal.sentAt;
        this.#safeTtl = parseDuration(lifetime.client_deadline);
        // With a grace below a second, members send no more heartbeats.
        this.#grace = Math.max(parseDuration(lifetime.disconnect_grace), 1000);
        this.opened.set();
    }

    /** Watches the clock. Requests run in other tasks, since they can hang. */
    async #supervise(): Promise<void> {
        const { diagnostics } = this.context;
        diagnostics.spawn(() => this.#follow());
        while (this.isAlive()) {
            this.#noteRunning();
            const isDue =
                clock() >= this.#deadline(0.5) ||
                this.#lastDisconnect > this.#lastKeepalive;
            if (isDue && !this.#isRenewing)
                diagnostics.spawn(() => this.#keepAlive());
            this.reconciler.startIfDue();
            await this.ended.wait({
                deadline: Math.min(clock() + TICK_MS, this.#deadline()),
            });
            this.#endIfIdle();
        }
        this.lose("no member confirmed it before its deadline");
    }

    #endIfIdle(): void {
        if (this.uses.size === 0 && clock() > this.usedAt + IDLE_MS) {
            this.end("it is no longer needed");
        }
    }

    /** Spares other clients the wait for the TTL. */
    async #delete(): Promise<void> {
        const { options, transport, shutDown } = this.context;
        const limit = within(options.ttlMs, shutDown);
        while (clock() < limit.deadline && !shutDown.aborted) {
            try {
                await transport.send(new Request("DELETE", this.path), limit);
                return;
            } catch {
                await sleep(RESPONSE_MS, shutDown);
            }
        }
    }

    async #keepAlive(): Promise<void> {
        const { signal } = this.#background;
        const backoff = new Backoff(500);
        this.#isRenewing = true;
        while (this.isAlive()) {
            const request = new Request("POST", `${this.path}/keepalive`);
            try {
                const timeoutMs = Math.max(
                    (this.#deadline() - clock()) / 2,
                    50,
                );
                await this.context.transport.attempt(
                    request,
                    timeoutMs,
                    signal,
                );
                if (this.isAlive()) this.#lastKeepalive = request.sentAt;
                break;
            } catch (error) {
                this.#handleError(error);
            }
            await sleep(backoff.next(), signal);
        }
        this.#isRenewing = false;
    }

    async #follow(): Promise<void> {
        const { signal } = this.#background;
        const pollMs = Math.min(this.#safeTtl, this.#grace / 2, 20_000);
        const backoff = new Backoff(1000);
        while (this.isAlive()) {
            const request = new Request("GET", `${this.path}/events`, {
                pollMs,
                pinned: true,
            });
            // From now on a member may open the stream, and so start the grace again.
            const previous = this.#lastHeartbeat;
            this.#lastHeartbeat = Math.min(previous, clock());
            try {
                for await (const line of this.context.transport.stream(
                    request,
                    signal,
                )) {
                    this.#handleLine(line);
                    backoff.reset();
                }
            } catch (error) {
                if (!request.outcomeUnknown && this.isAlive())
                    this.#lastHeartbeat = previous;
                this.#handleError(error);
            }
            this.#lastDisconnect = clock();
            await sleep(backoff.next(), signal);
        }
    }

    /** Notices a pause of the process, during which lines age in a buffer. */
    #noteRunning(): void {
        const now = clock();
        const margin = this.#grace * (1 - GRACE_SAFETY_FACTOR);
        if (now - this.#lastRunning > Math.max(margin, SHORTEST_PAUSE_MS))
            this.#lastPause = now;
        this.#lastRunning = now;
    }

    #handleLine(line: StreamEvent | undefined): void {
        if (!this.isAlive()) return;
        this.#noteRunning();
        // A member that ends the stream itself does not start the grace.
        const isWaived =
            line?.event === "goaway" || line?.event === "auth-expired";
        if (isWaived) this.#lastHeartbeat = Infinity;
        else if (this.#lastKeepalive >= this.#lastPause)
            this.#lastHeartbeat = this.#lastRunning;
        if (line?.event === "ended") this.lose("a member ended it");
        else if (line) this.reconciler.onEvent(line);
    }

    #handleError(error: unknown): void {
        if (hasCode(error, "session-not-found")) {
            this.lose(error.detail);
        } else if (this.isAlive() && !(error instanceof AttemptFailed)) {
            this.context.diagnostics.report(`session ${this.id}`, error);
        }
    }
}
