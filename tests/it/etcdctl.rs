//! Compares our client CLI with the real etcdctl, and tests the extra commands that `quorate`
//! offers.
//!
//! Both clients run the same commands, each against its own etcd. Their stdout must match byte for
//! byte, and so must their exit codes and the last line of stderr.

use std::ffi::OsString;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use percent_encoding::{percent_decode_str, percent_encode_byte};
use rustix::process::{Pid, Signal, kill_process};
use testkit_process::http::request;
use testkit_process::{Server, fresh};

use crate::differential::target::Release;

struct Step {
    arguments: Vec<String>,
    input: String,
}

/// The commands to run, one per line.
///
/// Arguments are separated by whitespace, and `''` is an empty argument. Anything after `<<<` goes
/// to stdin, with `\n` for a newline. `$LEASE` stands for the most recently granted lease, and
/// escapes such as `%ff` stand for raw bytes.
const SCRIPT: &str = include_str!("etcdctl.txt");

fn steps() -> Vec<Step> {
    let lines = SCRIPT
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    let step = |line: &str| {
        let (arguments, input) = line.split_once(" <<< ").unwrap_or((line, ""));
        let arguments = arguments
            .split(' ')
            .map(|word| word.trim_matches('\'').to_owned())
            .collect();
        Step {
            arguments,
            input: input.replace("\\n", "\n"),
        }
    };
    lines.map(step).collect()
}

/// Runs a step and returns its output and exit code, with the values that are specific to this run
/// removed.
fn run(program: &Path, url: &str, step: &Step, lease: &mut String) -> String {
    // The timeout makes a hang count as a difference. We start with a umask of 0 so that we'll
    // notice if a command changes it.
    let mut command = Command::new("sh");
    command
        .args(["-c", "umask 0; exec timeout 20 \"$0\" \"$@\""])
        .arg(program);
    let arguments = step
        .arguments
        .iter()
        .map(|argument| OsString::from_vec(decoded(&argument.replace("$LEASE", lease))));
    command
        .args(arguments)
        .env("ETCDCTL_API", "3")
        .env("ETCDCTL_ENDPOINTS", url.trim_start_matches("http://"));
    // Logging in counts toward the dial timeout, and the default of 2 seconds is too short.
    command.env("ETCDCTL_DIAL_TIMEOUT", "15s");
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut process = command
        .spawn()
        .expect("the program runs; `make test-all` puts etcdctl on the PATH");
    // A command that ignores stdin may exit before this write completes.
    let _ = process
        .stdin
        .take()
        .expect("stdin is piped")
        .write_all(&decoded(&step.input));
    let output = process.wait_with_output().expect("the program ends");
    let stdout = encoded(&output.stdout);
    if let Some(granted) = stdout
        .strip_prefix("lease ")
        .and_then(|rest| rest.split_once(" granted with TTL("))
    {
        granted.0.clone_into(lease);
    }
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    let error = stderr
        .lines()
        .rfind(|line| line.starts_with("Error: "))
        .unwrap_or_default();
    // Lease IDs, addresses, times, and store sizes vary between runs.
    let printed = format!("{stdout}{error}\n")
        .replace(lease.as_str(), "LEASE")
        .replace(url.trim_start_matches("http://"), "ADDRESS");
    format!("{printed}exit code {:?}", output.status.code())
}

fn decoded(text: &str) -> Vec<u8> {
    percent_decode_str(text).collect()
}

/// Converts output to text. Bytes that aren't valid UTF-8 become escapes such as `%FF`, so that we
/// can still tell them apart.
fn encoded(output: &[u8]) -> String {
    let mut text = String::new();
    for chunk in output.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().copied().map(percent_encode_byte));
    }
    text
}

/// Creates a symlink named `etcdctl` that points to our binary.
pub(crate) fn ours(dir: &Path) -> PathBuf {
    let link = dir.join("etcdctl");
    symlink(env!("CARGO_BIN_EXE_quorate"), &link).expect("a link");
    link
}

#[test]
fn timeout_error_identifies_unresponsive_endpoint() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = silent.local_addr().expect("an address").to_string();
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    let output = command
        .args([
            "get",
            "k",
            "--command-timeout",
            "300ms",
            "--endpoints",
            &address,
        ])
        .output();
    let output = String::from_utf8(output.expect("the binary runs").stderr).expect("text");
    assert!(
        output.starts_with(&format!("{address}: no response within 300ms")),
        "{output}"
    );
    assert!(
        output.ends_with("\nError: context deadline exceeded\n"),
        "{output}"
    );
}

