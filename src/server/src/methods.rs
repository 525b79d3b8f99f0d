//! Declares every gRPC method in a single table.
//!
//! Each row gives a method's name, its callers, its effect, what it holds, its JSON gateway paths,
//! and its audit entry. Memory accounts, rate limits, metrics, the gateway, permissions, and the
//! audit log all rely on this table. See CONTRIBUTING.md for how to add a method.

use std::fmt;

use percent_encoding::percent_decode_str;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::{etcdserverpb as pb, v3electionpb as election, v3lockpb as lock};

use crate::audit::Category::{Change, Read, Routine};
use crate::audit::{AuditedRequest, AuditedResponse, Category, Objects, category_of};
use crate::operation::{Callers, Effect, Holds};
use crate::redaction::redact_login;

/// The gateway's current path prefix, followed by the prefix that etcd 3.3 used.
pub const GATEWAY_PREFIXES: [&str; 2] = ["/v3/", "/v3beta/"];

struct Row {
    /// The call type, as grpc-go names it.
    kind: &'static str,
    service: &'static str,
    name: &'static str,
    callers: Callers,
    effect: Effect,
    holds: Holds,
    json_paths: &'static [&'static str],
}

/// Generates [`Method`], its rows, and the audit descriptions of each method's request and
/// response.
macro_rules! methods {
    (|$request:ident, $on:ident| $($service:literal {$(
        $kind:ident $method:ident $(($of:ty) -> $response:ty)? =>
            callers: $callers:ident, effect: $effect:ident, holds: $holds:ident,
            json_paths: [$($path:literal),*]
            $(, audit: $category:expr $(, objects: [$($describe:expr),+])?)?;
    )*})*) => {
        /// A gRPC method that the server provides.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[expect(missing_docs, reason = "the variants mirror the .proto methods")]
        pub enum Method {$($(
            $method,
        )*)*}

        const ROWS: &[Row] = &[$($(Row {
            kind: stringify!($kind),
            service: $service,
            name: stringify!($method),
            callers: Callers::$callers,
            effect: Effect::$effect,
            holds: Holds::$holds,
            json_paths: &[$($path),*],
        },)*)*];

        impl Method {
            /// Every method, in discriminant order.
            pub const ALL: [Self; ROWS.len()] = [$($(Self::$method,)*)*];

            /// Returns the method for a gRPC path such as `/etcdserverpb.KV/Put`.
            #[must_use]
            pub fn from_grpc_path(path: &str) -> Option<Self> {
                match path {
                    $($(concat!("/", $service, "/", stringify!($method)) => Some(Self::$method),)*)*
                    _ => None,
                }
            }

            fn from_json_path(path: &str) -> Option<Self> {
                match path {
                    $($($($path => Some(Self::$method),)*)*)*
                    _ => None,
                }
            }
        }

        $($($(
            impl AuditedRequest for $of {
                #[allow(unused_variables, reason = "some requests don't refer to any objects")]
                fn describe(&self, $on: &mut Objects) -> Category {
                    let $request = self;
                    $($($describe;)+)?
                    $category
                }
            }

            impl AuditedResponse for $response {
                fn revision(&self) -> Option<i64> {
                    self.header
                        .as_ref()
                        .map(|header| header.revision)
                        .filter(|revision| *revision > 0)
                }
            }
        )?)*)*
    };
}

