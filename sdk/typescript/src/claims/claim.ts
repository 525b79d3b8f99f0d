// Handles the requests and events for a single claim on any kind of lock, or for a candidacy.
// `claims.ts` waits for the grant, and `Holder` ends the hold.
//
// Every acquisition uses a fresh claim ID, so the server arbitrates between callers in the same
// client just as it does between different clients.

import { randomUUID } from "node:crypto";
import { hasCode } from "../base/caught.js";
import { LockHeld } from "../base/errors.js";
import type { Condition, Wait } from "../base/time.js";
import { Holder } from "../session/holder.js";
import type { Session } from "../session/session.js";
import type { Sessions } from "../session/sessions.js";
import { Request } from "../transport/request.js";

/** What the caller wants to acquire. */
export interface Target {
    resource: string;
    body: {
        mode?: "shared" | "exclusive";
        permits?: number;
        value?: string;
        meta?: object;
    };
}

/** The part of a `lock-held` problem that identifies the holder or leader. */
interface CurrentHolder {
    holder?: { name?: string; session?: string };
}

interface ClaimDocument {
    create_revision: number;
    etcd_key: string;
    token?: number;
}

export class Claim extends Holder {
    /** The fencing token, or 0 until the claim is granted. */
    token = 0;
    /** The response to the latest PUT. */
    document?: ClaimDocument;
    /**
     * Called once a member has confirmed the deletion, or once we know that no deletion is needed.
     */
    onDeleted?: () => void;
    /** Whether a stream broke during the wait, so its member may have withdrawn the claim. */
    mayBeWithdrawn = false;
    /** The end of a UUID has 62 random bits, which is plenty within one session. */
    readonly #idSuffix = randomUUID().slice(-17);
    /** Whether a PUT may have created the claim, in which case we need to send a DELETE. */
    #mayExist = false;
    // An event can arrive before the PUT response, or refer to a withdrawn attempt with the same
    // ID. So we only record each event's create revision, and `outcome` compares it with the one in
    // the response.
    #grantedRevision = 0;
    #goneRevision = 0;

    constructor(
        sessions: Sessions,
        readonly target: Target,
        override readonly changed: Condition,
    ) {
        super(sessions);
    }

    /** The claim ID, which is only valid while the claim is attached to a session. */
    get id(): string {
        return `${this.session?.id}.${this.#idSuffix}`;
    }

    get name(): string {
        return decodeURIComponent(this.target.resource);
    }

    get isLeader(): boolean {
        return isElection(this.target.resource);
    }

    /** Whether the claim is queued, or may be because its first PUT is still in flight. */
    get isWaiting(): boolean {
        return !this.token && !this.stopped.isSet;
    }

    get isQueued(): boolean {
        return Boolean(this.document) && this.isWaiting;
    }

    /** What the server decided about the latest PUT, as far as we know. */
    get outcome(): "granted" | "gone" | undefined {
        const { create_revision: revision, token } = this.document!;
        if (this.#goneRevision >= revision) return "gone";
        if (token || this.#grantedRevision === revision) return "granted";
        return undefined;
    }

    /** Creates the claim or requests it again. On the last try, the claim isn't queued. */
    async put(session: Session, wait: Wait, isLastTry: boolean): Promise<void> {
        const body = { keep_position: !isLastTry, ...this.target.body };
        const request = new Request("PUT", this.#path, { body });
        try {
            const { checkMayWait } = session.context;
            const response = await session.send(request, wait, checkMayWait);
            this.#mayExist = true;
            this.document = response.json<ClaimDocument>();
        } catch (error) {
            this.#mayExist ||= request.phase === "in-doubt";
            if (!hasCode(error, "lock-held")) throw error;
            throw this.#lockHeldError(error.document);
        }
    }

    #lockHeldError({ holder }: CurrentHolder): LockHeld {
        const name = holder?.name ?? holder?.session;
        return new LockHeld(
            `${this.name} is held by ${name ?? "another client"}`,
            name,
        );
    }

    override beginHold(session: Session): void {
        this.token = this.document!.create_revision;
        super.beginHold(session);
        // A handler can win an election after the drain has already signaled the leaders.
        if (this.isLeader && session.context.phase !== "open") this.tell();
    }

    handleGrant(createRevision: number): void {
        this.#grantedRevision = Math.max(this.#grantedRevision, createRevision);
        this.changed.notify();
    }

    /** Records that the claim with this create revision no longer exists on the server. */
    handleGone(createRevision: number, reason?: string): void {
        this.#goneRevision = Math.max(this.#goneRevision, createRevision);
        this.changed.notify();
        if (!this.token || this.token > createRevision) return;
        this.lose(reason || "the claim is no longer attached to the session");
        void this.release();
    }

    protected async sendRelease(): Promise<void> {
        if (this.#mayExist)
            await this.session?.sendReliably(new Request("DELETE", this.#path));
        this.onDeleted?.();
    }

    get #path(): string {
        return claimPath(this.target.resource, this.id);
    }
}

export function claimPath(resource: string, id: string): string {
    const collection = isElection(resource) ? "candidates" : "claims";
    return `${resource}/${collection}/${id}`;
}

function isElection(resource: string): boolean {
    return resource.startsWith("elections/");
}
