//! Tests proposals, reads, leadership, limits, and shutdown on a running member.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use model::{ClusterVersion, LogIndex, MemberId, Revision, Term};
use proto::quoratepb::refusal::Reason;
use proto::quoratepb::{HashKeysRequest, Refusal};
use state::{MemoryLocation, MemoryStorage, Storage};
use tokio::time::Instant;
use transport::{CallError, Header};

use super::{Disks, config, put, soon};
use crate::{ApplySink, Config, Leadership, NotLeading, ProposeError, ReadIndexError};

#[tokio::test]
async fn new_member_bootstraps_cluster_and_becomes_leader() {
    let member = Disks::new().start().await;
    member.put("k", "v").await;
    let status = member.handle.status();
    assert!(status.is_leader);
    assert_eq!(status.leader, Some(MemberId::new(0xa1)));
    // There are three entries: the membership, the leader's blank entry, and the put.
    assert_eq!(status.applied, LogIndex::new(2));
    assert!(status.applied <= status.committed && status.committed <= status.last);
    assert_eq!(status.term, Term::new(1));
    member.stop().await;
}

#[tokio::test]
async fn reply_is_sent_after_write_is_applied() {
    let member = Disks::new().start().await;
    for n in 0..50 {
        let committed = member.put("k", &n.to_string()).await;
        assert_eq!(committed.reply.revision, Revision::new(n + 2));
        assert!(committed.reply.result.is_ok());
        assert_eq!(member.get("k"), Some(n.to_string()));
    }
    member.stop().await;
}

#[tokio::test]
async fn concurrent_proposals_get_own_replies_and_apply_in_order() {
    let member = Disks::new().start().await;
    let member_ref = &member;
    let puts = (0..200)
        .map(|n| async move { (n, member_ref.put(&format!("k{n}"), &n.to_string()).await) });
    let committed = join_all(puts).await;
    let mut revisions: Vec<_> = committed
        .iter()
        .map(|(_, committed)| committed.reply.revision)
        .collect();
    revisions.sort();
    revisions.dedup();
    assert_eq!(revisions.len(), 200, "every write has its own revision");

    let batches = member.batches.lock().clone();
    let seen: Vec<_> = batches
        .iter()
        .flat_map(|batch| batch.changes.iter().map(|change| change.revision))
        .collect();
    assert_eq!(
        seen,
        (2..202).map(Revision::new).collect::<Vec<_>>(),
        "no revision is missed, none comes twice"
    );
    for (n, committed) in committed {
        let change = batches
            .iter()
            .flat_map(|batch| &batch.changes)
            .find(|change| change.revision == committed.reply.revision);
        assert_eq!(
            change.unwrap().events[0].kv.key,
            format!("k{n}").into_bytes()
        );
    }
    member.stop().await;
}

#[tokio::test]
async fn read_index_covers_all_acknowledged_writes() {
    let member = Disks::new().start().await;
    for n in 0..20 {
        let written = member.put("k", &n.to_string()).await;
        member.handle.read_index(soon()).await.unwrap();
        assert!(member.handle.status().applied >= written.log_id.index);
    }
    let reads = join_all((0..500).map(|_| member.handle.read_index(soon()))).await;
    assert!(reads.iter().all(Result::is_ok));
    member.stop().await;
}

#[tokio::test]
async fn leadership_is_reported_after_blank_entry_is_applied() {
    let member = Disks::new().start().await;
    let mut leadership = member.handle.leadership();
    let gained = *leadership
        .wait_for(|now| *now != Leadership::None)
        .await
        .unwrap();
    assert_eq!(gained, Leadership::Leader { term: Term::new(1) });
    assert!(member.handle.status().applied >= LogIndex::new(1));
    member.stop().await;
    assert_eq!(
        *leadership.borrow(),
        Leadership::None,
        "a member that stopped leads nothing"
    );
}

#[tokio::test]
async fn proposals_over_limit_are_rejected_and_not_applied() {
    let member = Disks::new()
        .try_start(Config {
            proposals_max: 4,
            ..config()
        })
        .await
        .unwrap();
    member.put("warm", "up").await;
    // On a single thread, every proposal is polled once before any of them is served.
    let responses =
        join_all((0..10).map(|n| member.handle.propose(put(&format!("k{n}"), "v"), soon()))).await;
    let refused = responses
        .iter()
        .filter(|reply| reply.as_ref().err() == Some(&ProposeError::TooManyRequests))
        .count();
    assert_eq!(refused, 6);
    assert!(!ProposeError::TooManyRequests.may_be_applied());
    for (n, reply) in responses.iter().enumerate() {
        assert_eq!(reply.is_ok(), member.get(&format!("k{n}")).is_some());
    }
    // The permits should have been released by now.
    member.put("after", "v").await;
    member.stop().await;
}

