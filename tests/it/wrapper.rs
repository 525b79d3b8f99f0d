//! Tests how signals, terminals, and deadlines affect a program that runs under `lock`, `elect`, or
//! `config exec`.

mod killed;

use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::io::ioctl_fionbio;
use rustix::process::{Pid, Signal, getsid, kill_process, kill_process_group};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use testkit::Poller;
use testkit_process::{Outcome, Server, fresh};

const CTRL_C: &str = "\x03";
const CTRL_Z: &str = "\x1a";

/// A script that reports every signal until its child exits. Its first line of output has the PIDs
/// of the watchdog and the child.
const REPORTER: &str = r#"
    for name in HUP INT QUIT TERM USR1 USR2 WINCH; do trap "echo got $name" $name; done
    (trap '' INT; exec sh -c "echo ready $PPID \$\$; exec sleep 60") &
    while kill -0 $! 2>/dev/null; do wait $!; done
    exit 7"#;

/// A bash command line that runs in its own session and writes to a pseudoterminal. `$Q` is the
/// binary under test, and `$JOB` is a script.
struct Shell {
    process: Child,
    terminal: File,
    unread: String,
}

#[derive(Clone, Copy)]
enum Place {
    /// The pseudoterminal is the session's controlling terminal.
    Terminal,
    /// The session has no controlling terminal and no stdin.
    Service,
}

impl Shell {
    fn start(server: &Server, place: Place, line: &str, job: &str) -> Self {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let terminal = openpt(flags).expect("a pseudoterminal");
        unlockpt(&terminal).expect("a pseudoterminal");
        ioctl_fionbio(&terminal, true).expect("a pseudoterminal");
        let peer = || ioctl_tiocgptpeer(&terminal, flags).expect("its other end");
        let mut command = Command::new("setsid");
        match place {
            Place::Terminal => command.arg("--ctty").stdin(peer()),
            Place::Service => command.stdin(Stdio::null()),
        };
        // Reset the signal handling, since the tests may be running under `nohup` or in the
        // background with SIGINT ignored.
        command
            .args(["env", "--default-signal", "bash", "-c", line])
            .env("Q", env!("CARGO_BIN_EXE_quorate"))
            .env("JOB", job)
            .env("QUORATE", &server.url)
            .env("ETCDCTL_DIAL_TIMEOUT", "60s")
            .env("ETCDCTL_COMMAND_TIMEOUT", "60s")
            .stdout(peer())
            .stderr(peer());
        Self {
            process: command.spawn().expect("setsid runs"),
            terminal: terminal.into(),
            unread: String::new(),
        }
    }

    /// Runs the script `job` under `command`, which replaces the shell's process.
    fn wrap(server: &Server, place: Place, command: &str, job: &str) -> Self {
        let line = format!(r#"exec "$Q" {command} -- sh -c "$JOB""#);
        Self::start(server, place, &line, job)
    }

    /// Waits for `text` and returns the output that came before it.
    fn read_until(&mut self, text: &str) -> String {
        let poller = Poller::start();
        loop {
            if let Some((before, after)) = self.unread.split_once(text) {
                let before = before.to_owned();
                self.unread = after.to_owned();
                return before;
            }
            poller.wait_blocking(&format!("no {text:?} in {:?}", self.unread));
            // The read returns an error once there's nothing more available.
            let _ = self.terminal.read_to_string(&mut self.unread);
        }
    }

    /// Waits until the line "ready WATCHDOG OTHER" appears and the watchdog has detached from the
    /// terminal, then returns both PIDs.
    fn ready(&mut self) -> (Pid, Pid) {
        self.read_until("ready ");
        let [watchdog, other] = [" ", "\r\n"].map(|end| pid(&self.read_until(end)));
        let poller = Poller::start();
        while getsid(Some(watchdog)) != Ok(watchdog) {
            poller.wait_blocking("the watchdog shall have its own session");
        }
        (watchdog, other)
    }

    fn press(&mut self, keys: &str) {
        self.terminal.write_all(keys.as_bytes()).expect("input");
    }

    fn pid(&self) -> Pid {
        Pid::from_child(&self.process)
    }

    fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).expect("a signal");
    }

    fn status(&mut self) -> ExitStatus {
        let poller = Poller::start();
        loop {
            if let Some(status) = self.process.try_wait().expect("a child") {
                return status;
            }
            poller.wait_blocking("the shell shall end");
        }
    }
}

