// One claim on a lock of any kind, or one candidacy: its requests, and each way in
// which its hold ends. `claims.ts` waits for the grant.
//
// Each acquisition has a claim with a new id, so the members decide between the
// callers of one client as between clients.

import { randomUUID } from "node:crypto";
import { hasCode } from "../base/caught.js";
import { LockHeld, LockLost } from "../base/errors.js";
import {
    clock,
    type Condition,
    Flag,
    GRACE_MS,
    inBackground,
    type Wait,
    within,
} from "../base/time.js";
import type { HolderKind, Session } from "../session/session.js";
import type { Sessions } from "../session/sessions.js";
import { Use } from "../session/use.js";
import { Request } from "../transport/request.js";

/** What a caller wants to hold. */
export interface Target {
    resource: string;
    /** Default: `handle`. */
    heldBy?: HolderKind;
    body: {
        mode?: "shared" | "exclusive";
        permits?: number;
        value?: string;
        meta?: object;
    };
}

/** A response names the current `holder` of a lock, or the `leader` of an election. */
interface CurrentHolder {
    holder?: { name?: string; session?: string };
    leader?: { name?: string; session?: string };
}

interface ClaimDocument extends CurrentHolder {
    create_revision: number;
    etcd_key: string;
    token?: number;
}

export class Claim extends Use {
    readonly loss = new AbortController();
    /** The fencing token. It is 0 until the grant. */
    token = 0;
    heldSince = Infinity;
    /** The newest response to its PUT. */
    document?: ClaimDocument;
    /** Called when a member has confirmed the deletion, or none is needed. */
    onDeleted?: () => void;
    readonly #releasing = new Flag();
    readonly #released = new Flag();
    readonly #idSuffix = randomUUID();
    /** Whether a PUT may have created the claim, so that it needs a DELETE. */
    #mayExist = false;
    #holdUntil = Infinity;
    // Events can overtake the response to a PUT, or belong to a withdrawn attempt
    // with the same id. So the claim only notes the create revision that each event
    // names, and `outcome` compares it with that of the response.
    #grantedRevision = 0;
    #goneRevision = 0;

    constructor(
        sessions: Sessions,
        readonly target: Target,
        override readonly changed: Condition,
    ) {
        super(sessions);
    }

    /** Valid while the claim is attached to its session. */
    get id(): string {
        return `${this.session?.id}.${this.#idSuffix}`;
    }

    get name(): string {
        return decodeURIComponent(this.target.resource);
    }

    get isQueued(): boolean {
        return Boolean(this.document) && !this.token && !this.#releasing.isSet;
    }

    /** What the members have decided about the newest PUT, as far as is known. */
    get outcome(): "granted" | "gone" | undefined {
        const { create_revision: revision, token } = this.document!;
        if (this.#goneRevision >= revision) return "gone";
        if (token || this.#grantedRevision === revision) return "granted";
        return undefined;
    }

    /** Creates the claim, or asks for it again. A last try does not queue. */
    async put(session: Session, wait: Wait, isLastTry: boolean): Promise<void> {
        const body = isElection(this.target.resource)
            ? this.target.body
            : { keep_position: !isLastTry, ...this.target.body };
        const request = new Request("PUT", this.#path, { body });
        try {
            const { checkMayWait } = session.context;
            const response = await session.send(request, wait, checkMayWait);
            this.#mayExist = true;
            this.document = response.json();
        } catch (error) {
            this.#mayExist ||= request.outcomeUnknown;
            if (!hasCode(error, "lock-held")) throw error;
            throw this.lockHeldError(error.document);
        }
    }

    lockHeldError({ leader, holder = leader }: CurrentHolder): LockHeld {
        const name = holder?.name ?? holder?.session;
        return new LockHeld(
            `${this.name} is held by ${name ?? "another client"}`,
            name,
        );
    }

    /** Makes the caller a holder, which keeps its session from being deleted. */
    beginHold(session: Session): void {
        this.token = this.document!.create_revision;
        this.heldSince = clock();
        session.holders.set(this, this.target.heldBy ?? "handle");
    }

    /** Signals the loss after this time, and leaves the holder time to stop. */
    holdAtMost(ms: number | undefined): void {
        const { session } = this;
        if (ms === undefined || !session) return;
        this.#holdUntil = clock() + ms;
        session.context.diagnostics.spawn(async () => {
            if (await this.#releasing.wait(inBackground(ms))) return;
            this.#signalLoss("holdAtMostMs is over");
            await this.#releasing.wait(inBackground(session.timeToStopMs));
            // If the session is lost, leave the claim to expire with it. Ending its
            // last holder would delete the session, although that holder may still
            // work.
            if (session.isAlive()) await this.end();
        });
    }

    /** Reads the clock, because timers are late after a pause of the process. */
    isLost(): boolean {
        this.session?.endIfOverdue();
        if (clock() >= this.#holdUntil)
            this.#signalLoss("holdAtMostMs is over");
        return this.loss.signal.aborted;
    }

    check(): void {
        if (this.isLost()) throw this.loss.signal.reason;
        if (this.#releasing.isSet)
            throw new LockLost(`${this.name} was released`);
    }

    /**
     * Releases a held claim, or withdraws a waiting one. The caller waits for at most
     * `GRACE_MS`. After that, the request is repeated in the background.
     */
    async end(): Promise<void> {
        if (this.#releasing.isSet) return;
        this.#releasing.set();
        const { session } = this;
        session?.removeHolder(this);
        const deletion = this.#mayExist
            ? session?.sendReliably(new Request("DELETE", this.#path))
            : undefined;
        void Promise.resolve(deletion).then(() => {
            this.onDeleted?.();
            this.detach();
            this.#released.set();
        });
        await this.#released.wait(within(GRACE_MS));
    }

    handleGrant(createRevision: number): void {
        this.#grantedRevision = Math.max(this.#grantedRevision, createRevision);
        this.changed.notify();
    }

    /** The members no longer have the claim with this create revision. */
    handleGone(createRevision: number, reason: string): void {
        this.#goneRevision = Math.max(this.#goneRevision, createRevision);
        this.changed.notify();
        if (!this.token || this.token > createRevision) return;
        this.#signalLoss(reason);
        void this.end();
    }

    protected override onSessionEnd(reason: string, isGone: boolean): void {
        this.changed.notify();
        this.#signalLoss(`its session ended: ${reason}`);
        // If the members no longer have the session, the claim protects nothing, and
        // can end now. Otherwise it must keep others out until its holder has
        // stopped.
        if (isGone && this.token) void this.end();
    }

    get #path(): string {
        return claimPath(this.target.resource, this.id);
    }

    #signalLoss(reason: string): void {
        if (!this.token || this.loss.signal.aborted || this.#releasing.isSet)
            return;
        const error = new LockLost(`${this.name} is lost: ${reason}`);
        this.sessions.context.diagnostics.warn(error.message);
        this.loss.abort(error);
    }
}

export function claimPath(resource: string, id: string): string {
    const collection = isElection(resource) ? "candidates" : "claims";
    return `${resource}/${collection}/${id}`;
}

function isElection(resource: string): boolean {
    return resource.startsWith("elections/");
}
