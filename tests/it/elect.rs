//! `elect` with a command or a probe, the watchdog of `lock` and `elect`, and `history`.

use std::process::{Output, Stdio};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use testkit::{Poller, TIMEOUT};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::TcpStream;
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

use crate::server::{Server, fresh};

/// Reports SIGTERM, and has a child process that ignores it.
const STUBBORN: &str =
    "trap 'echo TERM' TERM; (trap '' TERM; echo started; sleep 25; echo survived) & wait";

/// A running `lock` or `elect`.
struct Wrapper {
    process: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Wrapper {
    fn start(command: &mut Command) -> Self {
        let mut process = command.spawn().expect("the binary starts");
        let lines = BufReader::new(process.stdout.take().expect("stdout is piped")).lines();
        Self { process, lines }
    }

    /// `None`: the wrapper and all its descendants have ended.
    async fn line(&mut self) -> Option<String> {
        let line = timeout(TIMEOUT, self.lines.next_line()).await;
        line.expect("a line or the end").expect("text")
    }

    async fn probe_address(&mut self) -> String {
        let mut lines = BufReader::new(self.process.stderr.as_mut().expect("a pipe")).lines();
        let line = lines.next_line().await.expect("text").expect("a line");
        line.split('/').nth(2).expect("a URL").to_owned()
    }

    fn pid(&self) -> Pid {
        Pid::from_raw(self.process.id().expect("it runs").cast_signed()).expect("a process id")
    }
}

fn quorate(server: &Server, words: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command
        .args(words.split(' '))
        .env("ETCDCTL_ENDPOINTS", &server.url)
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    command
}

async fn run(server: &Server, words: &str) -> Output {
    quorate(server, words).output().await.expect("an end")
}

async fn history(server: &Server, resource: &str) -> String {
    let output = run(server, &format!("history {resource}")).await;
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// Returns the token if the probe responds with 200, and `None` for 503.
async fn probe(address: &str) -> Option<String> {
    let mut connection = TcpStream::connect(address)
        .await
        .expect("the probe listens");
    connection
        .write_all(b"GET /leader HTTP/1.0\r\n\r\n")
        .await
        .expect("a request");
    let mut response = String::new();
    connection
        .read_to_string(&mut response)
        .await
        .expect("a response");
    match response.split(' ').nth(1) {
        Some("200") => response.lines().last().map(str::to_owned),
        Some("503") => None,
        _ => panic!("{response}"),
    }
}

#[tokio::test]
async fn a_command_runs_for_one_term_and_its_probe_fails_before_it_resigns() {
    let (_folder, data) = fresh();
    let server = Server::start(&data, &[]);
    let candidate = || {
        let mut command = quorate(&server, "elect db me --ttl 60 --probe 127.0.0.1:0 -- sh -c");
        command.arg("trap '' TERM; echo $LOCK_TOKEN; read line; exit 7");
        Wrapper::start(command.stdin(Stdio::piped()))
    };
    let mut first = candidate();
    let first_address = first.probe_address().await;
    let token = first.line().await.expect("a token");
    assert_eq!(probe(&first_address).await, Some(token));
    let mut second = candidate();
    let second_address = second.probe_address().await;

    kill_process(first.pid(), Signal::TERM).expect("a signal");
    let poller = Poller::start();
    while probe(&first_address).await.is_some() {
        poller.wait("the probe shall fail").await;
    }
    assert_eq!(probe(&second_address).await, None);

    drop(first.process.stdin.take());
    assert_eq!(first.process.wait().await.expect("an end").code(), Some(7));
    let token = second.line().await.expect("a token");
    assert_eq!(probe(&second_address).await, Some(token));
    assert!(
        history(&server, "election db")
            .await
            .contains("cause released")
    );
}

#[tokio::test]
async fn a_probe_without_a_command_campaigns_again() {
    let (_folder, data) = fresh();
    let server = Server::start(&data, &[]);
    let mut candidate = Wrapper::start(&mut quorate(&server, "elect db me --probe 127.0.0.1:0"));
    let address = candidate.probe_address().await;
    let key = candidate.line().await.expect("its key");
    let first = probe(&address).await.expect("it leads");

    let session = key.rsplit('/').next().expect("a session");
    assert!(
        run(&server, &format!("lease revoke {session}"))
            .await
            .status
            .success()
    );
    let poller = Poller::start();
    while probe(&address).await.is_none_or(|token| token == first) {
        poller.wait("it shall lead again").await;
    }
}

#[tokio::test]
async fn elect_refuses_arguments_that_would_have_no_effect() {
    let (_folder, data) = fresh();
    let server = Server::start(&data, &[]);
    for words in [
        "elect db me true",
        "elect db me --raw -- true",
        "elect db me --raw --ttl 5",
        "elect db --listen --probe 127.0.0.1:0",
    ] {
        assert_eq!(
            run(&server, words).await.status.code(),
            Some(128),
            "{words}"
        );
    }
}

#[tokio::test]
async fn the_program_of_a_killed_wrapper_ends_before_its_session() {
    let (_folder, data) = fresh();
    let server = Server::start(&data, &[]);
    // Only Linux lists the descendants of a command in a terminal.
    let terminal = if cfg!(target_os = "linux") {
        "/dev/ptmx"
    } else {
        "/dev/null"
    };
    tokio::join!(
        check_kill(&server, "lock job", "lock job", None),
        check_kill(&server, "elect db me --", "election db", None),
        check_kill(&server, "lock typed", "lock typed", Some(terminal)),
    );
    server.logged("a claim ended abnormally").await;
}

async fn check_kill(server: &Server, words: &str, resource: &str, terminal: Option<&str>) {
    let mut command = quorate(server, &format!("--ttl 15 {words} sh -c"));
    if let Some(path) = terminal {
        command.stdin(std::fs::File::open(path).expect("a terminal"));
    }
    let mut wrapper = Wrapper::start(command.arg(STUBBORN));
    assert_eq!(wrapper.line().await.as_deref(), Some("started"));
    assert!(history(server, resource).await.contains("holds now"));

    // In a terminal, the wrapper's group includes the program.
    let kill = if terminal.is_some() {
        kill_process
    } else {
        kill_process_group
    };
    kill(wrapper.pid(), Signal::KILL).expect("a signal");
    assert_eq!(wrapper.line().await.as_deref(), Some("TERM"), "{words}");
    assert_eq!(wrapper.line().await, None, "{words}");
    assert!(history(server, resource).await.contains("holds now"));

    assert!(run(server, &format!("{words} true")).await.status.success());
    assert!(history(server, resource).await.contains("cause expired"));
}
