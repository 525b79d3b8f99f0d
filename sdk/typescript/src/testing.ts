/**
 * Starts a real, disposable member for your service's tests.
 *
 * @module
 */

import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { once } from "node:events";
import { createRequire } from "node:module";
import type { Socket } from "node:net";
import { resolve } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { Problem } from "./base/errors.js";
import type { ClientOptions } from "./base/options.js";
import { segment } from "./base/paths.js";
import { Quorate } from "./client.js";

/** A generous TTL and timeout, so that a slow machine or a breakpoint doesn't fail a test. */
const TIMEOUT_MS = 120_000;

/**
 * A member that starts with no data and listens on a free port on 127.0.0.1. It stops and deletes
 * its data when you close it or your process exits.
 *
 * @example
 * await using member = await Member.start();
 * const q = member.client();
 * const held = await q.lock("job");
 * await member.loseLock(q, "job");
 */
export class Member implements AsyncDisposable {
    /** The member's endpoint. */
    readonly url: string;
    readonly #server: Server;
    readonly #clients: Quorate[] = [];
    #isInOutage = false;

    private constructor(url: string, server: Server) {
        this.url = url;
        this.#server = server;
    }

    /**
     * Starts a member and waits until it's ready.
     *
     * The binary is `program` if you pass one, or else the one named by `QUORATE_PROGRAM`. Without
     * either, it comes from the server's npm package if that's installed, and from the `PATH`
     * otherwise.
     */
    static async start(program?: string): Promise<Member> {
        const server = await Server.spawn(
            program || process.env.QUORATE_PROGRAM || defaultProgram(),
        );
        return new Member(await server.readReply(), server);
    }

    /**
     * Returns a new client, which is closed along with the member. It ignores the `QUORATE_*`
     * environment variables, and its TTL and timeout default to two minutes.
     */
    client(options: ClientOptions = {}): Quorate {
        const client = new IsolatedClient({
            ...options,
            endpoints: options.endpoints ?? this.url,
            ttlMs: options.ttlMs ?? TIMEOUT_MS,
            timeoutMs: options.timeoutMs ?? TIMEOUT_MS,
        });
        this.#clients.push(client);
        return client;
    }

    /**
     * Takes a lock in `client`'s namespace away from its holder, whose signal is aborted shortly
     * afterward. Throws if the lock isn't held.
     */
    async loseLock(client: Quorate, name: string): Promise<void> {
        this.#checkReachable();
        const path = `locks/${segment(name)}`;
        const id = await claimId(client, path, "holder");
        if (!id)
            throw new Error(`lock "${name}" is not held in this namespace`);
        await client.request("DELETE", `${path}/claims/${id}?force=true`);
    }

    /** Deposes the leader of an election in `client`'s namespace. Throws if there isn't one. */
    async loseLeadership(client: Quorate, name: string): Promise<void> {
        this.#checkReachable();
        const path = `elections/${segment(name)}`;
        const id = await claimId(client, path, "leader");
        if (!id)
            throw new Error(
                `election "${name}" has no leader in this namespace`,
            );
        await client.request("DELETE", `${path}/candidates/${id}`);
    }

    /**
     * Fires a schedule in `client`'s namespace, without waiting for the handler to run. Throws if
     * the schedule doesn't exist.
     *
     * The tick is delivered immediately. `due` is the time that the handler sees.
     */
    async fireTick(
        client: Quorate,
        name: string,
        due: Date = new Date(),
    ): Promise<void> {
        this.#checkReachable();
        try {
            await client.request("GET", `schedules/${segment(name)}`);
        } catch (error) {
            if (!(error instanceof Problem && error.status === 404))
                throw error;
            throw new Error(
                `schedule "${name}" does not exist in this namespace`,
                { cause: error },
            );
        }
        await client
            .queue(name)
            .send(due.toISOString().replace(/\d+Z$/, "000Z"));
    }

