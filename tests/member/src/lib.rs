//! Runs a complete member inside the test process, on a free loopback port.
//!
//! ```no_run
//! use proto::etcdserverpb::PutRequest;
//! use testkit_member::Member;
//!
//! # async fn example() -> Result<(), tonic::Status> {
//! let member = Member::start().await;
//! let put = PutRequest {
//!     key: "greeting".into(),
//!     value: "hello".into(),
//!     ..PutRequest::default()
//! };
//! member.kv().await.put(put).await?;
//! member.stop().await;
//! # Ok(())
//! # }
//! ```
//!
//! This crate is separate from `testkit` so that tests for the lower layers don't have to build the
//! server.

use std::net::SocketAddr;
use std::time::Duration;

use coordination::Coordinator;
use model::{Identity, Limits};
use node::{AutoCompaction, Config, MaintenanceConfig, Node, RestoreConfig};
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::watch_client::WatchClient;
use server::{Options, Port, ServedApis, Server};
use tempfile::TempDir;
use testkit::TIMEOUT;
use tls::Acceptor;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch as latest;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tonic::transport::{Channel, Endpoint};

/// The member's election timeout.
pub const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The member's ID.
pub const MEMBER_ID: u64 = 0x8e9e_05c5_2164_694d;

/// The ID of the cluster that this member bootstraps.
pub const CLUSTER_ID: u64 = 0xcdf8_1819_4e3a_8c32;

const PEER_URL: &str = "http://localhost:2380";

/// A member running inside the test process. Dropping it deletes its data.
pub struct Member {
    /// The address of the client port.
    pub address: SocketAddr,
    node: Node,
    coordinator: Coordinator,
    stop: latest::Sender<bool>,
    server: Server,
    serving: JoinHandle<()>,
    data: TempDir,
}

impl Member {
    /// Starts a single-member cluster and waits until the member is the leader.
    pub async fn start() -> Self {
        Self::start_with(Options::default()).await
    }

    /// Starts a member with custom server options.
    pub async fn start_with(options: Options) -> Self {
        Self::start_as(options, MaintenanceConfig::default()).await
    }

    /// Starts a member with custom maintenance settings.
    pub async fn start_with_maintenance(maintenance: MaintenanceConfig) -> Self {
        Self::start_as(Options::default(), maintenance).await
    }

    /// Starts a member, letting `change` customize its configuration.
    pub async fn start_with_config(options: Options, change: impl FnOnce(&mut Config)) -> Self {
        let data = tempfile::tempdir().expect("a directory");
        let mut config = config(&data, MaintenanceConfig::default());
        change(&mut config);
        let node = Node::start(config).await.expect("a member");
        node.announced().await;
        Self::serve(node, options, data).await
    }

    /// Starts one member of a two-member cluster that was restored from a backup. The other member
    /// is down, so there's no quorum.
    pub async fn start_without_quorum() -> Self {
        let data = tempfile::tempdir().expect("a directory");
        let mut config = config(&data, MaintenanceConfig::default());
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
        let names = [config.name.clone(), "other".to_owned()];
        for name in &names {
            let url = format!("http://127.0.0.1:{}", testkit::free_port());
            config
                .initial_cluster
                .members
                .insert(name.clone(), vec![url]);
        }
        let [config, other] = names.map(|name| {
            let peer_urls = config.initial_cluster.members[&name].clone();
            Config {
                data_dir: data.path().join(format!("restored-{name}")),
                name,
                peer_listen: node::PeerListen::At(peer_urls.clone()),
                peer_urls,
                ..config.clone()
            }
        });
        let found = async |config: &Config| {
            let restored = RestoreConfig {
                data_dir: config.data_dir.clone(),
                wal_dir: None,
                name: config.name.clone(),
                peer_urls: config.peer_urls.clone(),
                initial_cluster: config.initial_cluster.clone(),
                bump: Some(node::RevisionBump(0)),
            };
            let input = std::fs::File::open(&file).expect("the backup");
            node::restore("backup", input, &restored).expect("a data directory");
            // Both members bootstrap the cluster, but we stop them before they can elect a leader.
            let slow = Config {
                election_timeout: Duration::from_secs(600),
                ..config.clone()
            };
            Node::start(slow).await.expect("a member")
        };
        let (first, second) = tokio::join!(found(&config), found(&other));
        first.stop().await.expect("it ends well");
        second.stop().await.expect("it ends well");
        let node = Node::start(config).await.expect("a member");
        Self::serve(node, Options::default(), data).await
    }

    async fn start_as(options: Options, maintenance: MaintenanceConfig) -> Self {
        let data = tempfile::tempdir().expect("a directory");
        let config = config(&data, maintenance);
        let node = Node::start(config).await.expect("a member");
        node.announced().await;
        node.handle()
            .cluster()
            .wait_for_leader(Instant::now() + TIMEOUT)
            .await
            .expect("a leader");
        Self::serve(node, options, data).await
    }

