//! Checks the documentation. The program must have every flag and every variable that `README.md`,
//! `docs/` and `deploy/` name. Every link must lead to a file, and to a heading in it. The bounds
//! for clients must be those of the code.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Flags of other programs, and of `deploy/local/cluster.sh`.
const OF_OTHERS: &[&str] = &[
    // cargo, rustc
    "--cfg",
    "--locked",
    "--manifest-path",
    "--package",
    "--path",
    "--release",
    // curl
    "--data-binary",
    "--json",
    // basenc
    "--base16",
    "--base64url",
    "--decode",
    "--wrap",
    // sha256sum
    "--check",
    "--ignore-missing",
    // docker, its files, and the commands in them
    "--build",
    "--build-arg",
    "--profile",
    "--rm",
    "--strip",
    "--from",
    "--mount",
    // flags of etcd that Quorate refuses
    "--discovery",
    "--discovery-token",
    // systemctl, useradd
    "--kill-whom",
    "--no-create-home",
    "--now",
    "--shell",
    "--signal",
    "--system",
    // kubectl
    "--from-literal",
    "--replicas",
    "--wait",
    // cluster.sh
    "--binary",
    "--dir",
    "--members",
    "--port",
];

/// Variables of etcdctl only, and those that `quorate lock` and `quorate watch` set for their
/// commands.
const VARIABLES_OF_OTHERS: &[&str] = &[
    "ETCDCTL_API",
    "ETCD_LOCK_REV",
    "ETCD_WATCH_KEY",
    "ETCD_WATCH_VALUE",
];

#[test]
fn every_flag_and_variable_that_is_told_of_is_there() {
    let flags = words(&said(&["completion", "bash"]), is_flag);
    let variables = words(
        &(said(&["--help"]) + &said(&["lock", "--help"])),
        is_variable,
    );
    assert!(
        flags.contains("--data-dir")
            && variables.contains("ETCD_DATA_DIR")
            && variables.contains("ETCDCTL_USER")
    );
    let mut wrong = Vec::new();
    for file in files() {
        let text = std::fs::read_to_string(&file).expect("a readable file");
        let unknown = words(&text, is_flag).into_iter().filter(|flag| {
            // `--initial-…` stands for several flags.
            !flags.contains(flag) && !OF_OTHERS.contains(&flag.as_str()) && !flag.ends_with('-')
        });
        let unknown = unknown.chain(words(&text, is_variable).into_iter().filter(|variable| {
            !variables.contains(variable)
                && !VARIABLES_OF_OTHERS.contains(&variable.as_str())
                && !variable.ends_with('_')
        }));
        wrong.extend(unknown.map(|word| format!("{}: {word}", file.display())));
    }
    assert!(
        wrong.is_empty(),
        "the program has no such flag or variable:\n{}",
        wrong.join("\n")
    );
}

#[test]
fn our_deployments_on_several_machines_have_a_cluster_secret() {
    for file in [
        "compose/compose.yaml",
        "kubernetes/statefulset.yaml",
        "systemd/quorate.env.example",
    ] {
        let text = std::fs::read_to_string(format!("deploy/{file}")).expect("a file");
        let mut settings = text
            .lines()
            .map(|line| line.trim().trim_start_matches("- name: "));
        assert!(
            settings.any(|line| line.starts_with("QUORATE_CLUSTER_SECRET_FILE")),
            "{file}"
        );
    }
}

