//! Tests the individual rules for users and roles, their stored records, and the permission check
//! for every command.

use bytes::Bytes;
use model::{
    Access, AuthChange, AuthCommand, Command, Compare, CompareResult, DeleteRequest, Identity,
    KeyRange, LeaseId, Op, Operand, Permission, PutRequest, ROOT, RangeRequest, Rejection,
    TokenDigest, TxnRequest,
};
use recipes::counter::Increment;
use recipes::lock::{Enqueue, contender_key};
use recipes::session::{OpenSession, Session, SessionRecord};

use super::harness::{
    Harness, bytes, compact, delete, grant, lock, put, put_leased, put_request, revoke, txn,
};
use crate::metadata::MetadataTable;
use crate::{Auth, Fault, Outcome};

fn auth(command: AuthCommand) -> Command {
    Command::Auth(command)
}

pub(super) fn add_user(name: &str) -> AuthCommand {
    AuthCommand::UserAdd {
        name: name.to_owned(),
        password: Some(bytes("hash")),
    }
}

pub(super) fn add_role(name: &str) -> AuthCommand {
    AuthCommand::RoleAdd {
        name: name.to_owned(),
    }
}

pub(super) fn grant_role(user: &str, role: &str) -> AuthCommand {
    AuthCommand::UserGrantRole {
        user: user.to_owned(),
        role: role.to_owned(),
    }
}

pub(super) fn allow(role: &str, access: Access, key: &str, range_end: &str) -> AuthCommand {
    let permission = Permission {
        access,
        range: KeyRange::from_wire(bytes(key), bytes(range_end)),
    };
    AuthCommand::RoleGrantPermission {
        role: role.to_owned(),
        permission,
    }
}

fn revoke_permission(role: &str, key: &str, range_end: &str) -> AuthCommand {
    AuthCommand::RoleRevokePermission {
        role: role.to_owned(),
        range: KeyRange::from_wire(bytes(key), bytes(range_end)),
    }
}

/// Enables authentication with four users: root, "writer" (read and write access from "a" to "m"),
/// "reader" (read-only access to the same range), and "none" (no role).
fn with_users(harness: &mut Harness) {
    for command in [
        add_user(ROOT),
        grant_role(ROOT, ROOT),
        add_user("writer"),
        add_user("reader"),
        add_user("none"),
        add_role("rw"),
        add_role("ro"),
        allow("rw", Access::ReadWrite, "a", "m"),
        allow("ro", Access::Read, "a", "m"),
        grant_role("writer", "rw"),
        grant_role("reader", "ro"),
        AuthCommand::Enable,
    ] {
        assert_eq!(harness.ok(auth(command)), Outcome::AuthChanged);
    }
}

fn user(harness: &Harness, name: &str) -> Identity {
    Identity::from_user(name.to_owned(), harness.reader().auth().revision())
}

fn as_user(harness: &mut Harness, name: &str, command: Command) -> Result<Outcome, Rejection> {
    let identity = user(harness, name);
    harness.reply_to(identity, command).result
}

fn denied(harness: &mut Harness, name: &str, command: Command) {
    let revision = harness.reader().revision();
    let result = as_user(harness, name, command.clone());
    assert_eq!(
        result,
        Err(Rejection::PermissionDenied),
        "{name}: {command:?}"
    );
    assert_eq!(
        harness.reader().revision(),
        revision,
        "what is refused changes nothing"
    );
}

fn allowed(harness: &mut Harness, name: &str, command: Command) {
    let result = as_user(harness, name, command.clone());
    assert!(result.is_ok(), "{name}: {command:?}: {result:?}");
}

