// Compares what a session holds at the members with what the program holds.
//
// A request that arrives late can create a stray: a claim or a delivery that the
// members list, but that the program does not know. A claim enters the table before
// its first request, and leaves it after its holder has stopped. So it is always safe
// to delete a listed claim that the table lacks.

import { resourceOf } from "../base/paths.js";
import type { RawResponse } from "../base/raw.js";
import type { Session } from "../session/session.js";
import { Request } from "../transport/request.js";
import { type Claim, claimPath } from "./claim.js";

/** A claim in a list, or the subject of an event. */
export interface ListedClaim {
    id: string;
    resource: string;
    create_revision: number;
    token?: number;
}

/** The lists in a keepalive's response, and in the document of a session. */
export interface Holdings {
    revision: number;
    complete: boolean;
    claims: ListedClaim[];
    deliveries?: { resource: string; claim: string }[];
}

/** Returns a message to its queue without counting an attempt. */
export function returnUnhandled(delivery: string): Request {
    return new Request("POST", `${delivery}/nack`, {
        body: { unhandled: true },
    });
}

/** The claims and deliveries of one session. Each keepalive's response checks them. */
export class ClaimTable {
    readonly claims = new Map<string, Claim>();
    /** The paths of the deliveries that a handler has got, until they are settled. */
    readonly deliveries = new Set<string>();
    /** The takes in flight, each with the path of its queue. */
    readonly #takes = new Map<Promise<void>, string>();
    /** Work in flight by its path, so that keepalives do not pile it up. */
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

    /** Marks a take as in flight: an unknown delivery may be its result. */
    async trackTake(queue: string, take: Promise<void>): Promise<void> {
        this.#takes.set(take, queue);
        try {
            await take;
        } finally {
            this.#takes.delete(take);
        }
    }

    /** Reads the session's lists, and returns when all their strays are released. */
    async refresh(): Promise<void> {
        const { session } = this;
        const request = new Request("GET", session.path);
        const response = await session.send(request, session.context.limit());
        await this.#reconcile(response.json());
    }

    /** Tells the program's claims of their grants and losses. */
    updateClaims({ claims, complete, revision }: Holdings): void {
        const listed = new Map(claims.map((claim) => [claim.id, claim]));
        for (const [id, claim] of this.claims) {
            const entry = listed.get(id);
            if (entry?.token) claim.handleGrant(entry.create_revision);
            const created = claim.document?.create_revision ?? Infinity;
            // A list from before the claim was made says nothing about it.
            const isCovered = complete && revision >= created;
            if (isCovered && entry?.create_revision !== created)
                claim.handleGone(created);
        }
    }

    async #handleKeepalive(response: RawResponse): Promise<void> {
        try {
            const holdings = response.json<Holdings>();
            // A keepalive lists only so many keys. The session's document lists more.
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
        // The response that brings this delivery may still be on its way.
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
