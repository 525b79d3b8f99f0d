//! Sends the same requests to etcd and Quorate, and compares every field of the responses,
//! including error messages.
//!
//! We test against etcd 3.4.23 and 3.5.1, and also 3.6.14 if Go is available. The named edge cases
//! run first, followed by a long random program over a few keys, and finally by watches over the
//! whole history. `make test-slow` runs the program and the watches against only the newest
//! release, and `make faults` runs them against all three.
//!
//! Quorate matches etcd 3.6. Where it intentionally differs from older releases,
//! [`KNOWN_DIFFERENCES`] lists the case and the reason. To keep that list accurate, the test also
//! fails if a listed case turns out not to differ.
//!
//! The random program avoids two other differences. etcd normally rejects a transaction that writes
//! the same key twice, but it misses these cases:
//!
//! - A put is covered by an open-ended delete.
//! - One nested transaction puts a key and a later one deletes it. (etcd does reject the reverse
//!   order.)
//!
//! Quorate rejects all such transactions, so a key changes at most once per revision.

mod auth;
mod cases;
mod coordination;
mod gateway;
mod progress;
mod random;
mod stream;
pub(crate) mod target;
mod users;
mod watches;

use proto::etcdserverpb::CompactionRequest;
use testkit_process::{Server, fresh};

use target::{Release, Step, Target};

