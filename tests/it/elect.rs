//! Tests `elect` with a command, a probe, or a health check, the watchdog for `lock` and `elect`,
//! and the `history` and `unlock` commands.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use testkit::{Poller, TIMEOUT};
use testkit_process::{Server, fresh};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::TcpStream;
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

/// A script that reports SIGTERM. Its child ignores the signal.
const STUBBORN: &str =
    "trap 'echo TERM' TERM; (trap '' TERM; echo started; sleep 25; echo survived) & wait";

/// A running `lock` or `elect` process.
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

    /// Returns the next line of output, or `None` once the wrapper and all of its descendants have
    /// exited.
    async fn line(&mut self) -> Option<String> {
        let line = timeout(TIMEOUT, self.lines.next_line()).await;
        line.expect("a line or the end").expect("text")
    }

    async fn error_line(&mut self) -> String {
        let mut lines = BufReader::new(self.process.stderr.as_mut().expect("a pipe")).lines();
        lines.next_line().await.expect("text").expect("a line")
    }

    async fn probe_address(&mut self) -> String {
        let line = self.error_line().await;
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

/// Returns the fencing token if the probe responds with 200, or `None` if it responds with 503.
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
async fn command_runs_for_one_term_and_probe_fails_before_the_leader_resigns() {
    let (_dir, data) = fresh();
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

/// Extracts the session from a claim's key, which ends in `SESSION.SUFFIX`.
fn session_of(key: &str) -> &str {
    key.rsplit(['/', '.']).nth(1).expect("a session")
}

#[tokio::test]
async fn probe_only_candidate_campaigns_again_after_losing_leadership() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let mut candidate = Wrapper::start(&mut quorate(&server, "elect db me --probe 127.0.0.1:0"));
    let address = candidate.probe_address().await;
    let key = candidate.line().await.expect("its key");
    let first = probe(&address).await.expect("it leads");

    let session = session_of(&key);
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
async fn lost_leadership_message_suggests_a_command_that_shows_the_cause() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    for (words, resource) in [("lock job", "lock job"), ("elect db me", "election db")] {
        let mut holder = Wrapper::start(&mut quorate(&server, words));
        let key = holder.line().await.expect("its key");
        let session = session_of(&key);
        let revoked = run(&server, &format!("lease revoke {session}")).await;
        assert!(revoked.status.success());
        let output = holder.process.wait_with_output().await.expect("an end");
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            error.contains(&format!("quorate history {resource} --ns default")),
            "{error}"
        );
    }
}

#[tokio::test]
async fn unlock_removes_a_leader_only_when_asked_to() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let fails_with = async |words, hint| {
        let output = run(&server, words).await;
        assert_eq!(output.status.code(), Some(7), "{output:?}");
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(error.contains(hint), "{error}");
    };
    fails_with("unlock --election db", "has no leader").await;
    let mut leader = Wrapper::start(&mut quorate(&server, "elect db me --client first"));
    leader.line().await.expect("its key");
    fails_with("unlock db", "add --election").await;

    let removal = run(&server, "unlock --election db --reason stuck").await;
    let text = String::from_utf8_lossy(&removal.stdout);
    assert!(text.contains("name first"), "{removal:?}");
    assert_eq!(leader.process.wait().await.expect("an end").code(), Some(8));
    let ended = history(&server, "election db").await;
    assert!(
        ended.contains("cause broken") && ended.contains("stuck"),
        "{ended}"
    );

    let mut holder = Wrapper::start(&mut quorate(&server, "lock db"));
    holder.line().await.expect("its key");
    fails_with("unlock --election db", "leave out --election").await;
}