    async fn serve(mut node: Node, options: Options, data: TempDir) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let (stop, stopping) = latest::channel(false);
        let coordinator = Coordinator::start(&mut node);
        let server = Server::new(coordinator.clone(), options, etcd_api::api, rest::api);
        let serving = tokio::spawn(server.clone().run(listener, stopping));
        Self {
            address,
            node,
            coordinator,
            stop,
            server,
            serving,
            data,
        }
    }

    /// Starts serving on an additional port and returns its address.
    pub async fn serve_at(&self, tls: Option<Acceptor>, apis: ServedApis) -> SocketAddr {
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

    /// Stops the server and then the member. The data is kept until the returned directory is
    /// dropped.
    ///
    /// Drop any raw connections first, or the server will wait for them until its drain deadline.
    pub async fn stop(self) -> TempDir {
        self.begin_shutdown();
        tokio::time::timeout(TIMEOUT, self.serving)
            .await
            .expect("the port ends")
            .expect("without a panic");
        self.node.stop().await.expect("the member ends well");
        self.data
    }

    /// Tells the server to shut down, without waiting for it to finish.
    pub fn begin_shutdown(&self) {
        self.stop.send_replace(true);
    }

    /// Returns a coordinator for calling the recipes directly, bypassing the network.
    pub fn coordinator(&self) -> Coordinator {
        self.coordinator.clone()
    }

    /// Returns a handle for calling the member directly, bypassing the network.
    pub fn handle(&self) -> node::Handle {
        self.node.handle()
    }

    /// Opens a gRPC channel to the member.
    pub async fn channel(&self) -> Channel {
        let endpoint =
            Endpoint::from_shared(format!("http://{}", self.address)).expect("an address");
        endpoint.connect().await.expect("a connection")
    }

    /// Returns a client for the `KV` service.
    pub async fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel().await)
    }

    /// Returns a client for the `Watch` service.
    pub async fn watch(&self) -> WatchClient<Channel> {
        WatchClient::new(self.channel().await)
    }

    /// Returns a client for the `Lease` service.
    pub async fn lease(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel().await)
    }

    /// Returns a client for the `Maintenance` service.
    pub async fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel().await)
    }

    /// Returns a client for the `Cluster` service.
    pub async fn cluster(&self) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel().await)
    }

    /// Opens a raw TCP connection to the client port.
    pub async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address)
            .await
            .expect("a connection")
    }

    /// Sends an HTTP/1 request and returns the full response, including the headers.
    pub async fn http(&self, request: &str) -> String {
        let mut stream = self.connect().await;
        let request = format!("{request}\r\nhost: localhost\r\nconnection: close\r\n\r\n");
        stream
            .write_all(request.as_bytes())
            .await
            .expect("a request");
        read_to_end(stream).await
    }
}

fn config(data: &TempDir, maintenance: MaintenanceConfig) -> Config {
    // Each test thread runs its own member, and together they can exceed a shell's default limit.
    server::raise_open_files();
    let data_dir = data.path().join("member");
    // Without this file, the member would get a random ID.
    std::fs::create_dir_all(&data_dir).expect("a directory");
    let mut id = MEMBER_ID.to_be_bytes().to_vec();
    id.extend(crc32c::crc32c(&id).to_be_bytes());
    std::fs::write(data_dir.join("id"), id).expect("a file");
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
        is_client_port_open: false,
        protection: node::Protection::Off,
        backup_target: None,
        discovery: None,
        peer_urls: vec![PEER_URL.to_owned()],
        peer_listen: node::PeerListen::At(vec!["http://127.0.0.1:0".to_owned()]),
        peer_tls: None,
        client_tls: None,
        client_urls: vec!["http://localhost:2379".to_owned()],
        heartbeat_interval: Duration::from_millis(100),
        election_timeout: ELECTION_TIMEOUT,
        snapshot_count: 10_000,
        catch_up_entries: node::CATCH_UP_ENTRIES,
        request_bytes_max: 1_572_864,
        write_work_max: None,
        first_budget_max: u32::MAX,
        tuning: node::Tuning::default(),
        memory_bytes: 8 << 30,
        client_memory_max: 2 << 30,
        limits: Limits::default(),
        auto_compaction: AutoCompaction::Off,
        watch_progress_interval: Duration::from_secs(600),
        slow_request_threshold: Duration::MAX,
        strict_reconfig_check: true,
        learners_max: 1,
        may_vote: true,
        leader_priority: 0,
        auto_membership: true,
        disk_stall_timeout: None,
        maintenance,
        auth: node::AuthConfig {
            bcrypt_cost: "4".parse().expect("a cost"),
            ..Default::default()
        },
    }
}

/// Reads from `stream` until the other side disconnects.
pub async fn read_to_end(mut stream: TcpStream) -> String {
    let mut response = Vec::new();
    let end = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut response))
        .await
        .expect("the end comes");
    // A connection reset also counts as the end of the stream.
    let _ = end;
    String::from_utf8(response).expect("text")
}
