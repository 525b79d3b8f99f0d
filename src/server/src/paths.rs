//! Recognizes request paths that get special treatment.

/// Returns whether `path` is a health probe. We answer probes even if the caller's address is at
/// its limits.
///
/// The orchestrator may share an address with a client that isn't reading its responses. If we
/// rejected its probes, it would kill a healthy member.
pub(crate) fn is_probe(path: &str) -> bool {
    ["/health", "/livez", "/readyz"]
        .iter()
        .any(|probe| path.starts_with(probe))
}

/// Returns whether `path` is one of the routes in `ops`.
pub(crate) fn is_for_operators(path: &str) -> bool {
    let check = path
        .strip_prefix("/livez/")
        .or(path.strip_prefix("/readyz/"));
    check.is_some_and(|check| !check.is_empty() && !check.contains('/'))
        || ["/health", "/livez", "/readyz", "/version", "/metrics"].contains(&path)
}

/// Returns whether `path` is `folder` or a path inside it.
pub(crate) fn is_below(path: &str, folder: &str) -> bool {
    path.strip_prefix(folder)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
