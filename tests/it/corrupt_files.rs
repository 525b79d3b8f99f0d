//! Tests how members handle corrupt files in the data directory.
//!
//! A member must never give a wrong response. If it has peers, it repairs itself. If it's the only
//! member, it reports which file is corrupt and how to fix it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hasher};
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use etcd_client::Client;
use etcd_client::pb::watch_request::RequestUnion;
use etcd_client::pb::{
    CompactionRequest, HashKvRequest, RangeRequest, WatchCreateRequest, WatchRequest,
};
use etcd_client::request::{get_prefix, put, then_put, txn, watch_prefix};
use futures::{StreamExt, stream};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use testkit::{Poller, TIMEOUT};
use testkit_process::http::exchange;
use testkit_process::{Cluster, Outcome, Server, client, fresh, quorate, refused};

use crate::import::keys_at;

/// These flags make a member purge its log, so that it can't rebuild its store on its own.
const SHORT_LOG: [&str; 2] = ["--snapshot-count=10", "--snapshot-catchup-entries=1"];

/// The directory that holds the event tables in a member's first store.
const EVENT_TABLES: &str = "state/1/keyspaces/3/tables";

#[derive(Clone, Copy, Debug)]
enum Corruption {
    /// Flips a bit near the start of the file. In the manifest of a merged keyspace, this hides all
    /// of the tables.
    EarlyBit,
    MiddleBit,
    Truncation,
    Deletion,
}

impl Corruption {
    /// Corrupts the file, or returns `false` if it has no content to corrupt.
    fn apply(self, path: &Path) -> bool {
        let file = File::options()
            .read(true)
            .write(true)
            .open(path)
            .expect("a writable file");
        // Most of a WAL segment is unused.
        let mut content = Vec::new();
        (&file)
            .take(1 << 20)
            .read_to_end(&mut content)
            .expect("a readable file");
        let last = content.iter().rposition(|byte| *byte != 0);
        let flip = |at: usize| file.write_all_at(&[content[at] ^ 1], at as u64);
        let done = match (self, last) {
            (Self::Deletion, _) => fs::remove_file(path),
            (_, None) => return false,
            (Self::EarlyBit, Some(last)) => flip(last.min(17)),
            (Self::MiddleBit, Some(last)) => flip(last / 2),
            (Self::Truncation, Some(last)) => file.set_len(last as u64 / 2),
        };
        done.expect("the file is changed");
        true
    }

    fn apply_below(self, dir: &Path) {
        for file in files_below(dir) {
            self.apply(&file);
        }
    }
}

/// Returns the events keyspace in a stopped member's newest store. Each snapshot starts a new
/// store.
fn events_of(data: &Path) -> PathBuf {
    let stores = fs::read_dir(data.join("state")).expect("the folder of the stores");
    let numbers = stores.filter_map(|store| store.ok()?.file_name().to_str()?.parse::<u64>().ok());
    data.join(format!(
        "state/{}/keyspaces/3",
        numbers.max().expect("a store")
    ))
}

fn files_below(path: &Path) -> Vec<PathBuf> {
    if path.is_file() {
        return vec![path.to_owned()];
    }
    let entries = fs::read_dir(path).expect("a folder");
    entries
        .flat_map(|entry| files_below(&entry.expect("a directory entry").path()))
        .collect()
}

/// Returns the file's path relative to the data directory, with the digits removed.
fn kind_of(file: &Path, data: &Path) -> String {
    let name = file
        .strip_prefix(data)
        .expect("a file of the data directory")
        .to_str()
        .expect("a name in UTF-8");
    if file.extension().is_some_and(|extension| extension == "wal") {
        return name.replace(|c: char| c.is_ascii_hexdigit(), "");
    }
    name.replace(|c: char| c.is_ascii_digit(), "")
}

/// Writes two versions of 100 keys, enough to span several blocks, and returns the last revision.
async fn fill(client: &Client) -> i64 {
    let mut revision = 0;
    for round in 0..20 {
        let value = format!("{round:0300}");
        let keys = (0..10).map(|key| format!("k/{}/{key}", round % 10));
        let puts = keys.map(|key| then_put(put(key, value.clone())));
        let response = client
            .txn(txn([], Vec::from_iter(puts), []))
            .await
            .expect("a transaction");
        revision = response.header.expect("a header").revision;
    }
    revision
}

