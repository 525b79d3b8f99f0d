//! etcd's errors with the test that provokes each, and the errors that this server never returns,
//! with the reason.
//!
//! This test fails for a text without a test, and for a test without the text.

use std::fs;
use std::path::Path;

/// The errors for clients, without their common prefix, and the file and test that provoke each.
const TABLE: &[(&str, &str, &str)] = &[
    // InvalidArgument
    (
        "key is not provided",
        "src/etcd-api/tests/wire/kv.rs",
        "refusals_have_etcds_codes_and_texts",
    ),
    (
        "key not found",
        "src/etcd-api/tests/wire/kv.rs",
        "refusals_have_etcds_codes_and_texts",
    ),
    (
        "value is provided",
        "src/etcd-api/tests/wire/kv.rs",
        "refusals_have_etcds_codes_and_texts",
    ),
    (
        "lease is provided",
        "src/etcd-api/tests/wire/kv.rs",
        "refusals_have_etcds_codes_and_texts",
    ),
    (
        "too many operations in txn request",
        "src/etcd-api/tests/wire/kv.rs",
        "refusals_have_etcds_codes_and_texts",
    ),
    (
        "duplicate key given in txn request",
        "src/etcd-api/tests/wire/kv.rs",
        "refusals_have_etcds_codes_and_texts",
    ),
    (
        "invalid sort option",
        "src/etcd-api/tests/wire/kv.rs",
        "refusals_have_etcds_codes_and_texts",
    ),
    (
        "invalid client api version",
        "src/etcd-api/tests/wire/cluster.rs",
        "a_client_version_has_to_be_text",
    ),
    (
        "given member URLs are invalid",
        "src/etcd-api/tests/wire/cluster.rs",
        "changes_of_members_are_refused_as_etcd_does",
    ),
    (
        "request is too large",
        "src/etcd-api/tests/wire/port.rs",
        "a_message_above_the_limit_is_refused_in_the_words_of_grpc_go",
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
        "a_json_web_token_is_worthless_after_the_next_change",
    ),
    // OutOfRange
    (
        "mvcc: required revision has been compacted",
        "src/etcd-api/tests/wire/kv.rs",
        "compacted_history_is_refused",
    ),
    (
        "mvcc: required revision is a future revision",
        "src/etcd-api/tests/wire/kv.rs",
        "compacted_history_is_refused",
    ),
    (
        "too large lease TTL",
        "src/etcd-api/tests/wire/lease.rs",
        "refusals_have_etcds_codes_and_texts",
    ),
    // ResourceExhausted; the second has Unknown, as in etcd
    (
        "mvcc: database space exceeded",
        "src/etcd-api/tests/wire/maintenance.rs",
        "a_quota_ends_writing_and_space_brings_it_back",
    ),
    (
        "too many requests",
        AUTH,
        "more_passwords_than_can_wait_are_too_many_requests",
    ),
    // NotFound
    (
        "requested lease not found",
        "src/etcd-api/tests/wire/lease.rs",
        "refusals_have_etcds_codes_and_texts",
    ),
    (
        "member not found",
        "src/etcd-api/tests/wire/cluster.rs",
        "changes_of_members_are_refused_as_etcd_does",
    ),
    // FailedPrecondition
    (
        "lease already exists",
        "src/etcd-api/tests/wire/lease.rs",
        "refusals_have_etcds_codes_and_texts",
    ),
    (
        "Peer URLs already exists",
        "src/etcd-api/tests/wire/cluster.rs",
        "changes_of_members_are_refused_as_etcd_does",
    ),
    (
        "re-configuration failed due to not enough started members",
        CLUSTER,
        OF_CLUSTER,
    ),
    (
        "can only promote a learner member",
        "src/etcd-api/tests/wire/cluster.rs",
        "changes_of_members_are_refused_as_etcd_does",
    ),
    (
        "can only promote a learner member which is in sync with leader",
        "src/etcd-api/tests/wire/cluster.rs",
        "changes_of_members_are_refused_as_etcd_does",
    ),
    (
        "too many learner members in cluster",
        "src/etcd-api/tests/wire/cluster.rs",
        "changes_of_members_are_refused_as_etcd_does",
    ),
    (
        "bad leader transferee",
        "src/etcd-api/tests/wire/cluster.rs",
        "changes_of_members_are_refused_as_etcd_does",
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
    // PermissionDenied, Unauthenticated
    (
        "permission denied",
        AUTH_RULES,
        "a_watch_without_permission_is_refused_as_in_etcd",
    ),
    ("invalid auth token", AUTH_RULES, PASSWORDS),
    // Unavailable
    (
        "no leader",
        "src/etcd-api/tests/wire/cluster.rs",
        "a_request_with_hasleader_fails_at_once_without_a_leader",
    ),
    (
        "request timed out",
        "src/etcd-api/tests/wire/cluster.rs",
        "a_request_with_hasleader_fails_at_once_without_a_leader",
    ),
    (
        "leader changed",
        CLUSTER,
        "a_write_that_its_leader_could_not_keep_is_refused_in_etcds_words",
    ),
    (
        "server stopped",
        "src/etcd-api/tests/wire/port.rs",
        "stopping_ends_streams_and_idle_connections_at_once",
    ),
    (
        "unhealthy cluster",
        CLUSTER,
        "no_voter_is_added_while_another_is_out_of_touch",
    ),
    // DataLoss
    (
        "corrupt cluster",
        "src/etcd-api/tests/wire/maintenance.rs",
        "while_data_differ_nothing_is_written",
    ),
    // DeadlineExceeded
    (
        "context deadline exceeded",
        "src/etcd-api/tests/wire/gateway.rs",
        "a_method_takes_no_longer_than_its_client_gives_it",
    ),
    // Unknown
    (
        "election: no leader",
        ELECTION,
        "the_first_candidate_leads_and_is_followed_by_the_next",
    ),
    (
        "election: not leader",
        ELECTION,
        "one_that_lost_the_election_proclaims_nothing",
    ),
    (
        "field must be provided",
        ELECTION,
        "one_that_lost_the_election_proclaims_nothing",
    ),
    (
        "mutex: session is expired",
        "src/etcd-api/tests/wire/lock.rs",
        "a_waiter_whose_session_ends_is_notified_at_once",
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
        "a_range_stream_refuses_unsupported_requests",
    ),
];

const AUTH: &str = "src/etcd-api/tests/wire/auth_refusals.rs";
const AUTH_CHANGES: &str = "changes_of_users_and_roles_are_refused_in_etcds_words";
const AUTH_RULES: &str = "src/etcd-api/tests/wire/auth.rs";
const PASSWORDS: &str = "a_password_gives_a_token_and_a_wrong_one_tells_nothing";
const CLUSTER: &str = "tests/it/cluster/refusals.rs";
const OF_CLUSTER: &str = "members_refuse_in_etcds_words";
const ELECTION: &str = "src/etcd-api/tests/wire/election.rs";
const DOWNGRADE: &str = "a_downgrade_is_checked_noted_and_cancelled";

/// Errors of etcd that cannot occur here.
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
        "request timed out, possibly due to previous leader failure",
        "this server sends it without the guess",
    ),
    (
        "request timed out, possibly due to connection lost",
        "as before",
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
fn every_error_has_a_test() {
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