#[tokio::test]
async fn revocation_is_admitted_when_proposal_limit_is_reached() {
    let member = Disks::new()
        .try_start(Config {
            proposals_max: 4,
            ..config()
        })
        .await
        .unwrap();
    member.put("warm", "up").await;
    let revoke = model::Proposal {
        id: 1 << 40,
        proposed_at_ms: 0,
        budget: model::Proposal::UNLIMITED,
        identity: model::Identity::default(),
        command: model::Command::LeaseRevoke {
            id: model::LeaseId::new(6),
            is_abandoned: false,
        },
    };
    let mut proposals: Vec<_> = (0..8).map(|n| put(&format!("k{n}"), "v")).collect();
    proposals.push(revoke.encode());
    // On a single thread, every proposal is polled once before any of them is served.
    let mut responses = join_all(
        proposals
            .into_iter()
            .map(|proposal| member.handle.propose(proposal, soon())),
    )
    .await;
    let revoked = responses
        .pop()
        .unwrap()
        .expect("the revocation has a permit");
    assert_eq!(
        revoked.reply.result.unwrap_err(),
        model::Rejection::LeaseNotFound
    );
    let refused = responses
        .iter()
        .filter(|reply| reply.as_ref().err() == Some(&ProposeError::TooManyRequests))
        .count();
    assert_eq!(refused, 4);
    member.stop().await;
}

#[tokio::test]
async fn abandoned_proposal_is_still_applied() {
    let member = Disks::new().start().await;
    member.put("warm", "up").await;
    {
        let proposal = member.handle.propose(put("k", "v"), soon());
        tokio::pin!(proposal);
        assert!(futures::poll!(&mut proposal).is_pending());
    }
    member.put("later", "v").await;
    assert_eq!(
        member.get("k").as_deref(),
        Some("v"),
        "it was in the log before the later one"
    );
    member.stop().await;
}

#[tokio::test]
async fn proposal_past_its_deadline_is_reported_as_possibly_applied() {
    let member = Disks::new().start().await;
    member.put("warm", "up").await;
    let error = member
        .handle
        .propose(put("k", "v"), Instant::now() - Duration::from_secs(1))
        .await
        .unwrap_err();
    assert!(
        error.may_be_applied(),
        "{error}: it was submitted before the deadline was checked"
    );
    member.stop().await;
}

#[tokio::test]
async fn requests_after_shutdown_fail_with_stopped_error() {
    let member = Disks::new().start().await;
    member.put("k", "v").await;
    let handle = member.handle.clone();
    member.stop().await;
    assert_eq!(
        handle.propose(put("k", "w"), soon()).await.unwrap_err(),
        ProposeError::Stopped
    );
    assert_eq!(
        handle.read_index(soon()).await.unwrap_err(),
        ReadIndexError::Stopped
    );
}

#[tokio::test]
async fn shutdown_completes_in_flight_proposals() {
    let member = Disks::new().start().await;
    member.put("warm", "up").await;
    let handle = member.handle.clone();
    let in_progress: Vec<_> = (0..50)
        .map(|n| {
            let handle = handle.clone();
            tokio::spawn(async move { handle.propose(put(&format!("k{n}"), "v"), soon()).await })
        })
        .collect();
    tokio::task::yield_now().await;
    member.stop().await;
    for reply in in_progress {
        let reply = reply.await.unwrap();
        assert!(
            reply.is_ok() || reply.as_ref().is_err_and(|error| !error.may_be_applied()),
            "{reply:?}"
        );
    }
}

#[tokio::test]
async fn startup_rejects_member_missing_from_initial_cluster() {
    let config = Config {
        member: MemberId::new(0xee),
        ..config()
    };
    let disks = Disks::new();
    let error = disks.try_start(config).await.err().unwrap();
    assert!(matches!(error, crate::Error::Config(_)), "{error}");
    assert!(
        disks.log().open().unwrap().owner().unwrap().is_none(),
        "a cluster that cannot be is not begun"
    );
}

#[tokio::test]
async fn member_stops_on_unsupported_cluster_version() {
    let member = Disks::new().start().await;
    member.put("k", "v").await;
    let call = async |cluster_version: ClusterVersion| {
        let header = Header {
            cluster_id: 0xc1,
            from: 0xb2,
            to: 0xa1,
            version: cluster_version.get(),
            process: 0,
        };
        let request = HashKeysRequest {
            header: Some(header),
            revision: 0,
        };
        member
            .peer
            .hash_keys(request, Duration::from_secs(20))
            .await
    };
    for cluster_version in [
        ClusterVersion::default(),
        ClusterVersion::OLDEST,
        ClusterVersion::NEWEST,
    ] {
        call(cluster_version).await.unwrap();
    }
    assert!(member.faults.lock().is_empty());
    let refused = call(ClusterVersion::NEWEST.next()).await;
    let is_refusal = |refusal: &Refusal| refusal.reason() == Reason::VersionUnsupported;
    assert!(
        matches!(&refused, Err(CallError::Refused(refusal)) if is_refusal(refusal)),
        "{refused:?}"
    );
    assert!(matches!(
        member.faults.lock()[..],
        [crate::Error::UnsupportedClusterVersion(_)]
    ));
    member.tasks.shutdown().await.unwrap();
}