    /**
     * Cuts every client off from the member until you call {@link endOutage}. In the meantime, the
     * methods that take a client throw an error.
     */
    async startOutage(): Promise<void> {
        this.#isInOutage = true;
        await this.#server.send("start-outage");
    }

    /** Lets clients reach the member again, at the same URL and with the same data. */
    async endOutage(): Promise<void> {
        this.#isInOutage = false;
        await this.#server.send("end-outage");
    }

    /** Closes the member's clients, stops the member, and deletes its data. */
    async close(): Promise<void> {
        try {
            // The clients would otherwise spend seconds trying to delete their sessions.
            if (this.#isInOutage) await this.endOutage();
        } finally {
            await Promise.all(
                this.#clients.map((q) => q.close({ drainMs: 0 })),
            );
            await this.#server.stop();
        }
    }

    /** Calls {@link close}. */
    [Symbol.asyncDispose](): Promise<void> {
        return this.close();
    }

    #checkReachable(): void {
        if (this.#isInOutage)
            throw new Error(
                "can't reach the member during an outage; call endOutage first",
            );
    }
}

class IsolatedClient extends Quorate {
    protected static override environment(): NodeJS.ProcessEnv {
        return {};
    }
}

/** A running `quorate test-member`, which only keeps Node alive while we're waiting for it. */
class Server {
    readonly #child: ChildProcessWithoutNullStreams;
    readonly #replies: AsyncIterator<string>;
    readonly #errors: Promise<string>;
    readonly #closed: Promise<unknown>;
    #waits = 0;

    private constructor(child: ChildProcessWithoutNullStreams) {
        this.#child = child;
        this.#replies = createInterface(child.stdout)[Symbol.asyncIterator]();
        this.#errors = text(child.stderr);
        this.#closed = once(child, "close");
        // If the member has exited, reading the reply will tell us why.
        child.stdin.on("error", () => {});
    }

    static async spawn(program: string): Promise<Server> {
        const child = spawn(program, ["test-member"]);
        try {
            await once(child, "spawn");
        } catch (cause) {
            throw new Error(
                `failed to run ${program}. Install the server's npm packages ` +
                    "from the release files (see the install guide, " +
                    "docs/install.md), add the quorate binary to PATH, or " +
                    "set QUORATE_PROGRAM to its location",
                { cause },
            );
        }
        return new Server(child);
    }

    async send(command: string): Promise<void> {
        this.#child.stdin.write(`${command}\n`);
        await this.readReply();
    }

    async readReply(): Promise<string> {
        const reply = await this.#waitFor(this.#replies.next());
        if (!reply.done) return reply.value;
        const reason = await this.#waitFor(this.#errors);
        throw new Error(`the test member exited: ${reason.trim()}`);
    }

    async stop(): Promise<void> {
        this.#child.stdin.end();
        await this.#waitFor(this.#closed);
    }

    async #waitFor<T>(event: Promise<T>): Promise<T> {
        const { stdout, stderr } = this.#child;
        const handles = [this.#child, stdout as Socket, stderr as Socket];
        this.#waits += 1;
        for (const handle of handles) handle.ref();
        try {
            return await event;
        } finally {
            this.#waits -= 1;
            if (this.#waits === 0) for (const handle of handles) handle.unref();
        }
    }
}

async function claimId(
    client: Quorate,
    path: string,
    role: string,
): Promise<string | undefined> {
    const response = await client.request("GET", path);
    return response.json<Record<string, { id: string } | null>>()[role]?.id;
}

function defaultProgram(): string {
    // The project comes first, because an SDK that's linked from a clone can't see the project's
    // packages. `__filename` doesn't exist in our ES module build.
    const origins = [resolve("package.json")];
    if (typeof __filename === "string") origins.push(__filename);
    for (const origin of origins) {
        try {
            return createRequire(origin)("quorate-server").binaryPath();
        } catch {
            // The package isn't installed here, or it has no binary for this platform.
        }
    }
    return "quorate";
}