// Each row starts with the call type, the method's name, and its request and response types. After
// that come its callers, its effect, what it holds, its paths under `/v3/`, whether it's audited as
// a read or a change, and the objects to log. A stream leaves out its request type if another
// method shares that type or if the stream isn't audited.
methods! {
    |request, on|
    "etcdserverpb.KV" {
        unary Range(pb::RangeRequest) -> pb::RangeResponse =>
            callers: Readers, effect: Read, holds: Nothing, json_paths: ["kv/range"], audit: Read,
            objects: [on.add_keys(&request.key, &request.range_end)];
        server_stream RangeStream =>
            callers: Readers, effect: Read, holds: Nothing, json_paths: [];
        unary Put(pb::PutRequest) -> pb::PutResponse =>
            callers: Writers, effect: Write, holds: Nothing, json_paths: ["kv/put"], audit: Routine,
            objects: [on.add("key", &request.key)];
        unary DeleteRange(pb::DeleteRangeRequest) -> pb::DeleteRangeResponse =>
            callers: Writers, effect: Write, holds: Nothing, json_paths: ["kv/deleterange"],
            audit: Routine, objects: [on.add_keys(&request.key, &request.range_end)];
        unary Txn(pb::TxnRequest) -> pb::TxnResponse =>
            callers: Writers, effect: Write, holds: Nothing, json_paths: ["kv/txn"],
            audit: category_of(request), objects: [on.add_txn(request)];
        unary Compact(pb::CompactionRequest) -> pb::CompactionResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["kv/compaction"],
            audit: Change, objects: [on.add("revision", &request.revision.to_string())];
    }
    "etcdserverpb.Watch" {
        bidi_stream Watch(pb::WatchCreateRequest) -> pb::WatchResponse =>
            callers: Readers, effect: Read, holds: Stream, json_paths: ["watch"], audit: Read,
            objects: [on.add_keys(&request.key, &request.range_end)];
    }
    "etcdserverpb.Lease" {
        unary LeaseGrant(pb::LeaseGrantRequest) -> pb::LeaseGrantResponse =>
            callers: Users, effect: Write, holds: Nothing, json_paths: ["lease/grant"],
            audit: Routine, objects: [on.add_id("lease", request.id.cast_unsigned())];
        unary LeaseRevoke(pb::LeaseRevokeRequest) -> pb::LeaseRevokeResponse =>
            callers: Owners, effect: Free, holds: Nothing,
            json_paths: ["lease/revoke", "kv/lease/revoke"], audit: Routine,
            objects: [on.add_id("lease", request.id.cast_unsigned())];
        bidi_stream LeaseKeepAlive =>
            callers: Owners, effect: Keepalive, holds: Stream, json_paths: ["lease/keepalive"];
        // The response only includes the lease's keys if the client is allowed to read them.
        unary LeaseTimeToLive(pb::LeaseTimeToLiveRequest) -> pb::LeaseTimeToLiveResponse =>
            callers: Users, effect: Read, holds: Nothing,
            json_paths: ["lease/timetolive", "kv/lease/timetolive"], audit: Read,
            objects: [on.add_id("lease", request.id.cast_unsigned())];
        unary LeaseLeases(pb::LeaseLeasesRequest) -> pb::LeaseLeasesResponse =>
            callers: Readers, effect: Read, holds: Nothing,
            json_paths: ["lease/leases", "kv/lease/leases"], audit: Read;
    }
    "etcdserverpb.Cluster" {
        unary MemberList(pb::MemberListRequest) -> pb::MemberListResponse =>
            callers: Users, effect: Read, holds: Nothing, json_paths: ["cluster/member/list"],
            audit: Read;
        unary MemberAdd(pb::MemberAddRequest) -> pb::MemberAddResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["cluster/member/add"],
            audit: Change, objects: [on.add_urls(&request.peer_ur_ls)];
        unary MemberRemove(pb::MemberRemoveRequest) -> pb::MemberRemoveResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["cluster/member/remove"],
            audit: Change, objects: [on.add_id("member", request.id)];
        unary MemberUpdate(pb::MemberUpdateRequest) -> pb::MemberUpdateResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["cluster/member/update"],
            audit: Change,
            objects: [on.add_id("member", request.id), on.add_urls(&request.peer_ur_ls)];
        unary MemberPromote(pb::MemberPromoteRequest) -> pb::MemberPromoteResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["cluster/member/promote"],
            audit: Change, objects: [on.add_id("member", request.id)];
    }
    "etcdserverpb.Maintenance" {
        unary MoveLeader(pb::MoveLeaderRequest) -> pb::MoveLeaderResponse =>
            callers: Admins, effect: Write, holds: Nothing,
            json_paths: ["maintenance/transfer-leadership"], audit: Change,
            objects: [on.add_id("member", request.target_id)];
        // Only admins may raise or clear alarms.
        unary Alarm(pb::AlarmRequest) -> pb::AlarmResponse =>
            callers: Users, effect: Write, holds: Nothing, json_paths: ["maintenance/alarm"],
            audit: if request.action == AlarmAction::Get as i32 { Read } else { Change },
            objects: [on.add_id("member", request.member_id)];
        unary Status(pb::StatusRequest) -> pb::StatusResponse =>
            callers: Users, effect: Read, holds: Nothing, json_paths: ["maintenance/status"],
            audit: Read;
        unary Defragment(pb::DefragmentRequest) -> pb::DefragmentResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["maintenance/defragment"],
            audit: Change;
        unary Hash(pb::HashRequest) -> pb::HashResponse =>
            callers: Admins, effect: Read, holds: Nothing, json_paths: ["maintenance/hash"],
            audit: Read;
        unary HashKV(pb::HashKvRequest) -> pb::HashKvResponse =>
            callers: Admins, effect: Read, holds: Nothing, json_paths: ["maintenance/hashkv"],
            audit: Read;
        server_stream Snapshot(pb::SnapshotRequest) -> pb::SnapshotResponse =>
            callers: Admins, effect: Read, holds: Nothing, json_paths: ["maintenance/snapshot"],
            audit: Change;
        unary Downgrade(pb::DowngradeRequest) -> pb::DowngradeResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["maintenance/downgrade"],
            audit: Change, objects: [on.add("version", &request.version)];
    }
    "etcdserverpb.Auth" {
        unary AuthEnable(pb::AuthEnableRequest) -> pb::AuthEnableResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["auth/enable"],
            audit: Change;
        unary AuthDisable(pb::AuthDisableRequest) -> pb::AuthDisableResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["auth/disable"],
            audit: Change;
        unary AuthStatus(pb::AuthStatusRequest) -> pb::AuthStatusResponse =>
            callers: Admins, effect: Read, holds: Nothing, json_paths: ["auth/status"], audit: Read;
        unary Authenticate(pb::AuthenticateRequest) -> pb::AuthenticateResponse =>
            callers: Everybody, effect: Write, holds: Nothing, json_paths: ["auth/authenticate"],
            audit: Change, objects: [on.add("user", &redact_login(&request.name))];
        unary UserAdd(pb::AuthUserAddRequest) -> pb::AuthUserAddResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["auth/user/add"],
            audit: Change, objects: [on.add("user", &request.name)];
        unary UserGet(pb::AuthUserGetRequest) -> pb::AuthUserGetResponse =>
            callers: Owners, effect: Read, holds: Nothing, json_paths: ["auth/user/get"],
            audit: Read, objects: [on.add("user", &request.name)];
        unary UserList(pb::AuthUserListRequest) -> pb::AuthUserListResponse =>
            callers: Admins, effect: Read, holds: Nothing, json_paths: ["auth/user/list"],
            audit: Read;
        unary UserDelete(pb::AuthUserDeleteRequest) -> pb::AuthUserDeleteResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["auth/user/delete"],
            audit: Change, objects: [on.add("user", &request.name)];
        unary UserChangePassword(pb::AuthUserChangePasswordRequest)
            -> pb::AuthUserChangePasswordResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["auth/user/changepw"],
            audit: Change, objects: [on.add("user", &request.name)];
        unary UserGrantRole(pb::AuthUserGrantRoleRequest) -> pb::AuthUserGrantRoleResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["auth/user/grant"],
            audit: Change, objects: [on.add("user", &request.user), on.add("role", &request.role)];
        unary UserRevokeRole(pb::AuthUserRevokeRoleRequest) -> pb::AuthUserRevokeRoleResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["auth/user/revoke"],
            audit: Change, objects: [on.add("user", &request.name), on.add("role", &request.role)];
        unary RoleAdd(pb::AuthRoleAddRequest) -> pb::AuthRoleAddResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["auth/role/add"],
            audit: Change, objects: [on.add("role", &request.name)];
        unary RoleGet(pb::AuthRoleGetRequest) -> pb::AuthRoleGetResponse =>
            callers: Owners, effect: Read, holds: Nothing, json_paths: ["auth/role/get"],
            audit: Read, objects: [on.add("role", &request.role)];
        unary RoleList(pb::AuthRoleListRequest) -> pb::AuthRoleListResponse =>
            callers: Admins, effect: Read, holds: Nothing, json_paths: ["auth/role/list"],
            audit: Read;
        unary RoleDelete(pb::AuthRoleDeleteRequest) -> pb::AuthRoleDeleteResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["auth/role/delete"],
            audit: Change, objects: [on.add("role", &request.role)];
        unary RoleGrantPermission(pb::AuthRoleGrantPermissionRequest)
            -> pb::AuthRoleGrantPermissionResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["auth/role/grant"],
            audit: Change,
            objects: [
                on.add("role", &request.name),
                request.perm.iter()
                    .for_each(|granted| on.add_keys(&granted.key, &granted.range_end))
            ];
        unary RoleRevokePermission(pb::AuthRoleRevokePermissionRequest)
            -> pb::AuthRoleRevokePermissionResponse =>
            callers: Admins, effect: Write, holds: Nothing, json_paths: ["auth/role/revoke"],
            audit: Change,
            objects: [on.add("role", &request.role), on.add_keys(&request.key, &request.range_end)];
    }
    "v3lockpb.Lock" {
        unary Lock(lock::LockRequest) -> lock::LockResponse =>
            callers: Participants, effect: Write, holds: Waiter, json_paths: ["lock/lock"],
            audit: Routine, objects: [on.add("lock", &request.name)];
        unary Unlock(lock::UnlockRequest) -> lock::UnlockResponse =>
            callers: Owners, effect: Free, holds: Nothing, json_paths: ["lock/unlock"],
            audit: Routine, objects: [on.add("key", &request.key)];
    }
    "v3electionpb.Election" {
        unary Campaign(election::CampaignRequest) -> election::CampaignResponse =>
            callers: Participants, effect: Write, holds: Waiter, json_paths: ["election/campaign"],
            audit: Routine, objects: [on.add("election", &request.name)];
        unary Proclaim(election::ProclaimRequest) -> election::ProclaimResponse =>
            callers: Owners, effect: Write, holds: Nothing, json_paths: ["election/proclaim"],
            audit: Routine, objects: [on.add_leader(request.leader.as_ref())];
        unary Leader(election::LeaderRequest) -> election::LeaderResponse =>
            callers: Readers, effect: Read, holds: Nothing, json_paths: ["election/leader"],
            audit: Read, objects: [on.add("election", &request.name)];
        server_stream Observe =>
            callers: Readers, effect: Read, holds: Stream, json_paths: ["election/observe"];
        unary Resign(election::ResignRequest) -> election::ResignResponse =>
            callers: Owners, effect: Free, holds: Nothing, json_paths: ["election/resign"],
            audit: Routine, objects: [on.add_leader(request.leader.as_ref())];
    }
}

