// Closes the sessions of dead processes that shared this client's session directory.

import { hasStatus, messageOf } from "../base/caught.js";
import {
    clock,
    Flag,
    GRACE_MS,
    pause,
    SHORTEST_CALL_MS,
    within,
} from "../base/time.js";
import type { Context } from "../transport/context.js";
import { Request } from "../transport/request.js";
import type { Session } from "./session.js";
import { type DeadSocket, findDead, listen, unlink } from "./sockets.js";

const SCAN_INTERVAL_MS = 500;

/** Gives each session a socket in the directory, and scans the directory for dead ones. */
export class SessionDirectory {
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
        if (process.platform === "linux")
            return new SessionDirectory(context, sessionDir);
        // BSD kernels also refuse connections when a live process's backlog is full.
        context.diagnostics.warn(
            `ignoring the session directory ${sessionDir}, which only works ` +
                "on Linux; a crashed process keeps its locks until they expire",
        );
        return undefined;
    }

    /**
     * Creates the socket for a session that has just opened, and returns a function that removes
     * it. If that fails, the session ends.
     */
    async register(session: Session): Promise<(() => void) | undefined> {
        try {
            return await listen(this.path, session.id, session.scope);
        } catch (cause) {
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
        await done.wait({ deadline: session.neededBy() - GRACE_MS });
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

    #enqueueScan(session: Session): Promise<void> {
        return (this.#scans = this.#scans
            .then(() => this.#scan(session))
            // Whatever went wrong, the next scan will try again.
            .catch(() => {}));
    }

    async #scan(session: Session): Promise<void> {
        if (!session.isAlive()) return;
        this.#scannedAt = clock();
        const dead = await findDead(this.path, session.scope);
        await Promise.allSettled(
            dead
                .filter(({ path }) => !this.#forbidden.has(path))
                .map((socket) => this.#close(socket, session.signal)),
        );
    }

    async #close(
        { path, sessionId }: DeadSocket,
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