#[tokio::test]
async fn name_that_an_etcd_client_holds_is_refused() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let succeeds = async |words| {
        let output = run(&server, words).await;
        assert!(output.status.success(), "{words}: {output:?}");
    };
    let mut rival = Wrapper::start(&mut quorate(&server, "lock --raw jobs/nightly"));
    rival.line().await.expect("its key");
    let output = run(&server, "lock jobs/nightly -- echo ran").await;
    assert_eq!(output.status.code(), Some(125), "{output:?}");
    assert!(output.stdout.is_empty(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("--raw"));

    // Neither a lock further down nor a service's registration is a rival.
    let mut service = Wrapper::start(&mut quorate(&server, "elect --raw workers 10.0.0.1"));
    service.line().await.expect("its key");
    succeeds("lock workers -- true").await;
    succeeds("lock jobs -- true").await;
    kill_process(rival.pid(), Signal::TERM).expect("a process");
    rival.process.wait().await.expect("an end");
    succeeds("lock jobs/nightly --wait 0s -- true").await;
}

/// The cases run concurrently, because each has to use up the check's 10-second tolerance.
#[tokio::test]
async fn unhealthy_leader_is_replaced() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let sick = |name: &str| dir.path().join(name);
    tokio::join!(
        check_failing_command(&server, sick("command")),
        check_failing_probe(&server, sick("probe")),
        check_hung_check(&server),
        check_slow_shutdown(&server, sick("shutdown")),
        check_hung_shutdown(&server),
    );
}

/// Returns a candidate whose health check fails while the file `sick` exists.
fn checked(server: &Server, words: &str, sick: &Path) -> Command {
    let mut command = quorate(server, &format!("elect {words} me --ttl 10m --health"));
    command.arg(format!("! test -e {}", sick.display()));
    command
}

async fn check_failing_command(server: &Server, sick: PathBuf) {
    let job = [
        "--",
        "sh",
        "-c",
        "trap 'echo TERM' TERM; echo started; read line; read line",
    ];
    let mut command = checked(server, "command", &sick);
    let mut leader = Wrapper::start(command.args(job).stdin(Stdio::piped()));
    assert_eq!(leader.line().await.as_deref(), Some("started"));
    fs::write(&sick, "").expect("a file");
    assert_eq!(leader.line().await.as_deref(), Some("TERM"));
    let rival = "elect command other --wait 0s -- true";
    assert_eq!(run(server, rival).await.status.code(), Some(124));

    drop(leader.process.stdin.take());
    let output = leader.process.wait_with_output().await.expect("an end");
    assert_eq!(output.status.code(), Some(125));
    assert!(String::from_utf8_lossy(&output.stderr).contains("the health check failed"));
    assert!(run(server, rival).await.status.success());

    // A supervisor restarts the candidate.
    let mut once = checked(server, "command --wait 0s", &sick);
    let output = once.args(job).output().await.expect("an end");
    assert_eq!(
        (output.status.code(), &*output.stdout),
        (Some(125), &b""[..])
    );
    let mut restarted = Wrapper::start(checked(server, "command", &sick).args(job));
    assert!(
        restarted
            .error_line()
            .await
            .contains("waiting for the health check")
    );
    assert!(run(server, rival).await.status.success());
    fs::remove_file(&sick).expect("a file");
    assert_eq!(restarted.line().await.as_deref(), Some("started"));
}

async fn check_failing_probe(server: &Server, sick: PathBuf) {
    let mut leader = Wrapper::start(&mut checked(server, "probe --probe 127.0.0.1:0", &sick));
    let address = leader.probe_address().await;
    leader.line().await.expect("its key");
    fs::write(&sick, "").expect("a file");
    assert!(
        run(server, "elect probe other --wait 30s -- true")
            .await
            .status
            .success()
    );
    assert_eq!(probe(&address).await, None);
    assert!(
        run(server, "elect probe other --wait 0s -- true")
            .await
            .status
            .success()
    );
    fs::remove_file(&sick).expect("a file");
    let poller = Poller::start();
    while probe(&address).await.is_none() {
        poller.wait("it shall lead again").await;
    }
}

