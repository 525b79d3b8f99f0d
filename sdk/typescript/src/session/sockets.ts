// Creates and probes the Unix sockets that show whether a session's process is still running.
//
// The kernel refuses connections to a socket once its process is gone. It also refuses them if the
// socket isn't listening yet, or is a copy, or belongs to another host. So a socket only gets its
// final name once it's listening, and the name has a tag that only matches the original file.

import { createHash } from "node:crypto";
import { once } from "node:events";
import { type BigIntStats, unlinkSync } from "node:fs";
import { lstat, mkdir, readdir, readFile, rename } from "node:fs/promises";
import { connect, createServer } from "node:net";
import { join } from "node:path";

const SOCKET_NAME = /^([0-9a-f]{1,16})\.([0-9a-f]{16})$/;

/** The socket that a dead process left behind. */
export interface DeadSocket {
    path: string;
    sessionId: string;
}

/** Listens on a session's socket, and returns a function that removes it. */
export async function listen(
    directory: string,
    sessionId: string,
    scope: string,
): Promise<() => void> {
    await mkdir(directory, { recursive: true, mode: 0o700 });
    const server = createServer({ pauseOnConnect: true }, (probe) =>
        probe.destroy(),
    );
    // A failure to accept a probe is harmless, but would crash the process if it had no listener.
    server.unref().on("error", () => {});
    try {
        const unnamed = join(directory, `${sessionId}.new`);
        // Without `exclusive`, a cluster worker's socket would belong to the primary process.
        // Node treats a backlog of 0 as its default.
        server.listen({ path: unnamed, exclusive: true, backlog: 1 });
        await once(server, "listening");
        const stats = await lstat(unnamed, { bigint: true });
        const tag = tagOf(await readBootId(), stats, scope);
        const path = join(directory, `${sessionId}.${tag}`);
        await rename(unnamed, path);
        return () => {
            unlink(path);
            server.close();
        };
    } catch (error) {
        server.close();
        throw error;
    }
}

/** Returns the sockets in the given scope whose processes are provably dead. */
export async function findDead(
    directory: string,
    scope: string,
): Promise<DeadSocket[]> {
    const bootId = await readBootId();
    const dead: DeadSocket[] = [];
    for (const name of await readdir(directory)) {
        const [, sessionId, tag] = SOCKET_NAME.exec(name) ?? [];
        if (!sessionId) continue;
        const path = join(directory, name);
        const stats = await lstat(path, { bigint: true }).catch(() => {});
        const isOriginal =
            stats?.isSocket() &&
            Number(stats.uid) === process.geteuid?.() &&
            tagOf(bootId, stats, scope) === tag;
        if (isOriginal && (await refusesConnections(path)))
            dead.push({ path, sessionId });
    }
    return dead;
}

/** Removes a socket file. It's synchronous so that it finishes even if the process then exits. */
export function unlink(path: string): void {
    try {
        unlinkSync(path);
    } catch {
        // Either another process has removed it, or a later scan will.
    }
}

async function readBootId(): Promise<string> {
    return (await readFile("/proc/sys/kernel/random/boot_id", "utf8")).trim();
}

function tagOf(bootId: string, stats: BigIntStats, scope: string): string {
    // Node returns these as signed numbers.
    const device = BigInt.asUintN(64, stats.dev);
    const inode = BigInt.asUintN(64, stats.ino);
    return createHash("sha256")
        .update(`${bootId} ${device} ${inode} ${scope}`)
        .digest("hex")
        .slice(0, 16);
}

async function refusesConnections(path: string): Promise<boolean> {
    const probe = connect({ path });
    try {
        await once(probe, "connect");
        return false;
    } catch (error) {
        // No other error proves anything. A frozen process with a full backlog gives `EAGAIN`.
        return Object(error).code === "ECONNREFUSED";
    } finally {
        probe.destroy();
    }
}
