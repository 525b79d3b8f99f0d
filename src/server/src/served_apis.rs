//! The APIs that a socket serves. By default a socket serves all; others can be limited to a part.

/// The APIs that a socket serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServedApis {
    /// gRPC and HTTP.
    #[default]
    Everything,
    /// gRPC only, because HTTP has its own sockets.
    Grpc,
    /// HTTP only.
    Http,
    /// Metrics and health.
    Monitoring,
}
