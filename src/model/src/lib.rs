//! Defines the types shared across the project. They're all plain values, with no I/O, clocks, or
//! async code.
//!
//! These include numeric newtypes such as [`Revision`], [`LogIndex`], and [`LeaseId`], as well as
//! keys, ranges, requests, and responses. They also include the command stored in a log entry
//! ([`Proposal`]), its binary encoding, and the result of applying a group of entries
//! ([`AppliedBatch`]).
//!
//! Names borrowed from etcd have the same meaning as in etcd 3.6.

mod alarm;
mod applied;
mod auth;
mod cluster_record;
mod cluster_version;
mod codec;
mod command;
mod durations;
mod go_duration;
mod grant;
mod json_number;
mod key;
mod key_set;
mod kv;
mod namespace_quota;
mod numbers;
mod permissions;
mod quota_cost;
mod rejection;
mod request;
mod request_checks;
mod response;
#[cfg(feature = "seeded-bugs")]
mod seeded_bug;
mod service_token;
mod wire;

pub use alarm::{Alarm, AlarmCause, AlarmChange, AlarmKind};
pub use applied::{AppliedBatch, AuthChange, Change, ClaimChange, ClaimEnd, LeaseChange};
pub use auth::{
    AUTH_NAME_BYTES_MAX, Access, AuthCommand, AuthVersion, Permission, ROOT, TokenDigest,
};
pub use cluster_record::{ClusterRecord, Succession};
pub use cluster_version::UnsupportedClusterVersion;
pub use codec::DEPTH_MAX;
pub use command::{Command, Identity, LeaseCheckpoint, LeaseEnd, Proposal};
pub use durations::{DurationCounts, Durations};
pub use go_duration::{GoDurationError, go_duration};
pub use grant::{Grant, GrantCache};
pub use json_number::{find_inexact_number, is_exact_number};
pub use key::KeyRange;
pub use key_set::KeySet;
pub use kv::{Event, EventKind, KeyValue};
pub use namespace_quota::{
    LimitedResource, NAMESPACE_BYTES_MAX, Quota, SetQuota, Usage, namespace_of,
};
pub use numbers::{ClusterId, ClusterVersion, LeaseId, LogId, LogIndex, MemberId, Revision, Term};
pub use permissions::{EffectivePermissions, PermissionKind, PermissionKinds};
pub use rejection::{FixedBound, Rejection};
pub use request::{
    Compare, CompareResult, DeleteRequest, Op, Operand, PutRequest, RangeRequest, SortOrder,
    SortTarget, TxnRequest,
};
pub use request_checks::{KEY_BYTES_MAX, Limits, WIDE_RANGES_MAX, stored_key_bytes};
pub use response::{DeleteResponse, OpResponse, PutResponse, RangeResponse, TxnResponse};
#[cfg(feature = "seeded-bugs")]
pub use seeded_bug::seeded_bug;
pub use service_token::{ServiceToken, ServiceTokenId, TokenPermissions};
pub use wire::{CodecError, Wire, put_bytes};
