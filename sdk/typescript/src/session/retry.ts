// Retries of background work, which must outlast outages and lost sessions.

import { Unavailable } from "../base/errors.js";
import { Backoff, sleep } from "../base/time.js";

/** The session of a request has ended. The caller continues with a new one. */
export class SessionEnded extends Unavailable {}

/**
 * Repeats `step` with a backoff, until it succeeds or the signal aborts. `onError`
 * does not get `SessionEnded`, because the session logs its own loss.
 */
export async function retry(
    step: () => Promise<unknown>,
    signal: AbortSignal,
    onError: (error: unknown) => void,
): Promise<void> {
    const backoff = new Backoff();
    while (!signal.aborted) {
        try {
            await step();
            return;
        } catch (error) {
            if (!signal.aborted && !(error instanceof SessionEnded))
                onError(error);
        }
        await sleep(backoff.next(), signal);
    }
}