#[test]
fn every_link_leads_somewhere() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let others = [
        "ARCHITECTURE.md",
        "CONTRIBUTING.md",
        "CHANGELOG.md",
        "SECURITY.md",
        "examples/README.md",
        "tests/clients/README.md",
        "bench/README.md",
    ];
    let guides = files()
        .into_iter()
        .chain(others.map(|name| root.join(name)));
    let mut wrong = Vec::new();
    for guide in guides.filter(|path| path.extension().is_some_and(|extension| extension == "md")) {
        let text = std::fs::read_to_string(&guide).expect("a readable file");
        let links = text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (path, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = if path.is_empty() {
                guide.clone()
            } else {
                guide.with_file_name(path)
            };
            let is_there =
                target.exists() && (heading.is_empty() || headings(&target).contains(heading));
            if !is_there {
                wrong.push(format!("{}: {link}", guide.display()));
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "these links lead nowhere:\n{}",
        wrong.join("\n")
    );
}

/// The rows of "Bounds for clients" in `docs/operations.md`: the beginning of each row, and the
/// place of its numbers in the code.
const BOUNDS: &[(&str, &str, &[&str])] = &[
    (
        "connections | 65,536, or fewer if the",
        "src/bin/quorate/config/port.rs",
        &["MAX_CONNECTIONS\", default_value_t = 65_536)"],
    ),
    (
        "connections | 65,536, or fewer if the",
        "src/api/src/server.rs",
        &["RESERVED_FILES: usize = 2048;"],
    ),
    (
        "connections of one address | any number",
        "src/bin/quorate/config/port.rs",
        &["MAX_CONNECTIONS_PER_ADDRESS\", default_value_t = 0)"],
    ),
    (
        "streams of an HTTP/2 connection | 65,536; 8,192",
        "src/api/src/connection/mod.rs",
        &[
            "STREAMS_MAX: u32 = 65_536;",
            "TENANT_STREAMS_MAX: u32 = 8192;",
        ],
    ),
    (
        "time to begin a connection",
        "src/api/src/options.rs",
        &["head_deadline: Duration::from_secs(5),"],
    ),
    (
        "intermediate certificates in a TLS handshake | 5",
        "src/tls/src/trust_store.rs",
        &["INTERMEDIATES_MAX: usize = 5;"],
    ),
    (
        "time for the body",
        "src/api/src/connection/request_memory.rs",
        &["ARRIVAL_DEADLINE: Duration = Duration::from_secs(30);"],
    ),
    (
        "headers of a request | 16 KiB",
        "src/api/src/connection/mod.rs",
        &["HEADERS_BYTES_MAX: u32 = 16 * 1024;"],
    ),
    (
        "headers of a request | 16 KiB, and 100 headers",
        "src/api/src/request_router.rs",
        &["HEADERS_MAX: usize = 100;"],
    ),
    (
        "requests that wait in one stream of watches or keepalives over HTTP/2 | 16 MiB",
        "src/api/src/connection/read_ahead.rs",
        &["const BYTES_MAX: usize = 16 * 1024 * 1024;"],
    ),
    (
        "incomplete requests of one address | 128 MiB; a request without a body counts as 8 KiB",
        "src/api/src/connection/request_memory.rs",
        &[
            "BYTES_MAX: usize = 128 * 1024 * 1024;",
            "CALL_BYTES: usize = 8 * 1024;",
        ],
    ),
    (
        "memory for the requests of one address that are under way, for answers that it does not read, and for its \
         watchers | 512 MiB; a request counts as 8 KiB",
        "src/api/src/connection/response_memory.rs",
        &[
            "BYTES_MAX: usize = 512 * 1024 * 1024;",
            "REQUEST_BYTES: usize = 8 * 1024;",
            "TENANT_REQUEST_BYTES: usize = 20 * 1024;",
        ],
    ),
    (
        "memory for the requests of one address that are under way",
        "src/api/src/grpc/watch.rs",
        &["WATCHER_BYTES: usize = 1024;"],
    ),
    (
        "anonymous requests of a connection that a full pool does not refuse | 2 at a time",
        "src/api/src/connection/activity.rs",
        &["PASSES: usize = 2;"],
    ),
    (
        "anonymous requests of a connection that a full pool does not refuse",
        "src/api/src/connection/account.rs",
        &["PASS_BYTES: usize = 16 * 1024;"],
    ),
    (
        "watchers of one user",
        "src/api/src/grpc/watch.rs",
        &[
            "USER_WATCHERS_MAX: usize = 50_000;",
            "USER_WATCHERS_MAX - USER_WATCHERS_MAX / 5;",
        ],
    ),
    (
        "memory for the keys that streams and waiting requests of one user follow | 256 MiB in each namespace, and 768 MiB in all",
        "src/node/src/followed_keys.rs",
        &[
            "BYTES_MAX: usize = if cfg!(test) { 1024 * 1024 } else { 256 * 1024 * 1024 };",
            "TOTAL_BYTES_MAX: usize = 3 * BYTES_MAX;",
            "GUARANTEED_BYTES: usize = BYTES_MAX / 32;",
        ],
    ),
    (
        "messages of more than 256 KiB that the member converts from or to JSON at a time | 6, and 1",
        "src/api/src/conversions.rs",
        &[
            "AT_ONCE_BYTES: usize = 256 * 1024;",
            "Semaphore::const_new(6)",
        ],
    ),
    (
        "a message of Watch, Authenticate, LeaseKeepAlive, health or reflection, also after decompression | 4 KiB",
        "src/api/src/frame/limits.rs",
        &[
            "SMALL_BYTES_MAX: usize = 4096;",
            "2 * KEY_BYTES_MAX + SMALL",
            "AUTH_NAME_BYTES_MAX + SMALL",
        ],
    ),
    (
        "claims of one user that the member gives up",
        "src/node/src/claims/give_ups.rs",
        &["RUNNING_MAX: usize = 128;", "PENDING_MAX: usize = 65_536;"],
    ),
    (
        "large or compressed requests of etcd's API",
        "src/api/src/frame/decoding.rs",
        &["AT_ONCE_BYTES: usize = 64 * 1024;"],
    ),
    (
        "large or compressed requests of etcd's API",
        "src/api/src/gateway/requests.rs",
        &[
            "AT_ONCE_BYTES: usize = 64 * 1024;",
            "OBJECT_BYTES: usize = 1024;",
        ],
    ),
    (
        "sum of the depths of all objects in a JSON message of etcd's API | 1,000,000",
        "src/api/src/gateway/json.rs",
        &["DEPTHS_MAX: usize = 1_000_000;"],
    ),
    (
        "objects in a JSON message of etcd's API | 200,000",
        "src/api/src/gateway/json.rs",
        &["OBJECTS_MAX: usize = 200_000;"],
    ),
    (
        "a write | 1.5 MiB",
        "src/bin/quorate/config.rs",
        &["ETCD_MAX_REQUEST_BYTES\", default_value_t = 1_572_864)"],
    ),
    (
        "operations of a transaction | 128",
        "src/bin/quorate/config.rs",
        &["ETCD_MAX_TXN_OPS\", default_value_t = 128)"],
    ),
    (
        "operations of a transaction | 128; never more than 65,536",
        "proto/src/txn_size.rs",
        &["OPS_MAX: usize = 65_536;"],
    ),
    (
        "ranges of a transaction, with those of its conditions and deletes | 64 MiB in all answers; 500 ranges; 500,000 keys",
        "src/state/src/apply/txn.rs",
        &[
            "ANSWER_BYTES_MAX: usize = 64 * 1024 * 1024;",
            "RANGE_COST: usize = COST_MAX / 500;",
        ],
    ),
    (
        "ranges of older revisions in a transaction that writes | the same as for other ranges",
        "src/state/src/apply/txn.rs",
        &["spent.range(&KeysAt"],
    ),
    (
        "keys in the ranges of a write, such as a delete, if its user is not root | 100,000, where each KiB",
        "src/node/src/request_size.rs",
        &[
            "SIZE_MAX: i64 = if cfg!(test) { 10 } else { 100_000 };",
            "data.weight() > SIZE_MAX",
        ],
    ),
    (
        "data in the ranges of a write, for all users | 2 GiB of keys and values",
        "src/node/src/request_size.rs",
        &["KIB_MAX: i64 = if cfg!(test) { 20 } else { 2 * 1024 * 1024 };"],
    ),
    (
        "data attached to a lease",
        "src/node/src/request_size.rs",
        &["is_too_large(on_lease, "],
    ),
    (
        "data on the leases that one delete ends, if its user is not root | about 26,000 keys",
        "src/state/src/apply/expiry.rs",
        &[
            "ENDED_KEYS_MAX: usize = if cfg!(test) { 100 } else { 26_000 };",
            "ENDED_LEASE_KEYS: usize = 4;",
        ],
    ),
    (
        "leases of one user, or of one subject of access tokens | 200,000",
        "src/state/src/facts/lease/charges.rs",
        &["USER_LEASES_MAX: usize = if cfg!(test) { 200 } else { 200_000 };"],
    ),
    (
        "keys that a transaction reads one by one | 1,000,000",
        "src/state/src/apply/txn.rs",
        &["SINGLES_COST_MAX: usize = 2 * COST_MAX;"],
    ),
    (
        "writes with 1,000 keys or more in their ranges, counted in the same way, at a time | 2, and 1 of one user",
        "src/node/src/request_size.rs",
        &["LONG: i64 = if cfg!(test) { 3 } else { 1_000 };"],
    ),
    (
        "messages in a work queue | 100,000",
        "src/node/src/coordination/queues.rs",
        &["MESSAGES_MAX: i64 = 100_000;"],
    ),
    (
        "what one operation of `/v1` reads to change something | 500,000 keys",
        "src/state/src/budget.rs",
        &["COST_MAX: usize = if cfg!(test) { 1_000 } else { 500_000 };"],
    ),
    (
        "the answer to a range, if its user is not root, and to each range of a transaction | 256 MiB",
        "src/node/src/request_size.rs",
        &["ANSWER_BYTES_MAX: usize = 256 * 1024 * 1024;"],
    ),
    (
        "locks of one session that stay taken for its `lock_delay` | 10,000",
        "src/state/src/apply/expiry.rs",
        &["DELAYED_LOCKS_MAX: usize = 10_000;"],
    ),
    (
        "parsed JSON of a draft, of a release, or of all layers of a configuration | 64 MiB",
        "src/rest/src/request/value.rs",
        &["PARSED_BYTES_MAX: usize = 64 * 1024 * 1024;"],
    ),
    (
        "parsed JSON of a draft, of a release, or of all layers of a configuration | 64 MiB; a value counts as 64 bytes and its text, an object as 576",
        "recipes/src/stored_json.rs",
        &["VALUE_BYTES: usize = 64;", "OBJECT_BYTES: usize = 576;"],
    ),
    (
        "a run of a schedule, or the end of a rollout's wait, with authentication",
        "src/node/src/coordination/timer_clock.rs",
        &["RETRY_AFTER_MAX: Duration = Duration::from_secs(600);"],
    ),
    (
        "parsed JSON of an export of configurations | 256 MiB",
        "src/rest/src/config/transfer/mod.rs",
        &["EXPORT_MEMORY_MAX: usize = 256 * 1024 * 1024;"],
    ),
    (
        "changes in the answer to an import of configurations | the same as for an export",
        "src/rest/src/config/transfer/mod.rs",
        &["total.add_changes("],
    ),
    (
        "parsed reports of the clients of a configuration, when a rollout is planned | 256 MiB",
        "src/rest/src/config/clients.rs",
        &["REPORTS_BYTES_MAX: usize = 256 * 1024 * 1024;"],
    ),
    (
        "entries of a page or an event of recipes, and candidates in the document of an election | 8 MiB",
        "src/rest/src/request/page.rs",
        &["PAGE_BYTES_MAX: usize = 8 * 1024 * 1024;"],
    ),
    (
        "members in the document of a group | 32 MiB",
        "src/rest/src/coordination/groups.rs",
        &["MEMBERS_BYTES_MAX: usize = 32 * 1024 * 1024;"],
    ),
    (
        "an export of configurations | 32 MiB; 64 MiB as YAML",
        "src/rest/src/config/transfer/mod.rs",
        &["EXPORT_BYTES_MAX: usize = 32 * 1024 * 1024;"],
    ),
    (
        "reads of more than 32 MiB, at a time, if their user is not root | 2, and 1 of one user",
        "src/node/src/long_requests.rs",
        &["LARGE_READS_MAX: usize = 2;"],
    ),
    (
        "reads of more than 32 MiB, at a time",
        "src/node/src/request_size.rs",
        &["LARGE_KIB: i64 = 32 * 1024;"],
    ),
    (
        "writes with 1,000 keys or more",
        "src/node/src/long_requests.rs",
        &["WRITES_MAX: usize = 2;", "KeyedSemaphore::new(1)"],
    ),
    (
        "reads of more than 500 keys, or 256 KB, at a time, if their user is not root",
        "src/node/src/long_requests.rs",
        &["processors.clamp(2, READS_MAX - 2)"],
    ),
    (
        "reads of more than 500 keys, or 256 KB, at a time | 10, and 8 of one user",
        "src/node/src/long_requests.rs",
        &[
            "READS_MAX: usize = 10;",
            "OF_USER_MAX: usize = 8;",
            "QUICK_READ: Duration = Duration::from_millis(250);",
        ],
    ),
    (
        "writes under way, of all clients | 5,000, and 64 MiB; a fifth more",
        "src/consensus/src/config.rs",
        &["proposals_max: 5_000,", "proposal_bytes_max: 64 << 20,"],
    ),
    (
        "writes under way, of all clients",
        "src/consensus/src/propose/admission.rs",
        &["RESERVE_PART: usize = 5;"],
    ),
    (
        "requests in a second of one address | any number",
        "src/bin/quorate/config/port.rs",
        &["MAX_REQUESTS_PER_SECOND\", default_value_t = 0)"],
    ),
    (
        "requests in a second of one user | any number",
        "src/bin/quorate/config/port.rs",
        &["MAX_REQUESTS_PER_SECOND_PER_USER\", default_value_t = 0)"],
    ),
    (
        "writes under way of one user, if it is not root | 1,000",
        "src/node/src/request_size.rs",
        &[
            "USER_PLACES: u32 = 1000;",
            "PLACE_BYTES: u64 = 12 * 1024;",
            "PLACE_KEYS: u64 = 16;",
        ],
    ),
    (
        "memory for the anonymous requests of all addresses, with authentication | 1 GiB",
        "src/api/src/connection/account.rs",
        &["ANONYMOUS_BYTES_MAX: usize = 1024 * 1024 * 1024;"],
    ),
    (
        "logins of one user at a time",
        "src/api/src/auth/logins.rs",
        &["LOGINS_MAX: usize = 16;"],
    ),
    (
        "sessions that the batches of one user",
        "src/rest/src/sessions/keepalives.rs",
        &["RENEWING_MAX: usize = 8_000;"],
    ),
    (
        "logins of one address at a time | 16",
        "src/api/src/auth/logins.rs",
        &["LOGINS_MAX: usize = 16;"],
    ),
    (
        "deleted data that the store has not removed yet | 200,000 keys",
        "src/node/src/request_size.rs",
        &[
            "GARBAGE_MAX: i64 = if cfg!(test) { 5 } else { 200_000 };",
            "Steps { wide_range: 250, kept_value: 1_000 };",
        ],
    ),
    (
        "deleted data in the ranges or queues of one write, if its user is not root | 50,000 keys",
        "src/node/src/request_size.rs",
        &[
            "OBSTRUCTING_GARBAGE: i64 = GARBAGE_MAX / 4;",
            "SCANNED_MAX: i64 = 5 * OBSTRUCTING_GARBAGE;",
        ],
    ),
    (
        "deleted data that the store has not removed yet, in the ranges that one user other than root may change | 300,000 keys",
        "src/node/src/request_size.rs",
        &["OWN_GARBAGE_MAX: i64 = GARBAGE_MAX + GARBAGE_MAX / 2;"],
    ),
    (
        "ranges of a writing transaction with `count_only`, or with more keys than their limit, if its user is not root | 66",
        "src/state/src/apply/txn.rs",
        &["COUNT_COST: usize = COST_MAX / 100;"],
    ),
    (
        "messages and loans in a work queue from which consumers take | 213,000",
        "src/state/src/apply/available_messages.rs",
        &[
            "QUEUE_COST_MAX: usize = COMMAND_COST_MAX - COMMAND_COST_MAX / 5;",
            "KEY_BYTE_SIZE: usize = 4;",
            "KEY_BYTES: (usize, usize) = (64, 255);",
        ],
    ),
    (
        "data that the member has not yet flushed to its store | 16 MiB",
        "src/node/src/long_requests.rs",
        &["MAX: usize = 16 * 1024 * 1024;"],
    ),
    (
        "memory for the indexes of all queues | 1 GiB",
        "src/state/src/apply/prefix_map.rs",
        &["else { 1 << 30 };"],
    ),
    (
        "what one operation of `/v1` reads to change something | 500,000 keys, counted in the same way. If its user is not root: 250,000",
        "src/state/src/apply/recipe_ledger.rs",
        &[
            "LIMITED_COST_MAX: usize = COST_MAX / 2;",
            "RELEASE_COST_MAX: usize = LIMITED_COST_MAX + LIMITED_COST_MAX / 5;",
        ],
    ),
    (
        "all the work of one write, if its user is not root | 400,000",
        "src/state/src/budget.rs",
        &[
            "COMMAND_COST_MAX: usize = COST_MAX - COST_MAX / 5;",
            "DELETE_COST: usize = 3;",
            "DETACH_COST: usize = 5;",
            "DELETED_KEY_BYTES: usize = 48;",
            "DELETED_VALUE_BYTES: usize = 256;",
        ],
    ),
    (
        "data attached to a lease | 5,000 keys and 100,000 KiB",
        "src/state/src/data_size.rs",
        &[
            "USER_KIB_MAX: i64 = if cfg!(test) { 500 } else { 100_000 };",
            "KEYS_MAX: i64 = if cfg!(test) { 500 } else { 5_000 };",
        ],
    ),
    (
        "size of a lease when another client adds data | 500 keys and 500 KiB",
        "src/state/src/facts/lease/mod.rs",
        &["OTHERS_MAX: i64 = if cfg!(test) { 250 } else { 500 };"],
    ),
    (
        "operations of a transaction with all nested ones, if its user is not root | 10 times",
        "src/node/src/request_size.rs",
        &[
            "STEPS_PER_OPERATION: usize = 10;",
            "SEARCHES: Steps = Steps { wide_range: 8,",
        ],
    ),
    (
        "a new key, if its user is not root | 1,900",
        "src/state/src/apply/commands.rs",
        &["KEY_BYTES_MAX: usize = 1900;"],
    ),
    (
        "logins that wait",
        "src/node/src/auth/passwords.rs",
        &["WAITING_MAX: usize = 500;"],
    ),
    (
        "claims that wait for a lock | 100,000",
        "src/rest/src/claims/request.rs",
        &["WAITING_MAX: u32 = 100_000;"],
    ),
    (
        "selectors of a rollout | 16 KiB",
        "recipes/src/config/rollout.rs",
        &["SELECTORS_BYTES_MAX: usize = 16 * 1024;"],
    ),
    (
        "items that a release of a configuration changes",
        "recipes/src/config/keys.rs",
        &["REVERTED_MAX: usize = 2000;"],
    ),
    (
        "the draft of a configuration | 10,000 items, 16 MiB",
        "recipes/src/config/keys.rs",
        &[
            "ITEMS_MAX: usize = WRITES_MAX / 2;",
            "WRITES_MAX: usize = 20_000;",
            "BYTES_MAX: usize = 16 * 1024 * 1024;",
        ],
    ),
    (
        "parties of a latch or a cyclic barrier | 65,536 of a latch, 4,000 of a cyclic barrier",
        "recipes/src/sync/cyclic_barrier.rs",
        &["PARTIES_MAX: u32 = 4_000;"],
    ),
    (
        "parties of a latch or a cyclic barrier | 65,536",
        "recipes/src/sync/latch.rs",
        &["COUNT_MAX: u32 = 65_536;"],
    ),
    (
        "keys in all queues of locks, semaphores and elections in which requests of one user wait at one member | 250,000",
        "src/node/src/claims/local_contenders.rs",
        &["USER_WEIGHT_MAX: i64 = if cfg!(test) { 10_000 } else { 250_000 };"],
    ),
    (
        "keys in the queue",
        "src/node/src/claims/contender_limit.rs",
        &[
            "LINE_KEYS_MAX: i64 = 200_000;",
            "LINE_KIB_MAX: i64 = 256 * 1024;",
            "SLASHES_MAX: usize = 24;",
        ],
    ),
    (
        "JSON schema of a configuration | 256 KiB",
        "src/rest/src/config/schema.rs",
        &["BYTES_MAX: usize = 256 * 1024;"],
    ),
    (
        "JSON schema of a configuration | 256 KiB, 5,000 subschemas, 500 patterns of 4 KiB each and 32 KiB together",
        "src/schema/src/work_limits.rs",
        &[
            "SUBSCHEMAS_MAX: usize = 5_000;",
            "PATTERNS_MAX: usize = 500;",
            "PATTERN_LENGTH_MAX: usize = 4 * 1024;",
            "PATTERNS_LENGTH_MAX: usize = 32 * 1024;",
        ],
    ),
    (
        "steps to check a configuration against its schema | 1,000,000",
        "src/schema/src/work_limits.rs",
        &["STEPS_MAX: usize = 1_000_000;"],
    ),
    (
        "time and memory for one check of a schema | 10 s, 768 MiB",
        "src/schema/src/child_process.rs",
        &[
            "TIME_MAX: Duration = Duration::from_secs(10);",
            "MEMORY_MIB_MAX: usize = 768;",
        ],
    ),
    (
        "expanded aliases of an import of configurations in YAML | 50,000 values, 2 MiB",
        "src/rest/src/config/transfer/format.rs",
        &[
            "ALIASED_NODES_MAX: usize = 50_000;",
            "ALIASED_BYTES_MAX: usize = LARGE_JSON_BYTES_MAX;",
        ],
    ),
    (
        "schema checks and imports of one namespace at a time | 32",
        "src/rest/src/job_pool.rs",
        &["OF_NAMESPACE_MAX: usize = 32;"],
    ),
];

#[test]
fn the_bounds_that_are_told_are_those_of_the_code() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let read = |path: &str| std::fs::read_to_string(root.join(path)).expect("a readable file");
    let guide = read("docs/operations.md");
    let (_, section) = guide
        .split_once("## Bounds for clients")
        .expect("the section");
    let (section, _) = section.split_once("\n### ").expect("the next heading");
    let rows: Vec<&str> = section
        .lines()
        .filter_map(|line| line.strip_prefix("| "))
        .skip(1)
        .collect();
    for row in &rows {
        assert!(
            BOUNDS
                .iter()
                .any(|(beginning, ..)| row.starts_with(beginning)),
            "add the source of this row: {row}"
        );
    }
    for (beginning, path, constants) in BOUNDS {
        assert!(
            rows.iter().any(|row| row.starts_with(beginning)),
            "docs/operations.md has no row {beginning:?}"
        );
        for constant in *constants {
            assert!(
                read(path).contains(constant),
                "{path} has no {constant:?}: is {beginning:?} still true?"
            );
        }
    }
}

