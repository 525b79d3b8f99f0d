//! Tests when the next holder starts after a wrapper is killed.
//!
//! The sessions outlast the tests, so if a lock changes hands, someone must have deleted one.

use std::fs;

use rustix::process::{Pid, Signal, geteuid, kill_process};
use testkit::{Ca, Poller};
use testkit_process::http::{exchange, request};
use testkit_process::{Outcome, Server, fresh};

use super::{Place, Shell, assert_next_holder_is_alone, is_running, quorate};
use crate::background::wait_until;
use crate::endpoints::listen;

const LOCK: &str = "lock --ttl 10m job";
const JOB: &str = "echo ready $PPID $$; exec sleep 60";

fn kill(process: Pid) {
    kill_process(process, Signal::KILL).expect("a signal");
}

fn assert_stays_held(server: &Server) {
    quorate(server, "lock --wait 500ms job true").fails_with("held by client");
}

#[test]
fn next_holder_starts_once_the_job_has_stopped() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let sockets = dir.path().join("sockets");
    for (place, command, resource) in [
        (Place::Service, "lock job", "lock job"),
        (Place::Terminal, "lock job --ns pay", "lock job --ns pay"),
        (Place::Service, "elect db me", "election db"),
    ] {
        let line = format!(
            r#"QUORATE_SESSION_DIR={} exec "$Q" {command} --ttl 10m -- sh -c "$JOB""#,
            sockets.display()
        );
        let mut shell = Shell::start(&server, place, &line, JOB);
        let (_, program) = shell.ready();
        assert!(!sockets.exists());
        shell.signal(Signal::KILL);
        assert_next_holder_is_alone(&server, command, program);
        let history = quorate(&server, &format!("history {resource}")).succeeds();
        assert!(history.contains("cause abandoned"), "{history}");
    }
}

#[test]
fn lock_stays_held_while_any_process_survives() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    for job in [
        "trap '' TERM; echo ready $PPID $$; exec sleep 60",
        r#"(setsid sh -c "trap '' TERM; echo ready $PPID \$\$; exec sleep 60" &); exec sleep 60"#,
    ] {
        let mut shell = Shell::wrap(&server, Place::Service, LOCK, job);
        let (_, survivor) = shell.ready();
        shell.signal(Signal::KILL);
        assert_stays_held(&server);
        kill(survivor);
        assert_next_holder_is_alone(&server, "lock job", survivor);
    }
}

#[test]
fn lock_stays_held_while_another_users_process_survives() {
    if !geteuid().is_root() {
        return eprintln!("SKIPPED: only root can start a process as another user");
    }
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    // Without CAP_KILL, even root can only signal its own processes.
    let line = format!(r#"exec setpriv --bounding-set -kill "$Q" {LOCK} -- sh -c "$JOB""#);
    let job = r#"setpriv --reuid 65534 sh -c "echo ready $PPID \$\$; exec sleep 60" & wait"#;
    let mut shell = Shell::start(&server, Place::Service, &line, job);
    let (_, survivor) = shell.ready();
    shell.signal(Signal::KILL);
    assert_stays_held(&server);
    kill(survivor);
    assert_next_holder_is_alone(&server, "lock job", survivor);
}

#[test]
fn frozen_wrapper_keeps_its_lock_until_it_is_killed() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let mut shell = Shell::wrap(&server, Place::Service, LOCK, JOB);
    let (_, program) = shell.ready();
    shell.signal(Signal::STOP);
    kill(program);
    assert_stays_held(&server);
    shell.signal(Signal::KILL);
    assert_next_holder_is_alone(&server, "lock job", program);
}

#[test]
fn lock_stays_held_when_the_watchdog_is_killed_too() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let mut shell = Shell::wrap(&server, Place::Service, LOCK, JOB);
    let (watchdog, program) = shell.ready();
    shell.signal(Signal::STOP);
    kill(watchdog);
    shell.signal(Signal::KILL);
    assert_stays_held(&server);
    kill(program);
}

