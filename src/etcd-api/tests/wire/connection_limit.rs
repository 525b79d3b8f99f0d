//! Tests that streams and waiting requests leave room for keepalives and releases.

use futures::channel::mpsc;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::v3electionpb::election_client::ElectionClient;
use proto::v3electionpb::{CampaignRequest, LeaderRequest};
use proto::v3lockpb::LockRequest;
use proto::v3lockpb::lock_client::LockClient;
use server::Options;
use testkit::{Poller, TIMEOUT};
use testkit_member::{Member, read_to_end};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::auth::{log_in, secure, with};
use crate::gateway::read_until;

/// The limit in these tests, and the part of it that streams can use.
const LIMIT: usize = 12;
const STREAMS: usize = 8;

const SESSION: &str = "1f";
const WAIT: &str = r#"{"wait":"1m","ttl":"1m"}"#;

/// A client of a member that has a session, a lock held by that session, and a lease.
struct Client {
    member: Member,
    token: Option<String>,
}

impl Client {
    /// Starts a member for each kind of connection limit, with and without authentication.
    async fn all() -> Vec<Self> {
        let total = Options {
            connections_max: LIMIT,
            ..Options::default()
        };
        let per_address = Options {
            connections_per_address_max: LIMIT,
            ..Options::default()
        };
        let cases = [total, per_address].into_iter().flat_map(|options| {
            [false, true].map(|is_secured| Self::start(options.clone(), is_secured))
        });
        futures::future::join_all(cases).await
    }

