//! Tests migrating from a running etcd to Quorate and back again, using the real etcd and etcdutl.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use etcd_client::pb::{CompactionRequest, Event, PutRequest, RangeRequest, WatchCreateRequest};
use etcd_client::request::{delete_prefix, get, put, then_put, txn, watch_prefix};
use etcd_client::{Client, Config, Credentials};
use rustix::process::{Pid, Signal, kill_process};
use testkit_process::{Outcome, Server, fresh, quorate, refused};

use crate::differential::target::Release;
use crate::import::{fill, keys_at};

fn client(url: &str, user: Option<&str>) -> Client {
    let config = Config {
        user: user.map(|name| Credentials {
            name: name.to_owned(),
            password: "secret".to_owned(),
        }),
        request_timeout: testkit::TIMEOUT,
        ..Config::at([url])
    };
    Client::new(config).expect("a client")
}

async fn revision(client: &Client) -> i64 {
    let response = client.range(get("a")).await.expect("a read");
    response.header.expect("a header").revision
}

/// Starts a migration into `data`, and returns once the migration is waiting for etcd to stop.
fn migrate(dir: &Path, etcd: &Server) -> Child {
    let line = format!("migrate from-etcd {} --data-dir data --yes", etcd.url);
    let mut child = quorate(dir, &line)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .expect("it runs");
    let mut stderr = BufReader::new(child.stderr.as_mut().expect("a pipe"));
    let mut output = String::new();
    while !output.contains("Waiting for") {
        assert_ne!(stderr.read_line(&mut output).expect("text"), 0, "{output}");
    }
    child
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn migration_does_not_create_data_directory_while_etcd_can_still_renew_leases() {
    for release in Release::installed() {
        let (dir, data) = fresh();
        let etcd = release.start(&data.with_extension("etcd"), &[]);
        let there = client(&etcd.url, None);
        let lease = there.lease_grant(600, 0).await.expect("a lease").id;
        // These values are large enough that the comparison spans several pages.
        for key in ["a", "b", "c", "lock"] {
            let request = PutRequest {
                lease,
                ..put(key, vec![0; 1 << 20])
            };
            there.put(request).await.expect("a write");
        }
        let expected = keys_at(&there, 0).await;

        let unrelated = data.with_extension("restoring");
        std::fs::create_dir(&unrelated).expect("a folder");
        let migration = migrate(dir.path(), &etcd);
        for flag in ["--dry-run", "--yes"] {
            let second = format!("migrate from-etcd {} --data-dir data {flag}", etcd.url);
            quorate(dir.path(), &second).fails_with("in use by another restore or migration");
        }
        let (_, output) = refused(&data, &[]);
        assert!(
            output.contains("migration is still running or was interrupted"),
            "{output}"
        );
        let rejection = there.put(put("late", "")).await.expect_err("the fence");
        assert_eq!(rejection.to_string(), "etcdserver: corrupt cluster");
        let renew = format!("lease keep-alive --once {lease:x} --endpoints {}", etcd.url);
        quorate(dir.path(), &renew).succeeds();
        assert!(!data.exists());
        drop(etcd);
        let output = migration.wait_with_output().expect("it ends");
        assert!(output.status.success(), "{output:?}");
        assert!(unrelated.exists());

        let server = Server::start(&data, &[]);
        let here = client(&server.url, None);
        assert!(keys_at(&here, 0).await == expected);
        here.lease_revoke(lease).await.expect("the holder's lease");
        assert!(keys_at(&here, 0).await.is_empty());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn aborted_migration_leaves_etcd_writable() {
    let (dir, data) = fresh();
    let etcd = Release::V3_5.start(&data.with_extension("etcd"), &[]);
    let there = client(&etcd.url, None);
    let run = |line: &str| quorate(dir.path(), &format!("{line} {}", etcd.url));
    let is_unchanged = async || there.put(put("k", "v")).await.is_ok() && !data.exists();

    run("migrate from-etcd --data-dir data").fails_with("pass --yes to continue");
    run("migrate from-etcd --data-dir data").fails_with("untrusted clients can't reach it");
    run("migrate from-etcd --data-dir data.etcd --yes").fails_with("is not empty");
    let report = run("migrate from-etcd --data-dir data --dry-run").succeeds();
    assert!(
        report.contains("expect writes to be blocked for"),
        "{report}"
    );
    assert!(is_unchanged().await);

    // The second run finds the fence and files left behind by the first run.
    for signal in [Signal::KILL, Signal::INT] {
        let mut migration = migrate(dir.path(), &etcd);
        kill_process(Pid::from_child(&migration), signal).expect("the process exists");
        assert!(!migration.wait().expect("it ends").success());
    }
    assert!(is_unchanged().await);

    let mut migration = migrate(dir.path(), &etcd);
    run("alarm disarm --endpoints").succeeds();
    let too_long = vec![b'k'; model::KEY_BYTES_MAX + 1];
    there.put(put(too_long, "")).await.expect("a write");
    assert!(
        !migration.wait().expect("it ends").success(),
        "a write is missing"
    );

    run("migrate from-etcd --data-dir data --yes").fails_with("etcd is accepting writes again");
    assert!(is_unchanged().await);
}

async fn events(client: &Client, first: i64, last: i64) -> Vec<Event> {
    let request = WatchCreateRequest {
        start_revision: first,
        ..watch_prefix("")
    };
    let mut watcher = client.watch(request).await.expect("a watch");
    let mut events: Vec<Event> = Vec::new();
    while events
        .last()
        .and_then(|event| event.kv.as_ref())
        .is_none_or(|kv| kv.mod_revision < last)
    {
        let next = tokio::time::timeout(testkit::TIMEOUT, watcher.next()).await;
        events.extend(next.expect("in time").expect("events").events);
    }
    events
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and etcdutl"]
async fn etcd_serves_exported_snapshot_with_history_leases_and_users() {
    let (dir, data) = fresh();
    let run = |line: &str| quorate(dir.path(), line);
    let server = Server::start(&data, &["--bcrypt-cost=4"]);
    let here = client(&server.url, None);
    // These keys share a compacted revision, and they fill more leaf pages than one branch page can
    // point to.
    let puts: Vec<_> = (0..120)
        .map(|number| then_put(put(format!("wide/{number}"), vec![1; 3500])))
        .collect();
    here.txn(txn([], puts, [])).await.expect("a transaction");
    let lease = fill(&here).await;
    let newest = revision(&here).await;
    let compacted = newest - 3;
    for line in [
        "role add reader",
        "role grant-permission reader read --prefix keys/",
        "user add ann:secret",
        "user grant-role ann reader",
        "user add root:secret",
        "user grant-role root root",
        "auth enable --force",
        "snapshot save backup --user root:secret",
    ] {
        run(line).env("QUORATE", &server.url).succeeds();
    }
    let here = client(&server.url, Some("root"));
    let report = run("export etcd-snapshot backup etcd.db").succeeds();
    assert!(
        report.starts_with("exported 323 keys, 1 lease, 2 users"),
        "{report}"
    );
    run("export etcd-snapshot backup etcd.db").fails_with("use --overwrite to replace it");
    let etcdutl = |line: &str| {
        Command::new("etcdutl")
            .args(line.split(' '))
            .current_dir(dir.path())
            .succeeds()
    };
    // This runs bbolt's check on every page.
    etcdutl("snapshot status etcd.db");

    for (number, release) in Release::installed().enumerate() {
        etcdutl(&format!("snapshot restore etcd.db --data-dir {number}"));
        let etcd = release.start(&dir.path().join(number.to_string()), &[]);
        let there = client(&etcd.url, Some("root"));
        assert_eq!(revision(&there).await, newest);
        for revision in compacted..=newest {
            assert!(
                keys_at(&there, revision).await == keys_at(&here, revision).await,
                "at {revision}"
            );
        }
        let older = RangeRequest {
            revision: compacted - 1,
            ..get("a")
        };
        there.range(older).await.expect_err("it is compacted");
        assert!(events(&there, compacted, newest).await == events(&here, compacted, newest).await);
        let ann = client(&etcd.url, Some("ann"));
        ann.range(get("keys/001")).await.expect("her key");
        ann.range(get("a")).await.expect_err("another key");
        there.lease_revoke(lease).await.expect("the lease");
        assert_eq!(keys_at(&there, 0).await.len(), 323 - 20);

        // Make bbolt merge and free all of the exported pages.
        there.delete(delete_prefix("")).await.expect("a deletion");
        let compaction = CompactionRequest {
            revision: newest + 2,
            physical: true,
        };
        there.compact(compaction).await.expect("a compaction");
        there.defragment().await.expect("a defragmentation");
    }
}