#[test]
fn users_with_the_same_roles_share_their_permissions() {
    let mut harness = Harness::in_memory();
    with_users(&mut harness);
    let mut change = |command| {
        as_user(&mut harness, ROOT, auth(command)).unwrap();
        let auth = harness.reader().auth();
        let [writer, other] = ["writer", "none"].map(|name| &auth.user(name).unwrap().permissions);
        let may_read_x = other.may(model::PermissionKind::Read, &KeyRange::Single(bytes("x")));
        (std::sync::Arc::ptr_eq(writer, other), may_read_x.is_ok())
    };
    assert_eq!(change(grant_role("none", "rw")), (true, false));
    assert_eq!(change(allow("rw", Access::Read, "x", "")), (true, true));
    assert_eq!(change(grant_role("none", "ro")), (false, true));
    assert_eq!(change(revoke_permission("rw", "x", "")), (false, false));
    assert_eq!(change(allow("ro", Access::Read, "x", "")), (false, true));
    let name = "ro".to_owned();
    assert_eq!(change(AuthCommand::RoleDelete { name }), (true, false));
}

#[test]
fn invalid_user_and_role_changes_return_specific_errors() {
    let mut harness = Harness::in_memory();
    let refused = |harness: &mut Harness, command: AuthCommand| harness.refused(auth(command));
    assert_eq!(
        refused(&mut harness, AuthCommand::Enable),
        Rejection::RootUserNotExist
    );
    harness.ok(auth(add_user(ROOT)));
    assert_eq!(
        refused(&mut harness, AuthCommand::Enable),
        Rejection::RootRoleNotGranted
    );
    assert_eq!(refused(&mut harness, add_user(ROOT)), Rejection::UserExists);
    assert_eq!(
        refused(&mut harness, add_user("")),
        Rejection::UserNameEmpty
    );
    assert_eq!(
        refused(&mut harness, add_role("")),
        Rejection::RoleNameEmpty
    );
    assert_eq!(
        refused(&mut harness, grant_role("u", "r")),
        Rejection::UserNotFound
    );
    assert_eq!(
        refused(&mut harness, grant_role(ROOT, "r")),
        Rejection::RoleNotFound
    );
    harness.ok(auth(add_role("r")));
    assert_eq!(refused(&mut harness, add_role("r")), Rejection::RoleExists);
    assert_eq!(
        refused(&mut harness, allow("x", Access::Read, "a", "")),
        Rejection::RoleNotFound
    );
    assert_eq!(
        refused(&mut harness, allow("r", Access::Read, "b", "a")),
        Rejection::InvalidAuthManagement
    );
    assert_eq!(
        refused(&mut harness, revoke_permission("r", "a", "")),
        Rejection::PermissionNotGranted
    );
    assert_eq!(
        refused(&mut harness, revoke_permission("x", "a", "")),
        Rejection::RoleNotFound
    );
    let unrole = |user: &str, role: &str| AuthCommand::UserRevokeRole {
        user: user.to_owned(),
        role: role.to_owned(),
    };
    assert_eq!(
        refused(&mut harness, unrole(ROOT, "r")),
        Rejection::RoleNotGranted
    );
    assert_eq!(
        refused(&mut harness, unrole("x", "r")),
        Rejection::UserNotFound
    );
    let name = "x".to_owned();
    assert_eq!(
        refused(&mut harness, AuthCommand::UserDelete { name: name.clone() }),
        Rejection::UserNotFound
    );
    assert_eq!(
        refused(&mut harness, AuthCommand::RoleDelete { name: name.clone() }),
        Rejection::RoleNotFound
    );
    let change = AuthCommand::UserChangePassword {
        name,
        password: Bytes::new(),
    };
    assert_eq!(refused(&mut harness, change), Rejection::UserNotFound);
    let token = AuthCommand::GrantToken {
        user: ROOT.to_owned(),
        token: TokenDigest([0; 32]),
        auth_revision: 1,
    };
    assert_eq!(refused(&mut harness, token), Rejection::AuthNotEnabled);
    // The root role exists implicitly, and can't be removed while authentication is enabled.
    harness.ok(auth(grant_role(ROOT, ROOT)));
    harness.ok(auth(AuthCommand::Enable));
    for command in [
        AuthCommand::UserDelete {
            name: ROOT.to_owned(),
        },
        AuthCommand::RoleDelete {
            name: ROOT.to_owned(),
        },
        unrole(ROOT, ROOT),
    ] {
        assert_eq!(
            as_user(&mut harness, ROOT, auth(command)),
            Err(Rejection::InvalidAuthManagement)
        );
    }
}

