//! Maps each etcd error to a test that triggers it. Also lists the errors that we never return, and
//! explains why.
//!
//! The check fails if a message has no test, or if its test doesn't contain the message.

use std::fs;
use std::path::Path;

/// Each row holds a message without the common prefix, followed by the file and name of the test
/// that triggers it.
const TABLE: &[(&str, &str, &str)] = &[
    // InvalidArgument
    (
        "key is not provided",
        "src/etcd-api/tests/wire/kv.rs",
        "kv_errors_match_etcd_codes_and_messages",
    ),
    (
        "key not found",
        "src/etcd-api/tests/wire/kv.rs",
        "kv_errors_match_etcd_codes_and_messages",
    ),
    (
        "value is provided",
        "src/etcd-api/tests/wire/kv.rs",
        "kv_errors_match_etcd_codes_and_messages",
    ),
    (
        "lease is provided",
        "src/etcd-api/tests/wire/kv.rs",
        "kv_errors_match_etcd_codes_and_messages",
    ),
    (
        "too many operations in txn request",
        "src/etcd-api/tests/wire/kv.rs",
        "kv_errors_match_etcd_codes_and_messages",
    ),
    (
        "duplicate key given in txn request",
        "src/etcd-api/tests/wire/kv.rs",
        "kv_errors_match_etcd_codes_and_messages",
    ),
    (
        "invalid sort option",
        "src/etcd-api/tests/wire/kv.rs",
        "kv_errors_match_etcd_codes_and_messages",
    ),
    (
        "invalid client api version",
        "src/etcd-api/tests/wire/cluster.rs",
        "non_utf8_client_version_is_rejected",
    ),
    (
        "given member URLs are invalid",
        "src/etcd-api/tests/wire/cluster.rs",
        "membership_change_errors_match_etcd",
    ),
    (
        "request is too large",
        "src/etcd-api/tests/wire/port.rs",
        "oversized_message_error_matches_grpc_go",
    ),
    (
        "wrong downgrade target version format",
        "src/etcd-api/tests/wire/maintenance.rs",
        DOWNGRADE,
    ),
    (
        "invalid downgrade target version",
        "src/etcd-api/tests/wire/maintenance.rs",
        DOWNGRADE,
    ),
    ("user name is empty", AUTH, AUTH_CHANGES),
    ("role name is empty", AUTH, AUTH_CHANGES),
    (
        "authentication failed, invalid user ID or password",
        AUTH_RULES,
        PASSWORDS,
    ),
    ("permission not given", AUTH, AUTH_CHANGES),
    ("invalid auth management", AUTH, AUTH_CHANGES),
    (
        "revision of auth store is old",
        AUTH,
        "jwt_is_rejected_after_auth_revision_changes",
    ),
    // OutOfRange
    (
        "mvcc: required revision has been compacted",
        "src/etcd-api/tests/wire/kv.rs",
        "read_of_compacted_revision_is_rejected",
    ),
    (
        "mvcc: required revision is a future revision",
        "src/etcd-api/tests/wire/kv.rs",
        "read_of_compacted_revision_is_rejected",
    ),
    (
        "too large lease TTL",
        "src/etcd-api/tests/wire/lease.rs",
        "lease_errors_match_etcd_codes_and_messages",
    ),
    // ResourceExhausted (the second entry uses Unknown, as it does in etcd)
    (
        "mvcc: database space exceeded",
        "src/etcd-api/tests/wire/maintenance.rs",
        "quota_blocks_writes_until_space_is_freed",
    ),
    (
        "too many requests",
        AUTH,
        "password_queue_overflow_returns_too_many_requests",
    ),
    // NotFound
    (
        "requested lease not found",
        "src/etcd-api/tests/wire/lease.rs",
        "lease_errors_match_etcd_codes_and_messages",
    ),
    (
        "member not found",
        "src/etcd-api/tests/wire/cluster.rs",
        "membership_change_errors_match_etcd",
    ),
    // FailedPrecondition
    (
        "lease already exists",
        "src/etcd-api/tests/wire/lease.rs",
        "lease_errors_match_etcd_codes_and_messages",
    ),
    (
        "Peer URLs already exists",
        "src/etcd-api/tests/wire/cluster.rs",
        "membership_change_errors_match_etcd",
    ),
    (
        "re-configuration failed due to not enough started members",
        CLUSTER,
        OF_CLUSTER,
    ),
    (
        "can only promote a learner member",
        "src/etcd-api/tests/wire/cluster.rs",
        "membership_change_errors_match_etcd",
    ),
    (
        "can only promote a learner member which is in sync with leader",
        "src/etcd-api/tests/wire/cluster.rs",
        "membership_change_errors_match_etcd",
    ),
    (
        "too many learner members in cluster",
        "src/etcd-api/tests/wire/cluster.rs",
        "membership_change_errors_match_etcd",
    ),
    (
        "bad leader transferee",
        "src/etcd-api/tests/wire/cluster.rs",
        "membership_change_errors_match_etcd",
    ),
    ("not leader", CLUSTER, OF_CLUSTER),
    ("rpc not supported for learner", CLUSTER, OF_CLUSTER),
    ("root user does not exist", AUTH, AUTH_CHANGES),
    ("root user does not have root role", AUTH, AUTH_CHANGES),
    ("user name already exists", AUTH, AUTH_CHANGES),
    ("user name not found", AUTH, AUTH_CHANGES),
    ("role name already exists", AUTH, AUTH_CHANGES),
    ("role name not found", AUTH, AUTH_CHANGES),
    ("role is not granted to the user", AUTH, AUTH_CHANGES),
    ("permission is not granted to the role", AUTH, AUTH_CHANGES),
    ("authentication is not enabled", AUTH_RULES, PASSWORDS),
    (
        "cluster has a downgrade job in progress",
        "src/etcd-api/tests/wire/maintenance.rs",
        DOWNGRADE,
    ),
    // PermissionDenied and Unauthenticated
    (
        "permission denied",
        AUTH_RULES,
        "unauthorized_watch_is_rejected_like_etcd",
    ),
    ("invalid auth token", AUTH_RULES, PASSWORDS),
    // Unavailable
    (
        "no leader",
        "src/etcd-api/tests/wire/cluster.rs",
        "request_requiring_leader_fails_immediately_when_there_is_none",
    ),
    (
        "request timed out",
        "src/etcd-api/tests/wire/cluster.rs",
        "request_requiring_leader_fails_immediately_when_there_is_none",
    ),
    (
        "request timed out, possibly due to previous leader failure",
        CLUSTER,
        "write_has_unknown_outcome_if_member_needs_snapshot_after_failover",
    ),
    (
        "server stopped",
        "src/etcd-api/tests/wire/port.rs",
        "shutdown_closes_streams_and_idle_connections_immediately",
    ),
    (
        "unhealthy cluster",
        CLUSTER,
        "adding_voter_fails_while_another_is_unreachable",
    ),
    // DataLoss
    (
        "corrupt cluster",
        "src/etcd-api/tests/wire/maintenance.rs",
        "corrupt_alarm_rejects_all_writes",
    ),
    // DeadlineExceeded
    (
        "context deadline exceeded",
        "src/etcd-api/tests/wire/gateway.rs",
        "gateway_honors_client_timeout",
    ),
    // Unknown
    (
        "election: no leader",
        ELECTION,
        "leadership_passes_from_first_candidate_to_next",
    ),
    (
        "election: not leader",
        ELECTION,
        "non_leader_cannot_proclaim",
    ),
    (
        "field must be provided",
        ELECTION,
        "non_leader_cannot_proclaim",
    ),
    (
        "mutex: session is expired",
        "src/etcd-api/tests/wire/lock.rs",
        "waiter_is_notified_immediately_of_lost_session",
    ),
    (
        "auth: authentication failed, password was given for no password user",
        AUTH_RULES,
        PASSWORDS,
    ),
    // Unimplemented
    (
        "RangeStream does not support",
        "src/etcd-api/tests/wire/range_stream.rs",
        "range_stream_rejects_unsupported_requests",
    ),
];

