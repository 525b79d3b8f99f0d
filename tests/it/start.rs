//! Tests invalid startups, which must fail with a single line of output, and graceful shutdown.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use proto::etcdserverpb::{PutRequest, RangeRequest};
use testkit_process::{Server, command, fresh, refused};

fn assert_rejected(data: &std::path::Path, flags: &[&str], reason: &str) {
    let (code, output) = refused(data, flags);
    assert_eq!(code, Some(1), "{flags:?}: {output}");
    let lines: Vec<&str> = output
        .lines()
        .filter(|line| line.starts_with("quorate: "))
        .collect();
    assert!(
        lines.len() == 1 && lines[0].contains(reason),
        "{flags:?} said {output:?}, not {reason:?}"
    );
}

#[tokio::test]
async fn sigterm_exits_cleanly_and_preserves_data() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let put = PutRequest {
        key: "k".into(),
        value: "v".into(),
        ..PutRequest::default()
    };
    server.kv().await.put(put).await.expect("a write");
    server.terminate().await;
    let server = Server::start(&data, &[]);
    let read = RangeRequest {
        key: "k".into(),
        ..RangeRequest::default()
    };
    let read = server
        .kv()
        .await
        .range(read)
        .await
        .expect("a read")
        .into_inner();
    assert_eq!(read.kvs[0].value, "v");
    assert_eq!(read.header.expect("a header").revision, 2);
}

/// If the directory already exists, it's often world-readable, since that's how `mkdir`, Docker,
/// and Kubernetes create it.
#[test]
fn member_files_are_readable_only_by_owner() {
    fn modes(path: &Path, found: &mut Vec<(PathBuf, u32)>) {
        for entry in std::fs::read_dir(path).expect("a readable directory") {
            let entry = entry.expect("an entry");
            let metadata = entry.metadata().expect("its mode");
            found.push((entry.path(), metadata.permissions().mode() & 0o077));
            if metadata.is_dir() {
                modes(&entry.path(), found);
            }
        }
    }
    let (_dir, data) = fresh();
    std::fs::create_dir(&data).expect("a directory");
    std::fs::set_permissions(&data, Permissions::from_mode(0o755)).expect("open to all");
    let _server = Server::start(&data, &[]);
    let mut found = Vec::new();
    modes(&data, &mut found);
    assert!(
        found.len() > 2 && found.iter().all(|(_, for_others)| *for_others == 0),
        "{found:?}"
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's /proc")]
fn member_raises_open_file_limit_to_hard_limit() {
    let (_dir, data) = fresh();
    let member = command(&data, &[]);
    let mut limited = Command::new("sh");
    limited
        .args(["-c", "ulimit -S -n 512 && exec \"$0\" \"$@\""])
        .arg(member.get_program())
        .args(member.get_args());
    limited.stdin(Stdio::null()).stdout(Stdio::piped());
    let server = Server::start_by(limited, &data);
    let limits =
        std::fs::read_to_string(format!("/proc/{}/limits", server.pid())).expect("Linux tells");
    let line = limits
        .lines()
        .find(|line| line.starts_with("Max open files"))
        .expect("a line for open files");
    let words: Vec<&str> = line.split_whitespace().collect();
    assert_eq!(words[3], words[4], "{line}");
}

#[tokio::test]
async fn startup_log_includes_links_to_the_console_and_the_api_reference() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    server.logged("ready to serve client requests").await;
    let log = server.output();
    assert!(log.contains("/console") && log.contains("/docs"), "{log}");
}

#[test]
fn startup_rejects_open_peer_port_before_creating_any_data() {
    let (_dir, data) = fresh();
    let (code, output) = refused(&data, &["--listen-peer-urls=http://192.0.2.1:2380"]);
    assert_eq!(code, Some(1), "{output}");
    assert!(output.contains("QUORATE_ALLOW_UNAUTHENTICATED"), "{output}");
    assert!(!data.exists());
}

#[test]
fn startup_reports_port_in_use() {
    let (_dir, data) = fresh();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let listening = format!("http://{}", taken.local_addr().expect("an address"));
    assert_rejected(
        &data,
        &["--listen-client-urls", &listening],
        "--listen-client-urls: failed to listen on 127.0.0.1:",
    );
    assert!(
        !data.exists(),
        "a member must change nothing before it has its port"
    );
}

#[test]
fn startup_rejects_data_directory_in_use() {
    let (_dir, data) = fresh();
    let _server = Server::start(&data, &[]);
    assert_rejected(
        &data,
        &[],
        &format!(
            "quorate: data directory {} is in use by another process",
            data.display()
        ),
    );
}

#[tokio::test]
async fn member_keeps_identity_when_flags_change() {
    async fn identity(server: &Server) -> (u64, u64) {
        let response = server
            .kv()
            .await
            .range(RangeRequest {
                key: "k".into(),
                ..RangeRequest::default()
            })
            .await;
        let header = response
            .expect("a response")
            .into_inner()
            .header
            .expect("a header");
        (header.cluster_id, header.member_id)
    }
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let first = identity(&server).await;
    drop(server);
    let later = [
        "--initial-cluster-token",
        "another",
        "--initial-cluster-state",
        "existing",
    ];
    let server = Server::start(
        &data,
        &[&later[..], &["--listen-peer-urls", "http://127.0.0.1:0"]].concat(),
    );
    assert_eq!(
        identity(&server).await,
        first,
        "only the first start uses --initial-*, as with etcd"
    );
}

#[test]
fn startup_rejects_etcd_data_directory_without_modifying_it() {
    let (_dir, data) = fresh();
    std::fs::create_dir_all(data.join("member/wal")).expect("a folder");
    assert_rejected(&data, &[], "belongs to etcd");
}

#[test]
fn startup_rejects_file_as_data_directory() {
    let (_dir, data) = fresh();
    std::fs::write(&data, "not a folder").expect("a file");
    assert_rejected(&data, &[], "not a directory");
}

#[test]
fn startup_rejects_a_corrupt_log_and_reports_the_file_and_offset() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    drop(server);
    let segment = std::fs::read_dir(data.join("wal"))
        .expect("a log")
        .map(|entry| entry.expect("an entry").path())
        .find(|path| path.extension().is_some_and(|extension| extension == "wal"))
        .expect("a segment");
    let mut bytes = std::fs::read(&segment).expect("a readable segment");
    bytes[40] ^= 1;
    std::fs::write(&segment, bytes).expect("a writable segment");
    let name = segment
        .file_name()
        .expect("a name")
        .to_string_lossy()
        .into_owned();
    assert_rejected(&data, &[], &name);
    assert_rejected(&data, &[], "offset");
    let (is_whole, _, error) = dump(&data);
    assert!(
        !is_whole && error.contains(&name) && error.contains("offset"),
        "{error}"
    );
}

