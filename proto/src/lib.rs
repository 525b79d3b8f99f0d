//! The messages and gRPC services of the network protocols: etcd's v3 API, and the protocol between
//! members.
//!
//! `make proto` generates the code in `generated/` from the .proto files beside this one, one
//! module for each package. A test compares the packages of the client API with the table in
//! `tests/wire.txt`, field for field. Every `bytes` field is a [`bytes::Bytes`] that shares the
//! received frame. Other crates validate and convert the messages.
//!
//! The modules are siblings because generated code refers from one package to another through
//! `super`.

mod codec;
mod txn_size;

pub use codec::Codec;

/// Descriptors of the client API (all packages but [`quoratepb`]), encoded as a
/// `FileDescriptorSet`. gRPC reflection serves them.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("generated/client_api.bin");

/// Metadata key of a `Snapshot` call. With the value `true`, a Quorate member sends its data even
/// if no leader confirms that they are current.
pub const SERIALIZABLE_SNAPSHOT: &str = "quorate-serializable";

/// Metadata of `Auth.Authenticate`. With the value `true`, the member needs no leader. The token is
/// then valid only at that member, and only for reads. etcd ignores it.
pub const LOCAL_LOGIN: &str = "quorate-local-login";

/// Metadata of an `Unavailable` status. The member has not begun the request, so a client may send
/// it to another member even if it is a write. etcd never sends it.
pub const NOT_EXECUTED: &str = "quorate-not-executed";

/// Key-value pairs and events.
#[expect(
    missing_docs,
    reason = "generated; names without comments explain themselves"
)]
pub mod mvccpb {
    include!("generated/mvccpb.rs");
}

/// Users, roles and permissions.
#[expect(
    missing_docs,
    reason = "generated; names without comments explain themselves"
)]
pub mod authpb {
    include!("generated/authpb.rs");
}

/// The client API: key-value, watch, lease, cluster, maintenance and auth.
#[expect(
    missing_docs,
    clippy::allow_attributes_without_reason,
    clippy::missing_errors_doc,
    reason = "generated; names without comments explain themselves"
)]
pub mod etcdserverpb {
    include!("generated/etcdserverpb.rs");
}

/// The lock service.
#[expect(
    missing_docs,
    clippy::allow_attributes_without_reason,
    clippy::missing_errors_doc,
    reason = "generated; names without comments explain themselves"
)]
pub mod v3lockpb {
    include!("generated/v3lockpb.rs");
}

/// The election service.
#[expect(
    missing_docs,
    clippy::allow_attributes_without_reason,
    clippy::missing_errors_doc,
    reason = "generated; names without comments explain themselves"
)]
pub mod v3electionpb {
    include!("generated/v3electionpb.rs");
}

/// The peer protocol.
#[expect(
    clippy::allow_attributes_without_reason,
    clippy::missing_errors_doc,
    reason = "generated; missing_docs stays on: this protocol is documented nowhere else"
)]
pub mod quoratepb {
    include!("generated/quoratepb.rs");
}
