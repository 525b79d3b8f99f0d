//! A member on a free port of the loopback interface, and its clients.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::SocketAddr;
use std::time::Duration;

use api::{Options, Port, ServedApis, Server};
use model::{Identity, Limits};
use node::{AuthConfig, AutoCompaction, Config, Node, RestoreConfig, Upkeep};
use proto::etcdserverpb::PutRequest;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::watch_client::WatchClient;
use tempfile::TempDir;
use tls::Acceptor;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch as latest;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

/// Longest time that a test waits for an expected event.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) const MEMBER_ID: u64 = 0x8e9e_05c5_2164_694d;

/// Id of the cluster that this member founds.
pub(crate) const CLUSTER_ID: u64 = 0xcdf8_1819_4e3a_8c32;

const PEER_URL: &str = "http://localhost:2380";

/// A running member. Dropping it deletes its data.
pub(crate) struct Member {
    pub(crate) address: SocketAddr,
    node: Node,
    stop: latest::Sender<bool>,
    server: Server,
    serving: JoinHandle<()>,
    _data: TempDir,
}

impl Member {
    pub(crate) async fn start() -> Self {
        Self::start_with(Options::default()).await
    }

    pub(crate) async fn start_with(options: Options) -> Self {
        Self::start_as(options, Upkeep::default()).await
    }

    pub(crate) async fn start_looking_after(upkeep: Upkeep) -> Self {
        Self::start_as(Options::default(), upkeep).await
    }

    /// A member with other options for authentication.
    pub(crate) async fn start_with_auth(
        options: Options,
        change: impl FnOnce(&mut AuthConfig),
    ) -> Self {
        let data = tempfile::tempdir().expect("a directory");
        let mut config = config(&data, Upkeep::default());
        change(&mut config.auth);
        let node = Node::start(config).await.expect("a member");
        node.announced().await;
        Self::serve(node, options, data).await
    }

    /// One of two members that are restored from a backup. The other never starts.
    pub(crate) async fn start_without_quorum() -> Self {
        let data = tempfile::tempdir().expect("a directory");
        let mut config = config(&data, Upkeep::default());
        let file = data.path().join("backup");
        let before = Node::start(config.clone()).await.expect("a member");
        before.announced().await;
        let mut backup = before
            .handle()
            .maintenance()
            .backup(&Identity::default())
            .await
            .expect("a backup");
        let mut content = Vec::new();
        while let Some(part) = backup.next().await.expect("a part") {
            content.extend_from_slice(&part.bytes);
        }
        before.stop().await.expect("it ends well");
        std::fs::write(&file, content).expect("a file");
        config.data_dir = data.path().join("restored");
        config
            .initial_cluster
            .members
            .insert("other".to_owned(), vec!["http://127.0.0.1:1".to_owned()]);
        let restored = RestoreConfig {
            data_dir: config.data_dir.clone(),
            wal_dir: None,
            name: config.name.clone(),
            peer_urls: config.peer_urls.clone(),
            initial_cluster: config.initial_cluster.clone(),
            bump: None,
        };
        node::restore(&file, &restored).expect("a data directory");
        let node = Node::start(config).await.expect("a member");
        Self::serve(node, Options::default(), data).await
    }

    async fn start_as(options: Options, upkeep: Upkeep) -> Self {
        let data = tempfile::tempdir().expect("a directory");
        let config = config(&data, upkeep);
        let node = Node::start(config).await.expect("a member");
        node.announced().await;
        node.handle()
            .cluster()
            .wait_for_leader(Instant::now() + PATIENCE)
            .await
            .expect("a leader");
        Self::serve(node, options, data).await
    }