#[tokio::test]
async fn log_write_failure_is_reported_once_as_fault() {
    let disks = Disks::new();
    let member = disks.start().await;
    member.put("k", "v").await;
    disks.fs.fail_after(0, testkit_disk::Fault::Eio);
    let error = member
        .handle
        .propose(put("k", "lost"), soon())
        .await
        .unwrap_err();
    assert!(
        error.may_be_applied(),
        "{error}: the content of the disk is unknown"
    );
    assert_eq!(
        member
            .handle
            .propose(put("k", "more"), soon())
            .await
            .unwrap_err(),
        ProposeError::Stopped
    );
    let faults = member.faults.lock();
    assert_eq!(faults.len(), 1, "{faults:?}");
    assert!(matches!(faults[0], crate::Error::Log(_)), "{faults:?}");
}

#[tokio::test]
async fn oversized_proposal_is_rejected_before_reaching_log() {
    let member = Disks::new().start().await;
    let payload = put("k", &"v".repeat(crate::PROPOSAL_BYTES_MAX));
    assert_eq!(
        member.handle.propose(payload, soon()).await.unwrap_err(),
        ProposeError::TooManyRequests
    );
    member.put("k", "v").await;
    member.stop().await;
}

/// Blocks the apply worker at the first batch that has changes, until the test opens the gate.
pub(super) struct Gate(pub(super) Option<std::sync::mpsc::Receiver<()>>);

impl ApplySink for Gate {
    fn applied(&mut self, batch: Arc<model::AppliedBatch>) {
        if !batch.changes.is_empty()
            && let Some(gate) = self.0.take()
        {
            // `block_in_place` hands this worker's other tasks to another worker. Without it, the
            // task in this worker's LIFO slot would be stuck, since it can't be stolen.
            tokio::task::block_in_place(|| gate.recv()).unwrap();
        }
    }

    fn replaced(&mut self) {}
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn read_waits_for_committed_entries_to_apply_locally() {
    let (open, gate) = std::sync::mpsc::channel();
    let sink = Box::new(Gate(Some(gate)));
    let member = Disks::new()
        .try_start_with(config(), state::Options::default(), sink)
        .await
        .unwrap();
    // This write is acknowledged because replies are sent before the sink is called. The next one
    // will commit but won't be applied.
    member.put("k", "1").await;
    let handle = member.handle.clone();
    let second = tokio::spawn(async move { handle.propose(put("k", "2"), soon()).await });
    while member.handle.status().committed.get() < 3 {
        tokio::task::yield_now().await;
    }
    let handle = member.handle.clone();
    let read = tokio::spawn(async move { handle.read_index(soon()).await });
    // A read that didn't wait would have finished by this deadline. The gate is the only thing
    // blocking the second write.
    let early = member
        .handle
        .read_index(Instant::now() + Duration::from_millis(50))
        .await;
    assert_eq!(early.unwrap_err(), ReadIndexError::Timeout);
    assert!(!read.is_finished() && !second.is_finished());
    assert_eq!(member.get("k").as_deref(), Some("1"));

    // Leases keep being renewed in the meantime. Their holders don't get a response, though, until
    // we've applied every entry whose effects other clients may already have seen.
    let handle = member.handle.clone();
    let keepalives = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&keepalives);
    let renewed = tokio::spawn(async move {
        let renew = || {
            counted.fetch_add(1, Ordering::Relaxed);
            std::future::ready(Ok::<(), NotLeading>(()))
        };
        handle.query_as_leader(None, renew).await
    });
    while keepalives.load(Ordering::Relaxed) < 2 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(!renewed.is_finished());

    open.send(()).unwrap();
    renewed.await.unwrap().unwrap();
    read.await.unwrap().unwrap();
    assert_eq!(member.get("k").as_deref(), Some("2"));
    second.await.unwrap().unwrap();
    member.stop().await;
}

/// A storage backend that blocks each ingested group at a gate.
struct GatedStorage {
    within: MemoryStorage,
    gate: parking_lot::Mutex<std::sync::mpsc::Receiver<()>>,
}

impl Storage for GatedStorage {
    fn view(&self) -> Arc<dyn state::View> {
        self.within.view()
    }

