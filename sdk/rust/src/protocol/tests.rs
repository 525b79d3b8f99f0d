//! Tests endpoint selection using fake members and a fake resolver.

use std::future::{pending, ready};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use http::header::HOST;
use http::{HeaderMap, Method};
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpSocket};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::decision::Phase;
use super::endpoints::Route;
use super::failure::{Failure, Retries};
use super::hedged_read::HedgedRead;
use super::name::{Resolver, group_by_member};
use super::options::Options;
use super::request::{Pacing, Request};
use super::time::{Backoff, DEADLINE, Limit};
use super::transport::Transport;

const GENEROUS: Duration = Duration::from_secs(60);
const NAME: &str = "quorate.test:2379";

type Records = Arc<Mutex<Vec<SocketAddr>>>;

/// Starts a fake member that echoes the `Host` header.
async fn member(address: &str) -> SocketAddr {
    let listener = TcpListener::bind(address).await.unwrap();
    let address = listener.local_addr().unwrap();
    let echo = async |headers: HeaderMap| ([("revision", "1")], headers[HOST].as_bytes().to_vec());
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(echo)).into_future());
    address
}

/// Starts a fake member that stays silent for as long as the returned listener is alive.
async fn silent_member() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// Returns an address that refuses connections.
fn dead_member() -> SocketAddr {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    socket.local_addr().unwrap()
}

fn transport_with(endpoints: &str, resolver: Option<Resolver>) -> Transport {
    let mut options = Options::new(|_| None);
    options.endpoints = vec![endpoints.to_owned()];
    options.endpoints_in_order = true;
    options.resolver = resolver.unwrap_or(options.resolver);
    Transport::new(options, CancellationToken::new()).unwrap()
}

fn transport_for_name(addresses: &[SocketAddr]) -> (Transport, Records) {
    let records = Arc::new(Mutex::new(addresses.to_vec()));
    let served = records.clone();
    let resolver: Resolver = Arc::new(move |_| ready(Ok(served.lock().clone())).boxed());
    (transport_with(NAME, Some(resolver)), records)
}

fn request() -> Request {
    Request {
        attempt_timeout: Some(Duration::from_millis(100)),
        ..Request::new(Method::GET, "me")
    }
}

async fn host_of_request(transport: &Transport, request: Request) -> String {
    let response = timeout(GENEROUS, transport.send(request)).await.unwrap();
    String::from_utf8(response.unwrap().body.to_vec()).unwrap()
}

/// Handles a failed attempt, and returns the detour for its retry.
fn settle(
    transport: &Transport,
    route: &Route,
    phase: Phase,
    failure: &Failure,
) -> Option<Arc<Route>> {
    let mut retries = Retries::new(Backoff::background());
    retries.phase = phase;
    retries.settle(transport, &request(), route, failure);
    retries.take_detour()
}

fn addresses(transport: &Transport) -> Vec<SocketAddr> {
    let all = transport.endpoints.in_failover_order();
    all.iter().filter_map(|one| one.address()).collect()
}

#[tokio::test]
async fn timeout_during_keepalives_reroutes_requests_but_does_not_trigger_failover() {
    let (_listener, silent) = silent_member().await;
    let healthy = member("127.0.0.1:0").await;
    let transport = transport_with(&format!("{silent},{healthy}"), None);
    let current = transport.endpoints.current();
    let keepalives = transport.endpoints.begin_keepalives();
    let host = host_of_request(&transport, request()).await;
    assert_eq!(host, healthy.to_string());
    assert!(!current.left.is_cancelled());
    assert_eq!(transport.endpoints.for_requests().endpoint.name.host, host);

    drop(keepalives);
    host_of_request(&transport, request()).await;
    assert!(current.left.is_cancelled());
}

#[tokio::test]
async fn rerouted_request_that_fails_tries_next_endpoint_without_failover() {
    let transport = transport_with("127.0.0.1:1,127.0.0.1:2,127.0.0.1:3", None);
    let endpoints = &transport.endpoints;
    let _keepalives = endpoints.begin_keepalives();
    let current = endpoints.current();
    let refused = Failure::broken("refused");
    settle(&transport, &current, Phase::Open, &Failure::timeout());
    assert_eq!(endpoints.for_requests().endpoint.name.host, "127.0.0.1:1");
    settle(&transport, &current, Phase::Pending, &Failure::timeout());
    settle(
        &transport,
        &endpoints.for_requests(),
        Phase::Pending,
        &refused,
    );
    assert_eq!(endpoints.for_requests().endpoint.name.host, "127.0.0.1:3");
    assert!(!current.left.is_cancelled());
    settle(&transport, &current, Phase::Pending, &refused);
    assert_eq!(endpoints.for_requests().endpoint.name.host, "127.0.0.1:2");
}

