//! A member whose disk reports an error.

use std::path::Path;
use std::process::Command;

use proto::etcdserverpb::{PutRequest, RangeRequest};
use tokio::task::JoinSet;

use crate::server::{Server, command, fresh};

fn put(key: &str) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: "v".into(),
        ..PutRequest::default()
    }
}

/// K26: after a failed sync, the content of the disk is unknown, and the next sync may report
/// success. So the member ends without an acknowledgement.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn k26_a_member_whose_disk_fails_to_sync_ends_and_acknowledges_nothing() {
    let (folder, data) = fresh();
    // Some machines forbid programs in the temporary folder.
    let library = Path::new(env!("CARGO_TARGET_TMPDIR")).join("failing_sync.so");
    let mark = folder.path().join("fails");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/failing_sync.c");
    // Rust also links with `cc`, so it is installed.
    let built = Command::new("cc")
        .args(["-shared", "-fPIC", "-o"])
        .arg(&library)
        .args([source, "-ldl"])
        .status();
    assert!(built.expect("cc runs").success());

    let mut preloaded = command(&data, &[]);
    preloaded
        .env("LD_PRELOAD", &library)
        .env("SYNC_FAILS", &mark);
    let mut server = Server::start_by(preloaded, &data);
    let kv = server.kv().await;
    kv.clone().put(put("before")).await.expect("a sound disk");
    std::fs::write(&mark, "").expect("a mark");
    let mut late = JoinSet::new();
    for number in 0..8 {
        let mut kv = kv.clone();
        late.spawn(async move { kv.put(put(&format!("late{number}"))).await });
    }
    for answer in late.join_all().await {
        answer.expect_err("nobody knows whether it is on the disk");
    }
    let ended = server.ended();
    assert!(!ended.success(), "{ended}");
    assert!(server.said().contains("fdatasync"), "{}", server.said());

    let server = Server::start(&data, &[]);
    let read = RangeRequest {
        key: "before".into(),
        ..RangeRequest::default()
    };
    assert_eq!(
        server
            .kv()
            .await
            .range(read)
            .await
            .expect("a read")
            .into_inner()
            .count,
        1
    );
    server.terminate().await;
}
