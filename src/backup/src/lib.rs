//! Stores backups outside the cluster, in a directory or an S3 bucket.
//!
//! A [`Location`] names a file or an object. A [`Target`] holds one directory of verified backups
//! for each cluster, and a [`Scheduler`] fills its own cluster's directory. No backup state is
//! replicated, so a member decides what to do based on what's in the directory.
//!
//! Errors are plain text meant for an operator, since no caller can handle them. The backup format
//! and the restore code are both in `node`.

mod bucket;
mod bucket_client;
mod bucket_error;
mod cluster_dir;
mod local_dir;
mod location;
mod manifest;
mod retention;
mod scheduler;
mod target;

pub use cluster_dir::{Skipped, manifest_beside};
pub use location::Location;
pub use manifest::Manifest;
pub use retention::Retention;
pub use scheduler::{Schedule, Scheduler};
pub use target::Target;

/// A file's contents as a stream of chunks. The stream ends at the first error.
pub type Parts<'a> = futures::stream::BoxStream<'a, anyhow::Result<bytes::Bytes>>;
