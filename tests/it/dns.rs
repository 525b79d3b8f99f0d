//! Tests clusters that have hostnames in their peer URLs while the DNS server is slow or dead.
//!
//! Each test reruns itself in new user, mount, and network namespaces, where it has its own
//! `/etc/resolv.conf` and every port is free.

use std::process::Command;
use std::time::{Duration, Instant};

use futures::future::join_all;
use net::srv::testing::loopback_name_server;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::{Poller, TIMEOUT};
use testkit_process::Server;
use testkit_process::http::request;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::prerequisites::is_available;

/// The environment variable that's set inside the namespaces.
const INSIDE: &str = "DNS_TEST_IS_ISOLATED";

/// Sets up the namespaces using files in the directory `$0`, then runs the remaining arguments as a
/// command. An unanswered lookup fails after 40 seconds.
const SCRIPT: &str = r#"
ip link set lo up
printf 'nameserver 127.0.0.1\noptions timeout:20 attempts:2\n' >"$0/resolv.conf"
echo 'hosts: files dns' >"$0/nsswitch.conf"
mount --bind "$0/resolv.conf" /etc/resolv.conf
mount --bind "$0/nsswitch.conf" /etc/nsswitch.conf
exec "$@""#;

#[tokio::test]
#[ignore = "needs user namespaces and ip"]
async fn slow_dns_does_not_block_cluster_formation_or_cause_an_election_on_rejoin() {
    if !is_isolated() {
        return;
    }
    let mut cluster = Cluster::start(5, Duration::from_secs(5)).await;
    let term = cluster.term().await;
    let index = cluster.kill_follower().await;
    let follower = cluster.start_member(index, &[]).await;
    put(&follower, "a".to_owned()).await;
    assert_eq!(cluster.term().await, term);
    follower.logged("slow DNS lookup").await;
}

#[tokio::test]
#[ignore = "needs user namespaces and ip"]
async fn force_new_cluster_does_not_mistake_slow_dns_for_lost_cluster() {
    if !is_isolated() {
        return;
    }
    let mut cluster = Cluster::start(3, Duration::ZERO).await;
    let index = cluster.kill_follower().await;
    // The search for other members takes 15 seconds.
    cluster.delay.send_replace(Duration::from_secs(19));
    let forced = cluster.start_member(index, &["--force-new-cluster"]).await;
    let log = forced.output();
    assert!(
        log.contains("ignoring --force-new-cluster and starting normally"),
        "{log}"
    );
}

#[tokio::test]
#[ignore = "needs user namespaces and ip"]
async fn logins_reads_and_shutdown_proceed_when_dns_and_follower_are_down() {
    const KEYS: usize = 2500;
    if !is_isolated() {
        return;
    }
    let mut cluster = Cluster::start(3, Duration::ZERO).await;
    let leader = cluster.members.remove(cluster.find(is_leader).await);
    for batch in 0..KEYS / 50 {
        join_all((0..50).map(|key| put(&leader, format!("a{batch}-{key}")))).await;
    }
    let root = json!({"name": "root", "password": "secret"});
    post(&leader, "auth/user/add", &root).await;
    let grant = json!({"user": "root", "role": "root"});
    post(&leader, "auth/user/grant", &grant).await;
    post(&leader, "auth/enable", &json!({})).await;

    cluster.delay.send_replace(Duration::MAX);
    cluster.members.remove(0).kill();
    let begun = Instant::now();
    let mut rounds = tokio::time::interval(Duration::from_secs(1));
    while !leader.output().contains("WARN DNS lookup failed") {
        assert!(begun.elapsed() < 3 * TIMEOUT);
        rounds.tick().await;
        let read = timeout(TIMEOUT / 2, log_in_and_read(&leader, &root)).await;
        assert_eq!(read.expect("the leader does not wait for DNS"), KEYS);
    }
    // Shut down in the middle of a lookup. The lookup takes longer than the time we allow for the
    // shutdown.
    let poller = Poller::start();
    while !has_pending_lookup(&leader) {
        poller.wait("the leader does not try again").await;
    }
    leader.terminate().await;
}