impl Method {
    /// Returns the method for a percent-encoded gateway path such as `/v3/kv/put`.
    #[must_use]
    pub fn from_gateway_path(path: &str) -> Option<Self> {
        let path = GATEWAY_PREFIXES
            .iter()
            .find_map(|prefix| path.strip_prefix(prefix))?;
        Self::from_json_path(&percent_decode_str(path).decode_utf8().ok()?)
    }

    const fn row(self) -> &'static Row {
        &ROWS[self as usize]
    }

    /// Returns who may call the method when authentication is enabled.
    #[must_use]
    pub const fn callers(self) -> Callers {
        self.row().callers
    }

    /// Returns the method's effect on the store. A method counts as a write if any of its requests
    /// can write.
    #[must_use]
    pub const fn effect(self) -> Effect {
        self.row().effect
    }

    pub(crate) const fn holds(self) -> Holds {
        self.row().holds
    }

    /// Returns whether the client sends a stream of requests.
    pub fn has_request_stream(self) -> bool {
        self.row().kind == "bidi_stream"
    }

    pub(crate) fn only_streams_responses(self) -> bool {
        self.row().kind == "server_stream"
    }

    /// Returns whether the method has one request and one response.
    pub fn is_unary(self) -> bool {
        self.row().kind == "unary"
    }

    /// Returns the method's JSON gateway paths, relative to `/v3/`.
    #[must_use]
    pub const fn json_paths(self) -> &'static [&'static str] {
        self.row().json_paths
    }

    /// Returns whether a learner serves the method. We follow etcd's rule, which lets backups come
    /// from any member.
    pub const fn is_allowed_on_learner(self) -> bool {
        matches!(self, Self::Snapshot | Self::Status)
    }

    /// Returns whether the call's latency reflects the member's speed. That isn't the case for
    /// calls that wait on other clients.
    pub(crate) fn is_work(self) -> bool {
        self.is_unary() && self.holds() == Holds::Nothing
    }

    /// Returns the labels that identify the method in metrics.
    pub const fn labels(self) -> [(&'static str, &'static str); 3] {
        let Row {
            kind,
            service,
            name,
            ..
        } = self.row();
        [
            ("grpc_type", kind),
            ("grpc_service", service),
            ("grpc_method", name),
        ]
    }

    /// Returns the service name and the method name.
    pub const fn names(self) -> (&'static str, &'static str) {
        (self.row().service, self.row().name)
    }
}

/// Formats the method as its gRPC path, without the leading slash.
impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (service, name) = self.names();
        write!(f, "{service}/{name}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_method_is_matched_by_full_path() {
        let login = Some(Method::Authenticate);
        assert_eq!(
            Method::from_grpc_path("/etcdserverpb.Auth/Authenticate"),
            login
        );
        for path in [
            "/v3/auth/authenticate",
            "/v3beta/auth/authenticate",
            "/v3/auth/%61uthenticate",
            "/v3/auth%2Fauthenticate",
        ] {
            assert_eq!(Method::from_gateway_path(path), login, "{path}");
        }
        for path in ["/v1/kv/auth/authenticate", "/v3/kv/auth/authenticate"] {
            assert_eq!(Method::from_gateway_path(path), None, "{path}");
        }
    }
}
