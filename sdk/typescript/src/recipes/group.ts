// Implements groups, which are lists of running clients.

import { checkOptionNames } from "../base/checks.js";
import type { CallOptions } from "../base/options.js";
import { segment } from "../base/paths.js";
import { type Limit, SHORTEST_CALL_MS, within } from "../base/time.js";
import { decodeText, type Encoded } from "../base/values.js";
import type { Session } from "../session/session.js";
import { Use } from "../session/use.js";
import type { Context } from "../transport/context.js";
import { Request } from "../transport/request.js";
import { follow } from "../transport/stream.js";
import type { Core } from "./core.js";
import { Service } from "./service.js";

/** A client in a group, with the value it joined with and its session. */
export interface GroupMember {
    value: string;
    session: string;
}

/**
 * A list of running clients, for service discovery.
 *
 * @example
 * await q.group("api").join("10.0.0.7:8080");
 */
export interface Group {
    /** Joins the group with a value such as an address, and rejoins if the session is lost. */
    join(value: string, options?: CallOptions): Promise<Membership>;
    /** Returns the group's members in the order they joined. */
    members(options?: CallOptions): Promise<GroupMember[]>;
    /**
     * Yields the group's current members, and then yields the list again after each change until
     * the client closes.
     */
    observe(options?: CallOptions): AsyncGenerator<GroupMember[], void>;
}

/** Keeps the client in a group until you call `leave` or the client closes. */
export interface Membership extends AsyncDisposable {
    /** Leaves the group. During an outage, the client keeps retrying in the background. */
    leave(): Promise<void>;
}

interface MemberDocument extends Encoded {
    session: string;
    create_revision: number;
}

interface GroupDocument {
    members: MemberDocument[];
}

/** @internal */
export function group(core: Core, name: string): Group {
    const { context, sessions } = core;
    const path = `groups/${segment(name)}`;
    return {
        async join(value, options) {
            checkOptionNames(options, ["signal"]);
            const use = new Use(sessions, "dedicated");
            const presence = new Presence(use, path, value);
            try {
                await presence.join(context.limit(options));
                const leave = async () => void (await worker.stop());
                const worker = core.start(presence);
                return { leave, [Symbol.asyncDispose]: leave };
            } catch (error) {
                use.detach();
                throw error;
            }
        },
        async members(options) {
            checkOptionNames(options, ["signal"]);
            const { members } = await context.get<GroupDocument>(path, options);
            return members.map(memberOf);
        },
        observe: (options) => observe(context, path, options),
    };
}

async function* observe(
    context: Context,
    path: string,
    options?: CallOptions,
): AsyncGenerator<GroupMember[], void> {
    checkOptionNames(options, ["signal"]);
    const events = follow<GroupDocument & MemberDocument>(
        context,
        `${path}/events`,
        options,
        { "quorate-members": "changes" },
    );
    const members = new Map<string, GroupMember>();
    const add = (member: MemberDocument) =>
        members.set(idOf(member), memberOf(member));
    for await (const { event, data } of events) {
        if (event === "members") {
            members.clear();
            data.members.forEach(add);
        } else if (event === "joined") add(data);
        else if (event === "left") members.delete(idOf(data));
        else continue;
        // The caller owns what we yield, and may change it.
        yield Array.from(members.values(), (member) => ({ ...member }));
    }
}

/** Keeps the client in a group by rejoining with each new session. */
class Presence extends Service {
    #joined?: Session;

    constructor(
        private readonly use: Use,
        path: string,
        private readonly value: string,
    ) {
        super(use.sessions.context, path);
    }

    async join(limit: Limit): Promise<void> {
        const session = await this.use.attach(limit);
        const path = `${this.path}/members/${session.id}`;
        // With `ends_session`, an operator who removes us from the group also ends our session.
        // That's how we find out about the removal.
        const body = { value: this.value, ends_session: true };
        await session.send(new Request("PUT", path, { body }), limit);
        this.#joined = session;
    }

    protected async step(): Promise<void> {
        await this.#joined?.ended.wait(this.untilStopped);
        await this.use.backOff(this.untilStopped);
        await this.join(this.context.limit(this));
    }

    protected override async finish(): Promise<void> {
        this.use.detach();
        await this.#joined?.deleted.wait(within(SHORTEST_CALL_MS));
    }
}

function memberOf(member: MemberDocument): GroupMember {
    return { value: decodeText(member), session: member.session };
}

/** Identifies one membership, since a session can leave and join again. */
function idOf({ session, create_revision }: MemberDocument): string {
    return `${session}/${create_revision}`;
}