#[tokio::test]
async fn handshake_shed_by_server_does_not_trigger_failover() {
    let (listener, address) = silent_member().await;
    let mut options = Options::new(|_| None);
    options.endpoints = vec![address.to_string()];
    options.tls.get_or_insert_default().skip_verify = true;
    let transport = Transport::new(options, CancellationToken::new()).unwrap();
    let _keepalives = transport.endpoints.begin_keepalives();
    let (route, request) = (transport.endpoints.current(), request());
    let shed = async {
        let _connection = listener.accept().await.unwrap();
        sleep(Duration::from_millis(600)).await;
    };
    let (result, ()) = tokio::join!(transport.exchange(&route, &request), shed);
    assert!(settle(&transport, &route, Phase::Pending, &result.unwrap_err()).is_some());
    assert!(!route.left.is_cancelled());
    assert!(!transport.endpoints.reconnects.retry_delay().is_zero());
}

#[tokio::test(start_paused = true)]
async fn pacing_never_delays_a_release_and_uses_at_most_half_of_deadline() {
    let transport = transport_with(NAME, None);
    let mut longest = Duration::ZERO;
    for _ in 0..20 {
        let reconnects = &transport.endpoints.reconnects;
        reconnects.note_closed_handshake(Duration::from_secs(1));
        let began = Instant::now();
        transport.pace(&request().paced(Pacing::Never)).await;
        assert!(began.elapsed().is_zero());
        let deadline = Limit::after(Duration::from_secs(4));
        DEADLINE.scope(deadline, transport.pace(&request())).await;
        longest = longest.max(began.elapsed());
    }
    assert_eq!(longest.as_secs(), 2);
}

#[tokio::test]
async fn unresponsive_address_fails_over_to_other_resolved_addresses() {
    let (_listener, silent) = silent_member().await;
    let healthy = member("127.0.0.1:0").await;
    // The order is random, so repeat until the silent address comes first.
    loop {
        let (transport, _) = transport_for_name(&[silent, healthy]);
        let request = Request::new(Method::GET, "me");
        let first = transport.endpoints.current().endpoint.clone();
        let mut read = HedgedRead::new(&transport, request, Duration::from_millis(100));
        let (endpoint, response) = timeout(GENEROUS, read.next()).await.unwrap().unwrap();
        assert_eq!(endpoint.address(), Some(healthy));
        assert_eq!(response.body, NAME);
        if first.address() == Some(silent) {
            assert_eq!(host_of_request(&transport, self::request()).await, NAME);
            return assert_eq!(addresses(&transport), [healthy, silent]);
        }
    }
}

#[tokio::test]
#[ignore = "slow: waits for a timeout in real time"]
async fn failure_triggers_new_dns_lookup() {
    let healthy = member("127.0.0.1:0").await;
    let (transport, records) = transport_for_name(&[dead_member()]);
    let route = transport.endpoints.current();
    let failure = transport.exchange(&route, &request()).await.unwrap_err();
    settle(&transport, &route, Phase::Pending, &failure);
    *records.lock() = vec![healthy];
    assert_eq!(host_of_request(&transport, request()).await, NAME);
    assert_eq!(addresses(&transport), [healthy]);
}

#[tokio::test]
async fn unresolvable_host_does_not_block_other_endpoints() {
    let healthy = member("127.0.0.1:0").await;
    let resolver: Resolver = Arc::new(|query| match query.as_str() {
        "hangs.test:1" => pending().boxed(),
        _ => ready(Err(io::Error::other("no such name"))).boxed(),
    });
    let list = format!("hangs.test:1,fails.test:1,{healthy}");
    let transport = transport_with(&list, Some(resolver));
    let host = host_of_request(&transport, request()).await;
    assert_eq!(host, healthy.to_string());
}

#[tokio::test]
async fn localhost_and_fallback_address_connect_without_failover() {
    let healthy = member("127.0.0.1:0").await;
    let localhost = transport_with(&format!("localhost:{}", healthy.port()), None);
    // Hosts without IPv6 can't bind to `::1`.
    let mut transports = vec![localhost];
    if TcpListener::bind("[::1]:0").await.is_ok() {
        let only_v6 = member("[::1]:0").await;
        transports.push(transport_for_name(&[only_v6, dead_member()]).0);
    }
    for transport in transports {
        let route = transport.endpoints.current();
        assert!(transport.exchange(&route, &request()).await.is_ok());
        assert!(!route.left.is_cancelled());
    }
}

#[test]
fn ipv6_addresses_are_fallbacks_unless_host_is_ipv6_only() {
    let [a, b, x, y]: [SocketAddr; 4] = ["10.0.0.1:1", "10.0.0.2:1", "[fd00::1]:1", "[fd00::2]:1"]
        .map(|text| text.parse().unwrap());
    for (found, expected) in [
        (vec![y, b, x, a, a], [vec![a, x], vec![b, y]]),
        (vec![a, b, x], [vec![a, x], vec![b, x]]),
        (vec![x, y], [vec![x], vec![y]]),
    ] {
        let mut groups = group_by_member(found);
        groups.sort();
        assert_eq!(groups, expected);
    }
}
