//! Keeps other machines out while authentication is disabled.
//!
//! A client is *trusted* if it connects over loopback or a Unix socket, or presents a verified
//! certificate. Behind a trusted proxy, only the forwarded address counts, since the connection and
//! its certificate belong to the proxy. Untrusted clients can only run health checks.

use node::Protection;

use crate::paths::{is_below, is_probe};

/// The path prefix of the gRPC health service.
const GRPC_HEALTH: &str = "/grpc.health.v1.Health/";

/// The explanation that an untrusted client receives.
pub const UNTRUSTED: &str = "authentication is disabled, so this member only serves clients that \
     use loopback, a Unix socket, or a verified certificate; to serve others, enable \
     authentication (with `quorate auth enable` through a loopback listen URL, or with \
     --initial-root-password-file), require client certificates with --trusted-ca-file, or, \
     if you trust everyone on the network, restart the member with \
     QUORATE_ALLOW_UNAUTHENTICATED=true (or `allow-unauthenticated: true` in its config \
     file, or --allow-unauthenticated)";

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
