//! The parts of a set: its keys and folders, relative to its prefix. The parent module describes
//! their values.

/// The folder of the marks of secret keys.
pub const SECRETS: &str = "secrets/";

/// The folder of the releases' metadata.
pub const ABOUT: &str = "about/";

/// The number of the newest release.
pub const LATEST: &str = "latest";

/// The number of the live release.
pub const LIVE: &str = "live";

/// The newest rollout.
pub const ROLLOUT: &str = "rollout";

/// The folder of the clients' last reports.
pub const CLIENTS: &str = "clients/";

/// The mark of a secret key.
#[must_use]
pub fn secret(key: &str) -> String {
    format!("{SECRETS}{key}")
}

/// The last report of a client.
#[must_use]
pub fn client(name: &str) -> String {
    format!("{CLIENTS}{name}")
}
