//! Tests the `barrier` command, including the exit codes that scripts depend on.

use std::fs::{self, File};
use std::process::{Command, Stdio};

use tempfile::TempDir;
use testkit::free_port;
use testkit_process::{Outcome, Server, fresh, quorate};

use crate::background::{Background, wait_until};

/// A member's address, which commands can use before the member has started.
struct Site {
    url: String,
    dir: TempDir,
}

impl Site {
    fn new() -> Self {
        Self {
            url: format!("http://127.0.0.1:{}", free_port()),
            dir: fresh().0,
        }
    }

    fn start_member(&self) -> Server {
        let line = format!(
            "--data-dir data --bcrypt-cost 4 --listen-client-urls {0} --advertise-client-urls {0}",
            self.url
        );
        let dir = self.dir.path();
        Server::start_by(quorate(dir, &line), &dir.join("data"))
    }

    fn run(&self, line: &str) -> Command {
        let mut command = quorate(self.dir.path(), line);
        command.env("QUORATE", &self.url);
        command
    }

    /// Asserts that a command fails with the given exit code and reason. We retry because a slow
    /// machine can miss the deadline of a short wait.
    #[track_caller]
    fn expect(&self, line: &str, code: i32, reason: &str) {
        let mut error = String::new();
        wait_until("a response", || {
            let output = self.run(line).output().expect("the program runs");
            assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
            error = String::from_utf8_lossy(&output.stderr).into_owned();
            error.contains(reason) || !error.contains("cluster unavailable")
        });
        assert!(error.contains(reason), "{line}: {error}");
    }

    /// Starts a command and waits until it prints `text`.
    fn start_until(&self, command: &mut Command, text: &str) -> Background {
        let log = tempfile::NamedTempFile::new_in(&self.dir).expect("a file");
        let file = || File::options().append(true).open(&log).expect("a file");
        let running = Background::start(command.stdout(file()).stderr(file()));
        wait_until(text, || {
            fs::read_to_string(&log).is_ok_and(|log| log.contains(text))
        });
        running
    }
}

#[test]
fn barrier_wait_blocks_until_the_expected_party_arrives() {
    let site = Site::new();
    let _member = site.start_member();
    let migration = "barrier arrive schema --party migration --count 1 --no-wait";
    site.run(migration).succeeds();
    let mut pod = site.start_until(
        &mut site.run("barrier wait schema --ns shop"),
        "waiting for barrier schema in namespace shop",
    );
    site.expect(
        "barrier wait schema --ns shop --wait 100ms",
        124,
        "no party has arrived",
    );
    for _ in 0..2 {
        site.run(migration).args(["--ns", "shop"]).succeeds();
    }
    assert_eq!(pod.exit_code(), Some(0));
}

#[test]
fn fan_in_counts_each_party_once() {
    let site = Site::new();
    let _member = site.start_member();
    let arrive = "barrier arrive build --count 2 --ttl 1h --no-wait --party";
    for _ in 0..2 {
        site.run(arrive).arg("a").succeeds();
    }
    site.expect("barrier wait build --wait 100ms", 124, "1 of 2 arrived: a");
    site.run(arrive)
        .arg("")
        .fails_with("name must not be empty");
    site.run(arrive).arg("b").succeeds();
    site.run("barrier wait build").succeeds();
    site.expect(&format!("{arrive} c"), 8, "build is full");
    site.run("barrier abort build --reason rerun").succeeds();
    site.expect("barrier wait build", 8, "rerun");
    site.run("barrier wait build --round 1").succeeds();

    site.run("barrier abort next --reason no-disk").succeeds();
    site.expect("barrier wait next", 8, "no-disk");
    site.run("barrier abort brief --reason no-disk --ttl 1s")
        .succeeds();
    wait_until("the aborted barrier to expire", || {
        let status = site.run("barrier wait brief --wait 0s").output();
        status.expect("the program runs").status.code() == Some(124)
    });
}

