// Implements event streams that resume after a failover.

import type { CallOptions } from "../base/options.js";
import type { StreamEvent } from "../base/raw.js";
import { Backoff } from "../base/time.js";
import type { Context } from "./context.js";
import { AttemptFailed, Request } from "./request.js";

export const SILENCE_MS = 15_000;
const CONTROL_EVENTS = ["progress", "auth-expired"];

/** Reads a stream, reconnecting as needed, until the client closes. */
export async function* follow<T>(
    context: Context,
    path: string,
    { signal }: CallOptions = {},
    headers?: Record<string, string>,
): AsyncGenerator<StreamEvent<T>, void> {
    context.checkMayWait();
    const backoff = new Backoff();
    const request = new Request("GET", path, { headers, pollMs: SILENCE_MS });
    while (context.mayWait()) {
        // A large snapshot arrives as `part` events followed by a final event. Reconnecting resends
        // all the parts, so we buffer them until we have the final event.
        const pending: StreamEvent<T>[] = [];
        try {
            const lines = context.transport.stream<T>(request, signal);
            for await (const line of lines) {
                backoff.reset();
                if (line?.id) request.headers["last-event-id"] = line.id;
                if (!line || CONTROL_EVENTS.includes(line.event)) continue;
                pending.push(line);
                if (line.event !== "part") yield* pending.splice(0);
            }
        } catch (error) {
            signal?.throwIfAborted();
            if (!(error instanceof AttemptFailed)) throw error;
        }
        await context.waitToReconnect(backoff, signal);
    }
}
