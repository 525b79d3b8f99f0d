// Event streams that resume after a failover.

import { hasStatus } from "../base/caught.js";
import type { CallOptions } from "../base/options.js";
import type { StreamEvent } from "../base/raw.js";
import { Backoff } from "../base/time.js";
import type { Context } from "./context.js";
import { AttemptFailed, Request } from "./request.js";

export const SILENCE_MS = 15_000;
const CONTROL_EVENTS = ["progress", "auth-expired"];

/** Follows a stream across connections, until the client closes. */
export async function* follow<T>(
    context: Context,
    path: string,
    { signal }: CallOptions = {},
): AsyncGenerator<StreamEvent<T>, void> {
    context.checkMayWait();
    const backoff = new Backoff();
    const request = new Request("GET", path, { pollMs: SILENCE_MS });
    let hasBegun = false;
    let hasRetried = false;
    while (context.mayWait()) {
        // A large snapshot comes as `part` events and a final event. A new connection
        // repeats all parts, so they are held back until the final event has come.
        const pending: StreamEvent<T>[] = [];
        try {
            const lines = context.transport.stream<T>(request, signal);
            for await (const line of lines) {
                hasBegun = true;
                backoff.reset();
                if (line?.id) request.headers["last-event-id"] = line.id;
                if (!line || CONTROL_EVENTS.includes(line.event)) continue;
                pending.push(line);
                if (line.event !== "part") yield* pending.splice(0);
            }
        } catch (error) {
            signal?.throwIfAborted();
            if (!(error instanceof AttemptFailed)) {
                // The caller gets a refusal of the first connection, after one retry
                // with a new token for a 401. A stream that has begun retries for
                // ever.
                if (!hasBegun && (hasRetried || !hasStatus(error, 401)))
                    throw error;
                hasRetried = true;
                context.diagnostics.report(path, error);
            }
        }
        await context.waitToReconnect(backoff, signal);
    }
}
