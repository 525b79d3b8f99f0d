//! Runs the disposable member behind the SDKs' test helpers. `sdk/SPEC.md` describes the commands
//! that it accepts on stdin.
//!
//! Clients connect through a relay, and an outage is the relay hanging up on them. Unlike a frozen
//! process, the member can still notice that its parent is gone, and unlike a restarted one, it
//! can't lose its port to another test.

use std::ffi::OsString;
use std::io::{self, Write};

use anyhow::{Context, Result, bail};
use rustix::process::{Signal, getpid, kill_process, setsid};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::config::Variables;
use crate::config_sources;

/// Runs a member in a temporary directory until stdin is closed or a stop signal arrives.
///
/// # Errors
///
/// Returns an error if the member fails or receives an unknown command.
pub(crate) fn run() -> Result<()> {
    // Leave the test runner's process group, so that Ctrl-C doesn't stop us before its teardown and
    // killing the group doesn't leave our data behind. This only fails if we already lead a group.
    let _ = setsid();
    let dir = tempfile::Builder::new()
        .prefix("quorate-test-")
        .tempdir()
        .context("failed to create a temporary directory")?;
    let key_file = dir.path().join("secret.key");
    let [high, low]: [u128; 2] = rand::random();
    std::fs::write(&key_file, format!("{high:032x}{low:032x}"))
        .with_context(|| format!("failed to write {}", key_file.display()))?;
    let arguments: [OsString; 8] = [
        "quorate".into(),
        "--listen-client-urls=http://127.0.0.1:0".into(),
        "--listen-peer-urls=http://127.0.0.1:0".into(),
        // The parent doesn't read stderr until we exit, so logging would fill the pipe.
        "--log-outputs=discard".into(),
        "--data-dir".into(),
        dir.path().join("data").into(),
        "--config-secret-key-file".into(),
        key_file.into(),
    ];
    let (cli, warnings) = config_sources::read(arguments, &Variables::new())?;
    let (report, outcome) = std::sync::mpsc::sync_channel::<Result<()>>(1);
    crate::serve(&cli.server.settings()?, warnings, |url: &str| {
        let address = url.trim_start_matches("http://").to_owned();
        let report = report.clone();
        tokio::spawn(async move {
            let relayed = relay(address).await;
            let _ = report.try_send(relayed);
            let _ = kill_process(getpid(), Signal::TERM);
        });
    })?;
    outcome.try_recv().unwrap_or(Ok(()))
}

/// Prints the URL for clients, and forwards their connections to `member` until it's time to stop.
async fn relay(member: String) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")
        .await
        .context("failed to listen on 127.0.0.1")?;
    reply(&format!("http://{}", listener.local_addr()?))?;
    let mut commands = read_commands();
    let mut connections = JoinSet::new();
    let mut is_reachable = true;
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                if let (Ok((client, _)), true) = (accepted, is_reachable) {
                    connections.spawn(forward(client, member.clone()));
                }
            }
            Some(_) = connections.join_next() => {}
            command = commands.recv() => {
                is_reachable = match command.as_deref() {
                    Some("start-outage") => false,
                    Some("end-outage") => true,
                    Some("stop") | None => return Ok(()),
                    Some(other) => {
                        bail!("unknown command {other:?}; use start-outage, end-outage, or stop")
                    }
                };
                if !is_reachable {
                    connections.shutdown().await;
                }
                reply("ok")?;
            }
        }
    }
}

/// Returns the lines from stdin. The channel closes at the end of the input, which also happens if
/// the parent is killed.
fn read_commands() -> mpsc::Receiver<String> {
    let (sender, commands) = mpsc::channel(1);
    std::thread::spawn(move || {
        for line in io::stdin().lines().map_while(io::Result::ok) {
            if sender.blocking_send(line).is_err() {
                break;
            }
        }
    });
    commands
}

async fn forward(mut client: TcpStream, member: String) -> io::Result<()> {
    let mut member = TcpStream::connect(member).await?;
    client.set_nodelay(true)?;
    member.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut client, &mut member).await?;
    Ok(())
}

fn reply(line: &str) -> Result<()> {
    writeln!(io::stdout(), "{line}").context("failed to write to stdout")
}