/// Returns `true` if we're inside the namespaces. Otherwise, reruns the current test there and
/// returns `false`.
pub(crate) fn is_isolated() -> bool {
    if std::env::var_os(INSIDE).is_some() {
        return true;
    }
    let probe = ["unshare", "--map-root-user", "--net", "ip", "link"];
    if is_available(&probe, "install iproute2, and allow user namespaces") {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let output = Command::new("unshare")
            .args(["--map-root-user", "--mount", "--net", "sh", "-ec", SCRIPT])
            .arg(dir.path())
            .arg(std::env::current_exe().expect("the test program"))
            .args(["--ignored", "--exact"])
            .arg(std::thread::current().name().expect("the test's name"))
            .env(INSIDE, "1")
            .output()
            .expect("unshare runs");
        let output = [output.stdout, output.stderr].concat();
        let output = String::from_utf8_lossy(&output);
        assert!(output.contains("ok. 1 passed"), "{output}");
    }
    false
}

/// A cluster whose members are at `n0.test`, `n1.test`, and so on.
struct Cluster {
    members: Vec<Server>,
    size: usize,
    /// How long the DNS server takes to respond.
    delay: watch::Sender<Duration>,
    dir: TempDir,
}

impl Cluster {
    async fn start(size: usize, delay: Duration) -> Self {
        let mut cluster = Self {
            members: Vec::new(),
            size,
            delay: watch::Sender::new(delay),
            dir: tempfile::tempdir().expect("a temporary folder"),
        };
        loopback_name_server(cluster.delay.subscribe()).await;
        cluster.members = join_all((0..size).map(|index| cluster.start_member(index, &[]))).await;
        cluster
    }

    async fn start_member(&self, index: usize, more_flags: &'static [&str]) -> Server {
        let url = |index| format!("http://n{index}.test:238{index}");
        let listed: Vec<_> = (0..self.size)
            .map(|index| format!("n{index}={}", url(index)))
            .collect();
        let flags = [
            format!("--name=n{index}"),
            format!("--listen-peer-urls=http://127.0.0.1:238{index}"),
            format!("--initial-advertise-peer-urls={}", url(index)),
            format!("--initial-cluster={}", listed.join(",")),
        ];
        let data = self.dir.path().join(format!("n{index}"));
        let mut command = testkit_process::command(&data, more_flags);
        command.args(flags);
        let started = spawn_blocking(move || Server::start_by(command, &data));
        started.await.expect("the member starts")
    }

    /// Waits for a member whose status matches, and returns its index.
    async fn find(&self, is_wanted: fn(&Value) -> bool) -> usize {
        let poller = Poller::start();
        loop {
            let statuses = join_all(self.members.iter().map(status)).await;
            if let Some(index) = statuses.iter().position(is_wanted) {
                return index;
            }
            poller.wait(&format!("no such member: {statuses:?}")).await;
        }
    }

    async fn term(&self) -> String {
        let status = status(&self.members[self.find(is_leader).await]).await;
        status["raftTerm"].as_str().expect("a term").to_owned()
    }

    async fn kill_follower(&mut self) -> usize {
        let index = self.find(|status| !is_leader(status)).await;
        self.members.remove(index).kill();
        index
    }
}

fn is_leader(status: &Value) -> bool {
    status["leader"] == status["header"]["member_id"]
}

fn has_pending_lookup(member: &Server) -> bool {
    std::fs::read_dir(format!("/proc/{}/task", member.pid()))
        .expect("a running process")
        .filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("comm")).ok())
        .any(|name| name.trim() == "quorate-dns")
}

async fn status(member: &Server) -> Value {
    post(member, "maintenance/status", &json!({})).await
}

async fn post(member: &Server, method: &str, body: &Value) -> Value {
    let path = format!("/v3/{method}");
    let reply = request(&member.url, "POST", &path, "", &body.to_string()).await;
    let reply = reply.expect("a response");
    assert_eq!(reply.status, 200, "{method}: {}", reply.body);
    reply.body
}

async fn put(member: &Server, key: String) {
    let put = PutRequest {
        key: key.into(),
        value: vec![0; 500].into(),
        ..PutRequest::default()
    };
    member.kv().await.put(put).await.expect("a commit");
}

/// Logs in and returns the number of keys with the prefix `a`.
async fn log_in_and_read(member: &Server, user: &Value) -> usize {
    let login = post(member, "auth/authenticate", user).await;
    let token = login["token"].as_str().expect("a token");
    let mut range = tonic::Request::new(RangeRequest {
        key: "a".into(),
        range_end: "b".into(),
        ..RangeRequest::default()
    });
    let token = token.parse().expect("ASCII");
    range.metadata_mut().insert("token", token);
    let response = member.kv().await.range(range).await.expect("the keys");
    response.into_inner().kvs.len()
}
