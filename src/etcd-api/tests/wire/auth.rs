//! Tests authentication end to end, including a matrix of every method against every kind of user.

use std::time::Duration;

use admission::Purpose;
use futures::future::BoxFuture;
use model::Identity;
use proto::authpb::{Permission, UserAddOptions};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::v3electionpb::election_client::ElectionClient;
use proto::v3electionpb::{CampaignRequest, LeaderRequest};
use proto::v3lockpb::lock_client::LockClient;
use proto::v3lockpb::{LockRequest, UnlockRequest};
use server::Options;
use testkit::{Poller, TIMEOUT};
use testkit_member::Member;
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::support::{assert_rejected, put};
use crate::watch::Stream;

pub(crate) const READ: i32 = 0;
const WRITE: i32 = 1;
const READ_WRITE: i32 = 2;

pub(crate) fn with<T>(token: Option<&str>, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(token) = token {
        request
            .metadata_mut()
            .insert("token", token.parse().expect("a token is text"));
    }
    request
}

pub(crate) fn add_user(name: &str) -> pb::AuthUserAddRequest {
    pb::AuthUserAddRequest {
        name: name.to_owned(),
        password: format!("{name}-password"),
        ..Default::default()
    }
}

pub(crate) fn grant_role(user: &str, role: &str) -> pb::AuthUserGrantRoleRequest {
    pb::AuthUserGrantRoleRequest {
        user: user.to_owned(),
        role: role.to_owned(),
    }
}

pub(crate) fn add_role(name: &str) -> pb::AuthRoleAddRequest {
    pb::AuthRoleAddRequest {
        name: name.to_owned(),
    }
}

pub(crate) fn allow(
    role: &str,
    perm_type: i32,
    key: &'static str,
    range_end: &'static str,
) -> pb::AuthRoleGrantPermissionRequest {
    let perm = Permission {
        perm_type,
        key: key.into(),
        range_end: range_end.into(),
    };
    pb::AuthRoleGrantPermissionRequest {
        name: role.to_owned(),
        perm: Some(perm),
    }
}

pub(crate) fn get(key: &'static str, range_end: &'static str) -> pb::RangeRequest {
    pb::RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        ..Default::default()
    }
}

pub(crate) async fn auth(member: &Member) -> AuthClient<Channel> {
    AuthClient::new(member.channel().await)
}

pub(crate) async fn log_in(member: &Member, name: &str) -> String {
    let request = pb::AuthenticateRequest {
        name: name.to_owned(),
        password: format!("{name}-password"),
    };
    auth(member)
        .await
        .authenticate(request)
        .await
        .expect("a token")
        .into_inner()
        .token
}

/// Starts a member with authentication enabled.
///
/// The user "writer" can read and write the keys from "a" to "m", "reader" can read the same range,
/// and "none" has no role. The store contains the keys "b" (attached to lease 9) and "z".
async fn secured() -> Member {
    secured_with(Options::default()).await
}

pub(crate) async fn secured_with(options: Options) -> Member {
    secure(Member::start_with(options).await).await
}

/// Adds the users and keys described in [`secured`], and enables authentication.
pub(crate) async fn secure(member: Member) -> Member {
    let mut auth = auth(&member).await;
    for name in ["root", "writer", "reader", "none"] {
        auth.user_add(add_user(name)).await.expect("a user");
    }
    for (user, role) in [("root", "root"), ("writer", "rw"), ("reader", "ro")] {
        auth.role_add(add_role(role)).await.expect("a role");
        auth.user_grant_role(grant_role(user, role))
            .await
            .expect("a grant");
    }
    auth.role_grant_permission(allow("rw", READ_WRITE, "a", "m"))
        .await
        .expect("a permission");
    auth.role_grant_permission(allow("ro", READ, "a", "m"))
        .await
        .expect("a permission");
    let lease = pb::LeaseGrantRequest { id: 9, ttl: 600 };
    member
        .lease()
        .await
        .lease_grant(lease)
        .await
        .expect("a lease");
    let mut kv = member.kv().await;
    kv.put(pb::PutRequest {
        lease: 9,
        ..put("b", "secret")
    })
    .await
    .expect("a put");
    kv.put(put("z", "secret")).await.expect("a put");
    auth.auth_enable(pb::AuthEnableRequest {})
        .await
        .expect("it is on");
    member
}

/// Starts a member with authentication enabled and a root user. Logging in returns a JWT.
pub(crate) async fn secured_with_signed_tokens(options: Options) -> Member {
    let dir = tempfile::tempdir().expect("a folder");
    let secret = dir.path().join("secret");
    std::fs::write(&secret, "a secret").expect("written");
    let tokens = format!("jwt,sign-method=HS256,priv-key={}", secret.display())
        .parse()
        .expect("tokens");
    let member = Member::start_with_config(options, |config| config.auth.tokens = tokens).await;
    let mut auth = auth(&member).await;
    auth.user_add(add_user("root")).await.expect("a user");
    auth.user_grant_role(grant_role("root", "root"))
        .await
        .expect("a role");
    auth.auth_enable(pb::AuthEnableRequest {})
        .await
        .expect("it is on");
    member
}

type Call = fn(Channel, Option<String>) -> BoxFuture<'static, Code>;

fn code<T>(response: Result<T, Status>) -> Code {
    response.err().map_or(Code::Ok, |status| status.code())
}

macro_rules! call {
    ($client:ident, $method:ident, $message:expr) => {
        |channel, token| {
            Box::pin(async move {
                code(
                    $client::new(channel)
                        .$method(with(token.as_deref(), $message))
                        .await,
                )
            })
        }
    };
}

