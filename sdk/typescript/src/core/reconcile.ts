// Compares what a session holds with what the program holds.

import type { StreamEvent } from "../raw.js";
import { resourceOf } from "./endpoints.js";
import { Request } from "./request.js";
import type { Session } from "./session.js";
import { clock } from "./time.js";

const INTERVAL_MS = 10_000;
const SOON_MS = 500;
const REMEMBERED_RELEASES = 128;

export interface ClaimUpdate {
    resource: string;
    token?: number;
    reason?: string;
    detail?: string;
}

interface SessionState {
    revision: number;
    claims: ClaimUpdate[];
    deliveries: { resource: string; claim: string }[];
}

export function claimPath(resource: string, session: Session): string {
    const collection = resource.startsWith("elections/")
        ? "candidates"
        : "claims";
    return `${resource}/${collection}/${session.id}`;
}

/** Returns a message to its queue without counting an attempt. */
export function returnUnhandled(delivery: string): Request {
    return new Request("POST", `${delivery}/nack`, {
        body: { unhandled: true },
    });
}

/** Passes a session's events on to its uses, and releases what has no use. */
export class Reconciler {
    readonly #releasedTokens: number[] = [];
    readonly #takes = new Map<Promise<void>, string>();
    #due = clock() + INTERVAL_MS;
    #hasTaken = false;
    #isTriggered = false;

    constructor(private readonly session: Session) {}

    onEvent({ event, data }: StreamEvent): void {
        if (event === "session") {
            if (this.#compareClaims(data as SessionState).length > 0)
                this.runSoon();
        } else if (["granted", "lost", "revoke-requested"].includes(event)) {
            const update = data as ClaimUpdate;
            if (update.token && this.#releasedTokens.includes(update.token))
                return;
            const use = this.session.uses.get(resourceOf(update.resource));
            if (use) use.onEvent(event, update);
            else if (event === "granted") this.runSoon();
        }
    }

    /** Releases a claim, and ignores the late events about it. */
    release(resource: string, token: number): Promise<void> {
        if (this.#releasedTokens.push(token) > REMEMBERED_RELEASES)
            this.#releasedTokens.shift();
        const path = claimPath(resource, this.session);
        const headers = { "if-match": `"${token}"` };
        return this.session.confirm(new Request("DELETE", path, { headers }));
    }

    /** Marks a take as in flight: an unknown delivery may be its result. */
    async track(queue: string, take: Promise<void>): Promise<void> {
        this.#takes.set(take, queue);
        this.#hasTaken = true;
        try {
            await take;
        } catch (error) {
            this.runSoon();
            throw error;
        } finally {
            this.#takes.delete(take);
        }
    }

    runSoon(): void {
        this.#isTriggered = true;
        this.#due = Math.min(this.#due, clock() + SOON_MS);
    }

    startIfDue(): void {
        if (clock() < this.#due) return;
        const uses = [...this.session.uses.values()];
        const hasClaims = uses.some((use) => use.token || use.awaitsGrant());
        if (!hasClaims && !this.#hasTaken && !this.#isTriggered) {
            this.#due = clock() + INTERVAL_MS;
            return;
        }
        this.#isTriggered = false;
        this.#due = Infinity;
        this.session.context.diagnostics.spawn(async () => {
            await this.session.retry(this.session.path, () => this.run());
            this.#due = Math.min(this.#due, clock() + INTERVAL_MS);
        });
    }

    async run(): Promise<void> {
        const { session } = this;
        const response = await session.send(
            new Request("GET", session.path),
            session.context.limit(),
        );
        const state = response.json<SessionState>();
        const releases = this.#compareClaims(state).map(
            ({ resource, token }) => {
                // A new caller must not adopt the claim while its release is on the way.
                session.retiredKeys.add(resource);
                return this.release(resource, token);
            },
        );
        const returns = state.deliveries.map(({ resource, claim }) =>
            this.#returnIfUnknown(resourceOf(resource), claim),
        );
        await Promise.all([...releases, ...returns]);
    }

    /** Tells each use its state. Returns the held claims that have no use. */
    #compareClaims(state: SessionState): { resource: string; token: number }[] {
        const claims = new Map(
            state.claims.map((claim) => [resourceOf(claim.resource), claim]),
        );
        const known = new Set(this.#releasedTokens);
        for (const [resource, use] of this.session.uses) {
            const claim = claims.get(resource);
            claims.delete(resource);
            if (!claim) {
                const reason = "missing from its session";
                use.onEvent("lost", {
                    resource,
                    token: state.revision,
                    reason,
                });
            } else if (claim.token) {
                use.onEvent("granted", claim);
            }
        }
        return [...claims].flatMap(([resource, { token }]) =>
            token && !known.has(token) && !this.#isInSet(resource)
                ? { resource, token }
                : [],
        );
    }

    /** A member can list the locks of a set that changes during its read. */
    #isInSet(lock: string): boolean {
        const callers = this.session.context.gates.get(lock) ?? [];
        return [...callers].some((claim) => claim.session === this.session);
    }

    async #returnIfUnknown(queue: string, claim: string): Promise<void> {
        const delivery = `${queue}/claims/${claim}`;
        if (this.session.uses.has(delivery)) return;
        const takes = [...this.#takes].filter(([, source]) => source === queue);
        await Promise.allSettled(takes.map(([take]) => take));
        if (this.session.uses.has(delivery)) return;
        await this.session.confirm(returnUnhandled(delivery));
    }
}
