//! Tests the CLI against a running member. This covers environment variables, the hints it gives
//! after a mistake, and how it prints text supplied by other clients.

use std::io::{BufRead, BufReader, Seek, Write};
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use etcd_client::request::put;
use futures::future::try_join_all;
use serde_json::{Value, json};
use testkit_process::http::{claim_id, request};
use testkit_process::{Outcome, Server, command, fresh, quorate};

/// Runs the binary with the given environment variables instead of ours, and returns its stderr
/// followed by its stdout.
fn output(arguments: &[&str], variables: &[(&str, &str)]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(arguments)
        .env_clear()
        .env("QUORATE_DIAL_TIMEOUT", "60s")
        .env("QUORATE_COMMAND_TIMEOUT", "60s")
        .envs(variables.iter().copied())
        .output()
        .expect("the binary runs");
    String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned()
}

#[tokio::test]
async fn environment_variables_are_read_and_misspellings_reported() {
    let (_dir, data) = fresh();
    let misspelt = ("QUORATE_DATADIR", "elsewhere");
    let warning = "QUORATE_DATADIR has no effect: did you mean QUORATE_DATA_DIR?";
    let mut member = command(&data, &[]);
    member.envs([("QUORATE_NAME", "from-variable"), misspelt]);
    let server = Server::start_by(member, &data);
    server.logged(warning).await;
    let url = server.url.as_str();
    for [one, other] in [
        [("QUORATE", url), ("ETCDCTL_ENDPOINTS", "127.0.0.1:1")],
        [("QUORATE", ""), ("ETCDCTL_ENDPOINTS", url)],
        [("QUORATE_ENDPOINTS", url), ("QUORATE_WRITE_OUT", "")],
    ] {
        let members = output(&["member", "list"], &[one, other, misspelt]);
        assert!(
            members.contains("from-variable") && members.contains(warning),
            "{members}"
        );
    }
}

#[test]
fn help_does_not_reveal_password() {
    let help = output(&["get", "--help"], &[("QUORATE_USER", "root:swordfish")]);
    assert!(
        help.contains("QUORATE_USER") && !help.contains("swordfish"),
        "{help}"
    );
}

#[test]
fn client_error_explains_wrong_tls_settings() {
    let (_dir, data) = fresh();
    let server = Server::start(
        &data,
        &["--listen-client-urls=https://127.0.0.1:0", "--auto-tls"],
    );
    let plain = server.url.replace("https://", "");
    let other_ca = data.with_extension("pem");
    std::fs::write(&other_ca, testkit::self_signed("other").0).expect("written");
    let other_ca = format!("--cacert={}", other_ca.display());
    for (arguments, advice) in [
        (&["put", "k", "v"][..], "requires TLS"),
        (&["status", "--user=a:b"], "requires TLS"),
        (&["endpoint", "health"], "requires TLS"),
        (
            &["status", "--user=a:b", &other_ca],
            "failed the TLS handshake",
        ),
    ] {
        let variables = [("QUORATE", &*plain), ("QUORATE_COMMAND_TIMEOUT", "200ms")];
        let error = output(arguments, &variables);
        assert!(error.contains(advice), "{arguments:?}: {error}");
    }
}

/// In a terminal, this text erases the current line and starts a new one.
const HOSTILE: &str = "x\x1b[2K\u{9b}2K\r\nforged";

const REVERSE: char = '\u{202e}';

async fn send(server: &Server, method: &str, path: &str, document: Value) -> Value {
    let (path, body) = (format!("/v1/{path}"), document.to_string());
    let reply = request(&server.url, method, &path, "", &body).await;
    let reply = reply.expect("a response");
    assert!(reply.status < 400, "{path}: {reply:?}");
    reply.body
}

