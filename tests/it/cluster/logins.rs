//! Tests password logins while members are down, while there's no quorum, and while a watch is
//! open.

use std::path::Path;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use testkit_process::http::{exchange, request};
use testkit_process::{Cluster, Condition, Outcome, Server, fresh, quorate};

use crate::background::{Background, wait_until};

const QUICK_HASHES: &str = "--bcrypt-cost=4";
const LOGIN: &str = "/v3/auth/authenticate";
const ROOT: &str = r#"{"name": "root", "password": "first"}"#;

/// Returns a flag that sets the root password to `first`.
fn password_flag(dir: &Path) -> String {
    let file = dir.join("password");
    std::fs::write(&file, "first").expect("a file");
    format!("--initial-root-password-file={}", file.display())
}

/// Performs a local login as root and returns the access token.
async fn local_token(url: &str) -> String {
    let header = "Grpc-Metadata-Quorate-Local-Login: true\r\n";
    let reply = request(url, "POST", LOGIN, header, ROOT).await;
    let body = reply.expect("a response").body;
    body["token"].as_str().expect("a token").to_owned()
}

async fn status(url: &str, token: &str, method: &str, path: &str, body: &str) -> u16 {
    let header = format!("Authorization: Bearer {token}\r\n");
    let reply = request(url, method, path, &header, body).await;
    reply.expect("a response").status
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_prefer_a_member_that_has_a_leader_but_can_read_if_none_does() {
    let (dir, _) = fresh();
    let flags = [&password_flag(dir.path()), QUICK_HASHES];
    let mut cluster = Cluster::prepare(3, 0, &flags).await;
    (0..3).for_each(|number| cluster.start_member(number));
    let urls = cluster.client_urls();
    let run = |members: &[usize], line: &str| {
        let endpoints: Vec<_> = members.iter().map(|number| &*urls[*number]).collect();
        let mut command = quorate(dir.path(), line);
        command.env("QUORATE", endpoints.join(","));
        command.env("QUORATE_USER", "root:first");
        command
    };
    let prints = async |members: &[usize], line: &str, text: &str| {
        let attempt = async || {
            let output = run(members, line).output().expect("it runs").stdout;
            let output = String::from_utf8_lossy(&output);
            output.contains(text).then_some(())
        };
        cluster.until(line, attempt).await;
    };
    prints(&[0], "put k old", "OK").await;

    cluster.network.around(0, Condition::Cut);
    prints(&[0], "endpoint status", "no leader").await;
    // A member without a leader would block a normal login for longer than this timeout.
    prints(&[0, 1, 2], "put k new --command-timeout=5s", "OK").await;
    prints(&[0, 1, 2], "get k --consistency=s", "new").await;

    // These members will accept connections but never respond.
    cluster.members[1].freeze();
    cluster.members[2].freeze();
    prints(&[1, 2, 0], "status --command-timeout=5s", "No quorum").await;
    assert_eq!(run(&[0], "get k --consistency=s").succeeds(), "k\nold\n");
    run(&[0], "member list --consistency=s").succeeds();
    run(&[0], "snapshot save --consistency=s old").succeeds();
    run(&[0], "status --user root:wrong").fails_with("authentication failed");

    // The normal logins wait for a leader, holding all 16 permits for this address.
    let ordinary: FuturesUnordered<_> = (0..64)
        .map(|_| request(&urls[0], "POST", LOGIN, "", ROOT))
        .collect();
    let token = tokio::select! {
        biased;
        _ = ordinary.take(17).count() => panic!("the local login waits behind the others"),
        token = local_token(&urls[0]) => token,
    };
    assert_eq!(status(&urls[0], &token, "PUT", "/v1/kv/k", "1").await, 503);
}

#[tokio::test]
async fn local_login_is_read_only_and_revoked_by_password_change() {
    let (dir, _) = fresh();
    let key = dir.path().join("key");
    std::fs::write(&key, "k".repeat(32)).expect("a file");
    let jwt = format!("jwt,sign-method=HS256,priv-key={}", key.display());
    let password = password_flag(dir.path());
    for (name, tokens) in [("simple", "simple"), ("jwt", &jwt)] {
        let flags = [&password, QUICK_HASHES, "--auth-token", tokens];
        let server = Server::start(&dir.path().join(name), &flags);
        let url = &server.url;
        let run = |line: &str| {
            quorate(
                dir.path(),
                &format!("{line} --user root:first --endpoints {url}"),
            )
        };
        let granted = run("lease grant 600").succeeds();
        let lease = granted.split(' ').nth(1).expect("an id");
        let token = local_token(url).await;
        // Writing the token's index in a different form must not grant any extra permissions.
        for token in [&token, &format!("{token}0")] {
            assert_eq!(status(url, token, "GET", "/v1/locks", "").await, 200);
            for (path, body) in [
                ("/v3/kv/put", r#"{"key": "aw=="}"#),
                ("/v3/auth/disable", "{}"),
                ("/v3/cluster/member/remove", r#"{"ID": 1}"#),
                ("/v3/maintenance/defragment", "{}"),
                ("/v1/sessions", "{}"),
            ] {
                assert_eq!(status(url, token, "POST", path, body).await, 401, "{path}");
            }
        }
        let lease = i64::from_str_radix(lease, 16).expect("a number");
        let body = format!(r#"{{"ID": "{lease}"}}"#);
        let header = format!("Authorization: {token}\r\n");
        let renewal = exchange(url, "POST", "/v3/lease/keepalive", &header, &body).await;
        assert!(renewal.expect("a response").contains("invalid auth token"));

        run("user passwd root --interactive=false")
            .stdin(std::fs::File::open(&key).expect("a file"))
            .succeeds();
        assert_eq!(status(url, &token, "GET", "/v1/locks", "").await, 401);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logout_revokes_single_token_on_all_members() {
    let (dir, _) = fresh();
    let flags = [&password_flag(dir.path()), QUICK_HASHES];
    let mut cluster = Cluster::prepare(3, 0, &flags).await;
    (0..3).for_each(|number| cluster.start_member(number));
    let urls = cluster.client_urls();
    let log_in = async |url: &str| {
        let attempt = async || {
            let reply = request(url, "POST", LOGIN, "", ROOT).await.ok()?;
            reply.body["token"].as_str().map(str::to_owned)
        };
        cluster.until("a login", attempt).await
    };
    let all_respond = async |token: &str, expected: u16| {
        for url in &urls {
            let attempt =
                async || (status(url, token, "GET", "/v1/me", "").await == expected).then_some(());
            cluster.until("the expected status", attempt).await;
        }
    };
    // A member can't tell the age of a login from before it started serving, so it ignores those.
    for number in 0..3 {
        cluster.wait_for_log(number, "ready to serve").await;
    }
    let mut tokens = Vec::new();
    for url in &urls {
        tokens.push(log_in(url).await);
    }
    for (url, token) in urls.iter().zip(&tokens) {
        all_respond(token, 200).await;
        assert_eq!(status(url, token, "DELETE", "/v1/login", "").await, 200);
        all_respond(token, 401).await;
    }
    let local = local_token(&urls[0]).await;
    assert_eq!(
        status(&urls[0], &local, "DELETE", "/v1/login", "").await,
        200
    );
    all_respond(&local, 401).await;
}

#[test]
fn watch_command_reauthenticates_without_missing_events() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[QUICK_HASHES]);
    let run = |line: &str| {
        let mut command = quorate(dir.path(), line);
        command.env("QUORATE", &server.url);
        command.env("QUORATE_USER", "root:first");
        command
    };
    let path = dir.path().join("events");
    let file = std::fs::File::create(&path).expect("a file");
    let _watch = Background::start(run("watch --rev 1 key").stdout(file));
    let mut expected = String::new();
    for change in [
        "user add root:first",
        "user grant-role root root",
        "auth enable",
        "auth disable",
        "auth enable",
    ] {
        run(change).succeeds();
        run("put key value").succeeds();
        expected += "PUT\nkey\nvalue\n";
        wait_until(&format!("the event after {change}"), || {
            std::fs::read_to_string(&path).expect("text") == expected
        });
    }
}
