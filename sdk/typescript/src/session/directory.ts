// Closes the sessions of dead processes that shared this client's session directory.

import { hasStatus, messageOf } from "../base/caught.js";
import {
    clock,
    Flag,
    GRACE_MS,
    inBackground,
    pause,
    SHORTEST_CALL_MS,
    within,
} from "../base/time.js";
import type { Context } from "../transport/context.js";
import { Request } from "../transport/request.js";
import type { Session } from "./session.js";
import {
    findDead,
    listen,
    listSockets,
    refusesConnections,
    type SessionSocket,
    unlink,
    Unsupported,
} from "./sockets.js";

const SCAN_INTERVAL_MS = 500;
/** How soon a scan notices a new call that can't wait for it to finish. */
const RECHECK_MS = 200;

/** Gives each session a socket in the directory, and scans the directory for dead ones. */
export class SessionDirectory {
    /** Set once we know that the directory can't work here. */
    isIgnored = false;
    /** The sockets that the latest scan left alone because of their tags. */
    #foreign = new Set<string>();
    /** The sockets whose sessions we aren't allowed to delete. */
    readonly #forbidden = new Set<string>();
    /** Resolves once every scan that has been requested so far is done. */
    #scans = Promise.resolve();
    #scannedAt = -Infinity;
    #isScanScheduled = false;

    private constructor(
        private readonly context: Context,
        private readonly path: string,
    ) {}

    /** Returns the client's session directory, if it has one that works on this platform. */
    static of(context: Context): SessionDirectory | undefined {
        const { sessionDir } = context.options;
        if (!sessionDir) return undefined;
        const directory = new SessionDirectory(context, sessionDir);
        if (process.platform === "linux") return directory;
        // BSD kernels also refuse connections when a live process's backlog is full.
        directory.#ignore("it only works on Linux");
        return undefined;
    }

    /**
     * Creates the socket for a session that has just opened, and returns a function that removes
     * it. If that fails, the session ends, unless sockets can't work here at all.
     */
    async register(session: Session): Promise<(() => void) | undefined> {
        if (this.isIgnored) return undefined;
        try {
            return await listen(this.path, session.id, session.scope);
        } catch (cause) {
            if (cause instanceof Unsupported) {
                this.#ignore(cause.message);
                return undefined;
            }
            const message =
                `failed to create a socket in the session directory ` +
                `${this.path}: ${messageOf(cause)}`;
            session.failToOpen(new Error(message, { cause }));
            return undefined;
        }
    }

    /** Scans before a session is first used, but never waits so long that a call would fail. */
    async scanBeforeUse(session: Session): Promise<void> {
        const done = new Flag();
        void this.#enqueueScan(session).then(() => done.set());
        const spareMs = () => session.neededBy() - GRACE_MS - clock();
        while (!done.isSet && spareMs() > 0)
            await done.wait(inBackground(Math.min(spareMs(), RECHECK_MS)));
    }

    /** Returns whether there's a socket that looks dead and that no scan has given up on. */
    async needsScan(): Promise<boolean> {
        // The directory may not exist yet. Opening a session reports any other error.
        for (const { path } of await listSockets(this.path).catch(() => [])) {
            if (this.#foreign.has(path) || this.#forbidden.has(path)) continue;
            if (await refusesConnections(path)) return true;
        }
        return false;
    }

    /** Scans in the background, as soon as the interval since the last scan has passed. */
    scanSoon(session: Session): void {
        if (this.#isScanScheduled) return;
        this.#isScanScheduled = true;
        this.context.diagnostics.spawn(async () => {
            await this.#scans;
            const delayMs = this.#scannedAt + SCAN_INTERVAL_MS - clock();
            await pause(delayMs, session.signal);
            this.#isScanScheduled = false;
            await this.#enqueueScan(session);
        });
    }

    #ignore(reason: string): void {
        if (this.isIgnored) return;
        this.isIgnored = true;
        this.context.diagnostics.warn(
            `ignoring the session directory ${this.path} because ${reason}; ` +
                "a crashed process keeps its locks until they expire",
        );
    }

    #enqueueScan(session: Session): Promise<void> {
        return (this.#scans = this.#scans
            .then(() => this.#scan(session))
            // Whatever went wrong, the next scan will try again.
            .catch(() => {}));
    }

    async #scan(session: Session): Promise<void> {
        if (this.isIgnored || !session.isAlive()) return;
        this.#scannedAt = clock();
        const { dead, foreign } = await findDead(this.path, session.scope);
        this.#foreign = new Set(foreign.map(({ path }) => path));
        await Promise.allSettled(
            dead
                .filter(({ path }) => !this.#forbidden.has(path))
                .map((socket) => this.#close(socket, session.signal)),
        );
    }

    async #close(
        { path, sessionId }: SessionSocket,
        signal: AbortSignal,
    ): Promise<void> {
        const { transport, diagnostics } = this.context;
        const target = `sessions/${sessionId}?lost=true`;
        const request = new Request("DELETE", target, { isBackground: true });
        request.isPaced = false;
        try {
            await transport.send(request, within(SHORTEST_CALL_MS, signal));
            diagnostics.warn(`closed session ${sessionId} of a dead process`);
            unlink(path);
        } catch (error) {
            // A proxy's 404 has no code, and doesn't mean that the session is gone.
            if (hasStatus(error, 404) && error.code) return unlink(path);
            if (!hasStatus(error, 403)) return;
            this.#forbidden.add(path);
            diagnostics.warn(
                `not allowed to close session ${sessionId} of a dead ` +
                    `process, so it will have to expire: ${error.detail}`,
            );
        }
    }
}
