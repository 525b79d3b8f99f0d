// Reconciles the server's view of what a session holds with the application's view.
//
// A request that arrives late can create a stray: a claim or delivery that the server lists but we
// don't know about. A claim enters the table before its first request and only leaves after its
// holder has stopped, so it's always safe to delete a listed claim that isn't in the table.

import { resourceOf } from "../base/paths.js";
import type { RawResponse } from "../base/raw.js";
import type { Session } from "../session/session.js";
import { Request } from "../transport/request.js";
import { type Claim, claimPath } from "./claim.js";

/** A claim as it appears in a listing or an event. */
export interface ListedClaim {
    id: string;
    resource: string;
    create_revision: number;
    token?: number;
}

/** What a session holds, as listed in a keepalive response or the session document. */
export interface Holdings {
    revision: number;
    complete: boolean;
    claims: ListedClaim[];
    deliveries?: { resource: string; claim: string }[];
}

/** Builds a request that requeues a message without counting an attempt. */
export function returnUnhandled(delivery: string): Request {
    return new Request("POST", `${delivery}/nack`, {
        body: { unhandled: true },
    });
}

/** Tracks one session's claims and deliveries, and checks them against each keepalive response. */
export class ClaimTable {
    readonly claims = new Map<string, Claim>();
    /** The paths of deliveries that have been passed to a handler and aren't settled yet. */
    readonly deliveries = new Set<string>();
    /** The queue path of each take that's in flight. */
    readonly #takes = new Map<Promise<void>, string>();
    /** Work that's in flight, keyed by path so that keepalives don't pile up duplicates. */
    readonly #tasks = new Map<string, Promise<void>>();

    constructor(readonly session: Session) {
        const { diagnostics } = session.context;
        session.on("keepalive", (response) =>
            diagnostics.spawn(() => this.#handleKeepalive(response)),
        );
    }

    add(claim: Claim): void {
        const { id } = claim;
        this.claims.set(id, claim);
        claim.onDeleted = () => this.claims.delete(id);
    }

    hasClaim(isMatch: (claim: Claim) => boolean): boolean {
        return this.claims.values().some(isMatch);
    }

    /**
     * Tracks a take while it's in flight, since a delivery that we don't recognize might belong to
     * it.
     */
    async trackTake(queue: string, take: Promise<void>): Promise<void> {
        this.#takes.set(take, queue);
        try {
            await take;
        } finally {
            this.#takes.delete(take);
        }
    }

    /** Fetches the session's holdings, and resolves once every stray has been released. */
    async refresh(): Promise<void> {
        const { session } = this;
        const request = new Request("GET", session.path);
        const response = await session.send(request, session.context.limit());
        await this.#reconcile(response.json());
    }

    /** Notifies our local claims of grants and losses. */
    updateClaims({ claims, complete, revision }: Holdings): void {
        const listed = new Map(claims.map((claim) => [claim.id, claim]));
        for (const [id, claim] of this.claims) {
            const entry = listed.get(id);
            if (entry?.token) claim.handleGrant(entry.create_revision);
            const created = claim.document?.create_revision ?? Infinity;
            // A listing that's older than the claim tells us nothing about it.
            const isCovered = complete && revision >= created;
            if (isCovered && entry?.create_revision !== created)
                claim.handleGone(created);
        }
    }

    async #handleKeepalive(response: RawResponse): Promise<void> {
        try {
            const holdings = response.json<Holdings>();
            // A keepalive response can only list a limited number of entries. The session document
            // has a higher limit.
            if (holdings.complete) await this.#reconcile(holdings);
            else await this.#once(this.session.path, () => this.refresh());
        } catch (error) {
            this.session.handleError(error);
        }
    }

    async #reconcile(holdings: Holdings): Promise<void> {
        this.updateClaims(holdings);
        const { claims, deliveries = [] } = holdings;
        await Promise.all([
            ...claims.map((claim) => this.#releaseIfStray(claim)),
            ...deliveries.map(({ resource, claim }) =>
                this.#returnIfStray(resourceOf(resource), claim),
            ),
        ]);
    }

    async #releaseIfStray({ id, resource }: ListedClaim): Promise<void> {
        if (this.claims.has(id)) return;
        const path = claimPath(resourceOf(resource), id);
        await this.#once(path, () =>
            this.session.sendReliably(new Request("DELETE", path)),
        );
    }

    async #returnIfStray(queue: string, claim: string): Promise<void> {
        const delivery = `${queue}/claims/${claim}`;
        if (this.deliveries.has(delivery)) return;
        // The response that carries this delivery may still be in flight.
        const takes = [...this.#takes].filter(([, source]) => source === queue);
        await Promise.allSettled(takes.map(([take]) => take));
        if (this.deliveries.has(delivery)) return;
        await this.#once(delivery, () =>
            this.session.sendReliably(returnUnhandled(delivery)),
        );
    }

    #once(path: string, start: () => Promise<void>): Promise<void> {
        const task =
            this.#tasks.get(path) ??
            start().finally(() => this.#tasks.delete(path));
        this.#tasks.set(path, task);
        return task;
    }
}
