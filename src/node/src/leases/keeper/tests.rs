//! The end of leases on a whole member.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use model::{Grant, Identity, KeyValue, LeaseId, PutRequest, Right, RightSet};
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep};

use crate::testing;

const DAY_MS: u64 = 24 * 3600 * 1000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn k33_a_clock_that_jumps_by_days_ends_no_lease_and_keeps_none() {
    let directory = tempfile::tempdir().unwrap();
    let clock = Arc::new(AtomicU64::new(100 * DAY_MS));
    let shown = Arc::clone(&clock);
    let node = testing::start_by(
        Arc::new(move || shown.load(Ordering::Relaxed)),
        directory.path(),
    )
    .await;
    let handle = node.handle();
    for (id, day) in [(1, 102), (3, 98)] {
        let long = LeaseId::new(id);
        let short = LeaseId::new(id + 1);
        let granted = Instant::now();
        handle
            .leases()
            .grant(Identity::default(), long, 3600)
            .await
            .unwrap();
        let (.., ttl) = handle
            .leases()
            .grant(Identity::default(), short, 1)
            .await
            .unwrap();
        clock.store(day * DAY_MS, Ordering::Relaxed);
        assert_eq!(
            handle
                .leases()
                .keep_alive_for(&Identity::default(), long)
                .await,
            Ok(Some(3600))
        );
        while handle.leases().info(short).is_some() {
            assert!(
                granted.elapsed() < Duration::from_secs(20),
                "the lease lives on after day {day}"
            );
            sleep(Duration::from_millis(5)).await;
        }
        let lived = granted.elapsed();
        assert!(
            lived >= Duration::from_secs(ttl.unsigned_abs()),
            "the lease ended after {lived:?}"
        );
        assert!(
            handle.leases().info(long).is_some(),
            "the lease ended with day {day}"
        );
    }
    drop(handle);
    node.stop().await.unwrap();
}

#[tokio::test]
async fn a_claim_whose_wait_is_over_leaves_in_a_turn_of_its_user() {
    let directory = tempfile::tempdir().unwrap();
    let node = testing::start(directory.path().join("a")).await;
    let handle = node.handle();
    let grant = async || {
        handle
            .leases()
            .grant(Identity::default(), LeaseId::NONE, 3600)
            .await
            .unwrap()
            .1
    };
    let request =
        |lease| crate::ClaimRequest::mutex("l/".into(), crate::SessionRequest::Existing(lease));
    handle
        .locks()
        .claim(Identity::default(), request(grant().await))
        .await
        .unwrap();
    let mut busy = JoinSet::new();
    for _ in 0..1000 {
        let handle = handle.clone();
        busy.spawn(async move {
            handle
                .give_up_in_turn(String::new(), LeaseId::NONE, pending::<()>)
                .await
        });
    }
    let member = handle.clone();
    let lease = grant().await;
    let short = crate::ClaimRequest {
        wait: Duration::from_nanos(1),
        keep_place: false,
        ..request(lease)
    };
    let waiting =
        tokio::spawn(async move { member.locks().claim(Identity::default(), short).await });
    // Without a turn, the claim would leave during these writes.
    for _ in 0..100 {
        grant().await;
    }
    assert!(!waiting.is_finished());
    busy.shutdown().await;
    assert!(matches!(
        waiting.await.unwrap(),
        Ok(crate::ClaimOutcome::Busy { .. })
    ));
    drop(handle);
    node.stop().await.unwrap();
}

#[tokio::test]
async fn the_session_of_a_closed_stream_ends_in_a_turn_of_its_user() {
    let directory = tempfile::tempdir().unwrap();
    let node = testing::start(directory.path().join("a")).await;
    let handle = node.handle();
    let grant = async || {
        handle
            .leases()
            .grant(Identity::default(), LeaseId::NONE, 3600)
            .await
            .unwrap()
            .1
    };
    let mut busy = JoinSet::new();
    for _ in 0..1000 {
        let handle = handle.clone();
        busy.spawn(async move {
            handle
                .give_up_in_turn(String::new(), LeaseId::NONE, pending::<()>)
                .await
        });
    }
    let lease = grant().await;
    drop(
        handle
            .sessions()
            .disconnect_grace(Identity::default(), lease, 0),
    );
    yield_now().await;
    // Without a turn, the end of the session would be applied before this grant.
    grant().await;
    assert!(handle.leases().info(lease).is_some());
    busy.shutdown().await;
    let deadline = Instant::now() + Duration::from_secs(60);
    while handle.leases().info(lease).is_some() {
        assert!(Instant::now() < deadline, "the session shall end");
        grant().await;
    }
    drop(handle);
    node.stop().await.unwrap();
}

