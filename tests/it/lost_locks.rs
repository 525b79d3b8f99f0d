//! Tests what happens when `lock` loses its network connection. Its child must exit before the next
//! holder starts, even if the child ignores SIGTERM.

use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use testkit_process::{Server, fresh};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::timeout;

/// A very generous time limit for each test.
const TIMEOUT: Duration = Duration::from_secs(90);

/// With this TTL, the deadline is 5 seconds before the session expires, and the child gets SIGKILL
/// 4 seconds after the deadline.
const TTL: &str = "--ttl=15";

/// A script that prints its PID, reports SIGTERM, and runs for as long as its parent is alive.
const STUBBORN: &str = "trap 'echo TERM' TERM; echo $$; while kill -0 $PPID; do sleep 1; done";

/// A script that exits on SIGTERM but leaves its child running.
const STUBBORN_CHILD: &str = "(trap '' TERM; echo started; sleep 40; echo survived); true";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outage {
    Lasts,
    EndsAfterDeadline,
}

#[tokio::test]
async fn program_is_terminated_before_session_expires() {
    check_both_apis(Outage::Lasts).await;
}

#[tokio::test]
async fn program_keeps_lock_if_network_recovers_after_deadline() {
    check_both_apis(Outage::EndsAfterDeadline).await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn script_in_a_terminal_is_terminated_along_with_its_children() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let (network, is_up) = watch::channel(true);
    let proxy = start_proxy(&server, is_up).await;
    let terminal = std::fs::File::open("/dev/ptmx").expect("a terminal");
    let mut holder = lock(&proxy, &["job"], STUBBORN_CHILD, Stdio::from(terminal));
    let mut lines = BufReader::new(holder.stdout.take().expect("stdout is piped")).lines();
    let first = lines.next_line().await.expect("text");
    assert_eq!(first.as_deref(), Some("started"));

    network.send_replace(false);
    let last = timeout(TIMEOUT, lines.next_line()).await.expect("an end");
    assert_eq!(last.expect("text"), None);
}

#[tokio::test]
async fn script_is_terminated_along_with_its_children_after_sigterm() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let mut holder = lock(&server.url, &["job"], STUBBORN_CHILD, Stdio::null());
    let mut lines = BufReader::new(holder.stdout.take().expect("stdout is piped")).lines();
    let first = lines.next_line().await.expect("text");
    assert_eq!(first.as_deref(), Some("started"));

    let pid = holder.id().expect("it runs").cast_signed();
    kill_process(Pid::from_raw(pid).expect("a process id"), Signal::TERM).expect("a signal");
    let last = timeout(TIMEOUT, lines.next_line()).await.expect("an end");
    assert_eq!(last.expect("text"), None);
}

#[tokio::test]
async fn lock_without_command_exits_before_next_holder_starts() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let check = async |name: &[&str]| {
        let (network, is_up) = watch::channel(true);
        let proxy = start_proxy(&server, is_up).await;
        let mut holder = start(&mut lock_command(&proxy, name));
        let mut lines = BufReader::new(holder.stdout.take().expect("stdout is piped")).lines();
        lines.next_line().await.expect("text").expect("its key");
        let mut next = lock(&server.url, name, "true", Stdio::null());

        network.send_replace(false);
        assert!(next.wait().await.expect("an end").success());
        let status = holder.try_wait().expect("a child");
        assert!(status.is_some_and(|status| !status.success()), "{name:?}");
    };
    let both = futures::future::join(check(&["job"]), check(&["--raw", "raw"]));
    timeout(TIMEOUT, both).await.expect("the locks pass on");
}

async fn check_both_apis(outage: Outage) {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let both = futures::future::join(
        check_hand_off(&server, &["job"], outage),
        check_hand_off(&server, &["--raw", "raw"], outage),
    );
    timeout(TIMEOUT, both).await.expect("the locks pass on");
    // Even if the network comes back in time, the loss must not look like a release.
    server.logged("claim was lost without being released").await;
}

async fn check_hand_off(server: &Server, name: &[&str], outage: Outage) {
    let (network, is_up) = watch::channel(true);
    let proxy = start_proxy(server, is_up).await;
    let mut holder = lock(&proxy, name, STUBBORN, Stdio::null());
    let mut lines = BufReader::new(holder.stdout.take().expect("stdout is piped")).lines();
    let mut line = async || lines.next_line().await.expect("text").expect("a line");
    let pid = line().await;
    let probe = format!("if kill -0 {pid} 2>/dev/null; then echo overlap; else echo alone; fi");
    let next = lock(&server.url, name, &probe, Stdio::null());

    network.send_replace(false);
    assert_eq!(line().await, "TERM");
    network.send_replace(outage == Outage::EndsAfterDeadline);
    let output = next.wait_with_output().await.expect("an end");
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        "alone\n",
        "{name:?}"
    );

    network.send_replace(true);
    let status = holder.wait().await.expect("an end");
    assert_eq!(status.code(), Some(125), "{name:?}");
}

fn lock(endpoint: &str, name: &[&str], script: &str, stdin: Stdio) -> Child {
    start(
        lock_command(endpoint, name)
            .args(["sh", "-c", script])
            .stdin(stdin),
    )
}

fn lock_command(endpoint: &str, name: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command
        .args(["lock", TTL])
        .args(name)
        .env("ETCDCTL_ENDPOINTS", endpoint);
    command
}

fn start(command: &mut Command) -> Child {
    command
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("the binary starts")
}

/// Starts a TCP proxy that stalls all traffic while the network is down, and returns its address.
async fn start_proxy(server: &Server, is_up: watch::Receiver<bool>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("an address");
    let target = server.url.trim_start_matches("http://").to_owned();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let member = TcpStream::connect(&target).await.expect("a member");
            let (from_client, to_client) = client.into_split();
            let (from_member, to_member) = member.into_split();
            tokio::spawn(forward(from_client, to_member, is_up.clone()));
            tokio::spawn(forward(from_member, to_client, is_up.clone()));
        }
    });
    address.to_string()
}

async fn forward(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    mut is_up: watch::Receiver<bool>,
) {
    let mut buffer = vec![0; 4096];
    loop {
        let length = from.read(&mut buffer).await.unwrap_or(0);
        let is_over = is_up.wait_for(|is_up| *is_up).await.is_err() || length == 0;
        if is_over || to.write_all(&buffer[..length]).await.is_err() {
            return;
        }
    }
}
