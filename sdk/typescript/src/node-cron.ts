/**
 * Lets one replica run each job of node-cron that has `distributed: true`.
 * @module
 */

import type { Quorate } from "./client.js";
import { segment } from "./core/endpoints.js";
import { formatDuration, hasCode } from "./core/values.js";

/**
 * Takes a lock `cron/…` in the client's namespace for each run. The lock stays
 * until its TTL is over, so a replica with a late clock does not run again.
 * @example
 * setRunCoordinator(runCoordinator(q));
 */
export function runCoordinator(q: Pick<Quorate, "request">) {
    return {
        async shouldRun(key: string, ttlMs: number): Promise<boolean> {
            const path = `locks/${segment(`cron/${key}`)}/claims`;
            try {
                await q.request("POST", path, {
                    body: { ttl: formatDuration(ttlMs) },
                });
                return true;
            } catch (error) {
                if (hasCode(error, "lock-held")) return false;
                throw error;
            }
        },
    };
}