/// Starts three members and fills them with data. Member 0 is the leader.
async fn filled_cluster() -> (Cluster, Client) {
    let cluster = Cluster::start(3, 0, &SHORT_LOG).await;
    for member in 0..3 {
        cluster.votes(member).await;
    }
    cluster.hand_over(0).await;
    let intact = client(&cluster.members[0].client_url);
    fill(&intact).await;
    cluster.agree().await;
    (cluster, intact)
}

async fn stop(cluster: &mut Cluster, member: usize) {
    cluster.members[member].stop().await;
}

/// Overwrites a key and returns the revision.
async fn write(cluster: &Cluster, intact: &Client) -> i64 {
    let write = async || intact.put(put("k/0/0", "new")).await.ok()?.header;
    cluster.until("a write", write).await.revision
}

/// Reads a member's live keys, old versions, and events. Returns `None` if a request fails, and
/// panics if a response is wrong.
async fn compare(cluster: &Cluster, member: usize, intact: &Client, newest: i64) -> Option<()> {
    for revision in [newest, 10] {
        let request = RangeRequest {
            revision,
            ..get_prefix("k/")
        };
        let expected = intact.range(request.clone()).await.ok()?;
        let mut kv = KvClient::new(cluster.channel(member));
        let found = kv.range(request).await.ok()?.into_inner();
        assert!(found.kvs == expected.kvs, "wrong keys at {revision}");
    }
    let expected = intact.hash_kv(newest).await.ok()?;
    let request = HashKvRequest { revision: newest };
    let found = cluster.maintenance(member).hash_kv(request).await.ok()?;
    assert_eq!(found.into_inner().hash, expected.hash, "wrong events");
    Some(())
}