async fn keep_alive(id: i64, channel: Channel, token: Option<String>) -> Code {
    let renewals = with(
        token.as_deref(),
        tokio_stream::once(pb::LeaseKeepAliveRequest { id }),
    );
    let responses = LeaseClient::new(channel).lease_keep_alive(renewals).await;
    code(responses.expect("a stream").into_inner().message().await)
}

const OK: Code = Code::Ok;
const NO: Code = Code::PermissionDenied;
/// The code for `user name is empty` or any other invalid argument.
const ARGUMENT: Code = Code::InvalidArgument;
const UNKNOWN: Code = Code::NotFound;

/// Returns the expected codes for each method, in this order: root, writer, reader, a user with no
/// role, and an anonymous caller.
fn table() -> Vec<(&'static str, Call, [Code; 5])> {
    vec![
        (
            "range",
            call!(KvClient, range, get("b", "")),
            [OK, OK, OK, NO, ARGUMENT],
        ),
        (
            "range of all",
            call!(KvClient, range, get("\0", "\0")),
            [OK, NO, NO, NO, ARGUMENT],
        ),
        (
            "range from there on",
            call!(KvClient, range, get("b", "\0")),
            [OK, NO, NO, NO, ARGUMENT],
        ),
        (
            "range stream",
            call!(KvClient, range_stream, get("a", "m")),
            [OK, OK, OK, NO, ARGUMENT],
        ),
        (
            "range stream elsewhere",
            call!(KvClient, range_stream, get("a", "n")),
            [OK, NO, NO, NO, ARGUMENT],
        ),
        (
            "put",
            call!(KvClient, put, put("c", "")),
            [OK, OK, NO, NO, ARGUMENT],
        ),
        (
            "put elsewhere",
            call!(KvClient, put, put("z", "")),
            [OK, NO, NO, NO, ARGUMENT],
        ),
        (
            "delete",
            call!(
                KvClient,
                delete_range,
                pb::DeleteRangeRequest {
                    key: "d".into(),
                    ..Default::default()
                }
            ),
            [OK, OK, NO, NO, ARGUMENT],
        ),
        (
            "empty txn",
            call!(KvClient, txn, pb::TxnRequest::default()),
            [OK, OK, OK, OK, ARGUMENT],
        ),
        (
            "txn that reads",
            call!(KvClient, txn, reading("z")),
            [OK, NO, NO, NO, ARGUMENT],
        ),
        (
            "txn that reads inside",
            call!(KvClient, txn, reading_inside("z")),
            [OK, NO, NO, NO, ARGUMENT],
        ),
        (
            "txn that may read",
            call!(KvClient, txn, reading("b")),
            [OK, OK, OK, NO, ARGUMENT],
        ),
        (
            "compact",
            call!(
                KvClient,
                compact,
                pb::CompactionRequest {
                    revision: 2,
                    physical: false
                }
            ),
            [OK, NO, NO, NO, ARGUMENT],
        ),
        (
            "lease grant",
            call!(
                LeaseClient,
                lease_grant,
                pb::LeaseGrantRequest { id: 0, ttl: 60 }
            ),
            [OK, OK, OK, OK, ARGUMENT],
        ),
        (
            "lease revoke",
            call!(LeaseClient, lease_revoke, pb::LeaseRevokeRequest { id: 77 }),
            [UNKNOWN, UNKNOWN, UNKNOWN, UNKNOWN, ARGUMENT],
        ),
        (
            "lease with keys",
            call!(
                LeaseClient,
                lease_time_to_live,
                pb::LeaseTimeToLiveRequest { id: 9, keys: true }
            ),
            [OK, OK, OK, NO, ARGUMENT],
        ),
        (
            "lease without keys",
            call!(
                LeaseClient,
                lease_time_to_live,
                pb::LeaseTimeToLiveRequest { id: 9, keys: false }
            ),
            [OK, OK, OK, OK, ARGUMENT],
        ),
        (
            "lease keep alive",
            |channel, token| Box::pin(keep_alive(9, channel, token)),
            [OK, OK, NO, NO, ARGUMENT],
        ),
        (
            "unknown lease keep alive",
            |channel, token| Box::pin(keep_alive(77, channel, token)),
            [OK, OK, OK, OK, ARGUMENT],
        ),
        (
            "leases",
            call!(LeaseClient, lease_leases, pb::LeaseLeasesRequest {}),
            [OK, OK, OK, NO, ARGUMENT],
        ),
        (
            "member list",
            call!(ClusterClient, member_list, pb::MemberListRequest::default()),
            [OK, OK, OK, OK, ARGUMENT],
        ),
        (
            "member add",
            call!(ClusterClient, member_add, pb::MemberAddRequest::default()),
            [ARGUMENT, NO, NO, NO, ARGUMENT],
        ),
        (
            "member remove",
            call!(
                ClusterClient,
                member_remove,
                pb::MemberRemoveRequest { id: 99 }
            ),
            [UNKNOWN, NO, NO, NO, ARGUMENT],
        ),
        (
            "member promote",
            call!(
                ClusterClient,
                member_promote,
                pb::MemberPromoteRequest { id: 99 }
            ),
            [UNKNOWN, NO, NO, NO, ARGUMENT],
        ),
        (
            "member update",
            call!(
                ClusterClient,
                member_update,
                pb::MemberUpdateRequest::default()
            ),
            [ARGUMENT, NO, NO, NO, ARGUMENT],
        ),
        (
            "status",
            call!(MaintenanceClient, status, pb::StatusRequest {}),
            [OK, OK, OK, OK, ARGUMENT],
        ),
        (
            "alarms",
            call!(MaintenanceClient, alarm, pb::AlarmRequest::default()),
            [OK, OK, OK, OK, ARGUMENT],
        ),
        (
            "alarm off",
            call!(
                MaintenanceClient,
                alarm,
                pb::AlarmRequest {
                    action: 2,
                    member_id: 0,
                    alarm: 1
                }
            ),
            [OK, NO, NO, NO, ARGUMENT],
        ),
        (
            "defragment",
            call!(MaintenanceClient, defragment, pb::DefragmentRequest {}),
            [OK, NO, NO, NO, ARGUMENT],
        ),
        (
            "hash",
            call!(MaintenanceClient, hash, pb::HashRequest {}),
            [OK, NO, NO, NO, ARGUMENT],
        ),
        (
            "hash kv",
            call!(
                MaintenanceClient,
                hash_kv,
                pb::HashKvRequest { revision: 0 }
            ),
            [OK, NO, NO, NO, ARGUMENT],
        ),
        (
            "snapshot",
            call!(MaintenanceClient, snapshot, pb::SnapshotRequest {}),
            [OK, NO, NO, NO, ARGUMENT],
        ),
        (
            "move leader",
            call!(
                MaintenanceClient,
                move_leader,
                pb::MoveLeaderRequest { target_id: 99 }
            ),
            [Code::FailedPrecondition, NO, NO, NO, ARGUMENT],
        ),
        (
            "downgrade",
            call!(
                MaintenanceClient,
                downgrade,
                pb::DowngradeRequest::default()
            ),
            [ARGUMENT, NO, NO, NO, ARGUMENT],
        ),
        (
            "auth status",
            call!(AuthClient, auth_status, pb::AuthStatusRequest {}),
            [OK, NO, NO, NO, ARGUMENT],
        ),
        (
            "auth enable",
            call!(AuthClient, auth_enable, pb::AuthEnableRequest {}),
            [OK, NO, NO, NO, ARGUMENT],
        ),
        (
            "user add",
            call!(AuthClient, user_add, add_user("")),
            [ARGUMENT, NO, NO, NO, ARGUMENT],
        ),
        (
            "user get",
            call!(
                AuthClient,
                user_get,
                pb::AuthUserGetRequest {
                    name: "reader".to_owned()
                }
            ),
            [OK, NO, OK, NO, ARGUMENT],
        ),
        (
            "user list",
            call!(AuthClient, user_list, pb::AuthUserListRequest {}),
            [OK, NO, NO, NO, ARGUMENT],
        ),
        (
            "user delete",
            call!(
                AuthClient,
                user_delete,
                pb::AuthUserDeleteRequest {
                    name: "root".to_owned()
                }
            ),
            [ARGUMENT, NO, NO, NO, ARGUMENT],
        ),
        (
            "user password",
            call!(
                AuthClient,
                user_change_password,
                pb::AuthUserChangePasswordRequest {
                    name: "x".to_owned(),
                    ..Default::default()
                }
            ),
            [Code::FailedPrecondition, NO, NO, NO, ARGUMENT],
        ),
        (
            "user grant",
            call!(AuthClient, user_grant_role, grant_role("root", "root")),
            [OK, NO, NO, NO, ARGUMENT],
        ),
        (
            "user revoke",
            call!(
                AuthClient,
                user_revoke_role,
                pb::AuthUserRevokeRoleRequest {
                    name: "root".to_owned(),
                    role: "root".to_owned()
                }
            ),
            [ARGUMENT, NO, NO, NO, ARGUMENT],
        ),
        (
            "role add",
            call!(AuthClient, role_add, add_role("")),
            [ARGUMENT, NO, NO, NO, ARGUMENT],
        ),
        (
            "role get",
            call!(
                AuthClient,
                role_get,
                pb::AuthRoleGetRequest {
                    role: "ro".to_owned()
                }
            ),
            [OK, NO, OK, NO, ARGUMENT],
        ),
        (
            "role list",
            call!(AuthClient, role_list, pb::AuthRoleListRequest {}),
            [OK, NO, NO, NO, ARGUMENT],
        ),
        (
            "role delete",
            call!(
                AuthClient,
                role_delete,
                pb::AuthRoleDeleteRequest {
                    role: "root".to_owned()
                }
            ),
            [ARGUMENT, NO, NO, NO, ARGUMENT],
        ),
        (
            "role grant",
            call!(
                AuthClient,
                role_grant_permission,
                pb::AuthRoleGrantPermissionRequest {
                    name: "ro".to_owned(),
                    perm: None
                }
            ),
            [ARGUMENT, NO, NO, NO, ARGUMENT],
        ),
        (
            "role revoke",
            call!(
                AuthClient,
                role_revoke_permission,
                pb::AuthRoleRevokePermissionRequest {
                    role: "ro".to_owned(),
                    ..Default::default()
                }
            ),
            [Code::FailedPrecondition, NO, NO, NO, ARGUMENT],
        ),
    ]
}

