//! Turns authentication on in a cluster that has no user root yet.

use std::time::Duration;

use model::{AuthCommand, Identity, ROOT};
use tokio::time::sleep;

use crate::error::Error;
use crate::sub_handles::AccessControl;

/// Pause after a failed attempt.
const RETRY_AFTER: Duration = Duration::from_millis(500);

impl AccessControl<'_> {
    /// Whether the local state has the user root.
    #[must_use]
    pub fn has_root(self) -> bool {
        self.current().user(ROOT).is_some()
    }

    /// Waits until the local state has the user root. If the cluster has none, creates it with this
    /// password of at most 72 bytes, and turns authentication on in the same log entry.
    ///
    /// All members may call this at once: only the first entry has an effect.
    pub async fn ensure_root(self, password: &str) {
        while let Err(error) = Box::pin(self.create_root(password)).await
            && !self.is_enabled()
        {
            tracing::warn!(%error, "serving no clients until authentication is on");
            sleep(RETRY_AFTER).await;
        }
    }

    async fn create_root(self, password: &str) -> Result<(), Error> {
        // A member that joins gets the user from the log.
        self.handle.confirm_reads().await?;
        if !self.has_root() {
            let password = self.hash_password(password.to_owned()).await?;
            self.change(Identity::default(), AuthCommand::Initialize { password })
                .await?;
            tracing::info!("created the user root, and turned authentication on");
        }
        Ok(())
    }
}
