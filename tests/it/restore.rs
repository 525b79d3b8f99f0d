//! Tests taking a snapshot of a running member and restoring it as a three-member cluster.

use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{PutRequest, RangeRequest, SnapshotRequest};
use testkit::free_port;
use testkit_process::{Outcome, Server, fresh, quorate};

/// A very generous limit on how long the members can take to converge.
const TIMEOUT: Duration = Duration::from_secs(60);

async fn save(server: &Server, file: &Path) {
    let mut maintenance = MaintenanceClient::new(server.channel().await);
    let mut parts = maintenance
        .snapshot(SnapshotRequest {})
        .await
        .expect("a stream")
        .into_inner();
    let mut content = Vec::new();
    while let Some(part) = parts.message().await.expect("a part") {
        content.extend_from_slice(&part.blob);
    }
    std::fs::write(file, content).expect("a file");
}

fn snapshot(words: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quorate"))
        .arg("snapshot")
        .args(words)
        .output()
        .expect("the binary runs")
}

fn rejection(words: &[&str]) -> String {
    let output = snapshot(words);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let output = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.lines().count(), 1, "{output}");
    output
}

async fn read(server: &Server, key: &str) -> (i64, Vec<String>) {
    let request = RangeRequest {
        key: key.to_owned().into(),
        ..RangeRequest::default()
    };
    let mut kv = server.kv().await;
    let mut read = async || loop {
        // Members that have just started need to elect a leader first.
        if let Ok(read) = kv.range(request.clone()).await {
            return read.into_inner();
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    };
    let read = tokio::time::timeout(TIMEOUT, read())
        .await
        .expect("a read in time");
    let values = read
        .kvs
        .iter()
        .map(|kv| String::from_utf8_lossy(&kv.value).into_owned())
        .collect();
    (read.header.expect("a header").revision, values)
}

#[tokio::test]
async fn three_members_restore_from_one_snapshot() {
    let (dir, data) = fresh();
    let file = dir.path().join("saved");
    let name = file.to_str().expect("a path that is text");
    let server = Server::start(&data, &[]);
    for value in ["1", "2", "3"] {
        let put = PutRequest {
            key: "k".into(),
            value: value.into(),
            ..PutRequest::default()
        };
        server.kv().await.put(put).await.expect("a write");
    }
    save(&server, &file).await;
    drop(server);

    let status = snapshot(&["status", name]);
    let output = String::from_utf8_lossy(&status.stdout).into_owned();
    assert!(
        status.status.success()
            && output.contains("revision  4\n")
            && output.contains("keys      1\n"),
        "{output}"
    );
    // Scripts written for etcd invoke the binary under this name.
    let etcdctl = dir.path().join("etcdctl");
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_quorate"), &etcdctl).expect("a link");
    let status = Command::new(&etcdctl)
        .args(["--endpoints=x", "snapshot", "status", name, "-w", "json"])
        .output();
    let output = String::from_utf8_lossy(&status.expect("the binary runs").stdout).into_owned();
    assert!(output.contains(r#""revision":4,"totalKey":1,"#), "{output}");
    let table =
        String::from_utf8_lossy(&snapshot(&["status", name, "-w", "table"]).stdout).into_owned();
    assert!(
        table.contains("| REVISION | TOTAL KEYS |") && table.contains("|        4 |          1 |"),
        "{table}"
    );
    // Mounted volumes have this directory.
    std::fs::create_dir_all(dir.path().join("a/lost+found")).expect("a folder");

    let [a, b, c] = [(); 3].map(|()| free_port());
    let list = format!("a=http://127.0.0.1:{a},b=http://127.0.0.1:{b},c=http://127.0.0.1:{c}");
    let mut members = Vec::new();
    for (member, port) in [("a", a), ("b", b), ("c", c)] {
        let url = format!("http://127.0.0.1:{port}");
        let data = dir.path().join(member);
        let identity = [
            "--name",
            member,
            "--initial-cluster",
            &list,
            "--initial-advertise-peer-urls",
            &url,
        ];
        let mut identity = [&identity[..], &["--initial-cluster-token", "after"]].concat();
        let wal = dir.path().join("wal-of-c");
        if member == "c" {
            identity.extend(["--wal-dir", wal.to_str().expect("text")]);
        }
        let location = [
            "restore",
            name,
            "--skip-hash-check",
            "--data-dir",
            data.to_str().expect("text"),
        ];
        let restored = snapshot(&[&location[..], &identity].concat());
        let output = String::from_utf8_lossy(&restored.stdout);
        assert!(
            restored.status.success()
                && output.contains("at revision 4 ")
                && output.contains(" 1 key) into "),
            "{restored:?}"
        );
        assert_eq!(wal.exists(), member == "c");
        // As in etcd's runbook, only the restore command gets the member list.
        let flags = ["--name", member, "--listen-peer-urls", &url].map(str::to_owned);
        members.push(tokio::task::spawn_blocking(move || {
            Server::start(&data, &flags.iter().map(String::as_str).collect::<Vec<_>>())
        }));
    }
    let mut servers = Vec::new();
    for member in members {
        servers.push(member.await.expect("a member that starts"));
    }
    let (restored, _) = read(&servers[0], "k").await;
    assert!((1_000_000_000..1 << 53).contains(&restored), "{restored}");
    for server in &servers {
        assert_eq!(read(server, "k").await, (restored, vec!["3".to_owned()]));
    }
    let put = PutRequest {
        key: "k".into(),
        value: "4".into(),
        ..PutRequest::default()
    };
    servers[0]
        .kv()
        .await
        .put(put)
        .await
        .expect("a write that three members agree on");
    for server in &servers {
        assert_eq!(
            read(server, "k").await,
            (restored + 1, vec!["4".to_owned()])
        );
    }
    for server in servers {
        server.terminate().await;
    }
}

#[tokio::test]
async fn failed_restore_prints_one_line_error() {
    let (dir, data) = fresh();
    let file = dir.path().join("saved");
    let name = file.to_str().expect("a path that is text");
    let server = Server::start(&data, &[]);
    save(&server, &file).await;
    drop(server);
    let before = data.to_str().expect("text");
    assert!(
        rejection(&["restore", name, "--data-dir", before])
            .contains("because it is not empty; stop the member and move the directory aside")
    );
    let after = dir.path().join("after");
    let location = ["restore", name, "--data-dir", after.to_str().expect("text")];
    let not_compacted = [&location[..], &["--bump-revision=0", "--mark-compacted"]].concat();
    assert!(
        rejection(&not_compacted)
            .contains("--mark-compacted requires a --bump-revision greater than 0")
    );
    let content = std::fs::read(&file).expect("a file");
    std::fs::write(&file, &content[..content.len() / 2]).expect("a file");
    assert!(rejection(&location).contains("file is truncated"));
    assert!(rejection(&["status", name]).contains("file is truncated"));
    assert!(!after.exists());
}

#[tokio::test]
async fn raised_revision_survives_export_and_raising_fails_when_ahead_of_the_clock() {
    let (dir, data) = fresh();
    let run = |line: &str| quorate(dir.path(), line);
    let at = |server: &Server, line: &str| run(&format!("{line} --endpoints {}", server.url));
    let server = Server::start(&data, &[]);
    at(&server, "put k 1").succeeds();
    at(&server, "put k 2").succeeds();
    at(&server, "raise-revision --yes").succeeds();
    let raised = read(&server, "k").await;
    at(&server, "snapshot save saved").succeeds();

    // The raised revision isn't attached to any change, and etcd's format has no field for it.
    run("export etcd-snapshot saved etcd.db").succeeds();
    run("import etcd-snapshot etcd.db --data-dir imported").succeeds();
    let imported = Server::start(&dir.path().join("imported"), &[]);
    assert_eq!(read(&imported, "k").await, raised);

    run("snapshot restore saved --data-dir ahead --bump-revision 1000000000000000").succeeds();
    let ahead = Server::start(&dir.path().join("ahead"), &[]);
    let before = read(&ahead, "k").await;
    at(&ahead, "raise-revision --yes").fails_with("isn't higher than the current revision");
    assert_eq!(read(&ahead, "k").await, before);
}