impl Drop for Shell {
    /// Kills the shell, after which its jobs get SIGHUP. If the process we killed was a wrapper,
    /// its watchdog terminates the wrapper's child.
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn quorate(server: &Server, line: &str) -> Command {
    let mut command = testkit_process::quorate(Path::new("/"), line);
    command.env("QUORATE", &server.url);
    command
}

fn pid(text: &str) -> Pid {
    Pid::from_raw(text.parse().expect("a number")).expect("a process id")
}

fn is_running(pid: Pid) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

/// Acquires the lock and, while holding it, asserts that the process `former` is gone.
fn assert_next_holder_is_alone(server: &Server, lock: &str, former: Pid) {
    let line = format!("{lock} --wait 30s -- test ! -e /proc/{former}");
    quorate(server, &line).succeeds();
}

#[test]
fn suspended_job_is_terminated_before_next_holder_starts() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let line = r#"set -m; echo input | "$Q" lock --ttl 6s job sh -c "$JOB"
        echo suspended; read; fg; echo "code $?""#;
    let job = "echo ready $PPID $$; exec sleep 60";
    let mut shell = Shell::start(&server, Place::Terminal, line, job);
    let (_, program) = shell.ready();
    shell.press(CTRL_Z);
    shell.read_until("suspended");
    assert_next_holder_is_alone(&server, "lock job", program);
    shell.press("\n");
    shell.read_until("code 125");
}

#[test]
fn program_is_terminated_before_next_holder_starts_when_wrapper_is_frozen() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let job = "trap '' TERM; echo ready $PPID $$; exec sleep 60";
    let holders = ["lock job", "lock --raw raw"].map(|lock| {
        let mut shell = Shell::wrap(&server, Place::Service, &format!("{lock} --ttl 6s"), job);
        let (_, program) = shell.ready();
        shell.signal(Signal::STOP);
        (lock, shell, program)
    });
    for (lock, mut shell, program) in holders {
        assert_next_holder_is_alone(&server, lock, program);
        shell.signal(Signal::CONT);
        assert_eq!(shell.status().code(), Some(125), "{lock}");
        shell.read_until("lost: ");
    }
}

#[test]
fn keepalives_extend_watchdog_deadline() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    // The first deadline comes after 4 seconds.
    let holders = ["lock job --ttl 6s", "lock --raw raw --ttl 6s"]
        .map(|lock| Shell::wrap(&server, Place::Service, lock, "sleep 5; exit 7"));
    for mut shell in holders {
        assert_eq!(shell.status().code(), Some(7));
    }
}

#[test]
fn program_can_prompt_when_input_is_piped_and_after_a_brief_suspension() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let line = r#"set -m; echo input | "$Q" lock --ttl 2m job sh -c "$JOB"
        echo suspended; fg; echo "code $?""#;
    let job = "echo ready $PPID $$; read typed </dev/tty; read piped; echo got $typed $piped";
    let mut shell = Shell::start(&server, Place::Terminal, line, job);
    shell.ready();
    shell.press(CTRL_Z);
    shell.read_until("suspended");
    shell.press("secret\n");
    shell.read_until("got secret input");
    shell.read_until("code 0");
}

#[test]
fn ctrl_c_terminates_both_the_children_of_the_job_and_the_calling_script() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let line = r#""$Q" lock job sh -c "$JOB"; echo continued"#;
    let job = r#"(trap '' INT; exec sh -c "echo ready $PPID \$\$; exec sleep 60") & wait"#;
    let mut shell = Shell::start(&server, Place::Terminal, line, job);
    let (_, child) = shell.ready();
    shell.press(CTRL_C);
    assert_eq!(shell.status().signal(), Some(Signal::INT.as_raw()));
    assert!(!is_running(child));
}

#[test]
fn sigint_is_delivered_once_in_terminal() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let mut shell = Shell::wrap(&server, Place::Terminal, "lock job", REPORTER);
    shell.ready();
    shell.press(CTRL_C);
    shell.read_until("got INT");
    shell.signal(Signal::USR1);
    assert!(!shell.read_until("got USR1").contains("INT"));
    shell.signal(Signal::INT);
    shell.read_until("got INT");
}