#[test]
fn auth_revision_increases_with_each_change_that_invalidates_tokens() {
    let mut harness = Harness::in_memory();
    let revision = |harness: &Harness| harness.reader().auth().revision();
    assert_eq!(revision(&harness), 1);
    with_users(&mut harness);
    assert_eq!(
        revision(&harness),
        12,
        "eleven changes; switching it on is none"
    );
    allowed(&mut harness, ROOT, auth(AuthCommand::Enable));
    allowed(&mut harness, ROOT, auth(grant_role("writer", "rw")));
    assert_eq!(revision(&harness), 12, "nothing changed");
    let key_revision = harness.reader().revision();
    allowed(&mut harness, ROOT, auth(AuthCommand::Disable));
    assert_eq!(revision(&harness), 13);
    allowed(&mut harness, ROOT, auth(AuthCommand::Disable));
    assert_eq!(revision(&harness), 13);
    assert_eq!(
        harness.reader().revision(),
        key_revision,
        "the keys' revision is another"
    );
}

#[test]
fn auth_state_survives_restart_and_snapshot_transfer() {
    for [mut harness, mut other] in [
        [Harness::on_disk(), Harness::in_memory()],
        [Harness::in_memory(), Harness::on_disk()],
    ] {
        with_users(&mut harness);
        harness.flush();
        other.take_over(&harness);
        assert_eq!(other.reader().auth(), harness.reader().auth());
        allowed(&mut harness, ROOT, auth(revoke_permission("ro", "a", "m")));
        denied(&mut harness, "none", put("b", "1"));
        let before = harness.reader().auth();
        harness.crash();
        assert_eq!(harness.reader().auth(), before);
        harness.flush();
        harness.restart();
        assert_eq!(harness.reader().auth(), before);
        other.catch_up(&harness);
        assert_eq!(
            (other.reader().auth(), other.everything()),
            (before, harness.everything())
        );
        denied(&mut other, "reader", txn_reading("b"));
    }
}

#[test]
fn corrupt_auth_record_is_reported_as_error() {
    let load = |name: &str, record: &[u8]| {
        let mut table = MetadataTable::default();
        table.set(bytes(name), Bytes::copy_from_slice(record));
        Auth::load(table.metadata()).map(drop)
    };
    let store = [1, 0, 0, 0, 0, 0, 0, 0, 7];
    let role = [2, 0, 0, 0, 1, b'a', 0, 0, 0, 1, b'm'];
    load("auth/store", &store).unwrap();
    load("auth/role/r", &role).unwrap();
    for (name, record) in [
        ("auth/store", store[..8].to_vec()),
        ("auth/store", [&store[..], &[0]].concat()),
        // This role has an unknown kind of access.
        ("auth/role/r", [&[3], &role[1..]].concat()),
        ("auth/role/r", role[..10].to_vec()),
        ("auth/user/u", store.to_vec()),
        ("auth/token/t", store.to_vec()),
    ] {
        assert!(
            matches!(load(name, &record), Err(Fault::Corrupt("user or role"))),
            "{name}: {record:?}"
        );
    }
}

fn txn_reading(key: &str) -> Command {
    Command::Txn(TxnRequest {
        failure: vec![Op::Txn(TxnRequest::default())],
        ..txn(vec![Op::Range(RangeRequest::new(KeyRange::Single(bytes(
            key,
        ))))])
    })
}

