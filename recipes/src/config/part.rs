//! Names a set's keys and directories, relative to the set's prefix. The parent module describes
//! their values.

/// The directory of markers for secret keys.
pub const SECRETS: &str = "secrets/";

/// The directory of release metadata.
pub const ABOUT: &str = "about/";

/// The key that holds the number of the newest release.
pub const LATEST: &str = "latest";

/// The key that holds the number of the live release.
pub const LIVE: &str = "live";

/// The key that holds the newest rollout.
pub const ROLLOUT: &str = "rollout";

/// The directory that holds each client's latest report.
pub const CLIENTS: &str = "clients/";

/// The directory that lists the clients whose reports rollouts don't count.
pub const UNCOUNTED: &str = "uncounted/";

/// Returns the relative key of the marker that flags `key` as secret.
#[must_use]
pub fn secret(key: &str) -> String {
    format!("{SECRETS}{key}")
}

/// Returns the relative key of a client's latest report.
#[must_use]
pub fn client(name: &str) -> String {
    format!("{CLIENTS}{name}")
}