#[tokio::test]
#[ignore = "needs etcd and etcdctl"]
async fn command_output_matches_etcdctl() {
    let (dir, data) = fresh();
    let own = ours(dir.path());
    let servers = [
        Release::V3_4.start(&data.with_extension("real"), &[]),
        Release::V3_4.start(&data.with_extension("ours"), &[]),
    ];
    let mut real_lease = "no lease".to_owned();
    let mut own_lease = "no lease".to_owned();
    let mut differences = Vec::new();
    let steps = steps();
    for step in &steps {
        let expected = without_ids(&run(
            Path::new("etcdctl"),
            &servers[0].url,
            step,
            &mut real_lease,
        ));
        let found = without_ids(&run(&own, &servers[1].url, step, &mut own_lease));
        if expected != found {
            differences.push(format!(
                "{}\n--- etcdctl\n{expected}\n--- ours\n{found}",
                step.arguments.join(" ")
            ));
        }
    }
    assert!(steps.len() > 100, "the script is there");
    let count = differences.len();
    assert!(
        differences.is_empty(),
        "{count} of {} differ:\n\n{}",
        steps.len(),
        differences.join("\n\n")
    );
}

/// Removes the values that vary between runs: ports, a lease's remaining seconds, and decimal or
/// hex numbers with 10 or more digits (cluster, member, and lease IDs).
fn without_ids(text: &str) -> String {
    let mut text = text.to_owned();
    for before in ["127.0.0.1:", r#""ttl":9"#, r#""TTL" : 9"#] {
        let mut parts = text.split(before);
        let first = parts.next().unwrap_or_default().to_owned();
        text = parts.fold(first, |text, part| {
            text + before + part.trim_start_matches(|c: char| c.is_ascii_digit())
        });
    }
    let is_part = |c: char| c.is_ascii_hexdigit();
    let mut out = String::new();
    let mut rest = text.as_str();
    while let Some(start) = rest.find(is_part) {
        out.push_str(&rest[..start]);
        let tail = &rest[start..];
        let end = tail.find(|c| !is_part(c)).unwrap_or(tail.len());
        out.push_str(if end >= 10 { "ID" } else { &tail[..end] });
        rest = &tail[end..];
    }
    out + rest
}