#[tokio::test]
async fn output_escapes_untrusted_text_but_keeps_captured_values_exact() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let run = |line: &str, last: &[&str]| {
        quorate(dir.path(), line)
            .args(last)
            .env("ETCDCTL_ENDPOINTS", &server.url)
            .succeeds()
    };
    // The member rejects control characters in names, but it allows the right-to-left override.
    let session = json!({"ttl": "10m", "name": format!("{REVERSE}forged")});
    let session = send(&server, "POST", "sessions", session).await["id"].take();
    let claim = format!(
        "locks/job/claims/{}.0123456789abcdef",
        session.as_str().expect("an id")
    );
    send(&server, "PUT", &claim, json!({"meta": {HOSTILE: HOSTILE}})).await;
    let release = json!({"changes": {"motd": HOSTILE}, "message": HOSTILE});
    send(&server, "POST", "configs/shop/prod/releases", release).await;
    let report = json!({"session": session, "version": 1, "status": "failed", "error": HOSTILE});
    send(&server, "PUT", "configs/shop/prod/clients/web", report).await;

    let assert_escaped = |line: &str| {
        let text = run(line, &[]);
        let is_control = |found: char| found == REVERSE || found.is_control() && found != '\n';
        assert!(
            text.contains("forged") && !text.contains("\nforged") && !text.contains(is_control),
            "{line}: {text:?}"
        );
    };
    for line in [
        "config clients shop/prod",
        "config releases shop/prod",
        "config get shop/prod",
        "session list",
        "list locks",
        "list locks job",
        "history lock job",
    ] {
        for format in ["simple", "table", "json"] {
            assert_escaped(&format!("{line} -w {format}"));
        }
    }
    run("unlock job --reason", &[HOSTILE]);
    assert_escaped("history lock job");
    assert_escaped("config set shop/prod motd=hello --dry-run");

    run("put motd", &[HOSTILE]);
    run("queue send jobs", &[HOSTILE]);
    for line in ["get motd", "config get shop/prod motd", "queue take jobs"] {
        let text = run(line, &[]);
        assert!(text.ends_with(&format!("{HOSTILE}\n")), "{line}: {text:?}");
    }
}

#[test]
#[ignore = "needs `script` from util-linux"]
fn values_are_escaped_on_terminal() {
    if !crate::prerequisites::is_available(
        &["script", "-qec", "true", "/dev/null"],
        "install util-linux",
    ) {
        return;
    }
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let commands = r#""$PROGRAM" put motd "$VALUE" && "$PROGRAM" get motd"#;
    let output = Command::new("script")
        .args(["-qc", commands, "/dev/null"])
        .env("PROGRAM", env!("CARGO_BIN_EXE_quorate"))
        .env("VALUE", "\x1b[2Jforged")
        .env("ETCDCTL_ENDPOINTS", &server.url)
        .output()
        .expect("script runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains(r"\u001b[2Jforged"), "{text:?}");
}

/// Builds a client command that reads `input` from stdin. Two spaces in `line` make an empty word.
fn client(url: &str, line: &str, input: &str) -> Command {
    let mut file = tempfile::tempfile().expect("a file");
    file.write_all(input.as_bytes()).expect("input");
    file.rewind().expect("a file");
    let mut command = quorate(Path::new("/"), line);
    command.env("ETCDCTL_ENDPOINTS", url).stdin(file);
    command
}

#[test]
fn wide_deletions_need_an_explicit_flag() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let run = |line: &str, input: &str| client(&server.url, line, input);
    run("txn", "\nput a 1\nput b 1\nput c 1\nput d 1\nput e 1\n\n\n").succeeds();
    for (line, input, advice) in [
        ("del a c", "", "add --range"),
        ("del a c --in-parts", "", "add --range"),
        ("del a --range", "", "RANGE_END"),
        ("del a  --range", "", "RANGE_END"),
        ("del  --prefix", "", "del --all"),
        ("del  --from-key --in-parts", "", "del --all"),
        ("del a --all", "", "cannot be used with"),
        ("txn", "\ndel a c\n\n\n", "add --range"),
        (
            "txn",
            "\ndel \"\\x00\" \"\\x00\" --range\n\n\n",
            "del --all",
        ),
    ] {
        run(line, input).fails_with(advice);
    }
    assert_eq!(run("del a c --range", "").succeeds(), "2\n");
    assert_eq!(run("del c d", "").arg0("etcdctl").succeeds(), "1\n");
    assert_eq!(run("del --all", "").succeeds(), "2\n");
    run("del  --prefix", "").arg0("etcdctl").succeeds();
}

#[test]
fn input_that_etcdctl_drops_is_rejected() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let run = |line: &str, input: &str| client(&server.url, line, input);
    run("elect -l db me", "").fails_with("--listen");
    run("elect -l db --wait 1s", "").fails_with("--listen");
    run("watch -i key", "").fails_with("--interactive");
    let two_conditions = "mod(\"a\") = \"0\" && mod(\"b\") = \"9\"\n\nput c 1\n\n\n";
    let dropped = [
        ("put greeting hello world", "", "put quotes"),
        ("txn", "\nput greeting hello world\n\n\n", "put quotes"),
        ("txn", two_conditions, "own line"),
        (
            "txn",
            "\n\n\nput greeting hello\n\n",
            "after the failure requests",
        ),
        ("user add a --interactive=false", "two words\n", "spaces"),
        (
            "user add b --no-password --new-user-password x",
            "",
            "together",
        ),
    ];
    for (line, input, advice) in dropped {
        run(line, input).fails_with(advice);
    }
    assert_eq!(run("get  --prefix", "").succeeds(), "");
    for (line, input, _) in dropped {
        run(line, input).arg0("etcdctl").succeeds();
    }
    assert_eq!(run("get greeting", "").succeeds(), "greeting\nhello\n");
}

