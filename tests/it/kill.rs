//! Repeatedly kills a member with `kill -9` while it's under load. No acknowledged write may be
//! lost, and all the surviving data must be consistent with a single history.
//!
//! Each writer changes its own keys with puts, deletes, and transactions. It records everything it
//! attempts, along with the revisions of the writes that were acknowledged. After each kill, the
//! member restarts on the same data.
//!
//! At the end, we read the full history with a watch and check that:
//!
//! - There are no gaps in the revisions.
//! - Each acknowledged write appears at its revision.
//! - Each event matches a write that was attempted.
//! - Replaying the events produces the keys that are in the store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp,
    TxnRequest, WatchCreateRequest, WatchRequest, request_op, watch_request,
};
use proto::mvccpb::{Event, KeyValue, event::EventType};
use testkit::Rng;
use testkit_process::{Server, fresh};
use tokio::sync::watch as latest;
use tonic::Code;

/// A very generous limit on how long one cycle's writes can take.
const TIMEOUT: Duration = Duration::from_secs(120);

const WRITERS: usize = 8;
const KEYS_PER_WRITER: usize = 4;

/// Returns the number of cycles per test. Set `QUORATE_KILL_CYCLES` for a longer run.
fn cycles() -> usize {
    std::env::var("QUORATE_KILL_CYCLES")
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(10)
}

/// The effect of one write on one key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Write {
    Put(Bytes, Bytes),
    Delete(Bytes),
}

/// A writer's record of everything it attempted, plus its acknowledged writes indexed by revision.
#[derive(Default)]
struct Notes {
    acknowledged: BTreeMap<i64, Vec<Write>>,
    attempted: BTreeSet<Write>,
}

impl Notes {
    fn join(&mut self, other: Self) {
        for (revision, writes) in other.acknowledged {
            let before = self.acknowledged.insert(revision, writes);
            assert!(
                before.is_none(),
                "two writes were acknowledged at revision {revision}"
            );
        }
        self.attempted.extend(other.attempted);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn kill_loses_no_acknowledged_write() {
    kill_again_and_again(20_261_124, "500").await;
}

/// The member is taking snapshots almost constantly when we kill it.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn kill_during_snapshots_loses_no_acknowledged_write() {
    kill_again_and_again(20_261_217, "10").await;
}

async fn kill_again_and_again(seed: u64, snapshot_count: &str) {
    let (_dir, data) = fresh();
    let mut rng = Rng::new(seed);
    let mut notes = Notes::default();
    let mut serial = 0;
    for cycle in 0..cycles() {
        let server = Server::start(&data, &["--snapshot-count", snapshot_count]);
        let done = Arc::new(latest::Sender::new(0_usize));
        let mut writers = Vec::new();
        for writer in 0..WRITERS {
            let kv = server.kv().await;
            let seed = rng.below(u64::MAX >> 33);
            serial += 1;
            writers.push(tokio::spawn(write_until_killed(
                kv,
                writer,
                serial,
                Rng::new(seed),
                done.clone(),
            )));
        }
        let enough = 20 + usize::try_from(rng.below(200)).expect("a small number");
        let mut progress = done.subscribe();
        let reached = progress.wait_for(|written| *written >= enough);
        tokio::time::timeout(TIMEOUT, reached)
            .await
            .unwrap_or_else(|_| {
                panic!(
                    "cycle {cycle}: no {enough} writes in {TIMEOUT:?}; the member said: {}",
                    server.output()
                )
            })
            .expect("writers run");
        server.kill();
        for writer in writers {
            notes.join(writer.await.expect("a writer does not panic"));
        }
    }
    assert!(notes.acknowledged.len() > 20 * cycles());
    let server = Server::start(&data, &[]);
    let events = history(&server).await;
    explain(&events, &notes);
    assert_eq!(
        fold(&events),
        stored(&server).await,
        "the store is not what its history says"
    );
}

/// A key's version is the number of times it was written, so it would reveal any entry that was
/// applied twice.
#[tokio::test]
async fn kill_during_defragmentation_applies_no_write_twice() {
    let (_dir, data) = fresh();
    let mut written = 0;
    for cycle in 0..12 {
        let server = Server::start(&data, &["--snapshot-count", "50"]);
        let mut kv = server.kv().await;
        let channel = server.channel().await;
        let mut put = async || {
            let put = PutRequest {
                key: "k".into(),
                value: vec![b'v'; 16 * 1024].into(),
                ..PutRequest::default()
            };
            written += 1;
            kv.put(put)
                .await
                .expect("a put")
                .into_inner()
                .header
                .expect("a header")
                .revision
        };
        let mut revision = 0;
        for _ in 0..40 {
            revision = put().await;
        }
        KvClient::new(channel.clone())
            .compact(CompactionRequest {
                revision,
                physical: false,
            })
            .await
            .expect("a compaction");
        MaintenanceClient::new(channel)
            .defragment(DefragmentRequest {})
            .await
            .expect("it begins");
        for _ in 0..cycle {
            put().await;
        }
        server.kill();
        let server = Server::start(&data, &[]);
        let stored = stored(&server).await;
        assert_eq!(
            stored[&Bytes::from_static(b"k")].version,
            written,
            "cycle {cycle}"
        );
        server.kill();
    }
}

async fn write_until_killed(
    mut kv: KvClient<tonic::transport::Channel>,
    writer: usize,
    serial: usize,
    mut rng: Rng,
    done: Arc<latest::Sender<usize>>,
) -> Notes {
    let mut notes = Notes::default();
    for count in 0.. {
        let key = |n: u64| Bytes::from(format!("w{writer}/k{n}"));
        let put = |n: u64| Write::Put(key(n), format!("{serial}.{count}.{n}").into());
        let n = rng.below(KEYS_PER_WRITER as u64);
        let writes = match rng.below(10) {
            0 => vec![Write::Delete(key(n))],
            1 => vec![put(0), put(1), Write::Delete(key(2))],
            _ => vec![put(n)],
        };
        notes.attempted.extend(writes.iter().cloned());
        let request = TxnRequest {
            success: writes.iter().map(operation).collect(),
            ..TxnRequest::default()
        };
        match kv.txn(request).await {
            Ok(response) => {
                let response = response.into_inner();
                let revision = response.header.expect("a header").revision;
                let effective = effective(&writes, &response.responses);
                if !effective.is_empty() {
                    notes.acknowledged.insert(revision, effective);
                }
                done.send_modify(|written| *written += 1);
            }
            // A member that reports a timeout is still running. Hundreds of kills in a row can
            // abort so many merges that it has to delay writes until one completes.
            Err(status) if status.message() == "etcdserver: request timed out" => {}
            Err(status) => {
                let expected = [
                    Code::Unavailable,
                    Code::Unknown,
                    Code::Cancelled,
                    Code::Internal,
                ];
                assert!(expected.contains(&status.code()), "{status}");
                break;
            }
        }
    }
    notes
}

fn operation(write: &Write) -> RequestOp {
    let request = match write {
        Write::Put(key, value) => request_op::Request::RequestPut(PutRequest {
            key: key.clone(),
            value: value.clone(),
            ..PutRequest::default()
        }),
        Write::Delete(key) => request_op::Request::RequestDeleteRange(DeleteRangeRequest {
            key: key.clone(),
            ..DeleteRangeRequest::default()
        }),
    };
    RequestOp {
        request: Some(request),
    }
}

/// Filters out deletes of keys that didn't exist. These don't produce an event, and on their own
/// they don't produce a revision either.
fn effective(writes: &[Write], responses: &[proto::etcdserverpb::ResponseOp]) -> Vec<Write> {
    use proto::etcdserverpb::response_op::Response;
    let did = |response: &&proto::etcdserverpb::ResponseOp| {
        !matches!(
            &response.response,
            Some(Response::ResponseDeleteRange(deleted)) if deleted.deleted == 0
        )
    };
    writes
        .iter()
        .zip(responses)
        .filter(|(_, response)| did(response))
        .map(|(write, _)| write.clone())
        .collect()
}

/// Uses a watch to read every event from the first revision to the current one.
async fn history(server: &Server) -> Vec<Event> {
    let current = server
        .kv()
        .await
        .range(RangeRequest {
            key: "x".into(),
            ..RangeRequest::default()
        })
        .await;
    let current = current
        .expect("a read")
        .into_inner()
        .header
        .expect("a header")
        .revision;
    let create = WatchCreateRequest {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        start_revision: 1,
        ..WatchCreateRequest::default()
    };
    let request = WatchRequest {
        request_union: Some(watch_request::RequestUnion::CreateRequest(create)),
    };
    let requests =
        tokio_stream::StreamExt::chain(tokio_stream::once(request), tokio_stream::pending());
    let mut stream = server
        .watch()
        .await
        .watch(requests)
        .await
        .expect("a watch")
        .into_inner();
    let mut events: Vec<Event> = Vec::new();
    while events
        .last()
        .is_none_or(|event| revision_of(event) < current)
    {
        let response = stream
            .message()
            .await
            .expect("a watch that goes on")
            .expect("a watch that goes on");
        assert!(!response.canceled, "{response:?}");
        events.extend(response.events);
    }
    events
}

fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().expect("an event has a key").mod_revision
}

