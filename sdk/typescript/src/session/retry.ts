// Retries of background work, which must outlast outages and lost sessions.

import { Unavailable } from "../base/errors.js";
import { Backoff, sleep } from "../base/time.js";

/** The session of a request has ended. The caller continues with a new one. */
export class SessionEnded extends Unavailable {}

/**
 * Repeats `step` with a backoff, and returns false if the signal aborts first. `onError`
 * does not get `SessionEnded`, because the session logs its own loss.
 */
export async function retry(
    step: () => Promise<unknown>,
    signal: AbortSignal,
    onError: (error: unknown) => void,
): Promise<boolean> {
    const backoff = new Backoff();
    while (!signal.aborted) {
        try {
            await step();
            return true;
        } catch (error) {
            if (!signal.aborted && !(error instanceof SessionEnded))
                onError(error);
        }
        await sleep(backoff.next(), signal);
    }
    return false;
}
