// Acquires locks and leaderships, from the initial request through to the grant.
//
// Callers that want the same resource first wait in a local queue, called the gate, so that only
// one of them has a waiting claim. The gate is purely a throttle. Without it, a single contended
// lock could exhaust the session's key limit.

import { hasCode } from "../base/caught.js";
import { LockHeld } from "../base/errors.js";
import { Condition, type Wait, within } from "../base/time.js";
import { Holder } from "../session/holder.js";
import { SessionEnded } from "../session/retry.js";
import type { Session } from "../session/session.js";
import type { Sessions } from "../session/sessions.js";
import type { Context } from "../transport/context.js";
import { Claim, type Target } from "./claim.js";
import { SessionStream, type StreamPolicy } from "./session-stream.js";
import { ClaimTable } from "./table.js";

/** Manages a client's claims, with one table and one stream per session. */
export class Claims {
    /** The limit that this client last declared for each semaphore. */
    readonly declaredLimits = new Map<string, number>();
    /** The callers waiting for each resource, in order of arrival. */
    readonly #gates = new Map<string, Set<Condition>>();
    readonly #streams = new WeakMap<Session, SessionStream>();
    readonly #policy: StreamPolicy = { withdrawsOnClose: true };
    readonly #warned = new WeakSet<Claim>();

    constructor(
        readonly context: Context,
        private readonly sessions: Sessions,
    ) {
        sessions.on("created", (session) => {
            const table = new ClaimTable(session);
            this.#streams.set(
                session,
                new SessionStream(session, table, this.#policy),
            );
            const { directory } = sessions;
            if (!directory) return;
            session.on("tick", () => {
                if (table.hasClaim(({ isQueued }) => isQueued))
                    directory.scanSoon(session);
            });
        });
    }

    /** Waits until the target is held. Leaves no claim behind if it fails. */
    async acquire(target: Target, wait: Wait): Promise<Claim> {
        const changed = new Condition();
        const gate = this.#gates.get(target.resource) ?? new Set();
        this.#gates.set(target.resource, gate.add(changed));
        const first = () => gate.values().next().value;
        const isFirst = () => {
            this.context.checkMayWait();
            return first() === changed;
        };
        try {
            // If the wait expires, the caller bypasses the gate for its last try.
            if (!isFirst()) await changed.waitFor(isFirst, wait.until);
            for (;;) {
                wait.signal?.throwIfAborted();
                const claim = new Claim(this.sessions, target, changed);
                if (await this.#tryClaim(claim, wait)) return claim;
                this.context.checkMayWait();
            }
        } finally {
            gate.delete(changed);
            if (gate.size === 0) this.#gates.delete(target.resource);
            first()?.notify();
            const { shared } = this.sessions;
            if (shared) this.#streams.get(shared)!.onWaitEnded();
        }
    }

    tableOf(session: Session): ClaimTable {
        return this.#streams.get(session)!.table;
    }

    /** Makes every waiter check again whether it's still allowed to wait. */
    wakeWaiters(): void {
        for (const gate of this.#gates.values()) {
            for (const caller of gate) caller.notify();
        }
    }

    /** Tries to get the claim granted, and returns false if it's lost before then. */
    async #tryClaim(claim: Claim, wait: Wait): Promise<boolean> {
        try {
            const session = await claim.attach(wait);
            this.tableOf(session).add(claim);
            if (await this.#waitForGrant(claim, wait)) return true;
        } catch (error) {
            const isClaimLost = hasCode(error, "claim-lost");
            if (isClaimLost)
                this.#streams.get(claim.session!)!.onPlaceLost(claim);
            if (error instanceof LockHeld)
                this.sessions.directory?.scanSoon(claim.session!);
            if (!isClaimLost && !(error instanceof SessionEnded)) {
                // `LockHeld` means that a member has just responded, so the withdrawal will be
                // quick and we can await it. After any other error, such as an abort, we mustn't
                // wait for the withdrawal.
                const withdrawal = claim.end();
                if (error instanceof LockHeld) await withdrawal;
                throw error;
            }
        }
        void claim.end();
        return false;
    }

    async #waitForGrant(claim: Claim, wait: Wait): Promise<boolean> {
        const session = claim.session!;
        const stream = this.#streams.get(session)!;
        const isDecided = () => {
            session.check();
            this.context.checkMayWait();
            wait.signal?.throwIfAborted();
            return claim.outcome !== undefined;
        };
        do {
            // The grant event may be late, so we ask one more time after the wait expires. Only
            // that last response can result in `LockHeld`.
            const isLastTry = wait.isOver;
            const place = claim.document?.create_revision;
            await claim.put(session, wait, isLastTry);
            if (place && place !== claim.document!.create_revision)
                stream.onPlaceLost(claim);
            if (isDecided()) break;
            await this.#waitForEvent(claim, wait, isDecided);
        } while (!isDecided());
        if (claim.outcome === "gone") {
            stream.onPlaceLost(claim);
            return false;
        }
        claim.beginHold(session);
        return true;
    }

    /**
     * Waits until the claim is decided or the wait expires. If the stream is down, returns after
     * one keepalive interval so that the caller can poll.
     */
    async #waitForEvent(
        claim: Claim,
        wait: Wait,
        isDecided: () => boolean,
    ): Promise<void> {
        const session = claim.session!;
        const stream = this.#streams.get(session)!;
        const { intervalMs } = session.deadline;
        stream.connectIfDue();
        do {
            const limit = within(wait.nextPollMs(intervalMs), wait.signal);
            if (await claim.changed.waitFor(isDecided, limit)) return;
            if (wait.isOver) return;
            this.#warnOfLocalHolder(claim, intervalMs);
        } while (stream.isUp);
    }

    #warnOfLocalHolder(claim: Claim, waitedMs: number): void {
        const isRival = ({ name }: Holder) => name === claim.name;
        if (this.#warned.has(claim)) return;
        if (!Holder.allOf(this.sessions).some(isRival)) return;
        this.#warned.add(claim);
        const name = claim.name.slice(claim.name.indexOf("/") + 1);
        this.context.diagnostics.warn(
            `still waiting for lock ${JSON.stringify(name)} after ` +
                `${waitedMs / 1000}s; it is held in this process`,
        );
    }
}
