//! The options of a member that concern configurations.

use std::path::PathBuf;

use configuration::secret::Vault;

/// What a member needs to encrypt and validate items.
#[derive(Debug)]
pub struct Settings {
    /// The keys for secrets.
    pub vault: Vault,
    /// The program that checks schemas in a child process. Without it, each check fails.
    pub schema_program: Option<PathBuf>,
}
