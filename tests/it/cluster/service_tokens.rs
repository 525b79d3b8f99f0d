//! Tests the initial root password and service tokens across members, restarts, and a restore.

use std::path::Path;
use std::process::{Command, Output, Stdio};

use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{LeaseKeepAliveRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use serde_json::{Value, json};
use testkit::TIMEOUT;
use testkit_process::http::request;
use testkit_process::{Cluster, Condition, LONG_ELECTION_TIMEOUT, Outcome, Server, fresh, refused};
use tokio::time::timeout;
use tonic::{Code, Streaming};

const QUICK_HASHES: &str = "--bcrypt-cost=4";

/// Writes the password `first` to a file and returns the flag that points to it.
fn password_flag(file: &Path) -> String {
    std::fs::write(file, "first\n").expect("a file");
    format!("--initial-root-password-file={}", file.display())
}

/// Runs a CLI command that must succeed.
async fn quorate(words: String) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(words.split(' '));
    command.env("ETCDCTL_COMMAND_TIMEOUT", "60s");
    command.env("ETCDCTL_DIAL_TIMEOUT", "60s");
    let output = tokio::task::spawn_blocking(move || command.output()).await;
    let output = output.expect("no panic").expect("the binary runs");
    assert!(output.status.success(), "{words}: {output:?}");
    output
}

/// Creates a service token for the namespace `pay`, and returns its ID followed by the token
/// itself.
async fn create_token(url: &str) -> [String; 2] {
    let words = "token create billing --namespace pay -w json --user root:first";
    let output = quorate(format!("{words} --endpoints {url}")).await;
    let created: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    ["id", "token"].map(|field| created[field].as_str().expect("text").to_owned())
}

/// Returns the status of the first response that isn't a transient failure.
async fn status(cluster: &Cluster, number: usize, path: &str, headers: &str) -> u16 {
    let url = &cluster.members[number].client_url;
    let respond = async || {
        let reply = request(url, "GET", path, headers, "").await.ok()?;
        (reply.status < 500).then_some(reply.status)
    };
    cluster.until("a response", respond).await
}

/// Opens a stream and requests a watcher for `/pay/kv/a`.
async fn open_watch(cluster: &Cluster, number: usize, token: &str) -> Streaming<WatchResponse> {
    let create = RequestUnion::CreateRequest(WatchCreateRequest {
        key: "/pay/kv/a".into(),
        ..WatchCreateRequest::default()
    });
    let mut watch = tonic::Request::new(futures::stream::iter([WatchRequest {
        request_union: Some(create),
    }]));
    watch
        .metadata_mut()
        .insert("token", token.parse().expect("ASCII"));
    let watch = WatchClient::new(cluster.channel(number)).watch(watch).await;
    watch.expect("a stream").into_inner()
}