fn reading(key: &'static str) -> pb::TxnRequest {
    let range = pb::request_op::Request::RequestRange(get(key, ""));
    pb::TxnRequest {
        failure: vec![pb::RequestOp {
            request: Some(range),
        }],
        ..Default::default()
    }
}

fn reading_inside(key: &'static str) -> pb::TxnRequest {
    let inner = pb::request_op::Request::RequestTxn(reading(key));
    pb::TxnRequest {
        failure: vec![pb::RequestOp {
            request: Some(inner),
        }],
        ..Default::default()
    }
}

#[tokio::test]
async fn write_flood_waits_for_per_user_permits() {
    // This lengthens the request timeout, so that the puts don't time out on a busy machine.
    let patient = |config: &mut node::Config| config.election_timeout = Duration::from_secs(60);
    let member = secure(Member::start_with_config(Options::default(), patient).await).await;
    let token = log_in(&member, "writer").await;
    let handle = member.handle();
    let writer = handle.auth().identify(Some(&token)).await.expect("a user");
    let put = || model::PutRequest {
        key: "c".into(),
        ..model::PutRequest::default()
    };
    // These puts all start in a single poll, so they exceed the in-flight limit that all clients
    // share.
    let puts = futures::future::join_all((0..5100).map(|_| handle.put(writer.clone(), put())));
    assert_eq!(
        tokio::task::unconstrained(puts)
            .await
            .iter()
            .filter(|put| put.is_err())
            .count(),
        0
    );
    member.stop().await;
}

