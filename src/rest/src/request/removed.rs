//! Advice for requests that name something that this API once had, and that other lock services
//! have. A bare "unknown field" would leave their authors to guess.

/// The replacement of lock sets.
const SORTED_LOCKS: &str = "there are no lock sets: acquire the locks one by one, in the order of \
    their names, which cannot deadlock";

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