/// Returns the next response, or the code that the stream was closed with.
async fn next(watch: &mut Streaming<WatchResponse>) -> Result<WatchResponse, Code> {
    let next = timeout(TIMEOUT, watch.message()).await.expect("in time");
    next.map_err(|status| status.code())?.ok_or(Code::Ok)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_members_start_with_authentication_and_track_token_changes() {
    const LOCK: &str = "/v1/locks/l";
    let dir = tempfile::tempdir().expect("a folder");
    let flag = password_flag(&dir.path().join("password"));
    let mut cluster = Cluster::prepare(3, 0, &[&flag, QUICK_HASHES, LONG_ELECTION_TIMEOUT]).await;
    (0..3).for_each(|number| cluster.start_member(number));
    let first = (0..3).map(|number| status(&cluster, number, "/v1/me", ""));
    assert_eq!(futures::future::join_all(first).await, [401; 3]);

    let url = cluster.members[0].client_url.clone();
    let [id, token] = create_token(&url).await;
    let bearer = format!("Authorization: Bearer {token}\r\n");
    for number in 0..3 {
        assert_eq!(status(&cluster, number, LOCK, &bearer).await, 200);
    }

    // The password setting has no effect on a member that's joining the cluster.
    std::fs::write(dir.path().join("password"), "second").expect("a file");
    cluster.members[2].stop().await;
    std::fs::remove_dir_all(&cluster.members[2].data).expect("a folder");
    cluster.start_member(2);
    assert_eq!(status(&cluster, 2, "/v1/me", "").await, 401);
    assert_eq!(status(&cluster, 2, LOCK, &bearer).await, 200);

    let mut watch = open_watch(&cluster, 1, &token).await;
    assert!(!next(&mut watch).await.expect("a response").canceled);

    quorate(format!(
        "token revoke {id} --user root:first --endpoints {url}"
    ))
    .await;
    for number in 0..3 {
        // A follower may apply the revocation slightly later.
        let is_rejected =
            async || (status(&cluster, number, LOCK, &bearer).await == 401).then_some(());
        cluster.until("a refused token", is_rejected).await;
    }
    assert_eq!(next(&mut watch).await, Err(Code::Unavailable));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lagging_member_closes_a_watch_once_it_applies_the_token_revocation() {
    let cluster = Cluster::start(3, 0, &[QUICK_HASHES, LONG_ELECTION_TIMEOUT]).await;
    let leader = cluster.leader().await;
    let lagging = (leader + 1) % 3;
    let url = &cluster.members[leader].client_url;
    let as_root = |words: &str| quorate(format!("{words} --user root:first --endpoints {url}"));
    as_root("user add root:first").await;
    as_root("user grant-role root root").await;
    as_root("auth enable").await;
    let [id, token] = create_token(url).await;
    let bearer = format!("Authorization: Bearer {token}\r\n");
    assert_eq!(status(&cluster, lagging, "/v1/me", &bearer).await, 200);

    cluster.network.around(lagging, Condition::Cut);
    as_root(&format!("token revoke {id}")).await;
    as_root("put /pay/kv/a secret").await;
    let mut watch = open_watch(&cluster, lagging, &token).await;
    assert!(!next(&mut watch).await.expect("a response").canceled);

    // The member can't verify a newer token. It must not use etcd's own error message here, or
    // clients wouldn't resume their watches.
    let [_, newer] = create_token(url).await;
    let end = open_watch(&cluster, lagging, &newer).await.message().await;
    let end = end.expect_err("the end of the stream");
    assert_eq!(end.code(), Code::Unavailable);
    assert!(!end.message().starts_with("etcdserver"), "{end}");

    cluster.network.heal();
    assert_eq!(next(&mut watch).await, Err(Code::Unavailable));
    let mut watch = open_watch(&cluster, lagging, &token).await;
    assert!(next(&mut watch).await.expect("a response").canceled);
}

#[tokio::test]
async fn restore_lists_tokens_and_preserves_root_password() {
    let (dir, data) = fresh();
    let file = dir.path().join("password");
    let flag = password_flag(&file);
    let server = Server::start(&data, &[&flag, QUICK_HASHES]);
    let [id, token] = create_token(&server.url).await;
    let backup = dir.path().join("backup").display().to_string();
    let url = &server.url;
    quorate(format!(
        "snapshot save {backup} --user root:first --endpoints {url}"
    ))
    .await;
    drop(server);

    let data = dir.path().join("restored");
    let output = quorate(format!(
        "snapshot restore {backup} --data-dir {}",
        data.display()
    ))
    .await;
    let output = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
    assert!(output.contains(&format!("{id}  billing (pay)")), "{output}");

    std::fs::remove_file(file).expect("a file");
    let server = Server::start(&data, &[&flag]);
    let url = &server.url;
    quorate(format!(
        "lock --auth-jwt-token {token} --endpoints {url} l true"
    ))
    .await;
    let list = quorate(format!("token list --user root:first --endpoints {url}")).await;
    assert!(list.stdout.starts_with(id.as_bytes()), "{list:?}");
}

#[test]
fn new_member_rejects_empty_or_missing_password_file() {
    let (_dir, data) = fresh();
    for file in ["/dev/null", "/no/such/file"] {
        let (code, output) = refused(&data, &["--initial-root-password-file", file]);
        assert_eq!(code, Some(1), "{output}");
        assert!(
            output.contains(&format!("password-file {file}")),
            "{output}"
        );
    }
}

#[tokio::test]
async fn token_quota_set_from_cli_applies_to_grpc_writes() {
    let (dir, data) = fresh();
    let flag = password_flag(&dir.path().join("password"));
    let server = Server::start(&data, &[&flag, QUICK_HASHES]);
    let [_, token] = create_token(&server.url).await;
    let command = |line: &str, variable: &str, value: &str| {
        let mut command = testkit_process::quorate(dir.path(), line);
        command.env("QUORATE", &server.url).env(variable, value);
        command
    };
    let as_root = |line: &str| command(line, "QUORATE_USER", "root:first");
    let put = || command("put /pay/kv/a 1", "QUORATE_TOKEN", &token);

    as_root("quota set pay").fails_with("missing required argument(s): <--keys");
    as_root("quota set pay --keys many").fails_with("a whole number");
    as_root("quota set pay --bytes 1KiB").succeeds();
    as_root("quota set pay --writes-per-second 0").succeeds();
    put().fails_with("etcdserver: too many requests");
    let table = as_root("quota get pay").succeeds().replace(' ', "");
    assert!(table.contains("|bytes|1024|all|0||"), "{table}");
    assert!(
        table.contains("|writes-per-second|0|default|0|1|"),
        "{table}"
    );

    as_root("quota set pay --writes-per-second none").succeeds();
    put().succeeds();
    as_root("quota delete pay").succeeds();
    assert_eq!(as_root("quota get pay").succeeds(), "pay has no quotas\n");
}

#[tokio::test]
async fn token_needs_confirmation_if_it_could_move_a_service_to_another_namespace() {
    const CREATE: &str = "token create billing --namespace pay";
    let (dir, data) = fresh();
    let server = Server::start(&data, &[QUICK_HASHES]);
    let url = &server.url;
    let run =
        |line: &str| testkit_process::quorate(dir.path(), &format!("{line} --endpoints {url}"));
    run(CREATE).succeeds();
    let session = request(url, "POST", "/v1/sessions", "", r#"{"ttl":"1h"}"#).await;
    assert_eq!(session.expect("a response").status, 201);

    run(CREATE).fails_with("--yes");
    let mut by_variable = run("token create billing");
    by_variable.env("QUORATE_NAMESPACE", "pay");
    by_variable.fails_with("stop all of its replicas");
    assert_eq!(run("token list").succeeds().lines().count(), 1);
    for line in [
        &format!("{CREATE} --yes"),
        "token create shop",
        "token create shop --namespace default",
        "user add root:first",
        "auth enable --force",
        &format!("{CREATE} --user root:first"),
    ] {
        run(line).succeeds();
    }
}

#[test]
fn token_rotation_into_other_namespace_requires_confirmation() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[QUICK_HASHES]);
    let url = &server.url;
    let run =
        |line: &str| testkit_process::quorate(dir.path(), &format!("{line} --endpoints {url}"));
    let rotate = |create: &str| {
        run(&format!("{create} --namespace pay")).succeeds();
        run(create).fails_with("use --namespace pay");
        run(&format!("{create} --namespace other")).fails_with("--yes");
        run(&format!("{create} --namespace pay")).succeeds();
        run(&format!("{create} --yes")).succeeds();
        run(create).succeeds();
    };
    rotate("token create billing");
    run("user add root:first").succeeds();
    run("auth enable").succeeds();
    rotate("token create shop --user root:first");
}

#[test]
fn token_rotation_that_drops_a_restriction_requires_confirmation() {
    const NARROW: &str = "token create ci --scope config:publish --prefix shop/staging/";
    let (dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let url = &server.url;
    let run =
        |line: &str| testkit_process::quorate(dir.path(), &format!("{line} --endpoints {url}"));
    run(NARROW).succeeds();
    run("token create ci --scope config:publish").fails_with("on the prefix shop/staging/");
    run("token create ci --prefix shop/staging/").fails_with("pass --yes");
    run("token create ci --prefix shop/prod --yes").fails_with("shop/prod*");
    assert_eq!(run("token list").succeeds().lines().count(), 1);
    run(NARROW).succeeds();
    run("token create ci --yes").succeeds();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for a login to expire"]
async fn expired_login_stays_expired_on_members_that_catch_up() {
    let dir = tempfile::tempdir().expect("a directory");
    let password = password_flag(&dir.path().join("password"));
    let flags = [&password, QUICK_HASHES, "--auth-token-ttl=3"];
    let mut cluster = Cluster::prepare(5, 0, &flags).await;
    (0..5).for_each(|number| cluster.start_member(number));
    let log_in = async |cluster: &Cluster, number: usize| {
        let url = &cluster.members[number].client_url;
        let body = r#"{"name": "root", "password": "first"}"#;
        let attempt = async || {
            let reply = request(url, "POST", "/v3/auth/authenticate", "", body).await;
            let token = reply.ok()?.body["token"].as_str()?.to_owned();
            Some(format!("Authorization: Bearer {token}\r\n"))
        };
        cluster.until("a login", attempt).await
    };
    let (stopped, cut_off) = (3, 4);
    log_in(&cluster, cut_off).await;
    cluster.members[stopped].kill();
    cluster.network.around(cut_off, Condition::Cut);
    let expired = log_in(&cluster, 0).await;
    // We can't poll for the expiry, because using a login renews it.
    tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    assert_eq!(status(&cluster, 0, "/v1/tokens", &expired).await, 401);

    cluster.network.heal();
    cluster.start_member(stopped);
    for number in [stopped, cut_off] {
        // Logging in also waits for the member to catch up.
        let fresh = log_in(&cluster, number).await;
        assert_eq!(status(&cluster, number, "/v1/tokens", &expired).await, 401);
        assert_eq!(status(&cluster, number, "/v1/tokens", &fresh).await, 200);
    }
}

#[test]
fn empty_password_is_rejected() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[QUICK_HASHES]);
    let url = &server.url;
    let run =
        |line: &str| testkit_process::quorate(dir.path(), &format!("{line} --endpoints {url}"));
    run("user add ann:first").succeeds();
    for line in [
        "user add bob:",
        "user add bob --interactive=false",
        "user passwd ann --interactive=false",
    ] {
        run(line)
            .stdin(Stdio::null())
            .fails_with("password must not be empty");
    }
    run("user add bob --no-password").succeeds();
}

/// Renews the session `a1` over both REST and gRPC. Returns `None` if the caller should retry.
async fn renews(cluster: &Cluster, number: usize, token: &str) -> Option<()> {
    let url = &cluster.members[number].client_url;
    let bearer = format!("Authorization: Bearer {token}\r\n");
    let reply = request(url, "POST", "/v1/sessions/a1/keepalive", &bearer, "").await;
    let reply = reply.ok().filter(|reply| reply.status < 500)?;
    assert_eq!(reply.status, 200, "{reply:?}");

    let requests = futures::stream::iter([LeaseKeepAliveRequest { id: 0xa1 }]);
    let mut call = tonic::Request::new(requests);
    call.metadata_mut()
        .insert("token", token.parse().expect("ASCII"));
    let mut leases = LeaseClient::new(cluster.channel(number));
    let mut responses = leases.lease_keep_alive(call).await.ok()?.into_inner();
    assert!(responses.message().await.ok()??.ttl > 0);
    Some(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_name_resolves_to_the_same_lock_on_a_member_that_missed_an_auth_toggle() {
    const LAGGING: usize = 1;
    let cluster = Cluster::start(3, 0, &[QUICK_HASHES, LONG_ELECTION_TIMEOUT]).await;
    cluster.hand_over(0).await;
    let url = &cluster.members[0].client_url;
    quorate(format!("user add root:first --endpoints {url}")).await;
    let [_, token] = create_token(url).await;
    let bearer = format!("Authorization: Bearer {token}\r\n");
    let send = async |number: usize, method: &str, path: &str| {
        let url = &cluster.members[number].client_url;
        let respond = async || {
            let reply = request(url, method, path, &bearer, r#"{"ttl":"1h"}"#).await;
            reply.ok().filter(|reply| reply.status < 500)
        };
        cluster.until("a response", respond).await
    };
    send(0, "PUT", "/v1/sessions/a1").await;
    let claim = "/v1/locks/l/claims/a1.0123456789abcdef";
    let held = request(url, "PUT", claim, &bearer, "{}").await;
    let held = held.expect("a response");
    assert_eq!(held.body["state"], "held", "{held:?}");

    for (switch, was_enabled) in [("enable", false), ("disable", true)] {
        // This linearizable read makes the member catch up on the token and the previous
        // authentication change.
        assert_eq!(status(&cluster, LAGGING, "/v1/locks/l", &bearer).await, 200);
        for other in [0, 2] {
            cluster.network.close_port(LAGGING, other);
        }
        quorate(format!("auth {switch} --user root:first --endpoints {url}")).await;
        let lagging_url = &cluster.members[LAGGING].client_url;
        let me = request(lagging_url, "GET", "/v1/me", &bearer, "").await;
        let me = me.expect("a response").body;
        assert_eq!(me["authentication"], was_enabled);
        assert_eq!(me["namespace"], "pay");

        // The member proposes the claim while it's lagging, and responds after it has caught up.
        let claims = "/v1/locks/l/claims";
        let (rival, ()) = tokio::join!(send(LAGGING, "POST", claims), async {
            let [_, unknown] = create_token(url).await;
            let unknown = format!("Authorization: Bearer {unknown}\r\n");
            let unchecked = request(lagging_url, "GET", "/v1/me", &unknown, "").await;
            assert_eq!(unchecked.expect("a response").status, 503);
            cluster.network.heal();
        });
        assert_eq!(rival.status, 409, "{rival:?}");
        for number in [LAGGING, 0] {
            assert_eq!(send(number, "POST", claims).await.status, 409);
            let renewal = async || renews(&cluster, number, &token).await;
            cluster.until("keepalives", renewal).await;
        }
    }
    let locks = request(url, "GET", "/v1/ns/default/locks", "", "").await;
    assert_eq!(locks.expect("a response").body["items"], json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grpc_watch_survives_auth_toggle_but_not_token_revocation() {
    let cluster = Cluster::start(1, 0, &[QUICK_HASHES]).await;
    let url = &cluster.members[0].client_url;
    let as_root = |line: &str| quorate(format!("{line} --user root:first --endpoints {url}"));
    as_root("user add root:first").await;
    let [id, token] = create_token(url).await;
    let mut watch = open_watch(&cluster, 0, &token).await;
    assert!(next(&mut watch).await.expect("a response").created);
    for switch in ["auth enable", "auth disable"] {
        as_root(switch).await;
        as_root("put /pay/kv/a 1").await;
        let response = next(&mut watch).await.expect("a response");
        assert_eq!(response.events.len(), 1, "{switch}: {response:?}");
    }
    as_root(&format!("token revoke {id}")).await;
    next(&mut watch).await.expect_err("the end of the stream");
}