/// Our intentional differences from etcd, as `(releases, case, reason)`.
const KNOWN_DIFFERENCES: &[(&[Release], &str, &str)] = &[
    (
        &Release::ALL,
        "election: campaign with another value",
        "the header is of the revision that proclaimed the value; etcd's is of its look before \
         that",
    ),
    (
        &[Release::V3_4],
        "alarm: raise nothing",
        "etcd 3.4 keeps an alarm of no kind, 3.6 does nothing",
    ),
    (
        &[Release::V3_4],
        "alarm: end nothing",
        "etcd 3.4 has kept an alarm of no kind, 3.6 has not",
    ),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs etcd 3.4, 3.5 and 3.6"]
async fn responses_match_etcd() {
    let newest = Release::installed().last();
    for release in Release::installed() {
        responses_match_those_of_release(release, Some(release) == newest).await;
    }
}

async fn responses_match_those_of_release(release: Release, with_program: bool) {
    let (dir, data) = fresh();
    let etcd = release.start(&dir.path().join("etcd"), &[]);
    let server = Server::start(&data, &[]);
    let mut theirs = Target::connect(&etcd.url).await;
    let mut ours = Target::connect(&server.url).await;

    compare(release, &mut theirs, &mut ours, cases::cases()).await;
    if !with_program {
        return;
    }

    for (number, step) in random::program(0x5eed, 3_000).into_iter().enumerate() {
        let expected = theirs.run(&step).await;
        let got = ours.run(&step).await;
        // If a transaction has several errors, releases before 3.6 may report a different one than
        // we do.
        let is_rejected = |response: &str| !response.starts_with("TxnResponse");
        if release == Release::V3_6
            || !(matches!(step, Step::Txn(_)) && is_rejected(&expected) && is_rejected(&got))
        {
            assert_eq!(
                got, expected,
                "step {number} of the random program: {step:?}"
            );
        }
    }
    let head = ours.revision().await;
    assert!(head > 500, "the program has written too little: {head}");
    for (name, create) in watches::watches(head) {
        let expected = theirs.watch(&create).await;
        let got = ours.watch(&create).await;
        assert_eq!(got, expected, "watch {name}: {create:?}");
    }
}

/// Runs the cases against both servers and asserts that every difference is a known one.
async fn compare(
    release: Release,
    theirs: &mut Target,
    ours: &mut Target,
    cases: Vec<cases::Case>,
) {
    let is_known = |name| {
        KNOWN_DIFFERENCES
            .iter()
            .any(|(releases, case, _)| releases.contains(&release) && *case == name)
    };
    let wrong = unexpected(theirs, ours, cases, is_known).await;
    assert!(
        wrong.is_empty(),
        "{release:?}, {} cases:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
}

/// Runs the cases against both servers and returns the unexpected results, including any known
/// difference that didn't occur.
async fn unexpected(
    theirs: &mut Target,
    ours: &mut Target,
    cases: Vec<cases::Case>,
    is_known: impl Fn(&'static str) -> bool,
) -> Vec<String> {
    let mut wrong = Vec::new();
    for (name, step) in cases {
        let expected = theirs.run(&step).await;
        let got = ours.run(&step).await;
        if (expected != got) != is_known(name) {
            wrong.push(format!(
                "{name}: {step:?}\n  etcd    {expected}\n  quorate {got}"
            ));
        }
    }
    wrong
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs etcd 3.4, 3.5 and 3.6"]
async fn permission_checks_match_etcd() {
    let mut wrong = Vec::new();
    for release in Release::installed() {
        let (dir, data) = fresh();
        let etcd = release.start(&dir.path().join("etcd"), &["--bcrypt-cost=4"]);
        let server = Server::start(&data, &["--bcrypt-cost=4"]);
        let mut theirs = Target::connect(&etcd.url).await;
        let mut ours = Target::connect(&server.url).await;
        for (who, cases) in auth::acts() {
            let is_known = |name| {
                let mut known = auth::KNOWN_DIFFERENCES.iter();
                known.any(|(releases, users, cases, _)| {
                    releases.contains(&release) && users.contains(&who) && cases.contains(&name)
                })
            };
            let unexpected = unexpected(&mut theirs, &mut ours, cases, is_known).await;
            wrong.extend(
                unexpected
                    .into_iter()
                    .map(|difference| format!("{release:?} {who}: {difference}")),
            );
        }
    }
    assert!(
        wrong.is_empty(),
        "{} cases:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs etcd 3.4, 3.5 and 3.6"]
async fn watch_progress_notifications_match_etcd() {
    let often = "--experimental-watch-progress-notify-interval=100ms";
    let mut wrong = Vec::new();
    for release in Release::installed() {
        let (dir, data) = fresh();
        let etcd = release.start(&dir.path().join("etcd"), &[often]);
        let server = Server::start(&data, &[often]);
        let mut theirs = Target::connect(&etcd.url).await;
        let mut ours = Target::connect(&server.url).await;
        for target in [&mut theirs, &mut ours] {
            for _ in 0..3 {
                target.write("k").await;
            }
            target
                .run(&Step::Compact(CompactionRequest {
                    revision: 3,
                    physical: true,
                }))
                .await;
        }
        for (name, script) in progress::SCRIPTS {
            let expected = progress::notifications(&mut theirs, script).await;
            let got = progress::notifications(&mut ours, script).await;
            let mut known = progress::KNOWN_DIFFERENCES.iter();
            let is_known =
                known.any(|(releases, case, _)| releases.contains(&release) && case == name);
            if (expected != got) != is_known {
                wrong.push(format!(
                    "{release:?}, {name}\n  etcd\n{expected}  quorate\n{got}"
                ));
            }
        }
        assert_eq!(
            progress::notices(&mut ours).await,
            progress::notices(&mut theirs).await,
            "{release:?}"
        );
    }
    assert!(
        wrong.is_empty(),
        "{} cases:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs etcd 3.4, 3.5 and 3.6"]
async fn locks_and_elections_match_etcd() {
    for release in Release::installed() {
        locks_and_elections_are_etcds_of(release).await;
    }
}

async fn locks_and_elections_are_etcds_of(release: Release) {
    let (dir, data) = fresh();
    let etcd = release.start(&dir.path().join("etcd"), &[]);
    let server = Server::start(&data, &[]);
    let mut theirs = Target::connect(&etcd.url).await;
    let mut ours = Target::connect(&server.url).await;
    let head = ours.revision().await;
    compare(release, &mut theirs, &mut ours, coordination::cases(head)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs etcd 3.4, 3.5 and 3.6"]
async fn gateway_json_matches_etcd() {
    for release in Release::installed() {
        the_json_of_both_gateways_is_the_same_of(release).await;
    }
}

async fn the_json_of_both_gateways_is_the_same_of(release: Release) {
    let (dir, data) = fresh();
    let etcd = release.start(&dir.path().join("etcd"), &[]);
    let server = Server::start(&data, &[]);
    let mut wrong = Vec::new();
    for (path, body) in gateway::REQUESTS {
        // The etcd 3.6 gateway rejects a `null` body. Quorate treats it as an empty message, as
        // older releases do.
        if release == Release::V3_6 && *body == "null" {
            continue;
        }
        let expected = gateway::response_text(&etcd.url, path, body, release).await;
        let got = gateway::response_text(&server.url, path, body, release).await;
        if expected != got {
            wrong.push(format!(
                "{path} {body}\n  etcd    {expected}\n  quorate {got}"
            ));
        }
    }
    assert!(
        wrong.is_empty(),
        "{release:?}, {} requests:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
    let watch = r#"{"create_request":{"key":"AA==","range_end":"AA==","start_revision":"4","prev_kv":true}}"#;
    let expected = gateway::lines(&etcd.url, "watch", watch, 2, release).await;
    assert_eq!(
        gateway::lines(&server.url, "watch", watch, 2, release).await,
        expected
    );
}

/// These tests take minutes with an unoptimized member, so only `make faults` runs them.
mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    #[ignore = "needs etcd 3.4, 3.5 and 3.6"]
    async fn responses_to_random_program_match_every_release() {
        for release in Release::installed() {
            responses_match_those_of_release(release, true).await;
        }
    }
}