    async fn serve(node: Node, options: Options, data: TempDir) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let (stop, stopping) = latest::channel(false);
        let server = Server::new(node.handle(), options, rest::router);
        let serving = tokio::spawn(server.clone().run(listener, stopping));
        Self {
            address,
            node,
            stop,
            server,
            serving,
            _data: data,
        }
    }

    /// Serves another port, and returns its address.
    pub(crate) async fn serve_at(&self, tls: Option<Acceptor>, apis: ServedApis) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        tokio::spawn(self.server.clone().run_at(
            Port {
                listener: listener.into(),
                tls,
                apis,
            },
            self.stop.subscribe(),
        ));
        address
    }

    /// Stops the server, then the member. Returns the time at which the server had stopped.
    pub(crate) async fn stop(self) -> Instant {
        self.begin_to_stop();
        tokio::time::timeout(PATIENCE, self.serving)
            .await
            .expect("the port ends")
            .expect("without a panic");
        let ended = Instant::now();
        self.node.stop().await.expect("the member ends well");
        ended
    }

    pub(crate) fn begin_to_stop(&self) {
        self.stop.send_replace(true);
    }

    pub(crate) fn handle(&self) -> node::Handle {
        self.node.handle()
    }

    pub(crate) async fn channel(&self) -> Channel {
        let endpoint =
            Endpoint::from_shared(format!("http://{}", self.address)).expect("an address");
        endpoint.connect().await.expect("a connection")
    }

    pub(crate) async fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel().await)
    }

    pub(crate) async fn watch(&self) -> WatchClient<Channel> {
        WatchClient::new(self.channel().await)
    }

    pub(crate) async fn lease(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel().await)
    }

    pub(crate) async fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel().await)
    }

    pub(crate) async fn cluster(&self) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel().await)
    }

    /// Opens a plain TCP connection.
    pub(crate) async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address)
            .await
            .expect("a connection")
    }

    /// The whole answer to an HTTP/1 request, head and body.
    pub(crate) async fn http(&self, request: &str) -> String {
        let mut stream = self.connect().await;
        let request = format!("{request}\r\nhost: member\r\nconnection: close\r\n\r\n");
        stream
            .write_all(request.as_bytes())
            .await
            .expect("a request");
        read_to_end(stream).await
    }
}

fn config(data: &TempDir, upkeep: Upkeep) -> Config {
    let data_dir = data.path().join("member");
    // Without this file, the member's id would be random.
    std::fs::create_dir_all(&data_dir).expect("a directory");
    std::fs::write(data_dir.join("id"), format!("{MEMBER_ID:016x}\n")).expect("a file");
    Config {
        name: "default".to_owned(),
        data_dir,
        wal_dir: None,
        initial_cluster: node::InitialCluster {
            members: std::collections::BTreeMap::from([(
                "default".to_owned(),
                vec![PEER_URL.to_owned()],
            )]),
            token: "etcd-cluster".to_owned(),
            state: node::ClusterState::New,
        },
        listens_for_cluster: false,
        discovery: None,
        peer_urls: vec![PEER_URL.to_owned()],
        peer_listen: node::PeerListen::At(vec!["http://127.0.0.1:0".to_owned()]),
        peer_tls: None,
        client_urls: vec!["http://localhost:2379".to_owned()],
        heartbeat_interval: Duration::from_millis(100),
        election_timeout: ELECTION_TIMEOUT,
        snapshot_count: 10_000,
        catch_up_entries: node::CATCH_UP_ENTRIES,
        request_bytes_max: 1_572_864,
        limits: Limits::default(),
        auto_compaction: AutoCompaction::Off,
        watch_progress_interval: Duration::from_secs(600),
        strict_reconfig_check: true,
        learners_max: 1,
        may_vote: true,
        auto_membership: true,
        upkeep,
        auth: node::AuthConfig {
            bcrypt_cost: "4".parse().expect("a cost"),
            ..Default::default()
        },
    }
}

/// All bytes until the peer disconnects.
pub(crate) async fn read_to_end(mut stream: TcpStream) -> String {
    let mut answer = Vec::new();
    let end = tokio::time::timeout(PATIENCE, stream.read_to_end(&mut answer))
        .await
        .expect("the end comes");
    // A reset connection has ended too.
    let _ = end;
    String::from_utf8(answer).expect("text")
}

pub(crate) fn put(key: &'static str, value: &'static str) -> PutRequest {
    PutRequest {
        key: key.into(),
        value: value.into(),
        ..Default::default()
    }
}

/// Code and text of a refusal.
#[track_caller]
pub(crate) fn assert_refused<T: std::fmt::Debug>(
    answer: Result<T, Status>,
    code: Code,
    text: &str,
) {
    let status = answer.expect_err("a refusal");
    assert_eq!((status.code(), status.message()), (code, text));
}

/// A put of 1 MiB that no compression can shrink.
pub(crate) fn large(key: &'static str) -> PutRequest {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    let value = (0..1 << 17).flat_map(|number| hasher.hash_one((key, number)).to_be_bytes());
    PutRequest {
        value: value.collect(),
        ..put(key, "")
    }
}