#[tokio::test]
async fn every_method_enforces_access_for_every_user_kind() {
    let member = secured().await;
    let channel = member.channel().await;
    let mut tokens = Vec::new();
    for name in ["root", "writer", "reader", "none"] {
        tokens.push(Some(log_in(&member, name).await));
    }
    tokens.push(None);
    for (name, call, expected) in table() {
        let mut responded = Vec::new();
        for token in &tokens {
            responded.push(call(channel.clone(), token.clone()).await);
        }
        assert_eq!(responded, expected, "{name}");
    }
    for (name, call, _) in table() {
        let responded = call(channel.clone(), Some("no token".to_owned())).await;
        assert_eq!(responded, Code::Unauthenticated, "{name}");
    }
    member.stop().await;
}

#[tokio::test]
async fn login_returns_token_and_wrong_password_reveals_nothing() {
    let member = secured().await;
    let mut auth = auth(&member).await;
    let request = |name: &str, password: &str| pb::AuthenticateRequest {
        name: name.to_owned(),
        password: password.to_owned(),
    };
    let failed = "etcdserver: authentication failed, invalid user ID or password";
    for (name, password) in [
        ("reader", "wrong"),
        ("nobody", "wrong"),
        ("", ""),
        ("reader", ""),
    ] {
        assert_rejected(
            auth.authenticate(request(name, password)).await,
            Code::InvalidArgument,
            failed,
        );
    }
    let root = log_in(&member, "root").await;
    let options = Some(UserAddOptions { no_password: true });
    let certified = pb::AuthUserAddRequest {
        options,
        ..add_user("certified")
    };
    auth.user_add(with(Some(&root), certified))
        .await
        .expect("a user");
    let unwanted = "auth: authentication failed, password was given for no password user";
    assert_rejected(
        auth.authenticate(request("certified", "x")).await,
        Code::Unknown,
        unwanted,
    );
    let long = pb::AuthUserAddRequest {
        password: "x".repeat(73),
        ..add_user("long")
    };
    let too_long = "bcrypt: password length exceeds 72 bytes";
    assert_rejected(
        auth.user_add(with(Some(&root), long)).await,
        Code::Unknown,
        too_long,
    );

    let token = log_in(&member, "reader").await;
    let (letters, index) = token.split_once('.').expect("letters and an index");
    assert!(
        letters.len() == 16 && index.parse::<u64>().is_ok(),
        "{token}"
    );
    let mut kv = member.kv().await;
    for (name, value) in [
        ("token", token.clone()),
        ("authorization", token.clone()),
        ("authorization", format!("Bearer {token}")),
    ] {
        let mut request = Request::new(get("b", ""));
        request
            .metadata_mut()
            .insert(name, value.parse().expect("text"));
        assert_eq!(
            kv.range(request).await.expect("a range").into_inner().count,
            1,
            "{name}"
        );
    }
    let password = "other".to_owned();
    let change = pb::AuthUserChangePasswordRequest {
        name: "reader".to_owned(),
        password,
        ..Default::default()
    };
    auth.user_change_password(with(Some(&root), change))
        .await
        .expect("another password");
    let invalid = "etcdserver: invalid auth token";
    assert_rejected(
        kv.range(with(Some(&token), get("b", ""))).await,
        Code::Unauthenticated,
        invalid,
    );
    assert_rejected(
        auth.authenticate(request("reader", "reader-password"))
            .await,
        Code::InvalidArgument,
        failed,
    );
    auth.authenticate(request("reader", "other"))
        .await
        .expect("a token");

    auth.auth_disable(with(Some(&root), pb::AuthDisableRequest {}))
        .await
        .expect("it is off");
    kv.range(with(Some(&token), get("z", "")))
        .await
        .expect("authentication is off");
    let off = "etcdserver: authentication is not enabled";
    assert_rejected(
        auth.authenticate(request("reader", "other")).await,
        Code::FailedPrecondition,
        off,
    );
    member.stop().await;
}

#[tokio::test]
async fn hashed_password_is_rejected_instead_of_setting_empty_password() {
    let member = Member::start().await;
    let mut auth = auth(&member).await;
    let name = "anna".to_owned();
    let hashed_password = "aGFzaA==".to_owned();
    let rejection = "hashedPassword is not supported; use the password field instead";
    let add = pb::AuthUserAddRequest {
        password: String::new(),
        hashed_password: hashed_password.clone(),
        ..add_user(&name)
    };
    assert_rejected(auth.user_add(add).await, Code::InvalidArgument, rejection);
    auth.user_add(add_user(&name)).await.expect("a user");
    let change = pb::AuthUserChangePasswordRequest {
        name,
        password: String::new(),
        hashed_password,
    };
    assert_rejected(
        auth.user_change_password(change).await,
        Code::InvalidArgument,
        rejection,
    );
    member.stop().await;
}