const AUTH: &str = "src/etcd-api/tests/wire/auth_rejections.rs";
const AUTH_CHANGES: &str = "user_and_role_errors_match_etcd";
const AUTH_RULES: &str = "src/etcd-api/tests/wire/auth.rs";
const PASSWORDS: &str = "login_returns_token_and_wrong_password_reveals_nothing";
const CLUSTER: &str = "tests/it/cluster/rejections.rs";
const OF_CLUSTER: &str = "cluster_errors_match_etcd_messages";
const ELECTION: &str = "src/etcd-api/tests/wire/election.rs";
const DOWNGRADE: &str = "downgrade_can_be_validated_enabled_and_canceled";

/// The etcd errors that can't occur in Quorate.
const NEVER_RETURNED: &[(&str, &str)] = &[
    (
        "member ID already exist",
        "etcd derives an id from the URLs and the second, so the same URLs get the same id twice \
         in one second. Here the URLs are refused",
    ),
    (
        "cluster ID mismatch",
        "etcd's members send it to each other; these refuse the connection",
    ),
    (
        "no inflight downgrade job",
        "etcd sent it until 3.5; since 3.6 it is no error to cancel without a downgrade",
    ),
    ("not capable", "a cluster has a version at any time"),
    ("cluster version not found during downgrade", "as before"),
    (
        "leader changed",
        "etcd only returns this for reads, and we retry those on the new leader",
    ),
    (
        "request timed out, possibly due to connection lost",
        "we return a plain timeout instead of guessing at the cause",
    ),
    (
        "request timed out, waiting for the applied index took too long",
        "as before",
    ),
    (
        "watch canceled",
        "a client that canceled the stream does not read its end",
    ),
    ("request canceled", "as before"),
    ("not a primary lessor", "a follower asks the leader"),
];

#[test]
fn every_error_is_covered_by_test() {
    let is_returned = |(text, _): &&(&str, &str)| TABLE.iter().any(|(message, ..)| message == text);
    assert_eq!(NEVER_RETURNED.iter().find(is_returned), None);
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for (text, file, test) in TABLE {
        let source = fs::read_to_string(root.join(file)).expect("a file of the project");
        let body = source
            .split_once(&format!("fn {test}()"))
            .map(|(_, rest)| rest);
        assert!(body.is_some(), "{text}: {file} has no test {test}");
        assert!(source.contains(text), "{text}: {file} does not contain it");
    }
}
