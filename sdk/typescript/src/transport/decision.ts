// Decides what to do after a failed attempt, as `sdk/tests/decisions.json` says.

export type Kind = "repeatable" | "unrepeatable" | "keepalive";
export type Phase = "pending" | "in-doubt" | "open" | "resuming";
export type Action = "retry" | "log-in" | "report" | "raise" | "give-up";
export type Route = "stay" | "detour" | "move" | "abandon";
export type Result = Rejection | ErrorResponse | ConnectionFailure;
type Rejection = "unauthorized" | "rejected" | "untrusted";
type ErrorResponse = "throttled" | "unavailable";
type ConnectionFailure = "broken" | "timeout" | "shed" | "closed";

/** Returns what the request does next, and where the client goes. */
export function decide(
    kind: Kind,
    phase: Phase,
    result: Result,
    hasSession: boolean,
): [Action, Route] {
    const hasCaller =
        kind !== "keepalive" && (phase === "pending" || phase === "in-doubt");
    const reject = hasCaller ? "raise" : "report";
    const couldDuplicate = kind === "unrepeatable" && phase === "in-doubt";
    const retry = couldDuplicate ? "give-up" : "retry";
    switch (result) {
        case "unauthorized":
            return ["log-in", "stay"];
        case "rejected":
            return [reject, "stay"];
        case "untrusted":
            return [reject, "move"];
        case "throttled":
        case "closed":
            return [retry, "stay"];
        case "broken":
            return [retry, "move"];
        case "unavailable":
            return [retry, "abandon"];
        case "timeout":
        case "shed":
            if (!hasSession) return [retry, "abandon"];
            if (kind === "keepalive")
                return [retry, result === "timeout" ? "abandon" : "stay"];
            return [retry, phase === "open" ? "stay" : "detour"];
    }
}