#[tokio::test]
async fn roles_and_permissions_are_listed_as_granted() {
    let member = secured().await;
    let mut auth = auth(&member).await;
    let root = log_in(&member, "root").await;
    let status = auth
        .auth_status(with(Some(&root), pb::AuthStatusRequest {}))
        .await
        .expect("a status")
        .into_inner();
    assert_eq!(
        (status.enabled, status.auth_revision),
        (true, 13),
        "four users, three roles, three grants, two permissions"
    );
    let users = auth
        .user_list(with(Some(&root), pb::AuthUserListRequest {}))
        .await
        .expect("users")
        .into_inner()
        .users;
    assert_eq!(users, ["none", "reader", "root", "writer"]);
    let role = |name: &str| pb::AuthRoleGetRequest {
        role: name.to_owned(),
    };
    let all = Permission {
        perm_type: READ_WRITE,
        key: "".into(),
        range_end: "\0".into(),
    };
    let perm = auth
        .role_get(with(Some(&root), role("root")))
        .await
        .expect("a role")
        .into_inner()
        .perm;
    assert_eq!(perm, [all]);
    auth.role_grant_permission(with(Some(&root), allow("ro", READ, "0", "")))
        .await
        .expect("a permission");
    auth.role_grant_permission(with(Some(&root), allow("ro", READ_WRITE, "a", "m")))
        .await
        .expect("a permission");
    let perm = auth
        .role_get(with(Some(&root), role("ro")))
        .await
        .expect("a role")
        .into_inner()
        .perm;
    let single = Permission {
        perm_type: READ,
        key: "0".into(),
        range_end: "".into(),
    };
    assert_eq!(
        perm,
        [
            single,
            Permission {
                perm_type: READ_WRITE,
                key: "a".into(),
                range_end: "m".into()
            }
        ]
    );
    member.stop().await;
}

#[tokio::test]
async fn write_permission_does_not_allow_reads() {
    let member = secured().await;
    let mut auth = auth(&member).await;
    let root = log_in(&member, "root").await;
    auth.role_grant_permission(with(Some(&root), allow("ro", WRITE, "z", "")))
        .await
        .expect("a permission");
    let role = pb::AuthRoleGetRequest {
        role: "ro".to_owned(),
    };
    let role = auth
        .role_get(with(Some(&root), role))
        .await
        .expect("a role");
    let kinds = role.get_ref().perm.iter().map(|perm| perm.perm_type);
    assert_eq!(kinds.collect::<Vec<_>>(), [READ, WRITE]);
    let token = log_in(&member, "reader").await;
    let mut kv = member.kv().await;
    assert_eq!(code(kv.put(with(Some(&token), put("z", "new"))).await), OK);
    assert_eq!(code(kv.range(with(Some(&token), get("z", ""))).await), NO);
    member.stop().await;
}

#[tokio::test]
async fn permission_revocation_applies_to_logged_in_users() {
    let member = secured().await;
    let root = log_in(&member, "root").await;
    let token = log_in(&member, "reader").await;
    let mut kv = member.kv().await;
    assert_eq!(code(kv.range(with(Some(&token), get("b", ""))).await), OK);
    let revoke = pb::AuthRoleRevokePermissionRequest {
        role: "ro".to_owned(),
        key: "a".into(),
        range_end: "m".into(),
    };
    auth(&member)
        .await
        .role_revoke_permission(with(Some(&root), revoke))
        .await
        .expect("it is revoked");
    assert_eq!(code(kv.range(with(Some(&token), get("b", ""))).await), NO);
    member.stop().await;
}

#[tokio::test]
async fn recreated_role_does_not_inherit_former_users() {
    let member = secured().await;
    let mut auth = auth(&member).await;
    let root = log_in(&member, "root").await;
    let token = log_in(&member, "reader").await;
    let mut kv = member.kv().await;
    let delete = pb::AuthRoleDeleteRequest {
        role: "ro".to_owned(),
    };
    auth.role_delete(with(Some(&root), delete))
        .await
        .expect("it is deleted");
    assert_eq!(code(kv.range(with(Some(&token), get("b", ""))).await), NO);
    auth.role_add(with(Some(&root), add_role("ro")))
        .await
        .expect("a role");
    auth.role_grant_permission(with(Some(&root), allow("ro", READ, "a", "m")))
        .await
        .expect("a permission");
    assert_eq!(code(kv.range(with(Some(&token), get("b", ""))).await), NO);
    member.stop().await;
}

#[tokio::test]
async fn keyless_lease_with_an_owner_is_hidden_from_other_users() {
    let member = secured().await;
    let writer = log_in(&member, "writer").await;
    let reader = log_in(&member, "reader").await;
    let delete = pb::DeleteRangeRequest {
        key: "b".into(),
        ..Default::default()
    };
    let mut kv = member.kv().await;
    kv.delete_range(with(Some(&writer), delete))
        .await
        .expect("a delete");
    let mut leases = member.lease().await;
    let grant = pb::LeaseGrantRequest { id: 10, ttl: 600 };
    leases
        .lease_grant(with(Some(&writer), grant))
        .await
        .expect("a lease");
    for (token, expected) in [(writer, vec![9, 10]), (reader, vec![9])] {
        let list = leases.lease_leases(with(Some(&token), pb::LeaseLeasesRequest {}));
        let list = list.await.expect("a list").into_inner();
        let mut ids: Vec<_> = list.leases.iter().map(|lease| lease.id).collect();
        ids.sort_unstable();
        assert_eq!(ids, expected);
    }
    member.stop().await;
}

#[tokio::test]
async fn tokens_and_certificates_are_ignored_while_auth_is_disabled() {
    let member = Member::start().await;
    let handle = member.handle();
    assert_eq!(
        handle.auth().identify(Some("invented.1")).await,
        Ok(Identity::default())
    );
    assert_eq!(
        handle.auth().identify_certificate("root"),
        Identity::default()
    );
    drop(handle);
    member.stop().await;
}

#[tokio::test]
async fn initial_password_is_ignored_once_auth_is_enabled() {
    let member = secured().await;
    let handle = member.handle();
    let before = handle.auth().current().revision();
    timeout(TIMEOUT, handle.auth().ensure_root("another"))
        .await
        .expect("root exists");
    let after = handle.auth().current();
    assert_eq!((after.is_enabled(), after.revision()), (true, before));
    drop(handle);
    member.stop().await;
}

