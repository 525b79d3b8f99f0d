//! Provides a single-member cluster for tests that need a complete member.

#![allow(clippy::unwrap_used, reason = "only tests use this module")]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use consensus::LogLocation;
use model::Limits;
use state::MemoryLocation;
use tokio::time::Instant;
use transport::Network;

use crate::ids::WallClock;
use crate::lifecycle::peer_port::PeerPort;
use crate::{
    AutoCompaction, ClusterState, Config, Environment, InitialCluster, MaintenanceConfig, Node,
    PeerListen,
};

pub(crate) const URL: &str = "http://127.0.0.1:1";

/// How long to wait for the first election, allowing for a busy machine.
const LEADER_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn alone(name: &str, token: &str) -> InitialCluster {
    let members = BTreeMap::from([(name.to_owned(), vec![URL.to_owned()])]);
    InitialCluster {
        members,
        token: token.to_owned(),
        state: ClusterState::New,
    }
}

/// Returns the configuration for a single-member cluster that stores its data in `data_dir`.
pub fn config(data_dir: PathBuf) -> Config {
    Config {
        name: "a".to_owned(),
        data_dir,
        wal_dir: None,
        initial_cluster: alone("a", "before"),
        listens_for_cluster: false,
        is_client_port_open: false,
        protection: crate::Protection::Off,
        backup_target: None,
        discovery: None,
        peer_urls: vec![URL.to_owned()],
        peer_listen: PeerListen::At(vec!["http://127.0.0.1:0".to_owned()]),
        peer_tls: None,
        client_tls: None,
        client_urls: vec!["http://127.0.0.1:2".to_owned()],
        heartbeat_interval: Duration::from_millis(20),
        election_timeout: Duration::from_millis(200),
        snapshot_count: 100_000,
        catch_up_entries: 5_000,
        request_bytes_max: 1 << 20,
        write_work_max: None,
        first_budget_max: u32::MAX,
        tuning: crate::Tuning {
            garbage_max: 5,
            response_lease_weight_max: 2,
            ..crate::Tuning::default()
        },
        memory_bytes: 8 << 30,
        client_memory_max: 8 << 30,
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
        auth: crate::AuthConfig::default(),
        maintenance: MaintenanceConfig::default(),
    }
}

/// Starts a single-member cluster and waits for the member to become the leader.
pub async fn start(data_dir: PathBuf) -> Node {
    leading(Node::start(config(data_dir)).await.unwrap()).await
}

/// Starts a member like `start` does, but with a wall clock supplied by the test. The log is stored
/// in `directory`, which must already exist.
pub async fn start_by(wall_clock: WallClock, directory: &Path) -> Node {
    let environment = environment(wall_clock, directory);
    leading(
        Node::start_in(config(directory.to_owned()), environment)
            .await
            .unwrap(),
    )
    .await
}

/// Starts one member of a multi-member cluster, with a wall clock supplied by the test. The data
/// directory must already exist.
pub async fn start_with_peers(wall_clock: WallClock, config: Config) -> Node {
    let port = PeerPort::open(&config).await.unwrap().unwrap();
    let environment = Environment {
        serve: port.serve(),
        ..environment(wall_clock, &config.data_dir)
    };
    let mut node = Node::start_in(config, environment).await.unwrap();
    node.peer_port = Some(port);
    node
}

/// Returns an environment that keeps the store in memory and the log in `directory`, which must
/// already exist.
pub(crate) fn environment(wall_clock: WallClock, directory: &Path) -> Environment {
    Environment {
        log: LogLocation::on_disk(directory.join("wal")),
        location: Arc::new(MemoryLocation::new()),
        dialer: Arc::new(Network::default()),
        serve: Arc::new(|_peer| {}),
        wall_clock,
        disks: Vec::new(),
    }
}

pub(crate) async fn leading(node: Node) -> Node {
    node.announced().await;
    node.handle()
        .cluster()
        .wait_for_leader(Instant::now() + LEADER_TIMEOUT)
        .await
        .unwrap();
    node
}

/// Enables authentication and returns a user who can read and write keys under `/eve/`.
pub async fn enable_auth(handle: &crate::Handle) -> model::Identity {
    use model::{Access, AuthCommand, Identity, KeyRange, Permission, ROOT};
    let root = || ROOT.to_owned();
    let eve = || "eve".to_owned();
    let permission = Permission {
        access: Access::ReadWrite,
        range: KeyRange::prefix("/eve/".into()),
    };
    for change in [
        AuthCommand::UserAdd {
            name: eve(),
            password: None,
        },
        AuthCommand::RoleAdd { name: eve() },
        AuthCommand::RoleGrantPermission {
            role: eve(),
            permission,
        },
        AuthCommand::UserGrantRole {
            user: eve(),
            role: eve(),
        },
        AuthCommand::UserAdd {
            name: root(),
            password: None,
        },
        AuthCommand::UserGrantRole {
            user: root(),
            role: root(),
        },
        AuthCommand::Enable,
    ] {
        handle
            .auth()
            .change(Identity::default(), change)
            .await
            .unwrap();
    }
    Identity::from_user(eve(), handle.auth().current().revision())
}