#[test]
fn binary_works_as_both_quorate_and_etcdctl() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let quorate = PathBuf::from(env!("CARGO_BIN_EXE_quorate"));
    let etcdctl = ours(dir.path());
    let mut lease = "no lease".to_owned();
    let mut say = |program: &Path, words: &[&str], input: &str| {
        let arguments = words.iter().map(|word| (*word).to_owned()).collect();
        run(
            program,
            &server.url,
            &Step {
                arguments,
                input: input.to_owned(),
            },
            &mut lease,
        )
    };
    assert_eq!(
        say(&quorate, &["put", "k", "v"], ""),
        "OK\n\nexit code Some(0)"
    );
    assert_eq!(
        say(&etcdctl, &["--hex=false", "get", "k"], ""),
        "k\nv\n\nexit code Some(0)"
    );
    assert_eq!(
        say(&quorate, &["put", "from-stdin"], "a\nb"),
        "OK\n\nexit code Some(0)"
    );
    assert_eq!(
        say(&quorate, &["get", "--prefix", "", "--keys-only"], ""),
        "from-stdin\n\nk\n\n\nexit code Some(0)"
    );
    let failed = say(&quorate, &["lock", "l", "sh", "-c", "umask; exit 7"], "");
    assert_eq!(
        failed, "0000\nError: exit status 7\nexit code Some(7)",
        "with the user's mask of files"
    );
    let held = say(
        &quorate,
        &["lock", "l", "sh", "-c", "echo $ETCD_LOCK_KEY"],
        "",
    );
    assert!(held.starts_with("/default/locks/l/"), "{held}");
    let held = say(
        &etcdctl,
        &[
            "lock",
            "l",
            "sh",
            "-c",
            "echo $ETCD_LOCK_KEY token=$LOCK_TOKEN",
        ],
        "",
    );
    assert!(
        held.starts_with("l/") && held.contains("token=\n"),
        "{held}"
    );
    let file = dir.path().join("saved");
    let saved = say(
        &quorate,
        &["snapshot", "save", file.to_str().expect("text")],
        "",
    );
    assert!(saved.starts_with("Snapshot saved at "), "{saved}");
    assert!(node_reads(&quorate, &file), "what was saved is whole");
    let mode = std::fs::metadata(&file)
        .expect("a file")
        .permissions()
        .mode();
    assert_eq!(
        mode & 0o777,
        0o600,
        "a snapshot has all data, and is its owner's alone whatever the mask"
    );
    let reported = "echo $ETCD_WATCH_VALUE; umask; exit 1";
    let watched = say(
        &quorate,
        &["watch", "k", "--rev", "1", "--", "sh", "-c", reported],
        "",
    );
    assert_eq!(
        watched, "PUT\nk\nv\n\"v\"\n0000\n\nexit code Some(1)",
        "with the user's mask of files"
    );
    for (words, output) in [
        (
            &["validate", "3.5"][..],
            "Downgrade validate success, cluster version 3.6\n\nexit code Some(0)",
        ),
        (
            &["enable", "3.5"],
            "Downgrade enable success, cluster version 3.6\n\nexit code Some(0)",
        ),
        (
            &["cancel"],
            "Downgrade cancel success, cluster version 3.6\n\nexit code Some(0)",
        ),
        (
            &["validate", "2.0"],
            "Error: etcdserver: invalid downgrade target version\nexit code Some(1)",
        ),
        (
            &["enable"],
            "Error: TARGET_VERSION not provided\nexit code Some(128)",
        ),
    ] {
        assert_eq!(say(&quorate, &[&["downgrade"], words].concat(), ""), output);
    }
    configurations_of_the_command_line(&mut |words, input| say(&quorate, words, input));
    assert_eq!(
        say(&quorate, &["schedule", "pause", "nightly"], "")
            .lines()
            .last(),
        Some("exit code Some(7)")
    );
    for words in [
        &["set", "nightly", "0 3 * * *"][..],
        &["resume", "nightly"],
        &["get", "nightly"],
        &["list"],
    ] {
        let output = say(&quorate, &[&["schedule"], words].concat(), "");
        assert!(
            output.starts_with("nightly, 0 3 * * *, UTC, queue nightly, next 2"),
            "{words:?}: {output}"
        );
        assert!(
            output.ends_with("T03:00:00.000Z\n\nexit code Some(0)"),
            "{words:?}: {output}"
        );
    }
    let paused = say(&quorate, &["schedule", "pause", "nightly"], "");
    assert_eq!(
        paused,
        "nightly, 0 3 * * *, UTC, queue nightly, next paused\n\nexit code Some(0)"
    );
    assert_eq!(
        say(&quorate, &["schedule", "delete", "nightly"], ""),
        "\nexit code Some(0)"
    );
    queues_of_the_command_line(&mut |words, input| say(&quorate, words, input));
    let repeated = say(&quorate, &["config", "rollback", "shop/prod"], "");
    assert!(repeated.ends_with("exit code Some(8)"), "{repeated}");
    let absent = say(
        &quorate,
        &["config", "get", "shop/prod", "--ns", "payments"],
        "",
    );
    assert!(absent.ends_with("exit code Some(7)"), "{absent}");
    let unknown = say(&etcdctl, &["config", "get", "shop/prod"], "");
    assert!(
        unknown.starts_with("Error: unknown command \"config\" for \"etcdctl\""),
        "{unknown}"
    );
    let unknown = say(&quorate, &["get", "--no-such"], "");
    assert_eq!(
        unknown,
        "Error: unknown flag: --no-such\nexit code Some(128)"
    );
}