#[test]
fn commands_reject_missing_or_stale_identity() {
    let mut harness = Harness::in_memory();
    with_users(&mut harness);
    let current = user(&harness, "writer");
    assert_eq!(
        harness.reply_to(Identity::default(), put("b", "1")).result,
        Err(Rejection::UserNameEmpty)
    );
    let old = Identity {
        auth_revision: current.auth_revision - 1,
        ..current
    };
    assert_eq!(
        harness.reply_to(old.clone(), put("b", "1")).result.err(),
        None,
        "the present rights count"
    );
    let login = AuthCommand::GrantToken {
        user: old.user.clone(),
        token: TokenDigest([7; 32]),
        auth_revision: old.auth_revision,
    };
    assert!(
        harness
            .reply_to(Identity::cluster(), auth(login))
            .result
            .is_ok(),
        "the password is still the same"
    );
    assert_eq!(
        harness.reply_to(old, auth(add_user("x"))).result,
        Err(Rejection::PermissionDenied)
    );
    denied(&mut harness, "gone", put("b", "1"));
    let root = user(&harness, ROOT);
    allowed(&mut harness, ROOT, auth(add_user("y")));
    assert!(
        harness
            .reply_to(root.clone(), auth(add_user("x")))
            .result
            .is_ok(),
        "root is looked up"
    );
    allowed(
        &mut harness,
        ROOT,
        auth(AuthCommand::UserChangePassword {
            name: ROOT.to_owned(),
            password: bytes("new"),
        }),
    );
    for _ in 0..2 {
        assert_eq!(
            harness.reply_to(root.clone(), auth(add_user("z"))).result,
            Err(Rejection::InvalidAuthToken)
        );
        harness.flush();
        harness.restart();
    }
    assert!(
        harness
            .reply_to(Identity::cluster(), put("z", "1"))
            .result
            .is_ok()
    );
    assert_eq!(
        harness.reply_to(Identity::default(), grant(7)).result,
        Err(Rejection::UserNameEmpty)
    );
}

#[test]
fn writing_requires_write_permission_and_prev_kv_also_requires_read_permission() {
    let mut harness = Harness::in_memory();
    with_users(&mut harness);
    allowed(&mut harness, ROOT, auth(add_user("blind")));
    allowed(&mut harness, ROOT, auth(add_role("wo")));
    allowed(
        &mut harness,
        ROOT,
        auth(allow("wo", Access::Write, "a", "m")),
    );
    allowed(&mut harness, ROOT, auth(grant_role("blind", "wo")));
    for name in ["reader", "none"] {
        denied(&mut harness, name, put("b", "1"));
        denied(&mut harness, name, delete("b", "c"));
    }
    for name in ["writer", "blind"] {
        allowed(&mut harness, name, put("b", "1"));
        denied(&mut harness, name, put("m", "1"));
        denied(&mut harness, name, delete("b", "z"));
        denied(&mut harness, name, delete("b", "\0"));
    }
    let showing = Command::Put(PutRequest {
        prev_kv: true,
        ..put_request("b", "2")
    });
    let deleting = Command::Delete(DeleteRequest {
        range: KeyRange::Single(bytes("b")),
        prev_kv: true,
    });
    for command in [showing, deleting] {
        denied(&mut harness, "blind", command.clone());
        allowed(&mut harness, "writer", command);
    }
    for name in ["writer", "reader", "none"] {
        denied(&mut harness, name, compact(2));
        denied(&mut harness, name, Command::LeaseCheckpoint(Vec::new()));
        denied(&mut harness, name, auth(AuthCommand::Disable));
    }
    allowed(&mut harness, ROOT, compact(2));
}