#[tokio::test]
async fn log_dump_prints_records() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let put = PutRequest {
        key: "k".into(),
        value: "v".into(),
        ..PutRequest::default()
    };
    server.kv().await.put(put).await.expect("a write");
    server.terminate().await;
    let (is_whole, records, error) = dump(&data);
    assert!(is_whole, "{error}");
    for record in [
        "metadata",
        "entry    index=0",
        "entry    index=2",
        "vote=committed",
        "crc=ok",
    ] {
        assert!(records.contains(record), "no {record:?} in:\n{records}");
    }
}

/// Runs `quorate wal dump` and returns whether it succeeded, along with its stdout and stderr.
fn dump(data: &std::path::Path) -> (bool, String, String) {
    let binary = env!("CARGO_BIN_EXE_quorate");
    let ran = std::process::Command::new(binary)
        .args(["wal", "dump"])
        .arg(data.join("wal"))
        .output();
    let ran = ran.expect("the binary runs");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
    (ran.status.success(), text(ran.stdout), text(ran.stderr))
}

#[test]
fn startup_rejects_inconsistent_initial_cluster() {
    let (_dir, data) = fresh();
    let peers = [
        "--listen-peer-urls=http://127.0.0.1:0",
        "--name=a",
        "--initial-advertise-peer-urls=http://127.0.0.1:1",
    ];
    let assert = |initial: &str, state: &str, reason: &str| {
        let initial = [
            format!("--initial-cluster={initial}"),
            format!("--initial-cluster-state={state}"),
        ];
        assert_rejected(
            &data,
            &[&peers[..], &[&initial[0], &initial[1]]].concat(),
            reason,
        );
    };
    assert(
        "b=http://127.0.0.1:1",
        "new",
        "this member (\"a\") is not listed",
    );
    assert(
        "a=http://127.0.0.1:2",
        "new",
        "lists \"a\" at http://127.0.0.1:2, but --initial-advertise-peer-urls is",
    );
    assert(
        "a=http://127.0.0.1:1,b=http://127.0.0.1:1",
        "new",
        "lists two members at http://127.0.0.1:1",
    );
    assert("a=http://127.0.0.1:1", "existing", "lists no other members");
}

#[test]
fn invalid_flag_error_includes_flag_name() {
    let (_dir, data) = fresh();
    assert_rejected(
        &data,
        &["--peer-cert-file", "c.pem"],
        "--peer-cert-file and --peer-key-file must be specified together",
    );
    assert_rejected(
        &data,
        &["--election-timeout", "200"],
        "--election-timeout (200 ms)",
    );
    assert_rejected(
        &data,
        &["--log-level", "chatty"],
        "expected debug, info, warn, error",
    );
    let (code, output) = refused(&data, &["--no-such-flag"]);
    assert_eq!(code, Some(2));
    assert!(output.contains("--no-such-flag"), "{output}");
}
