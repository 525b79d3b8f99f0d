//! Tests lookups against a name server on the loopback interface.

use std::net::SocketAddr;
use std::time::Duration;

use hickory_resolver::config::{ResolverConfig, ResolverOpts};
use hickory_resolver::proto::rr::Name;
use tokio::net::UdpSocket;

use crate::srv::resolver::server_at;
use crate::srv::testing::{Quirk, Record, name_server, name_server_with};
use crate::srv::{LookupError, Resolver, Scheme, Service, ServiceKind};

fn service(kind: ServiceKind, name: &str) -> Service {
    Service {
        kind,
        name: name.to_owned(),
        domain: "example.test".to_owned(),
    }
}

/// Creates a resolver that searches `a.test` and then `b.test`.
fn searching(servers: &[SocketAddr], ndots: usize) -> Resolver {
    let search = ["a.test", "b.test"].map(|domain| Name::from_ascii(domain).unwrap());
    let servers = servers.iter().copied().map(server_at).collect();
    let mut options = ResolverOpts::default();
    options.ndots = ndots;
    options.timeout = Duration::from_secs(1);
    // Enough attempts to outlast a stall on a busy machine.
    options.attempts = 5;
    let config = ResolverConfig::from_parts(None, search.into(), servers);
    Resolver::new(config, options)
}

/// Returns a domain's peer URLs, or the error message.
async fn peer(resolver: &Resolver, domain: &str) -> String {
    let service = Service {
        domain: domain.to_owned(),
        ..service(ServiceKind::Peer, "")
    };
    let urls = resolver.urls(&service, Scheme::Http).await;
    urls.map_or_else(|error| error.to_string(), |urls| urls.join(","))
}

const BARE: Record<'_> = ("_etcd-server._tcp.db", 0, "bare", 1);
const SEARCHED: Record<'_> = ("_etcd-server._tcp.db.b.test", 0, "searched", 1);

#[tokio::test]
async fn discovery_uses_etcd_srv_names_in_priority_order() {
    let server = name_server(&[
        (
            "_etcd-client-ssl._tcp.example.test",
            2,
            "B.example.test",
            2379,
        ),
        (
            "_etcd-client-ssl._tcp.example.test",
            1,
            "c.example.test",
            2381,
        ),
        (
            "_etcd-client-blue._tcp.example.test",
            0,
            "blue.example.test",
            1,
        ),
        ("_etcd-server._tcp.example.test", 0, "", 0),
    ]);
    let resolver = Resolver::at(server.await);
    let clients = service(ServiceKind::Client, "");
    let urls = resolver.urls(&clients, Scheme::Https).await.unwrap();
    assert_eq!(
        urls,
        ["https://c.example.test:2381", "https://b.example.test:2379"]
    );
    let blue = resolver
        .urls(&service(ServiceKind::Client, "blue"), Scheme::Http)
        .await
        .unwrap();
    assert_eq!(blue, ["http://blue.example.test:1"]);
    let none = resolver
        .urls(&service(ServiceKind::Peer, ""), Scheme::Http)
        .await
        .unwrap();
    assert_eq!(
        none,
        Vec::<String>::new(),
        "the domain declares that it has no such service"
    );
    let nothing = resolver.urls(&clients, Scheme::Http).await.unwrap_err();
    let name = "_etcd-client._tcp.example.test".to_owned();
    assert_eq!(
        nothing,
        LookupError::Lookup {
            name,
            reason: "no such host".to_owned()
        }
    );
    let no_name = Service {
        domain: "a".repeat(64),
        ..clients
    };
    let no_name = resolver.urls(&no_name, Scheme::Http).await.unwrap_err();
    assert!(
        no_name.to_string().contains("invalid DNS name"),
        "{no_name}"
    );
}

#[tokio::test]
async fn response_too_large_for_udp_arrives_complete() {
    let hosts: Vec<String> = (10..60)
        .map(|number| format!("member-{number}.example.test"))
        .collect();
    let records: Vec<_> = hosts
        .iter()
        .map(|host| ("_etcd-server._tcp.example.test", 0, host.as_str(), 2380))
        .collect();
    let expected: Vec<_> = hosts
        .iter()
        .map(|host| format!("http://{host}:2380"))
        .collect();
    for quirk in [Quirk::None, Quirk::TruncatesMidRecord] {
        let resolver = searching(&[name_server_with(&records, quirk).await], 1);
        let urls = peer(&resolver, "example.test").await;
        assert_eq!(urls, expected.join(","), "{quirk:?}");
    }
}

#[tokio::test]
async fn ndots_decides_whether_search_domains_come_first() {
    let server = name_server(&[BARE, SEARCHED]).await;
    assert_eq!(peer(&searching(&[server], 2), "db").await, "http://bare:1");
    let in_pod = searching(&[server], 3);
    assert_eq!(peer(&in_pod, "db").await, "http://searched:1");
    assert_eq!(peer(&in_pod, "db.").await, "http://bare:1");
}

#[tokio::test]
async fn search_continues_after_server_error() {
    for (quirk, reason) in [
        (Quirk::FailsUnknownNames, "Server Failure"),
        (Quirk::RefusesUnknownNames, "Refused"),
    ] {
        let resolver = searching(&[name_server_with(&[SEARCHED], quirk).await], 1);
        assert_eq!(peer(&resolver, "db").await, "http://searched:1");
        let error = peer(&resolver, "other").await;
        assert!(error.contains(reason), "{error}");
    }
}

#[tokio::test]
async fn next_server_is_asked_only_if_first_fails() {
    let good = name_server(&[BARE]).await;
    let public = name_server(&[]).await;
    let refusing = name_server_with(&[], Quirk::RefusesUnknownNames).await;
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let silent = socket.local_addr().unwrap();
    for servers in [[good, public], [refusing, good], [silent, good]] {
        assert_eq!(peer(&searching(&servers, 1), "db").await, "http://bare:1");
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn unknown_option_in_resolv_conf_is_ignored() {
    let text = "nameserver 127.0.0.1\nsearch b.test\noptions strict-error\noptions ndots:5\n";
    let (mut config, options) = hickory_resolver::system_conf::parse_resolv_conf(text).unwrap();
    config.name_servers = vec![server_at(name_server(&[BARE, SEARCHED]).await)];
    let resolver = Resolver::new(config, options);
    assert_eq!(peer(&resolver, "db").await, "http://searched:1");
}

#[tokio::test]
async fn late_response_is_accepted_after_query_is_resent() {
    let server = name_server(&[("_etcd-server._tcp.example.test", 0, "a.test", 2380)]).await;
    let relay = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let resolver = Resolver::at(relay.local_addr().unwrap());
    tokio::spawn(async move {
        let mut packet = [0; 512];
        let (length, first) = relay.recv_from(&mut packet).await?;
        let _repeated = relay.recv_from(&mut [0; 512]).await?;
        relay.send_to(&packet[..length], server).await?;
        let (length, _) = relay.recv_from(&mut packet).await?;
        relay.send_to(&packet[..length], first).await
    });
    let service = service(ServiceKind::Peer, "");
    let urls = resolver.urls(&service, Scheme::Http).await.unwrap();
    assert_eq!(urls, ["http://a.test:2380"]);
}