#[tokio::test]
async fn unauthorized_watch_is_rejected_like_etcd() {
    let member = secured().await;
    let reader = log_in(&member, "reader").await;
    let watch = |token: Option<String>, key: &'static str, range_end: &'static str| {
        let create = pb::WatchCreateRequest {
            key: key.into(),
            range_end: range_end.into(),
            ..Default::default()
        };
        let request = pb::WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        };
        let member = &member;
        async move {
            let requests = tokio_stream::StreamExt::chain(
                tokio_stream::iter([request]),
                tokio_stream::pending(),
            );
            let mut request = Request::new(requests);
            if let Some(token) = token {
                request
                    .metadata_mut()
                    .insert("token", token.parse().expect("text"));
            }
            let mut watch = WatchClient::new(member.channel().await);
            let mut responses = watch.watch(request).await.expect("a stream").into_inner();
            responses.message().await.expect("a response").expect("one")
        }
    };
    let allowed = watch(Some(reader.clone()), "a", "m").await;
    assert!(allowed.created && !allowed.canceled);
    let denied = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    // Permission on one key must not extend to all of the keys after it (GHSA-xg4h-6gfc-h4m8).
    for (token, key, range_end, reason) in [
        (Some(reader.clone()), "b", "\0", denied),
        (Some(reader.clone()), "a", "n", denied),
        (Some(reader), "z", "", denied),
        (
            Some("no token".to_owned()),
            "b",
            "",
            "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token",
        ),
        (
            None,
            "b",
            "",
            "rpc error: code = InvalidArgument desc = etcdserver: user name is empty",
        ),
    ] {
        let rejected = watch(token, key, range_end).await;
        assert!(rejected.created && rejected.canceled, "{key}");
        assert_eq!(
            (rejected.watch_id, rejected.cancel_reason.as_str()),
            (-1, reason),
            "{key}"
        );
    }
    member.stop().await;
}

#[tokio::test]
async fn watcher_is_canceled_when_permission_is_revoked() {
    let member = secured().await;
    let root = log_in(&member, "root").await;
    let writer = log_in(&member, "writer").await;
    let create = pb::WatchCreateRequest {
        key: "b".into(),
        ..Default::default()
    };
    let create = pb::WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    // Keep the request stream open so that the watcher stays open too.
    let request = tokio_stream::once(create).chain(tokio_stream::pending());
    let reader = log_in(&member, "reader").await;
    let stream = member
        .watch()
        .await
        .watch(with(Some(&reader), request))
        .await
        .expect("a stream");
    let mut stream = stream.into_inner();
    let mut next = async || {
        stream
            .message()
            .await
            .expect("no error")
            .expect("not the end")
    };
    assert!(next().await.created);
    let mut kv = member.kv().await;
    kv.put(with(Some(&writer), put("b", "seen")))
        .await
        .expect("a put");
    assert_eq!(next().await.events.len(), 1);
    // An auth change that leaves the permission intact doesn't affect the watcher.
    let mut auth = auth(&member).await;
    auth.user_add(with(Some(&root), add_user("another")))
        .await
        .expect("a user");
    let writer = log_in(&member, "writer").await;
    kv.put(with(Some(&writer), put("b", "seen")))
        .await
        .expect("a put");
    assert_eq!(next().await.events.len(), 1);
    let revoke = pb::AuthUserRevokeRoleRequest {
        name: "reader".to_owned(),
        role: "ro".to_owned(),
    };
    auth.user_revoke_role(with(Some(&root), revoke))
        .await
        .expect("revoked");
    let end = next().await;
    assert!(end.canceled && end.events.is_empty(), "{end:?}");
    assert_eq!(
        end.cancel_reason,
        "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
    );
    assert_rejected(stream.message().await, NO, "etcdserver: permission denied");
    member.stop().await;
}

#[tokio::test]
async fn lock_and_election_calls_are_aborted_when_permission_is_revoked() {
    let member = secured().await;
    let [root, writer, reader] = [
        log_in(&member, "root").await,
        log_in(&member, "writer").await,
        log_in(&member, "reader").await,
    ];
    let mut lock = LockClient::new(member.channel().await);
    let mut election = ElectionClient::new(member.channel().await);
    let claim = || LockRequest {
        name: "l".into(),
        lease: 0,
    };
    let candidacy = || CampaignRequest {
        name: "e".into(),
        lease: 0,
        value: "".into(),
    };
    let held = lock
        .lock(with(Some(&root), claim()))
        .await
        .expect("a lock")
        .into_inner();
    election
        .campaign(with(Some(&root), candidacy()))
        .await
        .expect("it leads");
    let request = with(Some(&reader), LeaderRequest { name: "e".into() });
    let mut observed = election
        .observe(request)
        .await
        .expect("a stream")
        .into_inner();
    observed
        .message()
        .await
        .expect("no error")
        .expect("the leader");
    let mut other_lock = lock.clone();
    let mut other_election = election.clone();
    let first = with(Some(&writer), claim());
    let second = with(Some(&writer), candidacy());
    let waits = tokio::spawn(async move { other_lock.lock(first).await });
    let stands = tokio::spawn(async move { other_election.campaign(second).await });
    let mut kv = member.kv().await;
    let mut until = async |key: &'static str, end: &'static str, count: i64| {
        let poller = Poller::start();
        while kv
            .range(with(Some(&root), get(key, end)))
            .await
            .expect("a range")
            .into_inner()
            .count
            != count
        {
            poller
                .wait(&format!("fewer or more than {count} keys are below {key}"))
                .await;
        }
    };
    until("l/", "l0", 2).await;
    until("e/", "e0", 2).await;
    let mut auth = auth(&member).await;
    for (name, role) in [("writer", "rw"), ("reader", "ro")] {
        let revoke = pb::AuthUserRevokeRoleRequest {
            name: name.to_owned(),
            role: role.to_owned(),
        };
        auth.user_revoke_role(with(Some(&root), revoke))
            .await
            .expect("revoked");
    }
    let denied = "etcdserver: permission denied";
    assert_rejected(
        timeout(TIMEOUT, waits)
            .await
            .expect("in time")
            .expect("no panic"),
        NO,
        denied,
    );
    assert_rejected(
        timeout(TIMEOUT, stands)
            .await
            .expect("in time")
            .expect("no panic"),
        NO,
        denied,
    );
    assert_rejected(
        timeout(TIMEOUT, observed.message()).await.expect("in time"),
        NO,
        denied,
    );
    until("l/", "l0", 1).await;
    until("e/", "e0", 1).await;
    lock.unlock(with(Some(&root), UnlockRequest { key: held.key }))
        .await
        .expect("an end");
    until("l/", "l0", 0).await;
    member.stop().await;
}

