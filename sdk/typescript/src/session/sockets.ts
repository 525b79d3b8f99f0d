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
import { messageOf } from "../base/caught.js";

const BOOT_ID_FILE = "/proc/sys/kernel/random/boot_id";
const SOCKET_NAME = /^([0-9a-f]{1,16})\.([0-9a-f]{16})$/;

/** A session's socket that belongs to our user. */
export interface SessionSocket {
    path: string;
    sessionId: string;
    tag: string;
    stats: BigIntStats;
}

/** Sockets can't prove anything on this machine or file system. */
export class Unsupported extends Error {}

/** Listens on a session's socket, and returns a function that removes it. */
export async function listen(
    directory: string,
    sessionId: string,
    scope: string,
): Promise<() => void> {
    const bootId = await readBootId();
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
        // This happens on some file systems, such as 9p.
        if (await refusesConnections(unnamed))
            throw new Unsupported(
                "its file system refuses connections to live sockets",
            );
        const stats = await lstat(unnamed, { bigint: true });
        const tag = tagOf(bootId, stats, scope);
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

/** Lists our user's sockets, whatever their tags. */
export async function listSockets(directory: string): Promise<SessionSocket[]> {
    const sockets: SessionSocket[] = [];
    for (const name of await readdir(directory)) {
        const [, sessionId, tag] = SOCKET_NAME.exec(name) ?? [];
        if (!sessionId || !tag) continue;
        const path = join(directory, name);
        const stats = await lstat(path, { bigint: true }).catch(() => {});
        if (stats?.isSocket() && Number(stats.uid) === process.geteuid?.())
            sockets.push({ path, sessionId, tag, stats });
    }
    return sockets;
}

/**
 * Returns the sockets in the given scope whose processes are provably dead, and the foreign ones,
 * whose tags don't match.
 */
export async function findDead(
    directory: string,
    scope: string,
): Promise<{ dead: SessionSocket[]; foreign: SessionSocket[] }> {
    const bootId = await readBootId();
    const dead: SessionSocket[] = [];
    const foreign: SessionSocket[] = [];
    for (const socket of await listSockets(directory)) {
        if (tagOf(bootId, socket.stats, scope) !== socket.tag)
            foreign.push(socket);
        else if (await refusesConnections(socket.path)) dead.push(socket);
    }
    return { dead, foreign };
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
    const text = await readFile(BOOT_ID_FILE, "utf8").catch((error) => {
        throw new Unsupported(
            `the boot ID is unreadable (${messageOf(error)})`,
        );
    });
    // A container may mask the file with an empty one.
    if (!text.trim())
        throw new Unsupported(`the boot ID in ${BOOT_ID_FILE} is empty`);
    return text.trim();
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

export async function refusesConnections(path: string): Promise<boolean> {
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