#[test]
fn arrive_requires_explicit_wait_option() {
    let site = Site::new();
    for flags in [
        "",
        "--round 2",
        "--wait 1m",
        "--no-wait=false",
        "--no-wait --round 2",
        "--no-wait --round 2 --wait 1m",
    ] {
        let line = format!("barrier arrive job --party a --count 2 {flags}");
        site.expect(line.trim(), 128, "specify either --no-wait, or both");
    }
}

#[test]
fn barrier_round_ends_by_opening_timing_out_or_breaking() {
    let site = Site::new();
    let _member = site.start_member();
    let arrive = |party: &str, round: u32, wait: &str| {
        format!("barrier arrive job --count 2 --party {party} --round {round} --wait {wait}")
    };
    let mut first = Background::start(&mut site.run(&arrive("a", 1, "1m")));
    site.run(&arrive("b", 1, "1m")).succeeds();
    assert_eq!(first.exit_code(), Some(0));
    let timeout = "missing: b; your arrival still counts";
    site.expect(&arrive("a", 2, "100ms"), 124, timeout);
    site.expect("barrier wait job --round 2 --wait 100ms", 124, "missing: b");
    site.expect(&arrive("a", 1, "1m"), 8, "use a new barrier name");
    site.run("barrier abort job --reason no-disk").succeeds();
    site.expect(&arrive("b", 2, "1m"), 8, "no-disk");
}

#[test]
fn commands_survive_outage_and_exit_on_timeout_or_signal() {
    let site = Site::new();
    let start = |line| {
        let mut command = site.run(line);
        site.start_until(command.env_remove("ETCDCTL_COMMAND_TIMEOUT"), "refused")
    };
    let mut waiter = start("barrier wait schema");
    let mut migration = start("barrier arrive schema --party migration --count 1 --no-wait");
    let mut stopped = start("barrier wait schema");
    stopped.terminate();
    // Exiting with a code, instead of dying from the signal, proves that the handler ran. The
    // command needs that handler when it's PID 1 in a container.
    assert_eq!(stopped.exit_code(), Some(128 + 15));
    // This wait is longer than the default timeout for other commands.
    site.expect("barrier wait schema --wait 5s", 124, "cluster unavailable");
    let _member = site.start_member();
    assert_eq!([migration.exit_code(), waiter.exit_code()], [Some(0); 2]);
}

#[test]
fn wait_fails_on_tls_or_token_error_even_when_the_barrier_is_open() {
    let site = Site::new();
    let _member = site.start_member();
    site.run("barrier arrive schema --party migration --count 1 --no-wait")
        .succeeds();
    site.run("barrier wait schema --wait 5s --insecure-skip-tls-verify")
        .env("QUORATE", site.url.replace("http", "https"))
        .fails_with("https://");
    site.run("user add root:secret").succeeds();
    site.run("auth enable").succeeds();
    site.expect("barrier wait schema --auth-jwt-token wrong", 1, "token");
}

#[test]
#[ignore = "needs `script` from util-linux"]
fn barrier_progress_is_shown_on_terminal() {
    let probe = ["script", "-qec", "true", "/dev/null"];
    if !crate::prerequisites::is_available(&probe, "install util-linux") {
        return;
    }
    let site = Site::new();
    let _member = site.start_member();
    let arrive = "barrier arrive build --count 2 --no-wait --party";
    site.run(arrive).arg("a").succeeds();
    let mut script = Command::new("script");
    script
        .args(["-qec", r#"exec "$PROGRAM" barrier wait build"#, "/dev/null"])
        .env("PROGRAM", env!("CARGO_BIN_EXE_quorate"))
        .envs([("QUORATE", site.url.as_str()), ("TERM", "xterm")])
        .env_remove("NO_COLOR")
        .stdin(Stdio::null());
    let mut waiter = site.start_until(&mut script, "1 of 2 arrived");
    site.run(arrive).arg("b").succeeds();
    assert_eq!(waiter.exit_code(), Some(0));
}