#[tokio::test]
#[ignore = "slow: creates 50,000 watchers"]
async fn watchers_per_user_are_limited_only_by_memory() {
    let member = secured().await;
    let watch = async |user: &str, count: usize| {
        let create = pb::WatchCreateRequest {
            key: "b".into(),
            ..Default::default()
        };
        let create = pb::WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        };
        let request = tokio_stream::iter(vec![create; count]).chain(tokio_stream::pending());
        let token = log_in(&member, user).await;
        let mut stream = member
            .watch()
            .await
            .watch(with(Some(&token), request))
            .await
            .expect("a stream")
            .into_inner();
        let mut reason = String::new();
        for _ in 0..count {
            reason = stream
                .message()
                .await
                .expect("no error")
                .expect("not the end")
                .cancel_reason;
        }
        (stream, reason)
    };
    let (_first, reason) = watch("reader", 50_001).await;
    assert_eq!(reason, "");
    let reader = member.handle().auth().identify_certificate("reader");
    let account = member.handle().memory().tenant(reader.tenant());
    let free = account.bytes_max(Purpose::Streams) - account.used(Purpose::Streams);
    let full = account.count(Purpose::Streams, free - 100_000);
    let (_second, reason) = watch("reader", 100).await;
    assert!(reason.contains("limit client-memory"), "{reason}");
    assert_eq!(watch("writer", 1).await.1, "");
    drop(full);
    member.stop().await;
}

#[tokio::test]
async fn watch_rejections_arrive_in_request_order() {
    let member = secured().await;
    let reader = log_in(&member, "reader").await;
    let create = |key: &'static str| {
        let create = pb::WatchCreateRequest {
            key: key.into(),
            ..Default::default()
        };
        pb::WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        }
    };
    let requests = tokio_stream::iter(["b", "z", "c", "z"].map(create));
    let requests = tokio_stream::StreamExt::chain(requests, tokio_stream::pending());
    let mut watch = WatchClient::new(member.channel().await);
    let mut responses = watch
        .watch(with(Some(&reader), requests))
        .await
        .expect("a stream")
        .into_inner();
    for id in [0, -1, 1, -1] {
        assert_eq!(
            responses
                .message()
                .await
                .expect("a response")
                .expect("one")
                .watch_id,
            id
        );
    }
    member.stop().await;
}

#[tokio::test]
async fn http_returns_401_if_unauthenticated_and_403_if_unauthorized() {
    let member = secured().await;
    let token = log_in(&member, "reader").await;
    let request = |line: &str, token: &str| {
        let authorization = if token.is_empty() {
            String::new()
        } else {
            format!("\r\nauthorization: {token}")
        };
        let request = format!("{line} HTTP/1.1{authorization}");
        let member = &member;
        async move { member.http(&request).await }
    };
    let nobody = request("GET /v1/kv/b", "").await;
    assert!(
        nobody.starts_with("HTTP/1.1 401 ")
            && nobody.to_lowercase().contains("www-authenticate: bearer"),
        "{nobody}"
    );
    assert!(nobody.contains("/problems/unauthenticated"), "{nobody}");
    let browser = member
        .http("GET /v1/kv/b HTTP/1.1\r\nsec-fetch-site: same-origin")
        .await;
    assert!(
        browser.starts_with("HTTP/1.1 401 "),
        "credentials protect a member under any name: {browser}"
    );
    assert!(
        request("GET /v1/kv/b", "Bearer wrong")
            .await
            .starts_with("HTTP/1.1 401 ")
    );
    let bearer = format!("Bearer {token}");
    assert!(request("GET /v1/kv/b", &bearer).await.ends_with("secret"));
    for line in [
        "GET /v1/kv/z",
        "DELETE /v1/kv/b",
        "GET /v1/kv?prefix=",
        "GET /v1/watch?prefix=",
        "GET /v1/locks/a",
    ] {
        let response = request(line, &bearer).await;
        assert!(
            response.starts_with("HTTP/1.1 403 ")
                && response.contains("/problems/permission-denied"),
            "{line}: {response}"
        );
    }
    for line in [
        "GET /v1/sessions",
        "POST /v1/sessions",
        "GET /v1/locks/a",
        "GET /v1/watch?key=b",
        "PUT /v1/kv/b",
    ] {
        assert!(
            request(line, "").await.starts_with("HTTP/1.1 401 "),
            "{line}"
        );
    }
    for line in [
        "GET /health",
        "GET /readyz",
        "GET /livez",
        "GET /version",
        "GET /metrics",
        "GET /openapi.json",
        "GET /console",
        "GET /",
    ] {
        assert!(
            request(line, "").await.starts_with("HTTP/1.1 200 "),
            "{line}"
        );
    }
    member.stop().await;
}