/// Failing to check the operations in a nested transaction leads to vulnerabilities like
/// CVE-2026-33343.
#[test]
fn permission_check_covers_nested_transaction_operations() {
    let mut harness = Harness::in_memory();
    with_users(&mut harness);
    harness
        .reply_to(Identity::cluster(), grant(1))
        .result
        .unwrap();
    harness
        .reply_to(Identity::cluster(), put_leased("z", 1))
        .result
        .unwrap();
    let range = |key: &str| Op::Range(RangeRequest::new(KeyRange::Single(bytes(key))));
    let hidden = [
        range("z"),
        Op::Put(put_request("z", "1")),
        Op::Put(PutRequest {
            lease: LeaseId::new(1),
            ..put_request("b", "1")
        }),
        Op::Delete(DeleteRequest {
            range: KeyRange::Single(bytes("z")),
            prev_kv: false,
        }),
        Op::Txn(TxnRequest {
            compares: vec![exists("z")],
            ..TxnRequest::default()
        }),
        Op::Txn(TxnRequest {
            failure: vec![range("z")],
            ..TxnRequest::default()
        }),
        Op::Txn(TxnRequest {
            success: vec![Op::Put(put_request("z", "1"))],
            ..TxnRequest::default()
        }),
    ];
    for op in hidden {
        let write = Op::Put(put_request("c", "1"));
        denied(
            &mut harness,
            "writer",
            Command::Txn(txn(vec![write.clone(), op.clone()])),
        );
        let failure = TxnRequest {
            failure: vec![op.clone()],
            ..txn(vec![write.clone()])
        };
        denied(&mut harness, "writer", Command::Txn(failure));
        let inner = Op::Txn(TxnRequest {
            failure: vec![op],
            ..TxnRequest::default()
        });
        denied(
            &mut harness,
            "writer",
            Command::Txn(txn(vec![write, inner])),
        );
    }
    let comparing = TxnRequest {
        compares: vec![exists("z")],
        ..txn(vec![Op::Put(put_request("c", "1"))])
    };
    denied(&mut harness, "writer", Command::Txn(comparing));
    let fine = TxnRequest {
        compares: vec![exists("b")],
        failure: vec![range("b")],
        ..txn(vec![range("a")])
    };
    allowed(
        &mut harness,
        "writer",
        Command::Txn(TxnRequest {
            success: vec![Op::Put(put_request("c", "1"))],
            ..fine
        }),
    );
}

fn exists(key: &str) -> Compare {
    Compare {
        range: KeyRange::Single(bytes(key)),
        result: CompareResult::Greater,
        operand: Operand::Version(0),
    }
}

#[test]
fn lease_access_requires_write_permission_on_all_attached_keys() {
    let mut harness = Harness::in_memory();
    with_users(&mut harness);
    allowed(&mut harness, "writer", grant(1));
    allowed(&mut harness, "writer", put_leased("b", 1));
    denied(&mut harness, "reader", revoke(1));
    harness
        .reply_to(Identity::cluster(), put_leased("z", 1))
        .result
        .unwrap();
    denied(&mut harness, "writer", put_leased("c", 1));
    denied(&mut harness, "writer", revoke(1));
    allowed(&mut harness, ROOT, revoke(1));
}

/// If an empty lease were open to everyone, another user could attach their own key to a client's
/// session, or close the session before the client had claimed anything.
#[test]
fn empty_lease_is_accessible_only_to_owner() {
    let mut harness = Harness::in_memory();
    harness.ok(grant(1));
    with_users(&mut harness);
    allowed(&mut harness, ROOT, auth(add_user("other")));
    allowed(&mut harness, ROOT, auth(grant_role("other", "rw")));
    allowed(&mut harness, "other", put_leased("b", 1));
    allowed(&mut harness, "writer", grant(2));
    denied(&mut harness, "other", put_leased("b", 2));
    denied(&mut harness, "other", revoke(2));
    allowed(&mut harness, "writer", put_leased("c", 2));
    allowed(&mut harness, "other", put_leased("d", 2));
    for key in ["c", "d"] {
        allowed(&mut harness, "writer", delete(key, ""));
    }
    denied(&mut harness, "other", revoke(2));
    allowed(&mut harness, "writer", revoke(2));
    allowed(&mut harness, "writer", grant(3));
    allowed(&mut harness, ROOT, put_leased("z", 3));
    allowed(&mut harness, ROOT, revoke(3));
}