#[test]
fn usage_error_identifies_missing_flag_or_separator() {
    let rejection = |words: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        let output = command.args(words).output().expect("the program runs");
        assert_eq!(output.status.code(), Some(128), "{output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let stray = rejection(&["config", "apply", "shop/prod", "a.yaml"]);
    assert!(
        stray.starts_with("Error: unexpected argument \"a.yaml\"\nUsage: ")
            && stray.contains("--values <PATH>"),
        "{stray}"
    );
    let program = rejection(&["elect", "leader", "/bin/sh"]);
    assert!(program.contains("PROPOSAL -- /bin/sh"), "{program}");
}

#[test]
fn raw_lock_uses_etcdctl_key_without_session_record() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let quorate = env!("CARGO_BIN_EXE_quorate");
    // The lock holder runs a command that lists every key in the store.
    let lock = |arguments: &[&str]| {
        Command::new(quorate)
            .env("ETCDCTL_ENDPOINTS", &server.url)
            .env("QUORATE_NAMESPACE", "pay")
            .arg("lock")
            .args(arguments)
            .args(["--", quorate, "get", "--prefix", "--keys-only", ""])
            .output()
            .expect("the program runs")
    };
    let dirs = |arguments: &[&str]| {
        let keys = String::from_utf8(lock(arguments).stdout).expect("text");
        let dir = |key: &str| Some(key.rsplit_once('/')?.0.to_owned());
        keys.lines().filter_map(dir).collect::<Vec<_>>()
    };
    assert_eq!(dirs(&["job"]), ["/pay/_sessions", "/pay/locks/job"]);
    assert_eq!(dirs(&["--raw", "/my/app"]), ["/my/app"]);
    for rejected in [
        &["--raw", "--ns=pay", "job"][..],
        &["--raw", "--client=me", "job"],
        &["--raw", ""],
        &["--ns=-", "job"],
    ] {
        assert!(!lock(rejected).status.success(), "{rejected:?}");
    }
}

fn configurations_of_the_command_line(quorate: &mut dyn FnMut(&[&str], &str) -> String) {
    for (words, input, output) in [
        (
            &[
                "set",
                "shop/prod",
                "pool.size=50",
                "colour=red",
                "--dry-run",
            ][..],
            "",
            "colour: none -> \"red\"\npool.size: none -> 50",
        ),
        (
            &["set", "shop/prod", "pool.size=50", "colour=red"],
            "",
            "release 1 in namespace default\ncolour: none -> \"red\"\npool.size: none -> 50",
        ),
        (
            &["set", "shop/prod", "colour=red"],
            "",
            "no changes since release 1 in namespace default",
        ),
        (
            &["get", "shop/prod", "-o", "json"],
            "",
            "{\"colour\":\"red\",\"pool.size\":50}",
        ),
        (
            &["set", "shop/prod", "-m", "plain"],
            "{\"colour\":null}",
            "release 2 in namespace default\ncolour: \"red\" -> none",
        ),
        (
            &["rollback", "shop/prod", "1"],
            "",
            "release 3 in namespace default\ncolour: none -> \"red\"",
        ),
        (&["get", "shop/prod", "colour"], "", "red"),
    ] {
        assert_eq!(
            quorate(&[&["config"], words].concat(), input),
            format!("{output}\n\nexit code Some(0)")
        );
    }
}

fn queues_of_the_command_line(quorate: &mut dyn FnMut(&[&str], &str) -> String) {
    type Program<'a> = &'a mut dyn FnMut(&[&str], &str) -> String;
    let take = |quorate: Program<'_>, more: &[&str]| {
        quorate(&[&["queue", "take", "mail/out"], more].concat(), "")
    };
    let empty = take(quorate, &[]);
    assert!(empty.ends_with("exit code Some(124)"), "{empty}");
    let sent = quorate(&["queue", "send", "mail/out"], "to \u{00e4}nn");
    assert!(sent.ends_with("\n\nexit code Some(0)"), "{sent}");
    let listed = quorate(&["queue", "list"], "");
    assert_eq!(
        listed,
        "mail/out, 1 message, 0 in flight, 0 delayed\n\nexit code Some(0)"
    );
    // If the command fails to start, that doesn't use up an attempt or trigger a backoff.
    let unhandled = take(quorate, &["/no/such/command"]);
    assert!(unhandled.contains("/no/such/command"), "{unhandled}");
    let failed = take(
        quorate,
        &["sh", "-c", "echo attempt $QUEUE_ATTEMPT; cat; exit 3"],
    );
    assert_eq!(
        failed, "attempt 1\nto \u{00e4}nnError: exit status 3\nexit code Some(3)",
        "and the message is back"
    );
    let taken = take(quorate, &["--wait=1m"]);
    let (claim, rest) = taken.split_once('\n').expect("two lines");
    assert_eq!(rest, "to \u{00e4}nn\n\nexit code Some(0)");
    assert_eq!(
        quorate(&["queue", "nack", "mail/out", claim, "--delay=0s"], ""),
        "\nexit code Some(0)"
    );
    assert_eq!(take(quorate, &["cat"]), "to \u{00e4}nn\nexit code Some(0)");
    let gone = quorate(&["queue", "done", "mail/out", claim], "");
    assert!(gone.ends_with("exit code Some(7)"), "{gone}");
    let empty = take(quorate, &["cat"]);
    assert!(
        empty.ends_with("exit code Some(124)"),
        "the message is removed: {empty}"
    );
    quorate(&["queue", "send", "mail/out", "poison"], "");
    let taken = take(quorate, &[]);
    let claim = taken.lines().next().expect("a line");
    quorate(&["queue", "nack", "mail/out", claim, "--delay=0s"], "");
    take(quorate, &["--max-attempts=1", "false"]);
    let dead = quorate(&["queue", "take", "mail/out.dead", "cat"], "");
    assert_eq!(dead, "poison\nexit code Some(0)");
}

