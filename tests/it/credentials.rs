//! Tests how the CLI creates, reads, and protects access tokens and passwords.

use std::fs;
use std::os::unix::process::CommandExt;

use testkit_process::http::request;
use testkit_process::{Outcome, Server, fresh, quorate};

use crate::background::wait_until;

#[test]
fn credentials_go_to_bare_remote_endpoint_over_tls_except_from_etcdctl() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[]);
    // This address leads to the member, but it isn't written as a loopback address.
    let remote = server.url.replace("http://127.0.0.1", "0.0.0.0");
    let cli = |line: &str| quorate(dir.path(), &line.replace("REMOTE", &remote));
    cli("put a 1 --endpoints REMOTE").succeeds();
    cli("get a --user a:b --endpoints http://REMOTE").succeeds();
    let mut etcdctl = cli("get a --user a:b --endpoints REMOTE");
    etcdctl.arg0("etcdctl").succeeds();
    for line in [
        "get a --user a:b --endpoints REMOTE",
        "list --auth-jwt-token t --endpoints REMOTE",
        "make-mirror --dest-user a:b REMOTE --endpoints REMOTE",
    ] {
        // A slow machine can reach the timeout before the handshake.
        wait_until(line, || {
            let output = cli(line).env("ETCDCTL_COMMAND_TIMEOUT", "300ms").output();
            let output = output.expect("the program runs");
            assert!(!output.status.success(), "{line}");
            String::from_utf8_lossy(&output.stderr).contains("start the address with http://")
        });
    }
}

#[test]
fn credentials_allow_trailing_newline_and_never_appear_in_errors() {
    let (dir, data) = fresh();
    let password = dir.path().join("password");
    fs::write(&password, "hunter2 \n").expect("a file");
    let flag = format!("--initial-root-password-file={}", password.display());
    let server = Server::start(&data, &[&flag, "--bcrypt-cost=4"]);
    let cli = |line: &str, variables: &[(&str, &str)]| {
        let mut command = quorate(dir.path(), line);
        command
            .env("QUORATE", &server.url)
            .envs(variables.iter().copied());
        command
    };
    let root = [
        ("QUORATE_USER", "root"),
        ("QUORATE_PASSWORD", "hunter2 \r\n"),
    ];
    let printed = cli("token create web", &root).succeeds();
    let token = printed.strip_suffix('\n').expect("a line");
    let corrupt = format!("{token}\nmore");
    let url_with_password = server.url.replace("://", "://root:hunter2@");
    let mut mistakes = vec![
        cli(&format!("token revoke {token}"), &root),
        cli(&format!("lock --token-file {token} job true"), &[]),
    ];
    // One of these commands uses gRPC and the other uses REST.
    for line in ["put /default/kv/a 1", "session list"] {
        cli(line, &[("QUORATE_USER", "root:hunter2 \n")]).succeeds();
        cli(line, &[("QUORATE_TOKEN", &printed)]).succeeds();
        mistakes.push(cli(line, &[("QUORATE_TOKEN", &corrupt)]));
        mistakes.push(cli(line, &[("QUORATE_USER", "root:hunter2")]));
        mistakes.push(cli(line, &[("QUORATE", &url_with_password)]));
    }
    for mut command in mistakes {
        let output = command.output().expect("the CLI runs");
        assert!(!output.status.success(), "{command:?}");
        let text = format!("{output:?}{}", server.output());
        assert!(!text.contains(token) && !text.contains("hunter2"), "{text}");
    }
}

#[test]
fn key_scoped_token_does_not_inherit_operator_namespace() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let cli = |line: &str| {
        quorate(dir.path(), line)
            .env("QUORATE", &server.url)
            .env("QUORATE_NAMESPACE", "pay")
            .succeeds()
    };
    cli("token create billing --keys services/,/app/ --scope kv:read --expires never");
    let listed = cli("token list");
    let expected = "billing, no namespace, expires never, kv:read, keys services/ /app/\n";
    assert!(listed.ends_with(expected), "{listed}");
}

#[tokio::test]
async fn server_does_not_echo_misplaced_credentials() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &["--log-level=debug", "--audit-log=stderr"]);
    let token = quorate(dir.path(), "token create a --scope cluster:admin")
        .env("QUORATE", &server.url)
        .succeeds();
    let path = format!("/v1/tokens/{}", token.trim());
    let revoked = request(&server.url, "DELETE", &path, "", "").await;
    assert_eq!(revoked.expect("a response").status, 400);
    server.logged("revokeServiceToken").await;
    assert!(!server.output().contains("eyJ"), "{}", server.output());

    for (name, logged) in [
        (token.trim(), "[token]"),
        ("root:hunter2", "root:[password]"),
    ] {
        let body = format!(r#"{{"name": "{name}", "password": "x"}}"#);
        let login = request(&server.url, "POST", "/v3/auth/authenticate", "", &body).await;
        assert_ne!(login.expect("a response").status, 200);
        server.logged(&format!(r#"{{"user":"{logged}"}}"#)).await;
        assert!(!server.output().contains(name), "{}", server.output());
    }

    let body = r#"{"name": "root", "password": 271828}"#;
    let login = request(&server.url, "POST", "/v3/auth/authenticate", "", body).await;
    let error = login.expect("a response").body.to_string();
    assert!(
        error.contains("invalid") && !error.contains("271828"),
        "{error}"
    );
}
