// Looks for dead processes' sockets every second, so that even an idle client frees their locks.
//
// Between looks, nothing refers to the client except a weak reference. That lets a client that was
// never closed be garbage collected.

import { Backoff, clock, inBackground } from "../base/time.js";
import type { SessionDirectory } from "./directory.js";
import type { Sessions } from "./sessions.js";

const LOOK_INTERVAL_MS = 1000;

/** Keeps looking until the client is closed or collected, or starts ignoring its directory. */
export function startLookout(sessions: Sessions): void {
    schedule(new WeakRef(sessions), new Backoff(), 0);
}

function schedule(
    ref: WeakRef<Sessions>,
    backoff: Backoff,
    delayMs: number,
): void {
    setTimeout(run, delayMs, ref, backoff).unref();
}

function run(ref: WeakRef<Sessions>, backoff: Backoff): void {
    const sessions = ref.deref();
    if (!sessions?.directory || sessions.directory.isIgnored) return;
    const { context, directory } = sessions;
    if (context.phase === "closed") return;
    context.diagnostics.spawn(async () => {
        const hasFailed =
            (await directory.needsScan()) && !(await scan(sessions, directory));
        if (!hasFailed) backoff.reset();
        schedule(ref, backoff, Math.max(backoff.next(), LOOK_INTERVAL_MS));
    });
}

/** Starts a scan, which needs a session. Returns false if we failed to open one. */
async function scan(
    sessions: Sessions,
    directory: SessionDirectory,
): Promise<boolean> {
    const { context } = sessions;
    const live = sessions.all.values().find((session) => session.isAlive());
    // A session that's still opening is about to scan anyway.
    if (live?.openingDone.isSet) directory.scanSoon(live);
    if (live || context.phase === "closed" || clock() < sessions.reopenAt)
        return true;
    const session = sessions.obtain("shared");
    await session.openingDone.wait(inBackground(Infinity));
    if (session.openError) {
        const subject =
            "failed to open a session to free a dead process's locks";
        context.diagnostics.report(subject, session.openError);
    }
    return session.isAlive();
}