/// A regular user can't put a session record directly, so the CLI has to open the session through
/// the recipe.
#[test]
fn lock_held_by_non_root_user_shows_client_name() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &["--bcrypt-cost", "4"]);
    let program = env!("CARGO_BIN_EXE_quorate");
    let quorate = |line: &str| {
        let words = line.split(' ').map(|word| word.replace("QUORATE", program));
        let output = Command::new(program)
            .args(words)
            .env("QUORATE", &server.url)
            .env("ETCDCTL_DIAL_TIMEOUT", "30s")
            .env("ETCDCTL_COMMAND_TIMEOUT", "30s")
            .output()
            .expect("the binary runs");
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    quorate("user add root:secret");
    quorate("user add ann:secret");
    quorate("role add writer");
    quorate("role grant-permission writer readwrite /default/ --prefix");
    quorate("user grant-role ann writer");
    quorate("auth enable");
    let list = "QUORATE list locks --user=ann:secret";
    let shown = quorate(&format!(
        "lock --user=ann:secret --client=billing-7 nightly -- {list}"
    ));
    assert!(shown.contains("billing-7"), "{shown}");
}

#[tokio::test]
async fn cli_and_rest_share_same_lock() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    // `cat` exits when its stdin is closed.
    command
        .args([
            "lock",
            "--client=billing-7",
            "nightly",
            "sh",
            "-c",
            "echo $LOCK_TOKEN; cat",
        ])
        .env("QUORATE", &server.url);
    command
        .env("ETCDCTL_DIAL_TIMEOUT", "15s")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut holder = command.spawn().expect("the binary runs");
    let mut token = String::new();
    BufReader::new(holder.stdout.take().expect("it is piped"))
        .read_line(&mut token)
        .expect("a line");

    let claim = async || {
        let claims = "/v1/locks/nightly/claims";
        request(&server.url, "POST", claims, "", r#"{"ttl":"10s"}"#)
            .await
            .expect("a response")
    };
    let rejected = claim().await;
    assert_eq!(rejected.status, 409, "{rejected:?}");
    let shown = &rejected.body["holder"];
    assert_eq!(shown["token"].to_string(), token.trim_end(), "{shown}");
    assert_eq!(shown["name"], "billing-7", "{shown}");

    let quorate = |words: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        let output = command
            .args(words)
            .env("ETCDCTL_ENDPOINTS", &server.url)
            .output()
            .expect("the binary runs");
        String::from_utf8(output.stdout).expect("text")
    };
    let listed = quorate(&["session", "list"]);
    let session = shown["session"].as_str().expect("an id");
    assert_eq!(listed, format!("{session}, 30s, billing-7\n"));
    let listed = quorate(&["--ns", "default", "list", "locks"]);
    assert!(
        listed.starts_with("locks, nightly, ") && listed.contains(session),
        "{listed}"
    );

    drop(holder.stdin.take());
    assert!(holder.wait().expect("it ends").success());
    let granted = claim().await;
    assert_eq!(granted.status, 201, "{granted:?}");
    quorate(&[
        "session",
        "end",
        granted.body["session"].as_str().expect("an id"),
    ]);
    assert_eq!(claim().await.status, 201, "what the session held is free");
}

