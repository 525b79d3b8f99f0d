//! Tests `check datascale` with a real member, with and without TLS.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use ::tls::{Acceptor, Callers, Policy, Server, self_signed};
use api::{Options, Port, ServedApis};
use etcd_client::request::{get_prefix, put};
use etcd_client::{Client, Config, Tls};
use model::Limits;
use node::{AutoCompaction, ClusterState, InitialCluster, Node, PeerListen, Upkeep};
use tokio::net::TcpListener;
use tokio::sync::watch as latest;

use crate::cluster::check::{Load, growth};
use crate::flags::Workload;

const PEER_URL: &str = "http://localhost:2380";

pub(super) fn member(folder: &Path) -> node::Config {
    node::Config {
        name: "a".to_owned(),
        data_dir: folder.join("member"),
        wal_dir: None,
        initial_cluster: InitialCluster {
            members: BTreeMap::from([("a".to_owned(), vec![PEER_URL.to_owned()])]),
            token: "check".to_owned(),
            state: ClusterState::New,
        },
        listens_for_cluster: false,
        discovery: None,
        peer_urls: vec![PEER_URL.to_owned()],
        peer_listen: PeerListen::At(vec!["http://127.0.0.1:0".to_owned()]),
        peer_tls: None,
        client_urls: vec!["http://localhost:2379".to_owned()],
        heartbeat_interval: Duration::from_millis(100),
        election_timeout: Duration::from_millis(1000),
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
        upkeep: Upkeep::default(),
        auth: node::AuthConfig::default(),
    }
}

/// Serves a member on a free port, and returns its address.
pub(super) async fn serve(
    server: &api::Server,
    tls: Option<Acceptor>,
    stopping: latest::Receiver<bool>,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(server.clone().run_at(
        Port {
            listener: listener.into(),
            tls,
            apis: ServedApis::Everything,
        },
        stopping,
    ));
    address
}

#[tokio::test]
async fn the_memory_that_keys_take_is_said_and_nothing_of_them_stays() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start(member(folder.path())).await.unwrap();
    node.announced().await;
    let server = api::Server::new(node.handle(), Options::default(), rest::router);
    let (stop, stopping) = latest::channel(false);
    let plain = serve(&server, None, stopping.clone()).await;
    let made = self_signed(folder.path(), &["localhost".to_owned()], 1).unwrap();
    let protocols = &["h2", "http/1.1"];
    let tls = Server {
        cert: made.cert,
        key: made.key,
        callers: Callers::Anyone,
        policy: Policy::default(),
        protocols,
    };
    let secured = serve(&server, Some(Acceptor::new(tls).unwrap()), stopping).await;

    let load = "s".to_owned();
    let prefix = "/check/".to_owned();
    let flags = Workload {
        load,
        prefix,
        auto_compact: true,
        auto_defrag: true,
    };
    let load = Load {
        pairs: 50,
        clients: 5,
    };
    let anyone = Tls {
        skip_verify: true,
        ..Tls::default()
    };
    for config in [
        Config::at([plain.to_string()]),
        Config {
            tls: Some(anyone),
            ..Config::at([secured.to_string()])
        },
    ] {
        let client = Client::new(config.clone()).unwrap();
        let revision = async || {
            client
                .range(get_prefix("/check/"))
                .await
                .unwrap()
                .header
                .unwrap()
                .revision
        };
        let before = revision().await;
        assert!(growth(&config, &flags, load).await.unwrap().is_finite());
        assert!(
            client
                .range(get_prefix("/check/"))
                .await
                .unwrap()
                .kvs
                .is_empty()
        );
        assert_eq!(
            revision().await,
            before + 51,
            "one for each key, and one for the deletion of all"
        );
    }

    let config = Config::at([plain.to_string()]);
    let client = Client::new(config.clone()).unwrap();
    client.put(put("/check/of-somebody", "v")).await.unwrap();
    let refused = growth(&config, &flags, load).await.unwrap_err();
    assert_eq!(refused.code, 3);
    assert!(refused.text.unwrap().contains("has keys"));
    assert_eq!(
        client.range(get_prefix("/check/")).await.unwrap().kvs.len(),
        1
    );
    stop.send_replace(true);
    node.stop().await.unwrap();
}