    async fn start(options: Options, is_secured: bool) -> Self {
        let mut member = Member::start_with(options).await;
        let mut token = None;
        if is_secured {
            member = secure(member).await;
            token = Some(log_in(&member, "root").await);
        }
        let client = Self { member, token };
        let session = format!("PUT /v1/sessions/{SESSION}");
        client.expect(&session, r#"{"ttl":"5m"}"#, 201).await;
        client.expect(&format!("PUT {}", claim()), "{}", 201).await;
        let lease = r#"{"ID":7,"TTL":300}"#;
        client.expect("POST /v3/lease/grant", lease, 200).await;
        client
    }

    async fn send(&self, request: &str, headers: &str, body: &str) -> TcpStream {
        let token = self.token.as_ref();
        let login = token.map_or_else(String::new, |token| format!("authorization: {token}\r\n"));
        let request = format!(
            "{request} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n\
             content-length: {}\r\n{login}{headers}\r\n{body}",
            body.len()
        );
        let mut stream = self.member.connect().await;
        stream
            .write_all(request.as_bytes())
            .await
            .expect("a request");
        stream
    }

    /// Checks a request's status, and returns its connection, which is still open.
    async fn expect(&self, request: &str, body: &str, status: u16) -> TcpStream {
        let mut stream = self.send(request, "", body).await;
        let response = read_until(&mut stream, "\r\n\r\n").await;
        let expected = format!("HTTP/1.1 {status} ");
        assert!(response.starts_with(&expected), "{request}: {response}");
        stream
    }

    async fn subscribe(&self, count: usize) -> Vec<TcpStream> {
        let mut streams = Vec::new();
        for _ in 0..count {
            streams.push(self.expect("GET /v1/watch?key=k", "", 200).await);
        }
        streams
    }

    async fn watch(&self, channel: Channel) -> Result<Streaming<pb::WatchResponse>, Status> {
        let request = with(self.token.as_deref(), futures::stream::pending());
        Ok(WatchClient::new(channel).watch(request).await?.into_inner())
    }

    /// Opens a keepalive stream and renews the lease twice. The stream stays open until the result
    /// is dropped.
    async fn keep_alive(&self, channel: Channel) -> impl Sized + use<> {
        let (mut requests, receiver) = mpsc::channel(2);
        let mut leases = LeaseClient::new(channel);
        let opened = leases.lease_keep_alive(with(self.token.as_deref(), receiver));
        let opened = timeout(TIMEOUT, opened).await.expect("a free stream");
        let mut responses = opened.expect("a stream").into_inner();
        for _ in 0..2 {
            let renewal = pb::LeaseKeepAliveRequest { id: 7 };
            requests.try_send(renewal).expect("room");
            let renewed = responses.message().await.expect("an open stream");
            assert_eq!(renewed.expect("a response").ttl, 300);
        }
        (requests, responses)
    }

    async fn until_metric(&self, line: &str) {
        let (poller, line) = (Poller::start(), format!("\nquorate_{line}\n"));
        while !self
            .member
            .http("GET /metrics HTTP/1.1")
            .await
            .contains(&line)
        {
            poller.wait(&line).await;
        }
    }
}

fn claim() -> String {
    format!("/v1/locks/job/claims/{SESSION}.0123456789abcdef")
}

#[track_caller]
fn assert_at_limit<T>(result: Result<T, Status>) {
    let status = result.err().expect("a rejection");
    assert_eq!(status.code(), Code::Unavailable, "{status:?}");
    let limit = status.metadata().get("quorate-limit").expect("a limit");
    assert_eq!(limit, "connections");
}

#[tokio::test]
async fn keepalives_and_releases_get_through_when_streams_are_at_their_limit() {
    for client in Client::all().await {
        let streams = client.subscribe(STREAMS).await;
        let mut idle = Vec::new();
        for _ in 0..LIMIT {
            idle.push(client.expect("GET /v1/watch?key=k", "", 429).await);
            let keepalive = format!("POST /v1/sessions/{SESSION}/keepalive");
            idle.push(client.expect(&keepalive, "", 200).await);
            let keepalive = "POST /v3/lease/keepalive";
            idle.push(client.expect(keepalive, r#"{"ID":7}"#, 200).await);
        }
        client.expect(&format!("DELETE {}", claim()), "", 204).await;
        client.expect(&format!("PUT {}", claim()), "{}", 201).await;
        let refusals = format!("limit_refusals_total{{limit=\"connections\"}} {LIMIT}");
        client.until_metric(&refusals).await;
        let pinned = format!("client_stream_connections {STREAMS}");
        client.until_metric(&pinned).await;

        drop((streams, idle));
        client.until_metric("client_stream_connections 0").await;
        drop(client.subscribe(STREAMS).await);
        client.member.stop().await;
    }
}

#[tokio::test]
async fn every_kind_of_http_stream_and_wait_is_rejected_at_the_limit() {
    let wait = r#"{"wait":"1m"}"#;
    let id = format!("{SESSION}.0123456789abcdef");
    for client in Client::all().await {
        let streams = client.subscribe(STREAMS).await;
        for (request, body) in [
            (&*format!("GET /v1/sessions/{SESSION}/events"), ""),
            ("GET /v1/configs/shop/prod/events", ""),
            ("GET /v1/locks/job/events", ""),
            ("GET /v1/elections/boss/events", ""),
            ("GET /v1/groups/web/events", ""),
            ("GET /v1/kv/k?wait=1m", ""),
            ("GET /v1/configs/shop/prod?wait=1m", ""),
            ("GET /v1/barriers/start?wait=1m", ""),
            (&format!("GET {}?wait=1m", claim()), ""),
            ("POST /v1/locks/job/claims", WAIT),
            (
                "POST /v1/queues/jobs/claims",
                r#"{"wait":"1m","session":"1f"}"#,
            ),
            (&format!("PUT /v1/locks/other/claims/{id}"), wait),
            (
                "POST /v1/elections/boss/candidates",
                r#"{"wait":"1m","ttl":"1m","value":"a"}"#,
            ),
            ("POST /v3/watch", r#"{"create_request":{"key":"aw=="}}"#),
            ("POST /v3/lock/lock", r#"{"name":"aw==","lease":7}"#),
        ] {
            // The member closes the connection without being asked to.
            let response = read_to_end(client.send(request, "", body).await).await;
            let status = if request.contains("/v3/") { 503 } else { 429 };
            assert!(
                response.starts_with(&format!("HTTP/1.1 {status} "))
                    && response.contains("limit connections exceeded"),
                "{request}: {response}"
            );
        }
        let accept = "accept: text/event-stream\r\n";
        let response = read_to_end(client.send("GET /v1/watch?key=k", accept, "").await).await;
        assert!(response.contains("event: goaway"), "{response}");
        drop(streams);
        client.member.stop().await;
    }
}

#[tokio::test]
async fn grpc_streams_and_waits_are_rejected_at_the_limit_but_keepalives_are_not() {
    for client in Client::all().await {
        let streams = client.subscribe(STREAMS).await;
        let (channel, token) = (client.member.channel().await, client.token.as_deref());
        assert_at_limit(client.watch(channel.clone()).await);
        let lock = with(token, LockRequest::default());
        assert_at_limit(LockClient::new(channel.clone()).lock(lock).await);
        let mut elections = ElectionClient::new(channel.clone());
        let campaign = with(token, CampaignRequest::default());
        assert_at_limit(elections.campaign(campaign).await);
        let observe = with(token, LeaderRequest::default());
        assert_at_limit(elections.observe(observe).await);

        // Keepalive streams take over the subscribers' connections, and then use spare ones.
        let mut keepalives = vec![client.keep_alive(channel.clone()).await];
        let watch = client.watch(channel).await.expect("no further connection");
        for _ in 0..STREAMS {
            keepalives.push(client.keep_alive(client.member.channel().await).await);
        }
        for stream in streams {
            read_to_end(stream).await;
        }
        client.expect(&format!("DELETE {}", claim()), "", 204).await;
        drop((keepalives, watch, elections));
        client.member.stop().await;
    }
}

#[tokio::test]
async fn waiting_request_uses_a_slot_until_it_returns() {
    let options = Options {
        connections_max: LIMIT,
        ..Options::default()
    };
    let client = Client::start(options, false).await;
    let mut streams = client.subscribe(STREAMS - 1).await;
    let mut waiter = client.send("POST /v1/locks/job/claims", "", WAIT).await;
    for line in [
        format!("client_stream_connections {STREAMS}"),
        format!("client_stream_connections_limit {STREAMS}"),
        format!("client_connections {}", STREAMS + 1),
        format!("client_connections_limit {LIMIT}"),
    ] {
        client.until_metric(&line).await;
    }
    client.expect("GET /v1/watch?key=k", "", 429).await;
    client.expect(&format!("DELETE {}", claim()), "", 204).await;
    read_until(&mut waiter, r#""state":"held""#).await;
    let pinned = format!("client_stream_connections {}", STREAMS - 1);
    client.until_metric(&pinned).await;
    streams.extend(client.subscribe(1).await);
    drop((streams, waiter));
    client.member.stop().await;
}

#[tokio::test]
async fn watches_leave_room_for_keepalives_on_their_own_connection() {
    let options = Options {
        max_concurrent_streams: 6,
        ..Options::default()
    };
    let client = Client::start(options, false).await;
    let channel = client.member.channel().await;
    let mut watches = Vec::new();
    for _ in 0..4 {
        watches.push(client.watch(channel.clone()).await.expect("a stream"));
    }
    assert_at_limit(client.watch(channel.clone()).await);
    drop((client.keep_alive(channel).await, watches));
    client.member.stop().await;
}

#[tokio::test]
async fn http1_request_head_is_limited_to_64_kib() {
    let member = Member::start().await;
    for (bytes, status) in [(65_000, "200"), (65_536, "431")] {
        let request = format!("GET /livez HTTP/1.1\r\nx: {}", "x".repeat(bytes));
        assert_eq!(&member.http(&request).await[9..12], status, "{bytes}");
    }
    member.stop().await;
}
