//! Tests who a member serves while authentication is disabled, and the checks that run when it's
//! enabled or disabled.
//!
//! Most of these tests play a remote client by acting as a trusted proxy on loopback.

use std::path::Path;
use std::process::Command;

use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{PutRequest, WatchCreateRequest, WatchRequest};
use testkit::{free_port, self_signed};
use testkit_process::http::{exchange, request};
use testkit_process::{Cluster, Outcome, Server, command, fresh, quorate};
use tonic::{Code, Request};

use crate::dns::is_isolated;

const PROXY: &str = "--trusted-proxies=127.0.0.1";
const ALLOW: &str = "--allow-unauthenticated";
const QUICK_HASHES: &str = "--bcrypt-cost=4";
const REMOTE: &str = "203.0.113.9";

/// Returns the response's status when a proxy forwards the request for `hops`.
async fn status(url: &str, hops: &str, method: &str, path: &str) -> u16 {
    let header = format!("X-Forwarded-For: {hops}\r\n");
    let body = if method == "POST" { "{}" } else { "" };
    let response = exchange(url, method, path, &header, body).await;
    response.expect("a response")[9..12]
        .parse()
        .expect("a code")
}

fn remote<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    let address = REMOTE.parse().expect("text");
    request.metadata_mut().insert("x-forwarded-for", address);
    request
}

fn put() -> PutRequest {
    PutRequest {
        key: "a".into(),
        ..PutRequest::default()
    }
}

fn cli(dir: &Path, url: &str, line: &str) -> Command {
    let mut command = quorate(dir, line);
    command.env("QUORATE", url);
    command
}

/// Starts a member through a link named `etcd`.
fn start_as_etcd(data: &Path, flags: &[&str]) -> Server {
    let usual = command(data, flags);
    let link = data.with_file_name("etcd");
    std::os::unix::fs::symlink(usual.get_program(), &link).expect("a link");
    let mut linked = Command::new(link);
    linked.args(usual.get_args());
    Server::start_by(linked, data)
}

#[tokio::test]
async fn remote_clients_only_get_health_checks_until_authentication_is_enabled() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[PROXY, QUICK_HASHES]);
    let url = &server.url;
    for (method, path, expected) in [
        ("GET", "/v1/kv?prefix=", 403),
        ("GET", "//v1/kv?prefix=", 403),
        ("GET", "/v1/watch?prefix=a", 403),
        ("POST", "/v1/tokens", 403),
        ("POST", "/v3/lease/leases", 403),
        ("POST", "/v3/auth/enable", 403),
        ("GET", "/console", 403),
        ("GET", "/metrics", 403),
        ("GET", "/health", 200),
        ("GET", "/livez", 200),
        ("GET", "/readyz", 200),
    ] {
        assert_eq!(status(url, REMOTE, method, path).await, expected, "{path}");
    }
    for (hops, expected) in [
        ("127.0.0.1", 200),
        ("::ffff:127.0.0.2", 200),
        ("127.0.0.1, 203.0.113.9", 403),
        ("unknown", 403),
        ("unknown, 127.0.0.1", 403),
    ] {
        let status = status(url, hops, "GET", "/v1/locks").await;
        assert_eq!(status, expected, "{hops}");
    }
    let header = format!("X-Forwarded-For: {REMOTE}\r\n");
    let problem = request(url, "GET", "/v1/locks", &header, "").await;
    let problem = problem.expect("a response").body;
    assert_eq!(problem["code"], "protected-mode");
    let denied = server.kv().await.put(remote(put())).await.unwrap_err();
    assert_eq!(denied.code(), Code::PermissionDenied);
    assert_eq!(denied.message(), problem["detail"]);
    assert!(denied.message().contains("QUORATE_ALLOW_UNAUTHENTICATED"));

    cli(dir.path(), url, "user add root:pw").succeeds();
    cli(dir.path(), url, "auth enable").succeeds();
    assert_eq!(status(url, REMOTE, "GET", "/v1/locks").await, 401);
    cli(dir.path(), url, "auth disable --user root:pw")
        .fails_with("would lock out the remote clients of default");
    assert_eq!(status(url, "127.0.0.1", "GET", "/v1/locks").await, 401);
}

