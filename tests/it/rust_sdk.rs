//! The Rust SDK with its test helper. These cases are those that `sdk/tests` does not have.

use std::time::Duration;

use client::testing::Member;
use client::{BoxError, Error};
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

#[tokio::test]
async fn a_drop_releases_and_the_helper_breaks_a_lock() {
    with_member(async |member| {
        let first = member.client();
        let _keeps_the_session = first.lock("other").await?;
        drop(first.lock("job").await?);
        let held = member.client().lock("job").await?;
        member.lose_lock("job").await?;
        held.lost().await;
        assert!(matches!(held.release().await, Err(Error::LockLost(_))));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_tick_comes_again_after_a_panic() {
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
        member.fire_tick("yearly", "2032-02-29T03:00:00Z").await?;
        assert_eq!(attempts.recv().await, Some(2));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn calls_without_a_scenario_work() {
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

        let latch = q.latch("shards", 1);
        latch.count_down_as("one").await?;
        latch.wait().await?;
        latch.delete().await?;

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