async fn check_hung_check(server: &Server) {
    let mut command = quorate(server, "elect hung me --ttl 10m --health");
    command.args([r#"[ -z "$LOCK_TOKEN" ] || sleep 60"#, "--", "sleep", "60"]);
    let output = command.output().await.expect("an end");
    assert_eq!(output.status.code(), Some(125));
    assert!(String::from_utf8_lossy(&output.stderr).contains("timed out"));
}

async fn check_slow_shutdown(server: &Server, sick: PathBuf) {
    let job = "trap 'echo TERM; sleep 12; exit 7' TERM; echo started; sleep 60 & wait";
    let mut command = checked(server, "shutdown", &sick);
    let mut leader = Wrapper::start(command.args(["--", "sh", "-c", job]));
    assert_eq!(leader.line().await.as_deref(), Some("started"));
    kill_process(leader.pid(), Signal::TERM).expect("a signal");
    assert_eq!(leader.line().await.as_deref(), Some("TERM"));
    fs::write(&sick, "").expect("a file");
    assert_eq!(leader.process.wait().await.expect("an end").code(), Some(7));
}

async fn check_hung_shutdown(server: &Server) {
    let job = "trap '' TERM; echo started; sleep 600";
    let mut command = quorate(server, "elect stuck me --ttl 9 --health true");
    let mut leader = Wrapper::start(command.args(["--", "sh", "-c", job]));
    assert_eq!(leader.line().await.as_deref(), Some("started"));
    kill_process(leader.pid(), Signal::TERM).expect("a signal");
    let status = leader.process.wait().await.expect("an end");
    assert_eq!(status.code(), Some(125));
}

#[tokio::test]
async fn elect_rejects_ineffective_arguments() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    for words in [
        "elect db me true",
        "elect db me --raw -- true",
        "elect db me --raw --ttl 5",
        "elect db --listen --probe 127.0.0.1:0",
        "elect db me --probe :0",
        "elect db me --raw --health true",
        "elect db --listen --health true",
        "elect db me --health=",
    ] {
        assert_eq!(
            run(&server, words).await.status.code(),
            Some(128),
            "{words}"
        );
    }
}

#[tokio::test]
async fn program_is_stopped_when_wrapper_is_killed() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    // When a command runs in a terminal, we can only list its descendants on Linux.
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
    server.logged("claim was lost without being released").await;
}

