/**
 * Lets one replica run each job of node-cron that has `distributed: true`.
 * @module
 */

import { segment } from "./base/paths.js";
import { formatDuration } from "./base/values.js";
import type { Quorate } from "./client.js";
import type { GroupMember } from "./recipes/group.js";

/**
 * For each run, the replicas join a group `cron/…` in the client's namespace, and
 * the first member runs the job. A membership stays for the job's
 * `distributedLease`, also after its process has ended. So a replica with a late
 * clock does not run the job again.
 * @example
 * setRunCoordinator(runCoordinator(q));
 */
export function runCoordinator(q: Pick<Quorate, "request">) {
    return {
        async shouldRun(key: string, ttlMs: number): Promise<boolean> {
            // This is a group and not a lock, because the membership is meant to
            // expire, and the members log the expiry of a lock as a failure.
            const path = `groups/${segment(`cron/${key}`)}`;
            const joined = await q.request("POST", `${path}/members`, {
                body: { ttl: formatDuration(ttlMs) },
            });
            const group = await q.request("GET", path);
            const [first] = group.json<{ members: GroupMember[] }>().members;
            return first?.session === joined.json<GroupMember>().session;
        },
    };
}