#[test]
fn signals_are_forwarded_to_program_but_not_its_children() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    quorate(&server, "config set shop/prod pool=1").succeeds();
    for command in [
        "lock job",
        "elect db me",
        "config exec shop/prod --only POOL",
    ] {
        let mut shell = Shell::wrap(&server, Place::Service, command, REPORTER);
        let (_, child) = shell.ready();
        for (signal, name) in [
            (Signal::HUP, "HUP"),
            (Signal::INT, "INT"),
            (Signal::QUIT, "QUIT"),
            (Signal::TERM, "TERM"),
            (Signal::USR1, "USR1"),
            (Signal::USR2, "USR2"),
            (Signal::WINCH, "WINCH"),
        ] {
            kill_process_group(shell.pid(), signal).expect("a signal");
            shell.read_until(&format!("got {name}"));
        }
        assert!(is_running(child), "{command}");
        kill_process(child, Signal::KILL).expect("a signal");
        assert_eq!(shell.status().code(), Some(7), "{command}");
    }
}

#[test]
fn detached_child_is_terminated_before_next_holder_starts() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let job = r#"(setsid sh -c "echo ready $PPID \$\$; exec sleep 60" &); exec sleep 60"#;
    let mut shell = Shell::wrap(&server, Place::Service, "lock job", job);
    let (_, child) = shell.ready();
    shell.signal(Signal::TERM);
    assert_next_holder_is_alone(&server, "lock job", child);
    assert_eq!(shell.status().code(), Some(143));
}

#[test]
fn leftover_workers_are_terminated_but_daemons_are_not() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    // `timeout` moves to a new process group, but stays in the script's session.
    let job = r#"timeout 60 sleep 60 & worker=$!
        daemon=$(setsid sh -c 'echo $$; exec sleep 60 >&-' &)
        echo "left $worker $daemon ."; exit"#;
    let holders = [
        (Place::Service, "lock a", 0),
        (Place::Service, "lock --raw b", 3),
        (Place::Terminal, "lock c", 3),
    ]
    .map(|(place, lock, code)| {
        let shell = Shell::wrap(&server, place, lock, &format!("{job} {code}"));
        (shell, lock, code)
    });
    for (mut shell, lock, code) in holders {
        shell.read_until("left ");
        let [worker, daemon] = [" ", " ."].map(|end| pid(&shell.read_until(end)));
        shell.read_until(&format!(
            "terminating timeout (process {}),",
            worker.as_raw_nonzero()
        ));
        shell.read_until("terminating sleep");
        assert_next_holder_is_alone(&server, lock, worker);
        assert_eq!(shell.status().code(), Some(code), "{lock}");
        assert!(is_running(daemon), "{lock}");
        kill_process(daemon, Signal::KILL).expect("a signal");
    }
}

#[test]
fn etcdctl_lock_leaves_background_processes_running() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let job = "sleep 60 >/dev/null 2>&1 & printf $!";
    let mut lock = quorate(&server, "lock job -- sh -c");
    lock.arg0("etcdctl").env("ETCDCTL_ENDPOINTS", &server.url);
    let service = pid(&lock.arg(job).succeeds());
    assert!(is_running(service));
    kill_process(service, Signal::KILL).expect("a signal");
}

#[test]
fn claim_broken_just_before_the_program_exits_is_reported() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    // The wrapper is frozen until the program exits, so it can't react to the loss in time.
    let job = r#"wrapper=$(cut -d' ' -f4 /proc/$PPID/stat); kill -STOP $wrapper
        "$Q" del "$ETCD_LOCK_KEY"; kill -CONT $wrapper"#;
    for command in ["lock a/b", "lock --raw c", "elect db me"] {
        let mut shell = Shell::wrap(&server, Place::Service, command, job);
        assert_eq!(shell.status().code(), Some(125), "{command}");
        shell.read_until("lost");
    }
}