#[test]
fn lock_with_deeply_nested_meta_can_be_listed_and_broken() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let run = |line: &str, input: &str| client(&server.url, line, input);
    let granted = run("lease grant 600", "").succeeds();
    let lease = granted.split(' ').nth(1).expect("a lease ID");
    let id = lease.trim_start_matches('0');
    let nested = "[".repeat(125) + &"]".repeat(125);
    let record = format!(r#"{{"held_at":1,"meta":{{"a":{nested}}}}}"#);
    let put = format!("put /default/locks/job/{id} --lease {lease}");
    run(&put, &record).succeeds();
    assert!(run("list locks", "").succeeds().contains(id));
    run("unlock job", "").succeeds();
    run("unlock job", "").fails_with("not held");
}

#[tokio::test]
async fn list_shows_the_holders_and_queue_of_every_kind_of_lock() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let run = |line: &str| client(&server.url, line, "").succeeds();
    assert_eq!(run("list locks a/b"), "locks, a/b, waiting 0\n");
    send(&server, "PUT", "semaphores/a%2Fb", json!({"limit": 1})).await;
    for (kind, claims, mut body, detail) in [
        (
            "locks",
            "claims",
            json!({"meta": {"pod": 7}}),
            "meta (pod 7)",
        ),
        (
            "rw-locks",
            "claims",
            json!({"mode": "exclusive"}),
            "mode exclusive",
        ),
        ("semaphores", "claims", json!({}), "permits 1"),
        (
            "elections",
            "candidates",
            json!({"value": "n1"}),
            "value n1",
        ),
    ] {
        body["keep_position"] = true.into();
        let mut tokens = Vec::new();
        for name in ["first", "second"] {
            let session = json!({"ttl": "10m", "name": name});
            let session = send(&server, "POST", "sessions", session).await;
            let id = claim_id(session["id"].as_str().expect("an id"));
            let path = format!("{kind}/a%2Fb/{claims}/{id}");
            tokens.push(send(&server, "PUT", &path, body.clone()).await["token"].take());
        }
        let text = run(&format!("list {kind} a/b"));
        let [totals, holder, waiter] = text.lines().collect::<Vec<_>>()[..] else {
            panic!("{text}");
        };
        assert!(totals.ends_with("waiting 1"), "{text}");
        for part in [
            "name first",
            &format!("token {}, since 20", tokens[0]),
            detail,
        ] {
            assert!(holder.contains(part), "{part}: {text}");
        }
        assert!(waiter.starts_with("position 1, name second"), "{text}");
        assert!(waiter.contains(detail), "{text}");
        assert!(run(&format!("list {kind}/a/b -w table")).contains("| position 1 | second |"));
    }
}

#[tokio::test]
async fn list_shows_a_queue_that_is_longer_than_a_page() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let etcd = testkit_process::client(&server.url);
    let claim = |number| etcd.put(put(format!("/default/locks/a/{number}"), ""));
    for batch in 0..17 {
        let claims = (0..59).map(|number| claim(batch * 59 + number));
        try_join_all(claims).await.expect("the writes succeed");
    }
    let text = client(&server.url, "list locks a -w json", "").succeeds();
    let lock: Value = serde_json::from_str(&text).expect("JSON");
    assert_eq!(lock["waiting"], 1002);
    assert_eq!(lock["queue"].as_array().map(Vec::len), Some(1002));
    assert_eq!(lock.get("next_page_token"), None);
}

#[test]
fn unparsable_response_is_reported() {
    let deep = "[".repeat(200) + &"]".repeat(200);
    for (kind, body) in [("application/json", &*deep), ("text/html", "<p>Log in")] {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let response =
            format!("HTTP/1.0 200 OK\r\nrevision: 1\r\ncontent-type: {kind}\r\n\r\n{body}");
        let server = std::thread::spawn(move || {
            let (mut connection, _) = listener.accept().expect("a connection");
            let mut lines = BufReader::new(&connection).lines();
            lines.find(|line| line.as_ref().is_ok_and(String::is_empty));
            connection.write_all(response.as_bytes()).expect("a write");
        });
        client(&address, "unlock job", "").fails_with("failed to parse the response");
        server.join().expect("the response was sent");
    }
}
