//! The parts of a set: its keys and folders, relative to its prefix. The parent module describes
//! their values.

/// The folder of the draft's items.
pub const ITEMS: &str = "items/";

/// The folder of the items' metadata.
pub const META: &str = "meta/";

/// The folder of the marks of secret keys.
pub const SECRETS: &str = "secrets/";

/// The draft's schema.
pub const SCHEMA: &str = "schema";

/// The key whose revision shows the last deletion from the draft.
pub const REMOVED: &str = "removed";

/// The folder of the releases' metadata.
pub const ABOUT: &str = "about/";

/// The number of the newest release.
pub const LATEST: &str = "latest";

/// The number of the live release.
pub const LIVE: &str = "labels/live";

/// The newest rollout.
pub const ROLLOUT: &str = "rollout";

/// The folder of the clients' last reports.
pub const CLIENTS: &str = "clients/";

/// An item of the draft.
#[must_use]
pub fn item(key: &str) -> String {
    format!("{ITEMS}{key}")
}

/// The metadata of an item of the draft.
#[must_use]
pub fn meta(key: &str) -> String {
    format!("{META}{key}")
}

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