async fn check_kill(server: &Server, words: &str, resource: &str, terminal: Option<&str>) {
    let mut command = quorate(server, &format!("--ttl 15 {words} sh -c"));
    if let Some(path) = terminal {
        command.stdin(fs::File::open(path).expect("a terminal"));
    }
    let mut wrapper = Wrapper::start(command.arg(STUBBORN));
    assert_eq!(wrapper.line().await.as_deref(), Some("started"));
    assert!(history(server, resource).await.contains("current holder"));

    // In a terminal, the wrapper's process group also includes the program it's running.
    let kill = if terminal.is_some() || fs::File::open("/dev/tty").is_ok() {
        kill_process
    } else {
        kill_process_group
    };
    kill(wrapper.pid(), Signal::KILL).expect("a signal");
    assert_eq!(wrapper.line().await.as_deref(), Some("TERM"), "{words}");
    assert_eq!(wrapper.line().await, None, "{words}");

    assert!(run(server, &format!("{words} true")).await.status.success());
    let cause = if cfg!(target_os = "linux") {
        "cause abandoned"
    } else {
        "cause expired"
    };
    assert!(history(server, resource).await.contains(cause));
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn signal_sent_to_the_wrapper_terminates_all_jobs() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    // Installing a handler stops the wrapper from inheriting an ignored SIGHUP when the tests run
    // under `nohup`.
    let _handler = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::hangup());
    let cases = [
        ("timeout 60 JOB; :", Signal::KILL),
        ("timeout 60 JOB; :", Signal::TERM),
        ("JOB & wait", Signal::INT),
        ("nohup JOB & wait", Signal::HUP),
    ];
    for (number, (script, signal)) in cases.into_iter().enumerate() {
        let script = script.replace("JOB", "sh -c 'echo started; sleep 25; echo survived'");
        let mut command = quorate(&server, &format!("elect e{number} me -- sh -c"));
        let mut wrapper = Wrapper::start(command.arg(&script));
        assert_eq!(wrapper.line().await.as_deref(), Some("started"));
        assert!(
            history(&server, &format!("election e{number}"))
                .await
                .contains("current holder")
        );
        kill_process(wrapper.pid(), signal).expect("a signal");
        assert_eq!(wrapper.line().await, None, "{script}, {signal:?}");
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn watchdog_in_a_terminal_ignores_signals_and_kills_the_orphaned_process() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let mut command = quorate(&server, "elect db me -- sh -c");
    command.stdin(fs::File::open("/dev/ptmx").expect("a terminal"));
    let script = format!("echo $$; echo $PPID; {STUBBORN}");
    let mut wrapper = Wrapper::start(command.arg(script));
    let shell = wrapper.line().await.expect("a process id");
    let watchdog = wrapper.line().await.expect("a process id");
    let watchdog = Pid::from_raw(watchdog.parse().expect("a number")).expect("a watchdog");
    assert_eq!(wrapper.line().await.as_deref(), Some("started"));
    assert!(
        history(&server, "election db")
            .await
            .contains("current holder")
    );

    for signal in [Signal::TERM, Signal::INT, Signal::HUP] {
        kill_process(watchdog, signal).expect("a signal");
    }
    kill_process(wrapper.pid(), Signal::TERM).expect("a signal");
    assert_eq!(wrapper.line().await.as_deref(), Some("TERM"));
    let poller = Poller::start();
    while Path::new("/proc").join(&shell).exists() {
        poller.wait("the shell shall end").await;
    }
    kill_process(wrapper.pid(), Signal::KILL).expect("a signal");
    assert_eq!(wrapper.line().await, None);
}

#[tokio::test]
async fn idle_connections_do_not_delay_probe() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let mut candidate = Wrapper::start(&mut quorate(&server, "elect db me --probe 127.0.0.1:0"));
    let address = candidate.probe_address().await;
    candidate.line().await.expect("its key");
    let mut idle = Vec::new();
    for _ in 0..200 {
        idle.push(TcpStream::connect(&address).await.expect("a connection"));
    }
    // Idle connections time out after 2 seconds, so the response has to arrive sooner than that.
    let response = timeout(std::time::Duration::from_millis(1500), probe(&address)).await;
    assert!(response.expect("a response in time").is_some());
}

#[tokio::test]
async fn error_includes_the_response_when_only_one_member_is_reachable() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a port");
    let address = listener.local_addr().expect("an address");
    let respond_once = async move {
        let (connection, _) = listener.accept().await.expect("a connection");
        let mut lines = BufReader::new(connection).lines();
        while lines
            .next_line()
            .await
            .expect("text")
            .is_some_and(|line| !line.is_empty())
        {}
        let response = concat!(
            "HTTP/1.0 503 Unavailable\r\ncontent-type: application/problem+json\r\n\r\n",
            r#"{"code":"no-quorum","detail":"no quorum","retryable":true}"#,
        );
        lines
            .get_mut()
            .write_all(response.as_bytes())
            .await
            .expect("a response");
    };
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(["history", "lock", "job", "--command-timeout=2s"]);
    command.env("ETCDCTL_ENDPOINTS", format!("127.0.0.1:1,{address}"));
    let (output, _) = tokio::join!(command.output(), timeout(TIMEOUT, respond_once));
    let errors = String::from_utf8(output.expect("an end").stderr).expect("text");
    assert!(errors.contains("no quorum"), "{errors}");
}