/// Starts a member and waits until it serves all the data. The member may exit once in order to
/// verify its store.
async fn heal(cluster: &mut Cluster, member: usize, intact: &Client) {
    let newest = write(cluster, intact).await;
    cluster.start_member(member);
    let mut has_restarted = false;
    let poller = Poller::start();
    while compare(cluster, member, intact, newest).await.is_none() {
        if cluster.members[member].has_ended() {
            assert!(!has_restarted);
            has_restarted = true;
            cluster.members[member].ended().await;
            cluster.start_member(member);
        }
        poller.wait(&cluster.members[member].log_tail()).await;
    }
    cluster.votes(member).await;
    assert_eq!(cluster.members[member].has_logged("panicked"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_recovers_from_corruption_in_every_file_type() {
    let (mut cluster, intact) = filled_cluster().await;
    let data = cluster.members[1].data.clone();
    stop(&mut cluster, 1).await;
    let files = files_below(&data);
    let kinds: BTreeSet<_> = files.iter().map(|file| kind_of(file, &data)).collect();
    assert!(kinds.len() >= 10, "{kinds:?}");
    for kind in kinds {
        // Every keyspace has the same kinds of files, so we use a different type of corruption for
        // each keyspace.
        for (corruption, keyspace) in [
            (Corruption::EarlyBit, "keyspaces/3"),
            (Corruption::MiddleBit, "keyspaces/1"),
            (Corruption::Truncation, "keyspaces/0"),
            (Corruption::Deletion, "keyspaces/2"),
        ] {
            println!("{corruption:?} of {kind}");
            let mut files = files_below(&data);
            files.retain(|file| kind_of(file, &data) == kind);
            if kind.contains("keyspaces") {
                files.retain(|file| file.to_string_lossy().contains(keyspace));
            }
            assert!(!files.is_empty());
            files.retain(|file| corruption.apply(file));
            if !files.is_empty() {
                heal(&mut cluster, 1, &intact).await;
                stop(&mut cluster, 1).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn manifest_bit_flip_does_not_hide_events() {
    let (mut cluster, intact) = filled_cluster().await;
    let corrupted = client(&cluster.members[1].client_url);
    corrupted.defragment().await.unwrap();
    cluster.wait_for_log(1, "finished defragmenting").await;
    stop(&mut cluster, 1).await;
    let keyspace = events_of(&cluster.members[1].data);
    for file in files_below(&keyspace) {
        if kind_of(&file, &keyspace) == "v" {
            Corruption::EarlyBit.apply(&file);
        }
    }
    heal(&mut cluster, 1, &intact).await;
    assert!(cluster.members[1].has_logged("keyspaces/3/v") > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_corrupt_members_exit_in_turn_to_preserve_quorum() {
    let (mut cluster, intact) = filled_cluster().await;
    for member in [1, 2] {
        stop(&mut cluster, member).await;
        Corruption::EarlyBit.apply_below(&events_of(&cluster.members[member].data).join("tables"));
        cluster.start_member(member);
        cluster.votes(member).await;
    }
    for member in [1, 2] {
        let mut maintenance = cluster.maintenance(member);
        let hash = maintenance.hash_kv(HashKvRequest::default()).await;
        hash.unwrap_err();
    }
    let poller = Poller::start();
    let (first, second) = loop {
        match [1, 2].map(|member| cluster.members[member].has_ended()) {
            [true, _] => break (1, 2),
            [_, true] => break (2, 1),
            _ => poller.wait("no damaged member exits").await,
        }
    };
    cluster
        .wait_for_log(second, "this member is needed for quorum")
        .await;
    write(&cluster, &intact).await;
    assert!(!cluster.members[second].has_ended());
    for member in [first, second] {
        cluster.members[member].ended().await;
        heal(&mut cluster, member, &intact).await;
    }
}

fn segments(data: &Path) -> Vec<PathBuf> {
    let mut files = files_below(&data.join("wal"));
    files.retain(|file| file.extension().is_some_and(|extension| extension == "wal"));
    files
}

fn fingerprint(data: &Path) -> BTreeSet<(PathBuf, u64)> {
    let hash = |file: PathBuf| {
        let mut hasher = DefaultHasher::new();
        hasher.write(&fs::read(&file).expect("a readable file"));
        (file, hasher.finish())
    };
    files_below(data).into_iter().map(hash).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_peers_exits_without_modifying_a_store_from_a_newer_fjall() {
    let (mut cluster, intact) = filled_cluster().await;
    let data = cluster.members[1].data.clone();
    stop(&mut cluster, 1).await;
    let marker = events_of(&data).join("../../version");
    fs::write(&marker, "FJL\x04").unwrap();
    let before = fingerprint(&data.join("state"));
    cluster.start_member(1);
    assert!(!cluster.members[1].ended().await.success());
    let output = cluster.members[1].log_tail();
    let problem = "version specifies storage engine format 4, but this version reads format 3";
    assert!(output.contains(problem), "{output}");
    assert!(output.contains("Run the version that wrote"), "{output}");
    quorate(&data, "snapshot save --data-dir . ../saved").fails_with(problem);
    assert_eq!(fingerprint(&data.join("state")), before);
    assert!(!data.join("gone").exists());

    fs::write(&marker, "FJL\x03").unwrap();
    heal(&mut cluster, 1, &intact).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_peers_exits_without_modifying_data_in_an_unknown_format() {
    let (mut cluster, intact) = filled_cluster().await;
    let data = cluster.members[1].data.clone();
    stop(&mut cluster, 1).await;
    let segment = segments(&data).remove(0);
    let file = File::options().read(true).write(true).open(&segment);
    let file = file.unwrap();
    let mut number_and_checksum = [0; 8];
    file.read_exact_at(&mut number_and_checksum, 8).unwrap();
    file.write_all_at(&1_u64.to_le_bytes(), 8).unwrap();
    let before = fingerprint(&data);
    cluster.start_member(1);
    assert!(!cluster.members[1].ended().await.success());
    let output = cluster.members[1].log_tail();
    let versions = "unsupported log format 1 (this version reads format 8)";
    let problem = format!("{}: {versions}", segment.display());
    assert!(output.contains(&problem), "{output}");
    assert!(output.contains("Run the version that wrote"), "{output}");
    assert_eq!(fingerprint(&data), before);
    quorate(&data, "snapshot save --data-dir . ../saved").fails_with(versions);
    file.write_all_at(&number_and_checksum, 8).unwrap();

    // Append an entry that has a valid checksum but a truncated membership.
    let dir = data.join("wal");
    let opened = wal::Log::open(Arc::new(wal::RealFs), &dir, wal::Options::default());
    let (mut log, recovered) = opened.unwrap();
    let last = recovered.last.unwrap();
    let entry = wal::Entry {
        term: last.term,
        index: last.index + 1,
        payload: vec![2, 0].into(),
    };
    log.append(&entry).unwrap();
    log.flush().unwrap();
    drop(log);
    // If another test is spawning a process, that process may briefly hold this lock.
    fs::remove_file(dir.join("lock")).unwrap();
    cluster.start_member(1);
    assert!(!cluster.members[1].ended().await.success());
    let output = cluster.members[1].log_tail();
    let problem = format!("{}: unrecognized data format", data.display());
    assert!(output.contains(&problem), "{output}");
    assert!(output.contains(&*dir.to_string_lossy()), "{output}");
    assert!(!data.join("gone").exists() && segment.exists());
    write(&cluster, &intact).await;
}

#[tokio::test]
async fn startup_errors_name_the_file_and_say_how_to_fix_it() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &SHORT_LOG);
    fill(&client(&server.url)).await;
    server.terminate().await;
    let assert_named = |file: &Path, remedy: &str| {
        let (_, output) = refused(&data, &[]);
        let line = output.lines().last().unwrap_or_default();
        let names_file = line.contains(&*file.to_string_lossy());
        assert!(names_file && line.contains(remedy), "{output}");
    };
    let aside = dir.path().join("aside");
    for (name, remedy) in [
        ("wal", "snapshot save --data-dir"),
        ("state", "Restore a backup"),
    ] {
        let path = data.join(name);
        fs::rename(&path, &aside).unwrap();
        assert_named(&path, remedy);
        let _ = fs::remove_dir_all(&path);
        fs::create_dir(&path).unwrap();
        fs::write(path.join("holiday.jpg"), "").unwrap();
        assert_named(&path, "move these files elsewhere");
        fs::remove_dir_all(&path).unwrap();
        fs::write(&path, "").unwrap();
        assert_named(&path, "Check that this user has write permission");
        fs::remove_file(&path).unwrap();
        fs::rename(&aside, &path).unwrap();
    }
    let segment = segments(&data).remove(0);
    Corruption::EarlyBit.apply(&segment);
    assert_named(&segment, "snapshot save --data-dir");
}

/// Starts a single member whose events are corrupt, and returns it along with its revision.
async fn sole_corrupt_member(data: &Path) -> (Server, i64) {
    let server = Server::start(data, &SHORT_LOG);
    let revision = fill(&client(&server.url)).await;
    server.terminate().await;
    Corruption::EarlyBit.apply_below(&data.join(EVENT_TABLES));
    (Server::start(data, &[]), revision)
}

#[tokio::test]
async fn watch_closes_on_corrupt_events_but_the_sole_member_keeps_running() {
    let (_dir, data) = fresh();
    let (server, _) = sole_corrupt_member(&data).await;
    let request = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(WatchCreateRequest {
            start_revision: 2,
            ..watch_prefix("k/")
        })),
    };
    let requests = stream::iter([request]).chain(stream::pending());
    let responses = server.watch().await.watch(requests).await.unwrap();
    let mut responses = responses.into_inner();
    assert!(responses.message().await.unwrap().unwrap().created);
    let end = tokio::time::timeout(TIMEOUT, responses.message()).await;
    assert_eq!(end.unwrap().unwrap_err().code(), tonic::Code::Unavailable);
    server.logged(EVENT_TABLES).await;
    client(&server.url).put(put("k", "v")).await.unwrap();
    assert_corruption_is_shown(&server).await;
    server.terminate().await;
    let server = Server::start(&data, &[]);
    assert_corruption_is_shown(&server).await;
    server.terminate().await;
}

async fn assert_corruption_is_shown(server: &Server) {
    for (path, text) in [
        ("/health", "STORE FAILED"),
        ("/metrics", "quorate_storage_failed 1"),
        ("/v1/cluster", "snapshot save --data-dir"),
    ] {
        let page = exchange(&server.url, "GET", path, "", "").await;
        let page = page.expect("a response");
        assert!(page.contains(text), "{page}");
    }
    // Our own client would keep retrying until its timeout.
    let mut maintenance = MaintenanceClient::new(server.channel().await);
    let hash = maintenance.hash_kv(HashKvRequest::default()).await;
    let error = hash.expect_err("damaged events").to_string();
    assert!(error.contains("damaged store"), "{error}");
}

#[tokio::test]
async fn sole_member_keeps_serving_and_can_save_live_keys_when_events_are_corrupt() {
    let (dir, data) = fresh();
    let (server, revision) = sole_corrupt_member(&data).await;
    let compaction = CompactionRequest {
        revision,
        physical: false,
    };
    client(&server.url).compact(compaction).await.unwrap();
    server.logged(EVENT_TABLES).await;
    server.logged("snapshot save --data-dir").await;
    server.terminate().await;
    let server = Server::start(&data, &[]);
    server.logged("failed to read compacted history").await;
    let corrupted = client(&server.url);
    corrupted.put(put("only/in/the/log", "v")).await.unwrap();
    let live = keys_at(&corrupted, 0).await;
    server.kill();

    // Make the corruption worse, to the point where the store won't open.
    for file in ["state/1/keyspaces/2/current", "state/current"] {
        Corruption::Deletion.apply(&data.join(file));
        let (_, error) = refused(&data, &[]);
        assert!(error.contains(file), "{error}");
        assert!(error.contains("snapshot save --data-dir"), "{error}");
    }
    let run = |line| quorate(dir.path(), line);
    run("snapshot save --data-dir data saved").succeeds();
    run("snapshot restore saved --data-dir new --bump-revision 0").succeeds();
    let server = Server::start(&dir.path().join("new"), &[]);
    let restored = client(&server.url);
    assert_eq!(keys_at(&restored, 0).await, live);
    let past = RangeRequest {
        revision,
        ..get_prefix("")
    };
    let error = restored.range(past).await.unwrap_err().to_string();
    assert!(error.contains("compacted"), "{error}");

    Corruption::MiddleBit.apply_below(&data.join("state/1/keyspaces/1/tables"));
    run("snapshot save --data-dir data none").fails_with("cannot save the live keys");
    run("snapshot save --data-dir elsewhere none").fails_with("wal/ is missing");

    run("snapshot restore saved --data-dir unused").succeeds();
    let unused = dir.path().join("unused");
    Corruption::EarlyBit.apply(&unused.join("restored"));
    assert!(refused(&unused, &[]).1.contains("restore the backup again"));
}

#[tokio::test]
async fn snapshot_save_salvages_the_flushed_store_when_the_log_is_corrupt() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &SHORT_LOG);
    let member = client(&server.url);
    fill(&member).await;
    let live = keys_at(&member, 0).await;
    let header = member.range(get_prefix("k/")).await.unwrap().header;
    let cluster = format!("cluster   {:x}\n", header.unwrap().cluster_id);
    server.terminate().await;

    let run = |line: &str| quorate(dir.path(), line);
    // Salvages the data and returns the command's output and warnings.
    let salvage = async |name: &str| {
        let saved = run(&format!("snapshot save --data-dir data {name}.snap")).output();
        let saved = saved.unwrap();
        assert!(saved.status.success(), "{saved:?}");
        let restore = format!("snapshot restore {name}.snap --data-dir {name} --bump-revision 0");
        run(&restore).succeeds();
        let server = Server::start(&dir.path().join(name), &[]);
        assert_eq!(keys_at(&client(&server.url), 0).await, live);
        [saved.stdout, saved.stderr].map(|text| String::from_utf8(text).unwrap())
    };
    Corruption::MiddleBit.apply(&segments(&data)[0]);
    let [status, warnings] = salvage("damaged").await;
    assert!(status.contains(&cluster), "{status}");
    assert!(warnings.contains(".wal: corrupt at offset"), "{warnings}");
    assert!(
        warnings.contains("later writes may be missing"),
        "{warnings}"
    );

    fs::remove_dir_all(data.join("wal")).unwrap();
    Corruption::EarlyBit.apply_below(&data.join(EVENT_TABLES));
    let [_, warnings] = salvage("missing").await;
    for lost in ["wal is missing", "not their history", "cluster ID was lost"] {
        assert!(warnings.contains(lost), "{warnings}");
    }
}
