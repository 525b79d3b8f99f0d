//! Tests the Rust SDK with its test helper, covering the cases that `sdk/tests` doesn't.

use std::collections::BTreeSet;
use std::time::Duration;

use client::testing::Member;
use client::{BoxError, Builder, Error, Method, Quorate, State};
use futures::future::try_join_all;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::StreamExt;

async fn with_member(test: impl AsyncFnOnce(Member) -> Result<(), BoxError>) {
    let member = Member::start_program(env!("CARGO_BIN_EXE_quorate"))
        .await
        .expect("a member");
    timeout(Duration::from_secs(120), Box::pin(test(member)))
        .await
        .expect("an end")
        .expect("no error");
}

async fn get(client: &Quorate, path: &str) -> Result<Value, Error> {
    client.request(Method::GET, path).await?.json()
}

#[tokio::test]
async fn hundred_readers_share_one_session() {
    with_member(async |member| {
        let q = member.client();
        let read = |_| q.rw_lock("catalog").read().into_future();
        let readers = try_join_all((0..100).map(read)).await?;
        let tokens: BTreeSet<_> = readers.iter().map(|reader| reader.token()).collect();
        assert_eq!(tokens.len(), 100);
        let sessions = get(&q, "sessions").await?;
        assert_eq!(sessions["items"].as_array().map(Vec::len), Some(1));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn longest_durations_work() {
    with_member(async |member| {
        let centuries = Duration::from_hours(24 * 365 * 1000);
        for long in [centuries, Duration::from_secs(1 << 62), Duration::MAX] {
            let builder = member.builder();
            let q = builder.timeout(long).connect_timeout(long).build()?;
            let held = q.lock("a").wait(long).hold_at_most(long).await?;
            held.check()?;
            held.release().await?;
            q.barrier("b").arrive_and_wait("p", 1, 1, long).await?;
            q.barrier("b").wait().at_most(long).await?;
            let read = q.request(Method::GET, "me");
            read.attempt_timeout(long).long_poll(long).await?;
            q.close_within(long).await;
        }
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn multiple_locks_are_acquired_in_order_and_released_on_failure() {
    with_member(async |member| {
        let q = member.client();
        let both = q.locks(["b", "a", "b"]).await?;
        let tokens = both.tokens();
        assert!(tokens.len() == 2 && tokens["a"] < tokens["b"], "{tokens:?}");
        both.release().await?;

        let _second = q.lock("b").await?;
        let rejection = loop {
            match q.locks(["a", "b"]).wait(Duration::ZERO).await {
                // A slow machine can miss the deadline for a single attempt.
                Err(Error::Unavailable { .. }) => {}
                result => break result,
            }
        };
        assert!(
            matches!(rejection, Err(Error::LockHeld(_))),
            "{rejection:?}"
        );
        member.client().lock("a").await?.release().await?;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn holder_gets_grace_period_after_hold_limit_or_drain() {
    with_member(async |member| {
        // Even a third of this TTL is longer than the test's time limit.
        let builder = Builder::default().endpoints([member.url()]);
        let q = builder.ttl(Duration::from_secs(600)).build()?;
        let rival = member.client();
        let limited = q.lock("limited").hold_at_most(Duration::ZERO).await?;
        let drained = q.lock("drained").await?;
        limited.lost().await;
        q.close_within(Duration::ZERO).await;
        drained.lost().await;
        for (path, held) in [("locks/limited", limited), ("locks/drained", drained)] {
            assert_eq!(get(&rival, path).await?["holder"]["token"], held.token());
        }
        // Dropping the last guard closed the session.
        rival.locks(["limited", "drained"]).await?.release().await?;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn term_still_fences_writes_after_drain_signal() {
    with_member(async |member| {
        let q = member.client();
        let term = q.election("db").campaign("me").await?;
        let lead = async {
            term.lost().await;
            assert!(term.check().is_err());
            q.kv().put("checkpoint", "7").fence(&term).await?;
            term.release().await
        };
        Ok(tokio::join!(lead, q.close_within(Duration::MAX)).0?)
    })
    .await;
}

#[tokio::test]
async fn locks_of_a_dropped_leader_task_stay_held_for_the_grace_period() {
    with_member(async |member| {
        let ttl = Duration::from_secs(18);
        let q = Builder::default()
            .endpoints([member.url()])
            .ttl(ttl)
            .build()?;
        let (sender, mut holding) = mpsc::channel(1);
        let client = q.clone();
        let worker = q.election("db").run("me", move |_term| {
            let (client, sender) = (client.clone(), sender.clone());
            async move {
                let _held = client.lock("job").await?;
                sender.try_send(())?;
                std::future::pending::<Result<(), BoxError>>().await
            }
        })?;
        holding.recv().await;
        let stopped = std::time::Instant::now();
        worker.stop_within(Duration::ZERO).await;
        let rival = member.client();
        let _next = rival.lock("job").await?;
        assert!(stopped.elapsed() >= ttl / 3);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn state_hook_that_blocks_does_not_delay_the_lock_loss_signal() {
    with_member(async |member| {
        // The hook blocks until the test finishes and drops the receiver.
        let (sender, _receiver) = mpsc::channel(1);
        sender.send(State::Connected).await?;
        let q = Builder::default()
            .endpoints([member.url()])
            .on_state(move |state| _ = sender.blocking_send(state))
            .build()?;
        let held = q.lock("job").await?;
        member.lose_lock(&q, "job").await?;
        held.lost().await;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn lock_is_released_on_drop_and_revoked_by_lose_lock_helper() {
    with_member(async |member| {
        let first = member.client();
        drop(first.lock("job").await?);
        let held = member.client().lock("job").await?;
        member.lose_lock(&first, "job").await?;
        held.lost().await;
        assert!(matches!(held.release().await, Err(Error::LockLost(_))));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn tick_is_retried_after_panic() {
    with_member(async |member| {
        let (sender, mut attempts) = mpsc::channel(1);
        member
            .client()
            .every("yearly", "0 3 29 2 *", move |tick| {
                assert!(tick.attempt > 1, "the first attempt panics");
                let sender = sender.clone();
                async move { Ok(sender.send(tick.attempt).await?) }
            })
            .await?;
        member.fire_tick(&member.client(), "yearly").await?;
        assert_eq!(attempts.recv().await, Some(2));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn first_health_check_of_dropped_settings_completes_when_the_client_closes() {
    with_member(async |member| {
        let (q, operator) = (member.client(), member.client());
        operator.publish("shop/prod", json!({ "a": 1 })).await?;
        let _other = operator.config::<Value>("shop/prod").await?;
        let poller = testkit::Poller::start();
        while get(&operator, "configs/shop/prod/clients").await?["items"] == json!([]) {
            poller.wait("the first report").await;
        }
        let plan = json!({ "bake": "1h" });
        let release = operator.publish("shop/prod", json!({ "a": 2 }));
        release.rollout(plan).await?;
        let client = q.clone();
        let settings = q.config::<Value>("shop/prod").health(move || {
            // Closing the client aborts this wait, so the check passes as soon as the close begins.
            let wait = client.barrier("never").wait();
            async move { wait.await.or(Ok(())) }
        });
        assert_eq!(settings.await?.version(), 2);
        q.close_within(Duration::ZERO).await;
        let rollout = get(&operator, "configs/shop/prod/rollout").await?;
        assert_eq!(rollout["state"], "running", "{rollout}");
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn calls_not_covered_by_scenarios_succeed() {
    with_member(async |member| {
        let q = member.client();
        q.kv()
            .put("a/1", [0xff])
            .ttl(Duration::from_secs(600))
            .await?;
        q.kv().put("b/1", "").await?;
        let entries = q.kv().list("a/").await?;
        assert!(matches!(&entries[..], [entry] if entry.value == [0xff]));

        q.counter("hits").set(7).await?;
        assert_eq!(q.counter("hits").get().await?, 7);

        let membership = q.group("api").join("one").await?;
        let mut members = q.group("api").observe();
        assert_eq!(
            members.try_next().await?.ok_or("an end")?[0].value(),
            b"one"
        );
        drop(membership);
        assert_eq!(members.try_next().await?, Some(Vec::new()));
        Ok(())
    })
    .await;
}