#[test]
fn raw_lock_stays_held() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let mut shell = Shell::wrap(&server, Place::Service, &format!("{LOCK} --raw"), JOB);
    let (watchdog, _) = shell.ready();
    shell.signal(Signal::KILL);
    wait_until("the watchdog's exit", || !is_running(watchdog));
    quorate(&server, "lock --raw --wait 0s job true").fails_with("held by another client");
}

/// The work happens in some other process, which we know nothing about.
#[test]
fn lock_without_a_command_stays_held() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let mut shell = Shell::start(&server, Place::Service, &format!(r#"exec "$Q" {LOCK}"#), "");
    shell.read_until("/locks/job/");
    shell.signal(Signal::KILL);
    assert_stays_held(&server);
}

#[tokio::test]
async fn killed_waiter_leaves_the_queue() {
    for (command, kind, claims) in [
        (LOCK, "locks", "claims"),
        ("elect --ttl 10m job me", "elections", "candidates"),
    ] {
        let (_dir, data) = fresh();
        let server = Server::start(&data, &[]);
        let path = format!("/v1/{kind}/job/{claims}");
        let held = request(&server.url, "POST", &path, "", r#"{"ttl": "10m"}"#).await;
        assert_eq!(held.expect("a response").status, 201);
        let waiter = Shell::wrap(&server, Place::Service, command, JOB);
        let poller = Poller::start();
        while !has_one_stream(&server).await {
            poller.wait("the waiter shall open its stream").await;
        }
        let list = || quorate(&server, &format!("list {kind} job")).succeeds();
        assert!(list().contains("waiting 1"));
        waiter.signal(Signal::KILL);
        wait_until("an empty queue", || list().contains("waiting 0"));
    }
}

async fn has_one_stream(server: &Server) -> bool {
    let metrics = exchange(&server.url, "GET", "/metrics", "", "").await;
    let is_open = |line: &str| line.starts_with("quorate_rest_streams{") && line.ends_with(" 1");
    metrics.expect("a response").lines().any(is_open)
}

#[test]
fn watchdog_connects_with_the_wrappers_settings() {
    let (dir, data) = fresh();
    let ca = Ca::generate();
    ca.sign_for_host("member", "127.0.0.1");
    let (password, token_file) = (dir.path().join("password"), dir.path().join("token"));
    fs::write(&password, "hunter2").expect("a file");
    let flags = [
        &format!("--initial-root-password-file={}", password.display()),
        "--bcrypt-cost=4",
        "--listen-client-urls=https://127.0.0.1:0",
        &format!("--cert-file={}", ca.path("member.pem").display()),
        &format!("--key-file={}", ca.path("member.key").display()),
    ];
    let server = Server::start(&data, &flags);
    let tls = format!("--cacert {}", ca.path("ca.pem").display());
    let root = format!("{tls} --user root:hunter2");
    let create = format!("token create web --ns pay {root}");
    let token = quorate(&server, &create).succeeds();
    let dead = listen(|_| Ok(()));
    for credentials in [
        "--user root:hunter2 --ns pay".to_owned(),
        format!("--auth-jwt-token {}", token.trim()),
        format!("--token-file {}", token_file.display()),
    ] {
        fs::write(&token_file, &token).expect("a file");
        let line = format!(
            r#"QUORATE_ENDPOINTS_IN_ORDER=true exec "$Q" {LOCK} {tls} {credentials} \
                --endpoints https://{dead},{} -- sh -c "$JOB""#,
            server.url
        );
        let mut shell = Shell::start(&server, Place::Service, &line, JOB);
        let (watchdog, program) = shell.ready();
        let arguments = fs::read_to_string(format!("/proc/{watchdog}/cmdline"));
        assert_eq!(
            arguments.expect("a process"),
            "quorate\0--internal-watchdog\0"
        );
        shell.signal(Signal::KILL);
        assert_next_holder_is_alone(&server, &format!("lock job --ns pay {root}"), program);
    }
}