#[tokio::test]
async fn variable_allows_remote_clients() {
    let (_dir, data) = fresh();
    let mut command = command(&data, &[PROXY]);
    command.env("QUORATE_ALLOW_UNAUTHENTICATED", "true");
    let server = Server::start_by(command, &data);
    assert_eq!(status(&server.url, REMOTE, "GET", "/v1/locks").await, 200);
    server.kv().await.put(remote(put())).await.expect("a put");
}

#[tokio::test]
async fn etcd_mode_only_protects_the_rest_api() {
    let (dir, data) = fresh();
    let server = start_as_etcd(&data, &[PROXY, QUICK_HASHES]);
    let url = &server.url;
    server.kv().await.put(remote(put())).await.expect("a put");
    assert_eq!(status(url, REMOTE, "POST", "/v3/lease/leases").await, 200);
    assert_eq!(status(url, REMOTE, "GET", "/metrics").await, 200);
    assert_eq!(status(url, REMOTE, "GET", "/v1/locks").await, 403);
    assert_eq!(status(url, REMOTE, "GET", "//v1/locks").await, 403);

    let run = |line| cli(dir.path(), url, line);
    for line in [
        "user add root:pw",
        "auth enable",
        "auth disable --user root:pw",
    ] {
        run(line).succeeds();
    }
    let session = request(url, "POST", "/v1/sessions", "", r#"{"ttl":"5m"}"#).await;
    assert_eq!(session.expect("a response").status, 201);
    run("auth enable --force").succeeds();
    run("auth disable --user root:pw").fails_with("would lock out");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: starts a cluster and restarts a member"]
async fn auth_disable_checks_every_member_and_closes_streams_on_any_that_it_missed() {
    let (dir, _) = fresh();
    let mut cluster = Cluster::prepare(3, 0, &[QUICK_HASHES]).await;
    (0..2).for_each(|number| cluster.start_member(number));
    cluster.flags.push(PROXY.to_owned());
    cluster.start_member(2);
    cluster.hand_over(0).await;
    let urls = cluster.client_urls();
    let run = |line| cli(dir.path(), &urls[0], line);
    run("user add root:pw").succeeds();
    run("auth enable").succeeds();
    let is_enabled =
        async || (status(&urls[2], REMOTE, "GET", "/v1/locks").await == 401).then_some(());
    cluster.until("authentication", is_enabled).await;
    run("auth disable --user root:pw").fails_with("would lock out the remote clients of");

    // Opening a watch stream takes no credentials, since they're checked for each watch.
    let (mut send, messages) = futures::channel::mpsc::channel(1);
    let mut watches = WatchClient::new(cluster.channel(2));
    let stream = watches.watch(remote(messages)).await;
    let mut stream = stream.expect("a stream").into_inner();
    cluster.members[2].freeze();
    run("auth disable --user root:pw --command-timeout 30s").succeeds();
    cluster.members[2].thaw();
    // When the member catches up, it closes its remote connections, possibly including this one.
    let is_closed = async || {
        let header = format!("X-Forwarded-For: {REMOTE}\r\n");
        let response = exchange(&urls[2], "GET", "/v1/locks", &header, "").await;
        (response.ok()?.get(9..12)? == "403").then_some(())
    };
    cluster.until("protected mode", is_closed).await;
    let create = RequestUnion::CreateRequest(WatchCreateRequest {
        key: "a".into(),
        ..WatchCreateRequest::default()
    });
    let request_union = Some(create);
    send.try_send(WatchRequest { request_union })
        .expect("an open stream");
    stream.message().await.expect_err("a closed stream");
}

#[tokio::test]
async fn auth_enable_needs_force_to_break_sessions_and_lists_unvetted_tokens() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[QUICK_HASHES, PROXY, ALLOW]);
    let run = |line| cli(dir.path(), &server.url, line);
    run("user add root:pw").succeeds();
    run("auth enable").succeeds();
    run("token create vetted --namespace default --user root:pw").succeeds();
    run("auth disable --user root:pw").succeeds();
    let token = run("token create anonymous --scope cluster:admin").succeeds();
    run("token create derived --namespace default")
        .env("QUORATE_TOKEN", token.trim())
        .succeeds();
    let session = request(&server.url, "POST", "/v1/sessions", "", r#"{"ttl":"5m"}"#).await;
    assert_eq!(session.expect("a response").status, 201);

    run("auth enable").fails_with("use --force");
    run("put k v").succeeds();
    let output = run("auth enable --force").output().expect("it runs");
    assert_eq!(output.stdout, b"Authentication Enabled\n", "{output:?}");
    let listed = String::from_utf8_lossy(&output.stderr);
    for (name, is_listed) in [("anonymous", true), ("derived", true), ("vetted", false)] {
        assert_eq!(listed.contains(name), is_listed, "{listed}");
    }
    // There's nothing left to break, so a script can run the command again.
    run("auth enable --user root:pw").succeeds();
}

#[tokio::test]
async fn only_root_and_the_metrics_port_see_namespace_names() {
    let (dir, data) = fresh();
    let metrics = format!("http://127.0.0.1:{}", free_port());
    let flag = format!("--listen-metrics-urls={metrics}");
    let server = Server::start(&data, &[QUICK_HASHES, &flag]);
    let url = &server.url;
    let run = |line| cli(dir.path(), url, line);
    let bearer = |line| {
        let token = run(line).succeeds();
        format!("Authorization: Bearer {}\r\n", token.trim())
    };
    let tenant = bearer("token create shop --namespace shop");
    let admin = bearer("token create admin --scope cluster:admin");
    for path in ["/v1/ns/merger/locks/a", "/v1/ns/layoffs/locks/a"] {
        assert_eq!(status(url, REMOTE, "GET", path).await, 200);
    }
    run("user add root:pw").succeeds();
    run("auth enable").succeeds();
    let merged =
        r#"{namespace="_other",method="GET",route="/v1/locks/{name}",code="200",problem=""} 2"#;
    for (url, header, is_named) in [
        (url, "", false),
        (url, "Authorization: Bearer wrong\r\n", false),
        (url, &tenant, false),
        (url, &admin, true),
        (&metrics, "", true),
    ] {
        let page = exchange(url, "GET", "/metrics", header, "").await;
        let page = page.expect("a response");
        assert_eq!(page.contains("merger"), is_named, "{header}{page}");
        assert_eq!(page.contains(merged), !is_named, "{header}{page}");
    }
}

#[tokio::test]
#[ignore = "needs user namespaces and ip"]
async fn network_address_is_only_served_with_a_verified_certificate() {
    if !is_isolated() {
        return;
    }
    let mut add = Command::new("ip");
    add.args(["addr", "add", "10.77.0.1/32", "dev", "lo"]);
    add.succeeds();
    let (dir, data) = fresh();
    let (certificate, key) = self_signed("member");
    std::fs::write(dir.path().join("cert.pem"), certificate).expect("a file");
    std::fs::write(dir.path().join("key.pem"), key).expect("a file");
    let tls = [
        "--listen-client-urls=http://0.0.0.0:2379,https://0.0.0.0:2378,unix://socket",
        "--cert-file=cert.pem",
        "--key-file=key.pem",
    ];
    let start = |flags: &[&str]| {
        let mut command = command(&data, &[&tls, flags].concat());
        command.current_dir(dir.path());
        Server::start_by(command, &data)
    };
    let put = |url, flags| cli(dir.path(), url, format!("put k v {flags}").trim_end());
    let secured = "https://10.77.0.1:2378";
    let certified = "--insecure-skip-tls-verify --cert cert.pem --key key.pem";

    let server = start(&[]);
    for url in [
        "http://127.0.0.1:2379",
        "http://[::1]:2379",
        "unix://socket",
    ] {
        put(url, "").succeeds();
    }
    put("http://10.77.0.1:2379", "").fails_with("authentication is disabled");
    put(secured, certified).fails_with("authentication is disabled");
    let forged = status("http://10.77.0.1:2379", "127.0.0.1", "GET", "/v1/locks");
    assert_eq!(forged.await, 403);
    server.terminate().await;

    let _server = start(&["--trusted-ca-file=cert.pem"]);
    put(secured, certified).succeeds();
    put("http://10.77.0.1:2379", "").fails_with("authentication is disabled");
}
