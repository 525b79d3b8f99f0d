//! Tests a rolling upgrade under load. A cluster on the previous release is upgraded to this build,
//! rolled back, and upgraded again.
//!
//! `make upgrade` builds both binaries.

mod held_lock;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use etcd_client::request::get_prefix;
use model::ClusterVersion;
use proto::etcdserverpb::RangeResponse;
use proto::etcdserverpb::kv_client::KvClient;
use testkit::checker::history::{History, Op, Outcome};
use testkit_process::Cluster;

use super::run::Run;
use held_lock::HeldLock;

/// The newest cluster version that the previous release supports.
const PREVIOUS_VERSION: ClusterVersion = ClusterVersion::V2;

/// How long the cluster waits before raising its version, with the `short-rollback-window` feature.
const ROLLBACK_WINDOW: Duration = Duration::from_secs(20);

/// The load's probes write each key under this prefix once, and never delete it.
const PROBES: &str = "probe/";

#[derive(Clone, Copy)]
enum Release {
    Previous,
    Current,
}

impl Release {
    /// Returns the value for a member's `program`.
    fn program(self) -> Option<PathBuf> {
        let previous = std::env::var_os("QUORATE_PREVIOUS").expect("`make upgrade` names it");
        match self {
            Self::Previous => Some(previous.into()),
            Self::Current => None,
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_upgrade_is_reversible_until_cluster_version_increases() {
    let mut cluster = Cluster::prepare(3, 0, &[]).await;
    for number in 0..3 {
        cluster.members[number].program = Release::Previous.program();
        cluster.start_member(number);
    }
    cluster.leader().await;
    let mut run = Run::from_cluster("update", cluster).await;
    let lock = HeldLock::acquire(&run.cluster).await;

    for release in [Release::Current, Release::Previous, Release::Current] {
        restart_each(&mut run, release, &lock).await;
    }
    let moved = format!("cluster version is now {};", PREVIOUS_VERSION.next());
    for member in &run.cluster.members {
        let moves = member.has_logged(&moved);
        assert_eq!(moves, 0, "the cluster version has risen too early");
    }
    run.sleep(ROLLBACK_WINDOW).await;

    if ClusterVersion::NEWEST == PREVIOUS_VERSION {
        // Without a new cluster version, the upgrade never becomes permanent.
        restart_each(&mut run, Release::Previous, &lock).await;
    } else {
        for number in 0..3 {
            run.cluster.wait_for_log(number, &moved).await;
        }
        run.progress(30).await;

        assert!(run.cluster.members[0].stop().await.success());
        assert_previous_release_rejects_data(&mut run, 0).await;
        lock.assert_held(&run.cluster, 0).await;
        run.cluster.members[1].kill();
        assert_previous_release_rejects_data(&mut run, 1).await;
        lock.assert_held(&run.cluster, 1).await;
    }

    lock.release_to_waiter(&run.cluster).await;
    let probes = read_probes(&run.cluster).await;
    assert_no_probe_is_lost(&run.finish().await, &probes);
}

/// Restarts the members on `release`, one at a time.
async fn restart_each(run: &mut Run, release: Release, lock: &HeldLock) {
    // Starting with the leader restarts the rollback window, which is short in this build.
    let leader = run.cluster.leader().await;
    for number in (leader..leader + 3).map(|number| number % 3) {
        assert!(run.cluster.members[number].stop().await.success());
        run.progress(30).await;
        rejoin(run, number, release).await;
        lock.assert_held(&run.cluster, number).await;
    }
}

/// Starts a stopped member on `release`, and waits until it has caught up.
async fn rejoin(run: &mut Run, number: usize, release: Release) {
    run.cluster.members[number].program = release.program();
    run.cluster.start_member(number);
    let leader = run.cluster.leader().await;
    run.caught_up(number, leader).await;
}

/// Tries to roll back a stopped member, and then returns it to this build.
async fn assert_previous_release_rejects_data(run: &mut Run, number: usize) {
    let before = files(&run.cluster.members[number].data);
    run.cluster.members[number].program = Release::Previous.program();
    run.cluster.start_member(number);
    let member = &mut run.cluster.members[number];
    assert!(!member.ended().await.success());
    let error = format!("the data is at version {}, but", ClusterVersion::NEWEST);
    assert!(member.has_logged(&error) > 0);

    let after = files(&member.data);
    // A member has to open the store to read its version, and fjall deletes its own obsolete files
    // when it opens. If it deleted a live one, the member couldn't rejoin with the same hash.
    let is_cleanup =
        |path: &PathBuf| !after.contains_key(path) && path.iter().any(|part| part == "keyspaces");
    let paths = before.keys().chain(after.keys());
    let changed: Vec<_> = paths
        .filter(|path| before.get(*path) != after.get(*path) && !is_cleanup(path))
        .collect();
    assert!(changed.is_empty(), "the rollback changed {changed:#?}");
    rejoin(run, number, Release::Current).await;
}

/// Returns the contents of every file under `dir`.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("a directory entry").path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            let contents = std::fs::read(&path).expect("a readable file");
            found.insert(path, contents);
        }
    }
    found
}

async fn read_probes(cluster: &Cluster) -> RangeResponse {
    let mut kv = KvClient::new(cluster.channel(0)).max_decoding_message_size(usize::MAX);
    let read = async || kv.range(get_prefix(PROBES)).await.ok();
    cluster.until("the probes' keys", read).await.into_inner()
}

/// The load never reads the probes' keys, so the history checker wouldn't notice if every member
/// had lost the same ones.
fn assert_no_probe_is_lost(history: &History, read: &RangeResponse) {
    let revision = read.header.as_ref().expect("a header").revision;
    let stored: BTreeMap<&[u8], &[u8]> = (read.kvs.iter())
        .map(|kv| (&kv.key[..], &kv.value[..]))
        .collect();
    let mut checked = 0;
    for record in &history.records {
        if let [Op::Put { key, value, .. }] = &record.request.then[..]
            && let Outcome::Completed(response) = &record.outcome
            && key.starts_with(PROBES)
            && response.revision <= revision
        {
            assert_eq!(stored.get(key.as_bytes()), Some(&value.as_bytes()), "{key}");
            checked += 1;
        }
    }
    assert!(checked > 200, "only {checked} probes were acknowledged");
}