/// Returns the headings of a file, in the form that links use.
fn headings(file: &Path) -> BTreeSet<String> {
    let text = std::fs::read_to_string(file).expect("a readable file");
    let titles = text
        .lines()
        .filter(|line| line.starts_with('#'))
        .map(|line| line.trim_start_matches(['#', ' ']));
    let kept = |c: &char| c.is_alphanumeric() || matches!(c, '-' | '_' | ' ');
    titles
        .map(|title| {
            title
                .to_lowercase()
                .chars()
                .filter(kept)
                .collect::<String>()
                .replace(' ', "-")
        })
        .collect()
}

/// Returns the output of the program.
fn said(arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(arguments)
        .output()
        .expect("the binary runs");
    String::from_utf8(output.stdout).expect("text")
}

fn words(text: &str, is_wanted: impl Fn(&str) -> bool) -> BTreeSet<String> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, '-' | '_'));
    words
        .filter(|word| is_wanted(word))
        .map(str::to_owned)
        .collect()
}

fn is_flag(word: &str) -> bool {
    word.strip_prefix("--")
        .is_some_and(|name| name.starts_with(|c: char| c.is_ascii_lowercase()))
}

fn is_variable(word: &str) -> bool {
    ["ETCD_", "ETCDCTL_", "QUORATE_"]
        .iter()
        .any(|prefix| word.starts_with(prefix))
}

/// Returns the documents for operators. This leaves out the scripts at the top of `deploy`, because
/// they build releases with many other programs.
fn files() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut files = vec![root.join("README.md")];
    let mut folders = vec![root.join("docs"), root.join("deploy")];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).expect("a folder") {
            let path = entry.expect("an entry").path();
            let makes_release = folder.ends_with("deploy")
                && path.extension().is_some_and(|extension| extension == "sh");
            if path.is_dir() {
                folders.push(path);
            } else if !makes_release {
                files.push(path);
            }
        }
    }
    files
}