/// The id changes its owner between the check of a request and the answer of the keeper.
#[tokio::test]
async fn a_request_reaches_no_lease_that_took_the_id_after_its_check() {
    let directory = tempfile::tempdir().unwrap();
    let node = testing::start(directory.path().join("a")).await;
    let handle = node.handle();
    let leases = handle.leases();
    let keeper = handle.inner().keeper.clone();
    let id = LeaseId::new(7);
    let ask = async |checked_at| {
        let life = keeper.lives(vec![id], Some(checked_at)).await.unwrap()[0];
        (
            keeper.keep_alive(id, Some(checked_at)).await.unwrap(),
            life.map(|life| life.granted_ttl),
        )
    };
    leases.grant(Identity::default(), id, 100).await.unwrap();
    let put = PutRequest {
        key: "k".into(),
        lease: id,
        ..PutRequest::default()
    };
    handle.put(Identity::default(), put).await.unwrap();
    let kv = KeyValue {
        key: "k".into(),
        lease: id,
        ..KeyValue::default()
    };
    let of_key = async || {
        (
            leases.ttl_of_key(&kv),
            leases
                .life_of_key(&kv)
                .await
                .unwrap()
                .map(|life| life.granted_ttl),
        )
    };
    let first = leases.applied();
    assert_eq!(
        [ask(first).await, of_key().await],
        [(Some(100), Some(100)); 2]
    );

    leases.revoke(Identity::default(), id).await.unwrap();
    leases.grant(Identity::default(), id, 200).await.unwrap();
    assert_eq!([ask(first).await, of_key().await], [(None, None); 2]);
    assert_eq!(ask(leases.applied()).await, (Some(200), Some(200)));
    drop(handle);
    node.stop().await.unwrap();
}

/// The estimate of these ends is short, so the state machine refuses their first proposals.
#[tokio::test]
async fn a_lease_whose_end_needs_a_turn_expires_and_can_be_revoked() {
    let directory = tempfile::tempdir().unwrap();
    let node = testing::start(directory.path().join("a")).await;
    let handle = node.handle();
    let root = Identity::default;
    let put = async |name: &str, bytes, lease| {
        let key = format!("/a/priority-elections/e/{name}").into();
        let value = vec![0; bytes].into();
        handle
            .put(
                root(),
                PutRequest {
                    key,
                    value,
                    lease,
                    ..PutRequest::default()
                },
            )
            .await
            .unwrap();
    };
    for name in ["candidates/x", "candidates/y", "candidates/z"] {
        put(name, 1_000_000, LeaseId::NONE).await;
    }
    let leader = async || {
        let lease = handle
            .leases()
            .grant(root(), LeaseId::NONE, 3600)
            .await
            .unwrap()
            .1;
        put("leader", 0, lease).await;
        lease
    };
    let lease = leader().await;
    let before = handle.leases().applied();
    handle.leases().revoke(root(), lease).await.unwrap();
    assert!(
        handle.leases().applied().get() >= before.get() + 2,
        "two proposals"
    );

    let lease = leader().await;
    handle.leases().change_ttl(root(), lease, 1).await.unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    while handle.leases().exists(lease) {
        assert!(Instant::now() < deadline, "the lease shall expire");
        sleep(Duration::from_millis(5)).await;
    }
    drop(handle);
    node.stop().await.unwrap();
}

#[tokio::test]
async fn the_leases_of_all_subjects_of_a_tenant_share_its_turns() {
    let directory = tempfile::tempdir().unwrap();
    let node = testing::start(directory.path().join("a")).await;
    let handle = node.handle();
    testing::enable_auth(&handle).await;
    let line = async |subject: &str, prefix: &'static str, namespace| {
        let grant = Grant::new(vec![(RightSet::of(&[Right::Write]), prefix.into())]).unwrap();
        let identity = Identity::of_subject(
            subject.to_owned(),
            Arc::new(grant.of_tenant("issuer", namespace)),
        );
        let lease = handle
            .leases()
            .grant(identity, LeaseId::NONE, 3600)
            .await
            .unwrap()
            .1;
        super::tenants(&handle.context().reader)(lease)
    };
    let first = line("ann", "/a/", "a").await;
    assert_eq!(first, line("bob", "/a/locks/", "a").await);
    assert_ne!(first, line("ann", "/b/", "b").await);
    drop(handle);
    node.stop().await.unwrap();
}