#[test]
fn lease_with_chosen_id_is_usable_only_by_owner() {
    let mut harness = Harness::in_memory();
    with_users(&mut harness);
    let id = LeaseId::new(1);
    allowed(
        &mut harness,
        "writer",
        Command::LeaseGrant {
            id,
            ttl: 10,
            is_chosen: true,
        },
    );
    allowed(&mut harness, "writer", put_leased("b", 1));
    harness.flush();
    harness.restart();
    let in_txn = Command::Txn(txn(vec![Op::Put(PutRequest {
        lease: id,
        ..put_request("c", "")
    })]));
    let claim = recipes::Command::Claim(lock("d/", Session::Existing(id), Enqueue::TryOnly));
    for command in [
        put_leased("c", 1),
        in_txn,
        Command::LeaseTtl {
            id,
            ttl: 20,
            may_shorten: true,
        },
        Command::Recipe(claim.encode()),
    ] {
        denied(&mut harness, ROOT, command.clone());
        denied(&mut harness, "reader", command.clone());
        allowed(&mut harness, "writer", command);
    }
    harness
        .reply_to(Identity::cluster(), put_leased("e", 1))
        .result
        .unwrap();
    allowed(&mut harness, ROOT, revoke(1));
}

#[test]
fn recreated_user_does_not_inherit_leases() {
    let mut harness = Harness::in_memory();
    with_users(&mut harness);
    allowed(&mut harness, "writer", grant(1));
    for command in [
        AuthCommand::UserDelete {
            name: "writer".to_owned(),
        },
        add_user("writer"),
        grant_role("writer", "rw"),
    ] {
        allowed(&mut harness, ROOT, auth(command));
    }
    harness.flush();
    harness.restart();
    denied(&mut harness, "writer", revoke(1));
    denied(&mut harness, "writer", put_leased("b", 1));
    allowed(&mut harness, ROOT, revoke(1));
}

#[test]
fn recreated_user_does_not_inherit_stored_responses() {
    let mut harness = Harness::in_memory();
    with_users(&mut harness);
    let is_executed = |harness: &mut Harness| {
        let before = harness.reader().revision();
        allowed(harness, "writer", increment_once("b"));
        harness.reader().revision() > before
    };
    assert!(is_executed(&mut harness));
    let name = || "writer".to_owned();
    allowed(
        &mut harness,
        ROOT,
        auth(AuthCommand::UserChangePassword {
            name: name(),
            password: bytes("new"),
        }),
    );
    allowed(&mut harness, ROOT, auth(grant_role("writer", "ro")));
    harness.flush();
    harness.restart();
    assert!(!is_executed(&mut harness), "it is still the same user");
    for command in [
        AuthCommand::UserDelete { name: name() },
        add_user("writer"),
        grant_role("writer", "rw"),
    ] {
        allowed(&mut harness, ROOT, auth(command));
    }
    assert!(is_executed(&mut harness));
    assert!(
        !is_executed(&mut harness),
        "the new user has a response of its own"
    );
}

#[test]
fn password_change_invalidates_existing_login() {
    let mut harness = Harness::in_memory();
    with_users(&mut harness);
    let login = harness.reader().auth().revision();
    allowed(
        &mut harness,
        ROOT,
        auth(AuthCommand::UserChangePassword {
            name: "writer".to_owned(),
            password: bytes("new"),
        }),
    );
    let users = harness.reader().auth();
    assert!(
        !users.is_login_current("writer", login)
            && users.is_login_current("writer", users.revision())
    );
    assert!(users.is_login_current("reader", login) && !users.is_login_current("unknown", login));
    assert_eq!(
        ["w", "x"].map(|name| users.decoy_password(name).cloned()),
        ["new", "hash"].map(|hash| Some(bytes(hash)))
    );
}

