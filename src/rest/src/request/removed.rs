//! Advice for requests that name something that this API once had, and that other lock services
//! have. A bare "unknown field" would leave their authors to guess.

/// The replacement of lock sets.
const SORTED_LOCKS: &str = "there are no lock sets: acquire the locks one by one, in the order of \
    their names, which cannot deadlock";

/// What to do instead of using the field or the query parameter `name`.
pub(crate) fn advice_for_field(name: &str) -> Option<&'static str> {
    match name {
        "hold" => Some(
            "locks are not reentrant: give each acquisition its own claim id, SESSION.SUFFIX, and \
             pass the claim to nested code instead of acquiring the lock again",
        ),
        "locks" => Some(SORTED_LOCKS),
        "mode" => Some(
            "only a new claim on a read-write lock takes a mode, and there is no upgrade or \
             downgrade: release the claim, and acquire the lock again in the other mode",
        ),
        "disconnect_grace" => Some(
            "a session does not end with its event stream: choose a shorter ttl, and close the \
             session when the client stops",
        ),
        "dry_run" => Some(
            "to check a release without publishing it, POST its body to \
             /v1/configs/{app}/{env}/release-checks",
        ),
        _ => None,
    }
}

/// What to do instead of requesting the unknown `path`.
pub(crate) fn advice_for_path(path: &str) -> Option<&'static str> {
    let mut segments = path.strip_prefix("/v1/")?.split('/');
    let folder = match segments.next()? {
        "ns" => segments.nth(1)?,
        folder => folder,
    };
    match (folder, segments.next_back()) {
        ("lock-sets", _) => Some(SORTED_LOCKS),
        ("events", None) => Some(
            "lists have no event streams: poll the list, such as /v1/locks, or follow one \
             resource, such as /v1/locks/{name}/events",
        ),
        (_, Some("revocation-requests")) => Some(
            "a holder cannot be asked to release: wait for the lock, or break the claim with \
             DELETE …/claims/{id}?force=true",
        ),
        _ => None,
    }
}
