// Sessions. The client counts one as lost before any member can end it.
//
// After a missed deadline, holders need time to stop. So the client signals the
// loss at once, but frees nothing until they have stopped, or the TTL is over.

import { randomBytes, randomUUID } from "node:crypto";
import { Unavailable } from "../errors.js";
import type { RawResponse, StreamEvent } from "../raw.js";
import type { Context } from "./context.js";
import { Deadline, TTL_FRACTION } from "./deadline.js";
import { type ClaimUpdate, Reconciler } from "./reconcile.js";
import { Renewal } from "./renewal.js";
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

const IDLE_MS = 1000;
const LONGEST_SILENCE_MS = 20_000;
/** Timers stand still while the machine sleeps, so a session reads the clock. */
const TICK_MS = 200;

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

    awaitsGrant(): boolean {
        return false;
    }

    /** Tells a holder that its ended session waits for it no longer. */
    evict(): void {}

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
    /** The claims and deliveries with which the program still works. */
    readonly holders = new Set<Use>();
    /** Resources for which a late request may still be on its way. */
    readonly retiredKeys = new Set<string>();
    readonly opened = new Flag();
    readonly ended = new Flag();
    readonly deleted = new Flag();
    readonly reconciler = new Reconciler(this);
    usedAt = clock();
    refusal?: unknown;
    readonly #background = new AbortController();
    readonly #stream = new AbortController();
    /** A session has no deadline until it is open. */
    #deadline = new Deadline(clock(), Infinity);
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
        return !this.ended.isSet && !this.isOverdue();
    }

    isOverdue(): boolean {
        return this.#deadline.hasPassed();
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

    async #run(): Promise<void> {
        const request = this.openRequest();
        let mayExist = true;
        try {
            await this.#open(request);
            await this.#supervise();
            // The stream stays open meanwhile, since its end starts the grace.
            await this.#waitForHolders();
        } catch (error) {
            if (!(error instanceof SessionEnded)) this.refusal = error;
            this.end(messageOf(error));
            mayExist = request.outcomeUnknown;
        }
        this.#stream.abort();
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
        const { ttl, disconnect_grace: grace } = response.json<{
            ttl: string;
            disconnect_grace?: string;
        }>();
        this.#deadline = new Deadline(
            renewal.sentAt,
            parseDuration(ttl),
            grace === undefined ? undefined : parseDuration(grace),
        );
        this.opened.set();
    }

    /** Watches the clock. Requests run in other tasks, since they can hang. */
    async #supervise(): Promise<void> {
        const { diagnostics } = this.context;
        diagnostics.spawn(() => this.#follow());
        while (this.isAlive()) {
            const isDue = this.#deadline.isKeepaliveDue();
            if (isDue && !this.#isRenewing)
                diagnostics.spawn(() => this.#keepAlive());
            this.reconciler.startIfDue();
            const { lostAt, keepaliveAt } = this.#deadline;
            const wakeAt = isDue ? lostAt : keepaliveAt;
            await this.ended.wait({
                deadline: Math.min(clock() + TICK_MS, wakeAt),
            });
            this.#endIfIdle();
        }
        this.lose("no member confirmed it before its deadline");
    }

    async #waitForHolders(): Promise<void> {
        while (
            this.holders.size > 0 &&
            this.isOverdue() &&
            clock() < this.#deadline.expiresAt &&
            !this.context.isClosed
        ) {
            await sleep(TICK_MS);
        }
        for (const holder of this.holders) holder.evict();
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
        const path = this.isOverdue() ? `${this.path}?lost=true` : this.path;
        while (clock() < limit.deadline && !shutDown.aborted) {
            try {
                await transport.send(new Request("DELETE", path), limit);
                return;
            } catch {
                await sleep(RESPONSE_MS, shutDown);
            }
        }
    }

    async #keepAlive(): Promise<void> {
        this.#isRenewing = true;
        await new Renewal(this, this.#deadline, this.#background.signal).run();
        this.#isRenewing = false;
    }

    async #follow(): Promise<void> {
        const { signal } = this.#stream;
        const pollMs = Math.min(
            TTL_FRACTION * this.#deadline.ttlMs,
            LONGEST_SILENCE_MS,
        );
        // A stream that followed a failover would start the grace.
        const pinned = this.context.options.disconnectGraceMs !== undefined;
        const backoff = new Backoff(1000);
        while (this.isAlive()) {
            const request = new Request("GET", `${this.path}/events`, {
                pollMs,
                pinned,
            });
            try {
                for await (const line of this.context.transport.stream(
                    request,
                    signal,
                )) {
                    this.#handleLine(line);
                    backoff.reset();
                }
            } catch (error) {
                this.handleError(error);
            }
            await sleep(backoff.next(), signal);
            await this.context.transport.reconnects.wait(
                () => pinned || this.#hasWaiters(),
                signal,
            );
        }
    }

    #hasWaiters(): boolean {
        return [...this.uses.values()].some((use) => use.awaitsGrant());
    }

    #handleLine(line: StreamEvent | undefined): void {
        if (!line || !this.isAlive()) return;
        if (line.event === "ended") this.lose("a member ended it");
        else this.reconciler.onEvent(line);
    }

    handleError(error: unknown): void {
        if (hasCode(error, "session-not-found")) {
            this.lose(error.detail);
        } else if (this.isAlive() && !(error instanceof AttemptFailed)) {
            this.context.diagnostics.report(`session ${this.id}`, error);
        }
    }
}