#[test]
fn owner_keeps_lease_access_after_notice_is_attached() {
    let mut harness = Harness::in_memory();
    with_users(&mut harness);
    allowed(&mut harness, "writer", grant(1));
    let may_write = allow("sessions", Access::Write, "/a/_sessions/", "/a/_sessions0");
    for command in [
        add_role("sessions"),
        may_write,
        grant_role("writer", "sessions"),
    ] {
        allowed(&mut harness, ROOT, auth(command));
    }
    allowed(&mut harness, ROOT, put_leased("/a/_sessions/1", 1));
    allowed(&mut harness, ROOT, put_leased("/a/_notices/1", 1));
    allowed(&mut harness, "writer", put_leased("/a/_sessions/other", 1));
    allowed(&mut harness, "writer", revoke(1));
}

#[test]
fn transaction_checks_permissions_for_every_lease() {
    let mut harness = Harness::in_memory();
    with_users(&mut harness);
    for lease in 1..=3 {
        allowed(&mut harness, "writer", grant(lease));
    }
    let puts_on = |leases: &[i64]| {
        let put = |(nth, lease): (usize, &i64)| {
            Op::Put(PutRequest {
                lease: LeaseId::new(*lease),
                ..put_request(&format!("b{nth}"), "")
            })
        };
        Command::Txn(txn(vec![Op::Txn(txn(leases
            .iter()
            .enumerate()
            .map(put)
            .collect()))]))
    };
    allowed(&mut harness, "writer", puts_on(&[1, 2, 1, 2, 1, 2]));
    allowed(&mut harness, ROOT, put_leased("z", 2));
    denied(&mut harness, "writer", puts_on(&[1, 2]));
}

/// The keys on these leases determine whether a retried request is executed again.
#[test]
fn clients_cannot_attach_keys_to_internal_leases() {
    let mut harness = Harness::in_memory();
    let lease = LeaseId::from_internal_number(7);
    harness
        .reply_to(
            Identity::cluster(),
            Command::LeaseGrant {
                id: lease,
                ttl: 60,
                is_chosen: false,
            },
        )
        .result
        .unwrap();
    let put = Op::Put(PutRequest {
        lease,
        ..put_request("b", "1")
    });
    let inner = Op::Txn(TxnRequest {
        failure: vec![put.clone()],
        ..TxnRequest::default()
    });
    let commands = [
        put_leased("b", lease.get()),
        Command::Txn(txn(vec![put])),
        Command::Txn(txn(vec![inner])),
    ];
    for command in &commands {
        assert_eq!(
            harness.refused(command.clone()),
            Rejection::PermissionDenied,
            "{command:?}"
        );
    }
    with_users(&mut harness);
    for command in commands {
        denied(&mut harness, ROOT, command);
    }
    assert!(harness.keys_of(lease).is_empty());
}

fn acquire(prefix: &str, session: i64) -> Command {
    let lease = LeaseId::new(session);
    let record = SessionRecord {
        key: contender_key(&bytes("sessions/"), lease),
        value: Bytes::new(),
    };
    let session = Session::New(OpenSession {
        lease,
        ttl: 60,
        record: Some(record),
    });
    let enqueue = Enqueue::Enqueue { waiting_max: None };
    Command::Recipe(recipes::Command::Claim(lock(prefix, session, enqueue)).encode())
}

/// To acquire a lock, a client only needs to be able to read the wait queue and write its own entry
/// in it.
#[test]
fn recipe_requires_permissions_on_keys_it_touches() {
    let mut harness = Harness::in_memory();
    with_users(&mut harness);
    let own = |key: Bytes| AuthCommand::RoleGrantPermission {
        role: "ro".to_owned(),
        permission: Permission {
            access: Access::ReadWrite,
            range: KeyRange::Single(key),
        },
    };
    let record = own(contender_key(&bytes("sessions/"), LeaseId::new(9)));
    let key = own(contender_key(&bytes("x/a/"), LeaseId::new(9)));
    let prefix = KeyRange::prefix(bytes("x/a/"));
    let see = AuthCommand::RoleGrantPermission {
        role: "ro".to_owned(),
        permission: Permission {
            access: Access::Read,
            range: prefix,
        },
    };
    harness
        .reply_to(Identity::cluster(), acquire("x/a/", 8))
        .result
        .unwrap();
    for needed in [record, key, see] {
        denied(&mut harness, "reader", acquire("x/a/", 9));
        assert_eq!(
            harness.reader().leases().len(),
            1,
            "no session is left behind"
        );
        allowed(&mut harness, ROOT, auth(needed));
    }
    allowed(&mut harness, "reader", acquire("x/a/", 9));
    denied(&mut harness, "reader", acquire("x/a/", 10));
    denied(&mut harness, "none", acquire("x/a/", 11));
}

