"""Decides what to do after a failed attempt, as `sdk/tests/decisions.json` says."""

from typing import Literal

Kind = Literal["repeatable", "unrepeatable", "keepalive"]
Phase = Literal["pending", "in-doubt", "open", "resuming"]
Rejection = Literal["unauthorized", "rejected", "untrusted"]
Outage = Literal["throttled", "unavailable", "broken", "timeout", "shed", "closed"]
Result = Rejection | Outage
Action = Literal["retry", "log-in", "report", "raise", "give-up"]
Route = Literal["stay", "detour", "move", "abandon"]


def decide(
    kind: Kind, phase: Phase, result: Result, has_session: bool
) -> tuple[Action, Route]:
    """Return what the request does next, and where the client goes."""
    has_caller = kind != "keepalive" and phase in ("pending", "in-doubt")
    reject: Action = "raise" if has_caller else "report"
    could_duplicate = kind == "unrepeatable" and phase == "in-doubt"
    retry: Action = "give-up" if could_duplicate else "retry"
    match result:
        case "unauthorized":
            return "log-in", "stay"
        case "rejected":
            return reject, "stay"
        case "untrusted":
            return reject, "move"
        case "throttled" | "closed":
            return retry, "stay"
        case "broken":
            return retry, "move"
        case "timeout" | "shed" if has_session and kind == "keepalive":
            return retry, "abandon" if result == "timeout" else "stay"
        case "timeout" | "shed" if has_session:
            return retry, "stay" if phase == "open" else "detour"
        case "timeout" | "shed" | "unavailable":
            return retry, "abandon"
