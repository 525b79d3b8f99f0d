//! Tests which requests are retried and which aren't.

use std::time::Duration;

use tokio::net::TcpSocket;
use tonic::{Code, Status};

use super::mock::Mock;
use crate::request::{get, put, then_put, then_range, txn};
use crate::{Client, Config, Error, Tls};

fn unavailable() -> Status {
    Status::unavailable("etcdserver: request timed out")
}

/// Returns an address that refuses connections for as long as the returned socket is held.
fn nobody() -> (TcpSocket, String) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap().to_string();
    (socket, address)
}

#[tokio::test]
async fn reads_are_retried_but_writes_are_not() {
    let mock = Mock::failing([unavailable(), unavailable()]);
    let client = Client::new(Config::at([mock.serve().await.to_string()])).unwrap();
    client.range(get("k")).await.unwrap();
    assert_eq!(mock.count("range"), 3);

    let mock = Mock::failing([unavailable(), unavailable()]);
    let client = Client::new(Config::at([mock.serve().await.to_string()])).unwrap();
    let error = client.put(put("k", "v")).await.unwrap_err();
    assert_eq!(error.code(), Some(Code::Unavailable));
    assert!(error.may_have_happened());
    assert_eq!(mock.count("put"), 1);
}

#[tokio::test]
async fn write_skips_member_that_accepts_connections_but_never_responds() {
    let (socket, frozen) = nobody();
    let _listener = socket.listen(8).unwrap();
    let mock = Mock::failing([]);
    let config = Config {
        connect_timeout: Duration::from_millis(500),
        request_timeout: testkit::TIMEOUT,
        ..Config::at([frozen, mock.serve().await.to_string()])
    };
    Client::new(config)
        .unwrap()
        .put(put("k", "v"))
        .await
        .unwrap();
    assert_eq!(mock.count("put"), 1);
}

#[tokio::test]
async fn read_only_txn_is_retried_like_read() {
    let mock = Mock::failing([unavailable()]);
    let client = Client::new(Config::at([mock.serve().await.to_string()])).unwrap();
    client
        .txn(txn([], [then_range(get("k"))], []))
        .await
        .unwrap();
    assert_eq!(mock.count("txn"), 2);

    let mock = Mock::failing([unavailable()]);
    let client = Client::new(Config::at([mock.serve().await.to_string()])).unwrap();
    client
        .txn(txn([], [then_range(get("k"))], [then_put(put("k", "v"))]))
        .await
        .unwrap_err();
    assert_eq!(mock.count("txn"), 1);
}

#[tokio::test]
async fn rejected_request_is_not_retried() {
    let mock = Mock::failing([Status::out_of_range(
        "etcdserver: mvcc: required revision has been compacted",
    )]);
    let client = Client::new(Config::at([mock.serve().await.to_string()])).unwrap();
    let error = client.range(get("k")).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "etcdserver: mvcc: required revision has been compacted"
    );
    assert!(!error.may_have_happened());
    assert_eq!(mock.count("range"), 1);
}

#[tokio::test]
async fn write_fails_over_to_reachable_member() {
    let mock = Mock::default();
    let (_one, first) = nobody();
    let (_other, second) = nobody();
    let endpoints = [first, second, mock.serve().await.to_string()];
    let client = Client::new(Config::at(endpoints)).unwrap();
    for _ in 0..4 {
        client.put(put("k", "v")).await.unwrap();
    }
    assert_eq!(mock.count("put"), 4);
}

#[tokio::test]
async fn write_fails_over_after_connect_timeout() {
    let mock = Mock::default();
    // The kernel accepts connections to this listener, but nothing ever responds.
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoints = [
        format!("https://{}", silent.local_addr().unwrap()),
        format!("http://{}", mock.serve().await),
    ];
    let tls = Some(Tls {
        skip_verify: true,
        ..Tls::default()
    });
    let connect_timeout = Duration::from_millis(500);
    let client = Client::new(Config {
        tls,
        connect_timeout,
        ..Config::at(endpoints)
    })
    .unwrap();
    for _ in 0..2 {
        client.put(put("k", "v")).await.unwrap();
    }
    assert_eq!(mock.count("put"), 2);
}

#[tokio::test]
async fn write_to_unreachable_cluster_times_out_as_not_applied() {
    let request_timeout = Duration::from_secs(2);
    let (_socket, address) = nobody();
    let client = Client::new(Config {
        request_timeout,
        ..Config::at([address])
    })
    .unwrap();
    let error = client.put(put("k", "v")).await.unwrap_err();
    assert!(
        matches!(
            &error,
            Error::TimedOut {
                reason: Some(_),
                ..
            }
        ),
        "{error:?}"
    );
    assert!(!error.may_have_happened());
}

#[tokio::test]
async fn invalid_config_is_rejected_immediately() {
    let rejection = |config| Client::new(config).unwrap_err().to_string();
    assert_eq!(
        rejection(Config::at::<String>([])),
        "no endpoints specified"
    );
    assert!(rejection(Config::at(["n1:port"])).contains("invalid endpoint \"n1:port\""));
    assert!(rejection(Config::at(["n1:1/quorate"])).contains("has a path prefix"));
}

#[tokio::test]
async fn oversized_request_is_not_sent() {
    let mock = Mock::default();
    let client = Client::new(Config {
        request_bytes_max: 8,
        ..Config::at([mock.serve().await.to_string()])
    })
    .unwrap();
    client.put(put("k", "v")).await.unwrap();
    let error = client.put(put("k", "a long value")).await.unwrap_err();
    assert_eq!(error.code(), Some(Code::ResourceExhausted));
    assert!(!error.may_have_happened());
    assert_eq!(mock.count("put"), 1);
}