    fn ingest(&self, group: &mut dyn Iterator<Item = state::Edit>) -> Result<(), state::Fault> {
        // Once the sender is dropped, every group gets through.
        let _ = self.gate.lock().recv();
        self.within.ingest(group)
    }

    fn discard(&self, from: &[u8], to: &[u8]) -> Result<(), state::Fault> {
        self.within.discard(from, to)
    }

    fn disk_bytes(&self) -> u64 {
        self.within.disk_bytes()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_write_buffer_blocks_proposals_until_flush() {
    let (open, gate) = std::sync::mpsc::channel();
    let storage = Arc::new(GatedStorage {
        within: MemoryStorage::new(),
        gate: gate.into(),
    });
    let disks = Disks {
        location: MemoryLocation::over(storage.clone()),
        ..Disks::new()
    };
    let options = state::Options {
        flush_bytes: 20_000,
        ..state::Options::default()
    };
    // Let the new store's initial marks through. Everything after that will block.
    open.send(()).unwrap();
    let member = disks
        .try_start_with(config(), options, Box::new(Gate(None)))
        .await
        .unwrap();
    // Memory is only checked between groups, so we need a lot of groups.
    let handle = member.handle.clone();
    let puts = tokio::spawn(async move {
        for n in 0..500 {
            handle
                .propose(put(&format!("k{n}"), "v"), soon())
                .await
                .unwrap();
        }
    });
    // Seeing the same value twice means that the worker has stopped applying entries.
    let mut applied = (0, 1);
    while applied.0 != applied.1 {
        tokio::time::sleep(Duration::from_millis(50)).await;
        applied = (applied.1, member.handle.status().applied.get());
    }
    assert!(
        !puts.is_finished(),
        "memory for {} entries was found although none could be flushed",
        applied.0
    );
    let marks = storage.disk_bytes();
    assert!(marks < 100, "only the marks are there");
    drop(open);
    puts.await.unwrap();
    assert!(storage.disk_bytes() > marks);
    member.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn buffer_that_fills_during_flush_is_flushed_without_waiting_for_new_entry() {
    let (open, gate) = std::sync::mpsc::channel();
    let storage = Arc::new(GatedStorage {
        within: MemoryStorage::new(),
        gate: gate.into(),
    });
    let disks = Disks {
        location: MemoryLocation::over(storage.clone()),
        ..Disks::new()
    };
    open.send(()).unwrap();
    let options = state::Options {
        memtable_bytes_max: 20_000,
        ..state::Options::default()
    };
    let member = disks
        .try_start_with(config(), options, Box::new(Gate(None)))
        .await
        .unwrap();
    for key in ["first", "second"] {
        member
            .handle
            .propose(put(key, &"v".repeat(30_000)), soon())
            .await
            .unwrap();
    }
    drop(open);
    let flushed = async {
        while member.reader.unflushed_bytes() > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout_at(soon(), flushed).await.unwrap();
    member.stop().await;
}

#[tokio::test]
async fn accumulated_apply_time_triggers_flush() {
    let config = crate::Config {
        snapshot_apply_time: Duration::from_nanos(1),
        ..config()
    };
    let member = Disks::new().try_start(config).await.unwrap();
    // An entry applied during a flush doesn't trigger another flush, so the initial entries must be
    // applied and flushed before the write we're testing.
    member.put("first", "v").await;
    member.handle.flush().await.unwrap();
    member.put("k", "v").await;
    let flushed = async {
        while member.reader.unflushed_bytes() > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout_at(soon(), flushed).await.unwrap();
    member.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn timed_out_proposal_holds_permit_until_member_catches_up() {
    let (open, gate) = std::sync::mpsc::channel();
    let sink = Box::new(Gate(Some(gate)));
    let member = Disks::new()
        .try_start_with(config(), state::Options::default(), sink)
        .await
        .unwrap();
    member.put("k", "1").await;
    let handle = member.handle.clone();
    let backlog = tokio::spawn(async move { handle.propose(put("k", "2"), soon()).await });
    while member.handle.status().committed.get() < 3 {
        tokio::task::yield_now().await;
    }
    let permits = admission::FairLimiter::new(1, 1).share(admission::Tenant::Trusted);
    let permit = Arc::new(permits.acquire(1).await);
    let late = member
        .handle
        .propose_with_permit(put("k", "3"), Instant::now(), Some(&permit))
        .await;
    assert_eq!(late.unwrap_err(), ProposeError::Timeout);
    drop(permit);
    assert!(permits.try_acquire(1).is_none());
    open.send(()).unwrap();
    drop(
        tokio::time::timeout_at(soon(), permits.acquire(1))
            .await
            .unwrap(),
    );
    backlog.await.unwrap().unwrap();
    member.stop().await;
}