/// Checks the history against the writers' records.
fn explain(events: &[Event], notes: &Notes) {
    let mut by_revision: BTreeMap<i64, Vec<Write>> = BTreeMap::new();
    for event in events {
        let kv = event.kv.clone().expect("an event has a key");
        let write = match event.r#type() {
            EventType::Put => Write::Put(kv.key, kv.value),
            EventType::Delete => Write::Delete(kv.key),
        };
        assert!(
            notes.attempted.contains(&write),
            "{write:?} was never attempted"
        );
        by_revision.entry(kv.mod_revision).or_default().push(write);
    }
    let revisions: Vec<i64> = by_revision.keys().copied().collect();
    let expected: Vec<i64> = (2..).take(revisions.len()).collect();
    assert_eq!(revisions, expected, "revisions have a gap");
    for (revision, writes) in &notes.acknowledged {
        assert_eq!(
            by_revision.get(revision),
            Some(writes),
            "acknowledged at revision {revision}"
        );
    }
}

/// Replays the history and returns the resulting keys.
fn fold(events: &[Event]) -> BTreeMap<Bytes, KeyValue> {
    let mut keys: BTreeMap<Bytes, KeyValue> = BTreeMap::new();
    for event in events {
        let kv = event.kv.clone().expect("an event has a key");
        match event.r#type() {
            EventType::Delete => drop(keys.remove(&kv.key)),
            EventType::Put => {
                let (create_revision, version) = match keys.get(&kv.key) {
                    Some(before) => (before.create_revision, before.version + 1),
                    None => (kv.mod_revision, 1),
                };
                keys.insert(
                    kv.key.clone(),
                    KeyValue {
                        create_revision,
                        version,
                        ..kv
                    },
                );
            }
        }
    }
    keys
}

async fn stored(server: &Server) -> BTreeMap<Bytes, KeyValue> {
    let all = RangeRequest {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        ..RangeRequest::default()
    };
    let read = server
        .kv()
        .await
        .range(all)
        .await
        .expect("a read")
        .into_inner();
    read.kvs
        .into_iter()
        .map(|kv| (kv.key.clone(), kv))
        .collect()
}
