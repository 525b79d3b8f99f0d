//! Keeps other machines out while authentication is disabled.
//!
//! A client is *trusted* if it connects over loopback or a Unix socket, or presents a verified
//! certificate. Behind a trusted proxy, only the forwarded address counts, since the connection and
//! its certificate belong to the proxy. Untrusted clients can only run health checks.

use node::{Handle, Protection, Unavailable};
use tonic::Status;
use tonic::metadata::MetadataValue;

use crate::error::status;
use crate::paths::{is_below, is_probe};

/// The path prefix of the gRPC health service.
const GRPC_HEALTH: &str = "/grpc.health.v1.Health/";

/// A request extension that marks a request as blocked by protected mode. Each API renders its own
/// rejection.
#[derive(Clone, Copy, Debug)]
pub struct Untrusted;

impl Untrusted {
    /// The explanation that the client receives.
    pub const REASON: &str = "authentication is disabled, so this member only serves clients that \
         use loopback, a Unix socket, or a verified certificate; to serve others, enable \
         authentication (with `quorate auth enable` through a loopback listen URL, or with \
         --initial-root-password-file), require client certificates with --trusted-ca-file, or, \
         if you trust everyone on the network, restart the member with \
         QUORATE_ALLOW_UNAUTHENTICATED=true (or `allow-unauthenticated: true` in its config \
         file, or --allow-unauthenticated)";

    /// Confirms that authentication really is disabled. A member that's still catching up may not
    /// know that it has been enabled, and clients don't retry after a 403.
    ///
    /// # Errors
    ///
    /// Fails if the client should retry instead of being told [`Self::REASON`].
    pub async fn confirm(handle: &Handle) -> Result<(), Unavailable> {
        match handle.confirm_reads().await {
            Ok(()) if !handle.auth().is_enabled() => Ok(()),
            Ok(()) | Err(_) => Err(Unavailable::NoLeader),
        }
    }

    /// Returns the rejection for any API other than REST.
    pub(crate) async fn status(handle: Handle) -> Status {
        let Err(unavailable) = Self::confirm(&handle).await else {
            return Status::permission_denied(Self::REASON);
        };
        let mut status = status(unavailable);
        let value = MetadataValue::from_static("true");
        status.metadata_mut().insert(proto::NOT_EXECUTED, value);
        status
    }
}

/// Returns whether `protection` keeps untrusted clients away from `path`.
pub(crate) fn covers(protection: Protection, path: &str) -> bool {
    match protection {
        Protection::Everything => !is_probe(path) && !path.starts_with(GRPC_HEALTH),
        Protection::RestApi => is_below(path, "/v1"),
        Protection::Off => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_checks_are_always_exempt_and_etcd_mode_only_covers_rest() {
        for (path, by_default, as_etcd) in [
            ("/v1", true, true),
            ("/v1/kv/health", true, true),
            ("/v3/kv/put", true, false),
            ("/etcdserverpb.KV/Put", true, false),
            ("/metrics", true, false),
            ("/console", true, false),
            ("/health", false, false),
            ("/readyz/linearizable_read", false, false),
            ("/grpc.health.v1.Health/Check", false, false),
        ] {
            assert_eq!(covers(Protection::Everything, path), by_default, "{path}");
            assert_eq!(covers(Protection::RestApi, path), as_etcd, "{path}");
            assert!(!covers(Protection::Off, path), "{path}");
        }
    }
}
