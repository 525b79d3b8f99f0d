//! Decides what happens after an attempt at a call or a stream fails.
//!
//! The test cases are in `sdk/tests/decisions.json`, and `sdk/tests/README.md` defines each value.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Repeatable,
    /// A write whose duplicate could overwrite another client's write.
    Unrepeatable,
    Keepalive,
}

/// How far a call or stream has gotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// It hasn't taken effect, or it's a stream that has never connected.
    Pending,
    InDoubt,
    Open,
    /// It's a stream that's reconnecting, or that has no caller.
    Resuming,
}

/// The way in which an attempt failed, which the table calls its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Unauthorized,
    Rejected,
    Untrusted,
    Throttled,
    Unavailable,
    Broken,
    Timeout,
    Shed,
    Closed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Retry,
    /// Retry with a fresh access token.
    LogIn,
    /// Report the error and retry, since there's no caller to return it to.
    Report,
    Raise,
    /// Fail with an unknown outcome.
    GiveUp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Routing {
    Stay,
    Detour,
    /// Fail over, aborting the long polls and streams at the old endpoint.
    Move,
}

pub(super) fn decide(
    kind: Kind,
    phase: Phase,
    cause: Cause,
    has_session: bool,
) -> (Action, Routing) {
    let retry = match (kind, phase) {
        (Kind::Unrepeatable, Phase::InDoubt) => Action::GiveUp,
        _ => Action::Retry,
    };
    let reject = match (kind, phase) {
        (Kind::Keepalive, _) | (_, Phase::Open | Phase::Resuming) => Action::Report,
        (_, Phase::Pending | Phase::InDoubt) => Action::Raise,
    };
    let is_keepalive = kind == Kind::Keepalive;
    match cause {
        Cause::Unauthorized => (Action::LogIn, Routing::Stay),
        Cause::Rejected => (reject, Routing::Stay),
        Cause::Untrusted => (reject, Routing::Move),
        Cause::Throttled | Cause::Closed => (retry, Routing::Stay),
        Cause::Unavailable | Cause::Broken => (retry, Routing::Move),
        // The member may only be busy. If keepalives are running, we let them find out.
        Cause::Timeout | Cause::Shed if !has_session => (retry, Routing::Move),
        Cause::Timeout if is_keepalive => (retry, Routing::Move),
        Cause::Timeout | Cause::Shed if is_keepalive || phase == Phase::Open => {
            (retry, Routing::Stay)
        }
        Cause::Timeout | Cause::Shed => (retry, Routing::Detour),
    }
}

#[cfg(test)]
mod tests;
