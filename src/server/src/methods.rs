//! The table of gRPC methods: the name of each, its callers, its paths in the JSON gateway, and its
//! line in the audit log.
//!
//! Metrics, gateway, permissions and audit log all read this table. CONTRIBUTING.md explains how to
//! add a method.

use std::fmt;

use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::{etcdserverpb as pb, v3electionpb as election, v3lockpb as lock};

use crate::audit::Category::{Change, Read};
use crate::audit::{AuditedRequest, AuditedResponse, Category, Objects, category_of};
use crate::auth::callers::Callers;

/// A row of the table.
struct Row {
    /// Kind of the call, with grpc-go's name for it.
    kind: &'static str,
    service: &'static str,
    name: &'static str,
    callers: Callers,
    json_paths: &'static [&'static str],
}

/// Defines [`Method`], its rows, and the descriptions of requests and responses for the audit log.
macro_rules! methods {
    (|$request:ident, $on:ident| $($service:literal {$(
        $kind:ident $method:ident $(($of:ty) -> $response:ty)?:
            $callers:ident, [$($path:literal),*] $(, $category:expr $(, $describe:expr)*)?;
    )*})*) => {
        /// The gRPC methods of the server.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[expect(missing_docs, reason = "the methods are those of the .proto files")]
        pub enum Method {$($(
            $method,
        )*)*}

        const ROWS: &[Row] = &[$($(Row {
            kind: stringify!($kind),
            service: $service,
            name: stringify!($method),
            callers: Callers::$callers,
            json_paths: &[$($path),*],
        },)*)*];

        impl Method {
            /// All methods, in the order of their numbers.
            pub const ALL: [Self; ROWS.len()] = [$($(Self::$method,)*)*];
        }

        $($($(
            impl AuditedRequest for $of {
                #[allow(unused_variables, reason = "some requests name no objects")]
                fn describe(&self, $on: &mut Objects) -> Category {
                    let $request = self;
                    $($describe;)*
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

// First line of a row: kind of call, name, request and response. Second line: callers, paths below
// `/v3/`, whether the audit log counts the call as a read or a change, and the objects that its
// line names. A stream without a request shares it with another method, or is not in the log.
methods! {
    |request, on|
    "etcdserverpb.KV" {
        unary Range(pb::RangeRequest) -> pb::RangeResponse:
            Readers, ["kv/range"], Read, on.add_keys(&request.key, &request.range_end);
        server_stream RangeStream: Readers, [];
        unary Put(pb::PutRequest) -> pb::PutResponse:
            Writers, ["kv/put"], Change, on.add("key", &request.key);
        unary DeleteRange(pb::DeleteRangeRequest) -> pb::DeleteRangeResponse:
            Writers, ["kv/deleterange"], Change, on.add_keys(&request.key, &request.range_end);
        unary Txn(pb::TxnRequest) -> pb::TxnResponse:
            Writers, ["kv/txn"], category_of(request), on.add_txn(request);
        unary Compact(pb::CompactionRequest) -> pb::CompactionResponse:
            Admins, ["kv/compaction"], Change, on.add("revision", &request.revision.to_string());
    }
    "etcdserverpb.Watch" {
        bidi_stream Watch(pb::WatchCreateRequest) -> pb::WatchResponse:
            Readers, ["watch"], Read, on.add_keys(&request.key, &request.range_end);
    }
    "etcdserverpb.Lease" {
        unary LeaseGrant(pb::LeaseGrantRequest) -> pb::LeaseGrantResponse:
            Users, ["lease/grant"], Change, on.add_id("lease", request.id.cast_unsigned());
        unary LeaseRevoke(pb::LeaseRevokeRequest) -> pb::LeaseRevokeResponse:
            Owners, ["lease/revoke", "kv/lease/revoke"], Change,
            on.add_id("lease", request.id.cast_unsigned());
        bidi_stream LeaseKeepAlive: Owners, ["lease/keepalive"];
        // The response has the keys of the lease only for clients that may read them.
        unary LeaseTimeToLive(pb::LeaseTimeToLiveRequest) -> pb::LeaseTimeToLiveResponse:
            Users, ["lease/timetolive", "kv/lease/timetolive"], Read,
            on.add_id("lease", request.id.cast_unsigned());
        unary LeaseLeases(pb::LeaseLeasesRequest) -> pb::LeaseLeasesResponse:
            Readers, ["lease/leases", "kv/lease/leases"], Read;
    }
    "etcdserverpb.Cluster" {
        unary MemberList(pb::MemberListRequest) -> pb::MemberListResponse:
            Users, ["cluster/member/list"], Read;
        unary MemberAdd(pb::MemberAddRequest) -> pb::MemberAddResponse:
            Admins, ["cluster/member/add"], Change, on.add_urls(&request.peer_ur_ls);
        unary MemberRemove(pb::MemberRemoveRequest) -> pb::MemberRemoveResponse:
            Admins, ["cluster/member/remove"], Change, on.add_id("member", request.id);
        unary MemberUpdate(pb::MemberUpdateRequest) -> pb::MemberUpdateResponse:
            Admins, ["cluster/member/update"], Change,
            on.add_id("member", request.id), on.add_urls(&request.peer_ur_ls);
        unary MemberPromote(pb::MemberPromoteRequest) -> pb::MemberPromoteResponse:
            Admins, ["cluster/member/promote"], Change, on.add_id("member", request.id);
    }
    "etcdserverpb.Maintenance" {
        unary MoveLeader(pb::MoveLeaderRequest) -> pb::MoveLeaderResponse:
            Admins, ["maintenance/transfer-leadership"], Change,
            on.add_id("member", request.target_id);
        // Only administrators may raise or end an alarm.
        unary Alarm(pb::AlarmRequest) -> pb::AlarmResponse:
            Users, ["maintenance/alarm"],
            if request.action == AlarmAction::Get as i32 { Read } else { Change },
            on.add_id("member", request.member_id);
        unary Status(pb::StatusRequest) -> pb::StatusResponse:
            Users, ["maintenance/status"], Read;
        unary Defragment(pb::DefragmentRequest) -> pb::DefragmentResponse:
            Admins, ["maintenance/defragment"], Change;
        unary Hash(pb::HashRequest) -> pb::HashResponse:
            Admins, ["maintenance/hash"], Read;
        unary HashKV(pb::HashKvRequest) -> pb::HashKvResponse:
            Admins, ["maintenance/hashkv"], Read;
        server_stream Snapshot(pb::SnapshotRequest) -> pb::SnapshotResponse:
            Admins, ["maintenance/snapshot"], Change;
        unary Downgrade(pb::DowngradeRequest) -> pb::DowngradeResponse:
            Admins, ["maintenance/downgrade"], Change, on.add("version", &request.version);
    }
    "etcdserverpb.Auth" {
        unary AuthEnable(pb::AuthEnableRequest) -> pb::AuthEnableResponse:
            Admins, ["auth/enable"], Change;
        unary AuthDisable(pb::AuthDisableRequest) -> pb::AuthDisableResponse:
            Admins, ["auth/disable"], Change;
        unary AuthStatus(pb::AuthStatusRequest) -> pb::AuthStatusResponse:
            Admins, ["auth/status"], Read;
        unary Authenticate(pb::AuthenticateRequest) -> pb::AuthenticateResponse:
            Everybody, ["auth/authenticate"], Change, on.add("user", &request.name);
        unary UserAdd(pb::AuthUserAddRequest) -> pb::AuthUserAddResponse:
            Admins, ["auth/user/add"], Change, on.add("user", &request.name);
        unary UserGet(pb::AuthUserGetRequest) -> pb::AuthUserGetResponse:
            Owners, ["auth/user/get"], Read, on.add("user", &request.name);
        unary UserList(pb::AuthUserListRequest) -> pb::AuthUserListResponse:
            Admins, ["auth/user/list"], Read;
        unary UserDelete(pb::AuthUserDeleteRequest) -> pb::AuthUserDeleteResponse:
            Admins, ["auth/user/delete"], Change, on.add("user", &request.name);
        unary UserChangePassword(pb::AuthUserChangePasswordRequest)
            -> pb::AuthUserChangePasswordResponse:
            Admins, ["auth/user/changepw"], Change, on.add("user", &request.name);
        unary UserGrantRole(pb::AuthUserGrantRoleRequest) -> pb::AuthUserGrantRoleResponse:
            Admins, ["auth/user/grant"], Change,
            on.add("user", &request.user), on.add("role", &request.role);
        unary UserRevokeRole(pb::AuthUserRevokeRoleRequest) -> pb::AuthUserRevokeRoleResponse:
            Admins, ["auth/user/revoke"], Change,
            on.add("user", &request.name), on.add("role", &request.role);
        unary RoleAdd(pb::AuthRoleAddRequest) -> pb::AuthRoleAddResponse:
            Admins, ["auth/role/add"], Change, on.add("role", &request.name);
        unary RoleGet(pb::AuthRoleGetRequest) -> pb::AuthRoleGetResponse:
            Owners, ["auth/role/get"], Read, on.add("role", &request.role);
        unary RoleList(pb::AuthRoleListRequest) -> pb::AuthRoleListResponse:
            Admins, ["auth/role/list"], Read;
        unary RoleDelete(pb::AuthRoleDeleteRequest) -> pb::AuthRoleDeleteResponse:
            Admins, ["auth/role/delete"], Change, on.add("role", &request.role);
        unary RoleGrantPermission(pb::AuthRoleGrantPermissionRequest)
            -> pb::AuthRoleGrantPermissionResponse:
            Admins, ["auth/role/grant"], Change, on.add("role", &request.name),
            request.perm.iter().for_each(|granted| on.add_keys(&granted.key, &granted.range_end));
        unary RoleRevokePermission(pb::AuthRoleRevokePermissionRequest)
            -> pb::AuthRoleRevokePermissionResponse:
            Admins, ["auth/role/revoke"], Change,
            on.add("role", &request.role), on.add_keys(&request.key, &request.range_end);
    }
    "v3lockpb.Lock" {
        unary Lock(lock::LockRequest) -> lock::LockResponse:
            Participants, ["lock/lock"], Change, on.add("lock", &request.name);
        unary Unlock(lock::UnlockRequest) -> lock::UnlockResponse:
            Owners, ["lock/unlock"], Change, on.add("key", &request.key);
    }
    "v3electionpb.Election" {
        unary Campaign(election::CampaignRequest) -> election::CampaignResponse:
            Participants, ["election/campaign"], Change, on.add("election", &request.name);
        unary Proclaim(election::ProclaimRequest) -> election::ProclaimResponse:
            Owners, ["election/proclaim"], Change, on.add_leader(request.leader.as_ref());
        unary Leader(election::LeaderRequest) -> election::LeaderResponse:
            Readers, ["election/leader"], Read, on.add("election", &request.name);
        server_stream Observe: Readers, ["election/observe"];
        unary Resign(election::ResignRequest) -> election::ResignResponse:
            Owners, ["election/resign"], Change, on.add_leader(request.leader.as_ref());
    }
}

impl Method {
    const fn row(self) -> &'static Row {
        &ROWS[self as usize]
    }

    /// Returns the clients that may call the method while authentication is on.
    #[must_use]
    pub const fn callers(self) -> Callers {
        self.row().callers
    }

    /// Returns the paths of the method in the JSON gateway, below `/v3/`.
    #[must_use]
    pub const fn json_paths(self) -> &'static [&'static str] {
        self.row().json_paths
    }

    /// Whether a learner serves such a stream (etcd's rule). A backup can come from any member.
    pub(crate) const fn is_allowed_on_learner(self) -> bool {
        matches!(self, Self::Snapshot)
    }

    /// Whether the duration of a call shows the speed of the member. It does not if the call waits
    /// for other clients.
    pub(crate) fn is_work(self) -> bool {
        self.row().kind == "unary" && !matches!(self, Self::Lock | Self::Campaign)
    }

    /// Returns the labels of the method in the metrics.
    pub(crate) const fn labels(self) -> [(&'static str, &'static str); 3] {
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

    /// Returns the service and the name of the method.
    pub(crate) const fn names(self) -> (&'static str, &'static str) {
        (self.row().service, self.row().name)
    }
}

/// Writes the path of the method in gRPC, without the slash at its beginning.
impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (service, name) = self.names();
        write!(f, "{service}/{name}")
    }
}