#[test]
fn script_is_terminated_when_lock_is_lost() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let quorate = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command
            .env("QUORATE", &server.url)
            .env("ETCDCTL_DIAL_TIMEOUT", "15s")
            .stdin(Stdio::null())
            .stdout(Stdio::piped());
        command
    };
    let lock = |script: &str| {
        let mut holder = quorate()
            .args(["lock", "--ttl=5", "nightly", "sh", "-c", script])
            .spawn()
            .expect("the binary runs");
        let mut line = String::new();
        BufReader::new(holder.stdout.as_mut().expect("it is piped"))
            .read_line(&mut line)
            .expect("the script has begun");
        holder
    };
    let mut holder = lock("echo begun; exec sleep 100");
    assert!(
        quorate()
            .args(["unlock", "nightly"])
            .status()
            .expect("the binary runs")
            .success()
    );
    assert_eq!(
        holder.wait().expect("it ends").code(),
        Some(125),
        "an operator has broken the lock"
    );

    let mut holder = lock("trap '' TERM; echo begun; while :; do sleep 0.1; done");
    server.freeze();
    assert_eq!(
        holder.wait().expect("it ends").code(),
        Some(125),
        "no member responds, and the script ignores SIGTERM"
    );
    server.thaw();
}

/// nohup(1) makes a program ignore SIGHUP, and the script has to inherit that.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's /proc")]
fn script_under_nohup_ignores_sighup() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let mut command = Command::new("sh");
    let script = r#"trap '' HUP; exec "$0" lock nightly grep SigIgn: /proc/self/status"#;
    command
        .args(["-c", script, env!("CARGO_BIN_EXE_quorate")])
        .env("QUORATE", &server.url);
    command.env("ETCDCTL_DIAL_TIMEOUT", "15s");
    let output = String::from_utf8(command.output().expect("sh runs").stdout).expect("text");
    let ignored = output
        .split_whitespace()
        .last()
        .map(|mask| u64::from_str_radix(mask, 16).expect("a number"));
    assert_eq!(
        ignored.expect("a mask") & 1,
        1,
        "the lowest bit is that of SIGHUP: {output}"
    );
}

/// If a stopped subscriber stayed in the list, rollouts would wait for it, and the next process
/// would need a different name.
#[tokio::test]
async fn stopped_subscriber_is_removed_from_client_list() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    request(
        &server.url,
        "POST",
        "/v1/configs/shop/prod/releases",
        "",
        r#"{"changes":{"a":1}}"#,
    )
    .await
    .expect("201");
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command
        .args(["config", "follow", "shop/prod", "cat"])
        .env("QUORATE", &server.url)
        .stdout(Stdio::piped());
    let mut follower = command.spawn().expect("the binary runs");
    let mut line = String::new();
    BufReader::new(follower.stdout.take().expect("it is piped"))
        .read_line(&mut line)
        .expect("a line");
    assert_eq!(line, "{\"a\":1}\n");
    let clients = async || {
        let response = request(&server.url, "GET", "/v1/configs/shop/prod/clients", "", "")
            .await
            .expect("a response");
        response.body["items"].as_array().expect("a list").len()
    };
    while clients().await == 0 {
        tokio::task::yield_now().await;
    }
    kill_process(Pid::from_child(&follower), Signal::TERM).expect("the process exists");
    assert!(follower.wait().expect("it ends").success());
    assert_eq!(clients().await, 0);
}

fn node_reads(quorate: &Path, file: &Path) -> bool {
    Command::new(quorate)
        .args(["snapshot", "status"])
        .arg(file)
        .output()
        .expect("the binary runs")
        .status
        .success()
}

#[test]
fn completions_and_man_pages_cover_all_commands() {
    let (dir, _) = fresh();
    let quorate = |words: &[&str]| {
        Command::new(env!("CARGO_BIN_EXE_quorate"))
            .args(words)
            .output()
            .expect("it runs")
    };
    for shell in ["bash", "zsh", "fish"] {
        let script = String::from_utf8_lossy(&quorate(&["completion", shell]).stdout).into_owned();
        assert!(
            ["move-leader", "data-dir", "--prev-kv"]
                .iter()
                .all(|word| script.contains(word.trim_start_matches('-'))),
            "{shell}"
        );
    }
    let pages = dir.path().join("man");
    assert!(
        quorate(&["man", pages.to_str().expect("text")])
            .status
            .success()
    );
    for page in ["quorate.1", "quorate-get.1", "quorate-snapshot-save.1"] {
        assert!(pages.join(page).is_file(), "{page}");
    }
}
