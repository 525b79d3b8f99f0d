//! Tests a disk whose reads don't match what was written.

use std::fs;
use std::path::{Path, PathBuf};

use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::kv_client::KvClient;

use super::convert::{prefix_end, prefix_start};
use super::run::Run;

/// Tables larger than this have many blocks, and at startup, a member only reads the first and last
/// block.
const MANY_BLOCKS: usize = 12 << 10;

/// Returns the files in every directory named `tables`, at any depth.
fn tables(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir)
        .expect("a folder")
        .map(|entry| entry.expect("an entry").path());
    let (dirs, files): (Vec<PathBuf>, Vec<PathBuf>) = entries.partition(|path| path.is_dir());
    let own = if dir.ends_with("tables") {
        files
    } else {
        Vec::new()
    };
    dirs.iter().flat_map(|dir| tables(dir)).chain(own).collect()
}

/// Waits until the member has requested its peers' state `times` times.
async fn asks(run: &Run, member: usize, times: usize) {
    let request = async || {
        (run.cluster.members[member].has_logged("fetching a snapshot from another member") >= times)
            .then_some(())
    };
    run.cluster.until("a member that asks", request).await;
}

/// These tests are too heavy for unoptimized members, so only `make faults` runs them.
mod long {
    use super::*;

    /// When a read detects the corruption, the member exits and then restarts with a peer's state.
    /// This has to work even if the member starts before its peers, as it might after a power
    /// failure.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn member_with_corrupt_store_recovers_from_peer() {
        let mut run = Run::start("store damaged", 3, 0, &["--snapshot-count=2000"]).await;
        let leader = run.cluster.leader().await;
        let member = (leader + 1) % 3;
        let others = [leader, (leader + 2) % 3];
        run.flood(3_000).await;
        run.cluster.members[member].stop().await;
        let mut corrupted = 0;
        for table in tables(&run.cluster.members[member].data.join("state")) {
            let mut bytes = fs::read(&table).expect("a table");
            if bytes.len() >= MANY_BLOCKS {
                let offset = bytes.len() / 2;
                bytes[offset] ^= 1;
                fs::write(&table, bytes).expect("a table");
                corrupted += 1;
            }
        }
        assert!(corrupted > 0, "no table is large enough");
        run.cluster.start_member(member);
        let everything = RangeRequest {
            key: prefix_start(""),
            range_end: prefix_end(""),
            serializable: true,
            ..RangeRequest::default()
        };
        let mut kv =
            KvClient::new(run.cluster.channel(member)).max_decoding_message_size(usize::MAX);
        while !run.cluster.members[member].has_ended() {
            let _ = kv.range(everything.clone()).await;
            run.progress(5).await;
        }
        run.cluster.members[member].ended().await;

        others
            .iter()
            .for_each(|other| run.cluster.members[*other].kill());
        run.cluster.start_member(member);
        asks(&run, member, 1).await;
        assert!(
            run.cluster.members[member].stop().await.success(),
            "told to stop while it asks, it does"
        );
        run.cluster.start_member(member);
        asks(&run, member, 2).await;
        others
            .iter()
            .for_each(|other| run.cluster.start_member(*other));
        let fetched = async || {
            (run.cluster.members[member].has_logged("fetched a snapshot from another member") > 0)
                .then_some(())
        };
        run.cluster
            .until("the state of another member", fetched)
            .await;
        run.progress(50).await;
        let leader = run.cluster.leader().await;
        run.caught_up(member, leader).await;
        run.finish().await;
    }
}
