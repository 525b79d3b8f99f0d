//! Tests that the CLI accepts the same endpoints as the SDKs, and copes with a newer member.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::symlink;
use std::process::Command;
use std::thread;

use serde_json::{Value, json};
use testkit_process::{Outcome, Server, fresh, quorate};

/// Passes each connection on a loopback port to `serve`, and returns the port's address.
pub(crate) fn listen(
    serve: impl Fn(TcpStream) -> io::Result<()> + Clone + Send + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let serve = serve.clone();
            thread::spawn(move || serve(client));
        }
    });
    address
}

/// Reads a request, and returns its head and body. The head is empty if the client is done.
fn read_request(client: &mut impl BufRead) -> io::Result<(String, Vec<u8>)> {
    let mut head = String::new();
    while client.read_line(&mut head)? > 2 {}
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    client.read_exact(&mut body)?;
    Ok((head, body))
}

/// Starts a proxy that only serves paths under `/quorate`, and returns its endpoint.
fn proxy_with_prefix(server: &Server) -> String {
    let target = server.url.trim_start_matches("http://").to_owned();
    let address = listen(move |client| {
        let mut member = TcpStream::connect(&target)?;
        let (mut from, mut to) = (member.try_clone()?, client.try_clone()?);
        thread::spawn(move || io::copy(&mut from, &mut to));
        let mut requests = BufReader::new(client);
        loop {
            let (head, body) = read_request(&mut requests)?;
            let Some((method, rest)) = head.split_once(" /quorate/") else {
                return member.shutdown(Shutdown::Both);
            };
            member.write_all(&[format!("{method} /{rest}").as_bytes(), &body].concat())?;
        }
    });
    format!("http://{address}/quorate")
}

/// Starts a member that gives the same response to every request, and returns its endpoint.
fn member_responding(status: u16, body: &Value) -> String {
    let kind = if status == 200 {
        "json"
    } else {
        "problem+json"
    };
    let body = body.to_string();
    let response = format!(
        "HTTP/1.1 {status} -\r\ncontent-type: application/{kind}\r\ncontent-length: {}\r\n\
         revision: 1\r\nconnection: close\r\n\r\n{body}",
        body.len()
    );
    listen(move |mut client| {
        read_request(&mut BufReader::new(&client))?;
        client.write_all(response.as_bytes())
    })
}

#[test]
fn rest_commands_work_behind_a_path_prefix() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &["--bcrypt-cost=4"]);
    let at = |endpoints: &str, line: &str| {
        let mut command = quorate(dir.path(), line);
        command.env("QUORATE", endpoints);
        command
    };
    let endpoints = format!("{}/, ", proxy_with_prefix(&server));
    let run = |line: &str| at(&endpoints, line);
    run("config set shop/prod v=42").succeeds();
    assert_eq!(run("config get shop/prod").succeeds(), "v=42\n");
    assert_eq!(run("lock job echo held").succeeds(), "held\n");
    assert!(run("quota set shop --streams 77").succeeds().contains("77"));
    run("get k").fails_with("has a path prefix, but this request uses the etcd API");

    at(&server.url, "user add root:secret").succeeds();
    at(&server.url, "auth enable --force").succeeds();
    assert!(
        run("status --user root:secret")
            .succeeds()
            .contains("leader")
    );
    run("list").fails_with("the request has no access token; pass --user NAME");
    run("list --auth-jwt-token=wrong").fails_with("Authorization: Bearer");
}

#[test]
fn etcdctl_rejects_a_path_prefix_and_a_bare_host() {
    let (dir, _data) = fresh();
    let etcdctl = dir.path().join("etcdctl");
    symlink(env!("CARGO_BIN_EXE_quorate"), &etcdctl).unwrap();
    for endpoint in ["127.0.0.1", "http://127.0.0.1:1/quorate"] {
        Command::new(&etcdctl)
            .args(["get", "k", "--endpoints", endpoint])
            .fails_with(&format!("invalid endpoint {endpoint:?}"));
    }
}

#[test]
fn endpoints_are_tried_in_order_when_the_variable_says_so() {
    let (dir, _data) = fresh();
    let member = |detail| member_responding(409, &json!({"code": "a", "detail": detail}));
    let endpoints = ["first", "second", "third"].map(member).join(",");
    let run = |value| {
        let mut command = quorate(dir.path(), &format!("list --endpoints={endpoints}"));
        command.env("QUORATE_ENDPOINTS_IN_ORDER", value);
        command
    };
    for _ in 0..8 {
        run("true").fails_with("first");
    }
    run("yes").fails_with("must be true or false");
}

#[test]
fn frozen_first_endpoint_fails_no_repeatable_command() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let frozen = listen(|mut client| client.read_to_end(&mut Vec::new()).map(drop));
    let run = |endpoints: &str, words: &str| {
        let mut command = quorate(dir.path(), &format!("--endpoints={endpoints} {words}"));
        command.env("QUORATE_ENDPOINTS_IN_ORDER", "true").succeeds();
    };
    run(&server.url, "schedule set s @daily");
    let both = format!("{frozen},{}", server.url);
    thread::scope(|scope| {
        for words in [
            "queue send q x",
            "schedule pause s",
            "session end 1f",
            "lock a --wait 0s -- true",
        ] {
            let (run, both) = (&run, &both);
            scope.spawn(move || run(both, words));
        }
    });
}

#[test]
fn longest_keepalive_durations_work() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let flags = "--keepalive-time=2562047788015215h --keepalive-timeout=2562047788015215h";
    quorate(
        dir.path(),
        &format!("get k {flags} --endpoints={}", server.url),
    )
    .succeeds();
}

#[test]
fn empty_list_of_endpoints_is_an_error() {
    let (dir, _data) = fresh();
    quorate(dir.path(), "endpoint health --endpoints=,").fails_with("no endpoints specified");
}

#[test]
fn dial_timeout_applies_to_rest_commands() {
    let (dir, _data) = fresh();
    let silent = listen(|mut client| client.read_to_end(&mut Vec::new()).map(drop));
    let flags = "--insecure-skip-tls-verify --dial-timeout=20ms --command-timeout=2s";
    quorate(
        dir.path(),
        &format!("list {flags} --endpoints=https://{silent}"),
    )
    .fails_with("connection timed out after 20ms");
}

#[test]
fn unknown_fields_values_and_codes_are_passed_on() {
    let (dir, _data) = fresh();
    let run =
        |endpoint: &str, line: &str| quorate(dir.path(), &format!("{line} --endpoints={endpoint}"));
    let client = json!({"name": "web", "resource": "/v1/x", "session": "1f", "version": 2,
        "status": "draining", "mod_revision": 1, "added_later": u64::MAX});
    let member = member_responding(200, &json!({"items": [client], "revision": 1}));
    assert_eq!(
        run(&member, "config clients shop/prod").succeeds(),
        "web, release 2 draining\n"
    );
    assert_eq!(
        run(&member, "config clients shop/prod -w json").succeeds(),
        format!("[{client}]\n")
    );
    run(&member, "queue list").fails_with("unexpected response from the member: missing field");

    let problem = json!({"code": "added-later", "status": 409, "detail": "try tomorrow"});
    let output = run(&member_responding(409, &problem), "list")
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(8));
    assert_eq!(output.stderr, b"Error: try tomorrow\n");
}
