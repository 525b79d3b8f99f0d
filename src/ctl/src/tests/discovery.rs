//! Tests endpoint discovery against a DNS server on the loopback interface.

use net::srv::Resolver;
use net::srv::testing::name_server;

use crate::connect::config;
use crate::discovery::endpoints;
use crate::flags::{Ctl, commands, parsed};

#[tokio::test]
async fn srv_discovery_finds_endpoints_and_can_skip_insecure_ones() {
    let server = name_server(&[
        (
            "_etcd-client-ssl._tcp.example.test",
            0,
            "a.example.test",
            2379,
        ),
        ("_etcd-client._tcp.example.test", 0, "b.example.test", 2379),
        (
            "_etcd-client-blue._tcp.example.test",
            0,
            "blue.example.test",
            2379,
        ),
    ]);
    let resolver = Resolver::at(server.await);
    let flags = |words: &str| {
        let words: Vec<_> = format!("etcdctl get k {words}")
            .split(' ')
            .map(Into::into)
            .collect();
        Ctl::from_matches(&parsed(commands("etcdctl"), &words).unwrap()).unwrap()
    };
    let found = async |words: &str| {
        endpoints(&flags(words).global, &resolver)
            .await
            .map_err(|exit| exit.text.unwrap())
    };
    let secured = "https://a.example.test:2379".to_owned();
    let plain = "http://b.example.test:2379".to_owned();
    assert_eq!(
        found("-d example.test").await,
        Ok(vec![secured.clone(), plain])
    );
    assert_eq!(
        found("--discovery-srv example.test --insecure-discovery=false").await,
        Ok(vec![secured])
    );
    let blue = found("-d example.test --discovery-srv-name blue").await;
    assert_eq!(blue, Ok(vec!["http://blue.example.test:2379".to_owned()]));
    let lookup = |service: &str| format!("lookup {service}._tcp.example.test: no such host");
    let both = format!(
        "dns lookup errors: {} and {}",
        lookup("_etcd-client-ssl-red"),
        lookup("_etcd-client-red")
    );
    assert_eq!(
        found("-d example.test --discovery-srv-name red").await,
        Err(both)
    );
    let one = format!("dns lookup errors: {}", lookup("_etcd-client-ssl-blue"));
    assert_eq!(
        found("-d example.test --discovery-srv-name blue --insecure-discovery=false").await,
        Err(one)
    );

    let server_name = |words: &str| {
        let Ctl {
            global, command, ..
        } = flags(words);
        config(&global, &command).unwrap().tls.unwrap().server_name
    };
    assert_eq!(server_name("-d example.test --cacert ca.pem"), None);
    let domain = server_name("-d example.test --cacert ca.pem --insecure-discovery=false");
    assert_eq!(
        domain.as_deref(),
        Some("example.test"),
        "who forges the records has no certificate for it"
    );
}
