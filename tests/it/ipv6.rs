//! Tests that listening on `0.0.0.0` accepts IPv6 as well. These tests run in their own network
//! namespace.

use std::net::TcpStream;

use testkit_process::{Outcome, Program, Server, fresh, quorate};

use crate::dns::is_isolated;

#[tokio::test]
#[ignore = "needs user namespaces and ip"]
async fn wildcard_address_accepts_both_families_and_logs_ipv4_clients_as_ipv4() {
    if !is_isolated() {
        return;
    }
    let (dir, data) = fresh();
    let mut command = Program::Quorate.command();
    command.arg("--data-dir").arg(&data).args([
        "--listen-client-urls=http://0.0.0.0:2379",
        "--listen-peer-urls=http://0.0.0.0:2380",
        "--listen-metrics-urls=http://0.0.0.0:2381",
        "--initial-advertise-peer-urls=http://127.0.0.1:2380",
        "--audit-log=stderr",
        "--allow-unauthenticated",
    ]);
    let server = Server::start_by(command, &data);
    assert_eq!(server.url, "http://0.0.0.0:2379");
    for (host, role) in [("127.0.0.1", "over-ipv4"), ("[::1]", "over-ipv6")] {
        for port in [2379, 2380, 2381] {
            let address = format!("{host}:{port}");
            TcpStream::connect(&address).expect(&address);
        }
        quorate(
            dir.path(),
            &format!("role add {role} --endpoints {host}:2379"),
        )
        .succeeds();
        server.logged(role).await;
    }
    let log = server.output();
    assert!(log.contains("the peer port is unauthenticated"), "{log}");
    let audited = |role| {
        log.lines()
            .find(|line| line.contains(role))
            .expect("an entry")
    };
    assert!(audited("over-ipv4").contains("\"127.0.0.1"), "{log}");
    assert!(audited("over-ipv6").contains("::1"), "{log}");
}