fn increment_once(key: &str) -> Command {
    let increment = Increment {
        key: bytes(key),
        by: 1,
        min: None,
        max: None,
    };
    let command = Some(Box::new(recipes::Command::Increment(increment)));
    let record = bytes("z/response");
    let lease = LeaseId::from_internal_number(90);
    let once = recipes::Idempotent {
        record,
        fingerprint: [1; 16],
        lease,
        ttl: 60,
        command,
    };
    Command::Recipe(recipes::Command::Idempotent(once).encode())
}

/// The outcome records are managed by the members, so the client doesn't need permissions on them.
#[test]
fn storing_idempotent_response_requires_no_extra_permission() {
    let mut harness = Harness::in_memory();
    with_users(&mut harness);
    denied(&mut harness, "writer", increment_once("z"));
    allowed(&mut harness, "writer", increment_once("b"));
    assert_eq!(
        harness.keys_of(LeaseId::from_internal_number(90)),
        [bytes("z/response")]
    );
}

#[test]
fn apply_reports_changes_that_affect_tokens() {
    let mut harness = Harness::in_memory();
    with_users(&mut harness);
    let root = user(&harness, ROOT);
    let reported = |harness: &mut Harness, command: AuthCommand| {
        let next = harness.machine().applied().0.unwrap().index.get() + 1;
        let entry = super::harness::entry_of(next, Identity::cluster(), auth(command));
        harness.machine().apply(vec![entry]).unwrap().batch.auth
    };
    let token = TokenDigest([7; 32]);
    let granted = reported(
        &mut harness,
        AuthCommand::GrantToken {
            user: "reader".to_owned(),
            token,
            auth_revision: 12,
        },
    );
    assert!(matches!(
        &granted[..],
        [AuthChange::TokenGranted { user, token: reported, .. }]
            if user == "reader" && *reported == token
    ));
    let password = Bytes::new();
    let revoked = [AuthChange::TokensRevoked {
        user: "reader".to_owned(),
    }];
    assert_eq!(
        reported(
            &mut harness,
            AuthCommand::UserChangePassword {
                name: "reader".to_owned(),
                password
            }
        ),
        revoked
    );
    // Simulate a login that was verified just before the password changed.
    let late = AuthCommand::GrantToken {
        user: "reader".to_owned(),
        token,
        auth_revision: root.auth_revision,
    };
    assert_eq!(reported(&mut harness, late), []);
    assert_eq!(
        reported(
            &mut harness,
            AuthCommand::UserDelete {
                name: "reader".to_owned()
            }
        ),
        revoked
    );
    assert_eq!(
        reported(&mut harness, AuthCommand::Disable),
        [AuthChange::AllTokensRevoked]
    );
    assert_eq!(reported(&mut harness, AuthCommand::Disable), []);
}

#[test]
fn passwordless_user_cannot_be_given_password() {
    let mut harness = Harness::in_memory();
    harness.ok(auth(AuthCommand::UserAdd {
        name: "cn".to_owned(),
        password: None,
    }));
    harness.ok(auth(AuthCommand::UserChangePassword {
        name: "cn".to_owned(),
        password: bytes("hash"),
    }));
    assert_eq!(harness.reader().auth().user("cn").unwrap().password(), None);
}