#[test]
fn failed_service_leaves_no_worker_running() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    quorate(&server, "config set shop/prod pool=1").succeeds();
    let service = "sleep 60 >/dev/null 2>&1 & printf $!; exit 3";
    let mut exec = quorate(&server, "config exec shop/prod --only POOL -- sh -c");
    let output = exec.arg(service).output().expect("the program runs");
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    let id = String::from_utf8_lossy(&output.stdout).parse();
    let worker = Pid::from_raw(id.expect("a number")).expect("a process id");
    assert!(!is_running(worker));
}

#[test]
fn program_is_terminated_when_watchdog_dies() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let mut shell = Shell::wrap(&server, Place::Service, "lock job", REPORTER);
    let (watchdog, child) = shell.ready();
    // The watchdog doesn't forward any signals until it has reported that the program started.
    shell.signal(Signal::USR1);
    shell.read_until("got USR1");
    kill_process(watchdog, Signal::KILL).expect("a signal");
    assert_eq!(shell.status().code(), Some(125));
    assert!(!is_running(child));
}

#[test]
fn watchdog_death_kills_its_orphans_but_not_other_children_of_the_wrapper() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let line = r#"sleep 60 & echo "other $!"; exec "$Q" lock job -- sh -c "$JOB""#;
    let job = "orphan=$(setsid sleep 60 >/dev/null & echo $!)
        echo ready $PPID $orphan; exec sleep 60";
    let mut shell = Shell::start(&server, Place::Service, line, job);
    shell.read_until("other ");
    let id = shell.read_until("\r\n").parse().expect("a number");
    let other = Pid::from_raw(id).expect("a process id");
    let (watchdog, orphan) = shell.ready();
    kill_process(watchdog, Signal::KILL).expect("a signal");
    assert_next_holder_is_alone(&server, "lock job", orphan);
    assert_eq!(shell.status().code(), Some(125));
    assert!(is_running(other));
    kill_process(other, Signal::KILL).expect("a signal");
}

#[test]
fn child_is_terminated_when_watchdog_dies_during_shutdown() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    // The child only gets SIGTERM after the wrapper has seen the program exit.
    let job = r#"sh -c "trap 'kill -KILL $PPID' TERM; echo ready $PPID \$\$
        for i in \$(seq 60); do sleep 1 & wait; done"; true"#;
    let mut shell = Shell::wrap(&server, Place::Service, "lock job", job);
    let (_, child) = shell.ready();
    shell.signal(Signal::TERM);
    assert_next_holder_is_alone(&server, "lock job", child);
    assert_eq!(shell.status().code(), Some(143));
}

#[test]
fn rejection_message_and_terminal_wait_message_both_name_the_holder() {
    const HOLDER: &str = r#"held by client "billing-7""#;
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let job = "echo ready $PPID $$; exec sleep 60";
    let mut holder = Shell::wrap(&server, Place::Service, "lock --client billing-7 job", job);
    holder.ready();
    quorate(&server, "lock --wait 0s job true").fails_with(HOLDER);
    let mut waiter = Shell::wrap(&server, Place::Terminal, "lock job", "exit 7");
    waiter.read_until(&format!("waiting: currently {HOLDER}"));
    holder.signal(Signal::TERM);
    assert_eq!(waiter.status().code(), Some(7));
}

#[test]
fn config_apply_deletes_keys_only_if_the_user_agrees() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[]);
    quorate(&server, "config set shop/prod a=1 b=2").succeeds();
    let file = dir.path().join("values.yaml");
    std::fs::write(&file, "a: 1").expect("a file");
    let line = format!(r#"exec "$Q" config apply shop/prod -f {}"#, file.display());
    for (answer, code, left) in [("n\n", 1, "a=1\nb=2\n"), ("y\n", 0, "a=1\n")] {
        let mut shell = Shell::start(&server, Place::Terminal, &line, "");
        shell.read_until("  b\r\nContinue?");
        shell.press(answer);
        assert_eq!(shell.status().code(), Some(code));
        let values = quorate(&server, "config get shop/prod --format env").succeeds();
        assert_eq!(values, left);
    }
}

#[test]
fn spawn_error_includes_program_name() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    quorate(&server, "lock job")
        .arg("echo hello")
        .fails_with("echo hello: No such file or directory (os error 2); to run a shell command");
}