/// Once a user is over the rate limit, every API rejects their requests, except those that release
/// something. Other users aren't affected.
#[tokio::test]
async fn releases_are_exempt_from_per_user_rate_limit() {
    let requests_per_second_per_user = std::num::NonZeroU32::new(2);
    let member = secured_with(Options {
        requests_per_second_per_user,
        ..Options::default()
    })
    .await;
    let writer = log_in(&member, "writer").await;
    let reader = log_in(&member, "reader").await;
    let mut kv = member.kv().await;
    let mut rejection = None;
    for _ in 0..100 {
        rejection = kv.range(with(Some(&writer), get("b", ""))).await.err();
        if rejection.is_some() {
            break;
        }
    }
    let rejection = rejection.expect("a refusal");
    assert_eq!(
        (rejection.code(), rejection.message()),
        (Code::ResourceExhausted, "etcdserver: too many requests")
    );
    kv.range(with(Some(&reader), get("b", "")))
        .await
        .expect("another user");
    for request in ["POST /v3/kv/range", "GET /v1/kv/b"] {
        let mut response = String::new();
        for _ in 0..100 {
            let head = format!(
                "{request} HTTP/1.1\r\nauthorization: Bearer {writer}\r\ncontent-length: 0"
            );
            response = member.http(&head).await;
            if response.starts_with("HTTP/1.1 429 ") {
                break;
            }
        }
        assert!(
            response.starts_with("HTTP/1.1 429 "),
            "{request}: {response}"
        );
    }
    let mut lease = member.lease().await;
    for _ in 0..10 {
        let revoked = lease
            .lease_revoke(with(Some(&writer), pb::LeaseRevokeRequest { id: 77 }))
            .await;
        assert_rejected(
            revoked,
            Code::NotFound,
            "etcdserver: requested lease not found",
        );
    }
    member.stop().await;
}

/// The last key in this test is named like a notice. The lease has no session, though, so the key
/// is really a claim that holds the lock `/y`.
#[tokio::test]
async fn user_cannot_renew_own_lease_if_forbidden_key_is_attached() {
    let member = secured().await;
    let root = log_in(&member, "root").await;
    let writer = log_in(&member, "writer").await;
    let grant = pb::LeaseGrantRequest { id: 0, ttl: 600 };
    let lease = member
        .lease()
        .await
        .lease_grant(with(Some(&writer), grant))
        .await
        .expect("a lease")
        .into_inner()
        .id;
    let mut kv = member.kv().await;
    kv.put(with(
        Some(&writer),
        pb::PutRequest {
            lease,
            ..put("c", "")
        },
    ))
    .await
    .expect("a put");
    assert_eq!(
        keep_alive(lease, member.channel().await, Some(writer.clone())).await,
        OK
    );
    let notice = format!("/y/_notices/{lease:x}").into();
    kv.put(with(
        Some(&root),
        pb::PutRequest {
            key: notice,
            lease,
            ..Default::default()
        },
    ))
    .await
    .expect("a put");
    // The rejection must not stop the keepalives for other leases.
    let renewals = tokio_stream::iter([lease, 9].map(|id| pb::LeaseKeepAliveRequest { id }));
    let mut responses = member
        .lease()
        .await
        .lease_keep_alive(with(Some(&writer), renewals))
        .await
        .expect("a stream")
        .into_inner();
    for ttl in [0, 600] {
        assert_eq!(
            responses
                .message()
                .await
                .expect("an open stream")
                .expect("a response")
                .ttl,
            ttl
        );
    }
    member.stop().await;
}

/// Idle streams from unauthenticated clients must not lock out other clients at the same address.
#[tokio::test]
async fn idle_unauthenticated_clients_do_not_lock_out_others() {
    let member = secured_with(Options {
        connections_per_address_max: 10,
        ..Options::default()
    })
    .await;
    let token = log_in(&member, "reader").await;
    let mut streams = Vec::new();
    for _ in 0..20 {
        let mut stream = Stream::open(&member).await;
        assert!(
            stream
                .create(pb::WatchCreateRequest {
                    key: "b".into(),
                    ..Default::default()
                })
                .await
                .canceled
        );
        streams.push(stream);
    }
    member
        .kv()
        .await
        .range(with(Some(&token), get("b", "")))
        .await
        .expect("a range");
    member.stop().await;
}

/// A client may open its streams long before it has a watcher or a lease.
#[tokio::test]
async fn authenticated_stream_is_not_evicted_before_first_message() {
    let member = secured_with(Options {
        connections_per_address_max: 10,
        ..Options::default()
    })
    .await;
    let token = log_in(&member, "writer").await;
    let (begin, begun) = futures::channel::oneshot::channel::<()>();
    let begun = futures::FutureExt::shared(begun);
    let later = || futures::stream::once(begun.clone());
    let create = |_| {
        let create = pb::WatchCreateRequest {
            key: "b".into(),
            ..Default::default()
        };
        pb::WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        }
    };
    let mut watches = WatchClient::new(member.channel().await);
    let mut events = watches
        .watch(with(Some(&token), later().map(create)))
        .await
        .expect("a stream")
        .into_inner();
    let mut leases = member.lease().await;
    let renewal = later().map(|_| pb::LeaseKeepAliveRequest { id: 9 });
    let mut renewals = leases
        .lease_keep_alive(with(Some(&token), renewal))
        .await
        .expect("a stream")
        .into_inner();
    let mut anonymous = Vec::new();
    for _ in 0..20 {
        anonymous.push(Stream::open(&member).await);
    }
    begin.send(()).expect("both streams");
    assert!(
        events
            .message()
            .await
            .expect("an open stream")
            .expect("a response")
            .created
    );
    assert_eq!(
        renewals
            .message()
            .await
            .expect("an open stream")
            .expect("a response")
            .ttl,
        600
    );
    member.stop().await;
}
