//! Runs schema checks in child processes.
//!
//! A small schema can take unbounded time and memory, and a member can't kill one of its own
//! threads. The member therefore spawns a supervisor, which in turn spawns a worker to do the
//! validation (`mod.rs` explains why we need two processes). A check doesn't return until the
//! supervisor has exited.

use std::io::{self, BufReader, ErrorKind};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use recipes::config::Item;
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;

use super::protocol::{self, Limits, LiveRelease, Request, Response, SUPERVISOR_ARGUMENT};
use crate::error::Error;
use crate::item::{Items, plain};
use crate::secret::is_sealed;

/// The maximum size of a schema, in bytes.
pub const SCHEMA_BYTES_MAX: usize = 256 * 1024;

/// A release to validate.
#[derive(Default)]
pub struct Candidate {
    /// The items in their stored form. The schema can't see an encrypted value, because the result
    /// of the check would leak it to the schema's author.
    pub items: Items,
    /// The plaintext of the secrets that the client has just sent.
    pub new_secrets: Items,
    /// The live release's items, if it has the same schema. The violations that it already has only
    /// count for keys that change.
    pub live: Option<Items>,
}

/// Checks schemas and items, starting fresh processes for each check.
#[derive(Clone, Debug)]
pub struct Checker {
    /// The binary to run. Its `main` must start by calling
    /// [`run_if_checker`](super::run_if_checker).
    pub program: PathBuf,
    /// The resource limits for each check.
    pub limits: Limits,
    /// How long to wait for the child process to read, respond, or exit. Must be greater than zero.
    pub timeout: Duration,
}

impl Checker {
    /// Checks that the JSON text in `schema` is a valid schema, and that `candidate` satisfies it.
    /// Blocks until the check is done.
    ///
    /// # Errors
    ///
    /// - [`Error::ValueTooLarge`] if the schema exceeds [`SCHEMA_BYTES_MAX`], or [`Error::Invalid`]
    ///   if it isn't JSON. The client should fix the schema.
    /// - [`Error::Schema`] if the schema is invalid or exceeds the limits, or if the items violate
    ///   it. The client should change the schema or the items.
    /// - [`Error::CheckerTimeout`] or [`Error::Checker`] if the result is unknown. The caller must
    ///   not accept the schema or the items.
    pub fn check(&self, schema: &[u8], candidate: Candidate) -> Result<(), Error> {
        if schema.len() > SCHEMA_BYTES_MAX {
            let detail = format!("schema exceeds the maximum size of {SCHEMA_BYTES_MAX} bytes");
            return Err(Error::ValueTooLarge(detail));
        }
        let request = candidate.into_request(parse(schema)?.to_string(), self.limits);
        let response = self.run(&request).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut => Error::CheckerTimeout,
            _ => Error::Checker(error),
        })?;
        Ok(response?)
    }

    fn run(&self, request: &Request) -> io::Result<Response> {
        // We use a socket for the child's stdin and stdout because, unlike a pipe, it supports read
        // and write timeouts.
        let (socket, child_socket) = UnixStream::pair()?;
        socket.set_read_timeout(Some(self.timeout))?;
        socket.set_write_timeout(Some(self.timeout))?;
        let supervisor = Command::new(&self.program)
            .arg(SUPERVISOR_ARGUMENT)
            .stdin(OwnedFd::from(child_socket.try_clone()?))
            .stdout(OwnedFd::from(child_socket))
            // Discard stderr, since a panic message could leak a secret into the member's log.
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        let response = protocol::send(&socket, request)
            .and_then(|()| protocol::receive(BufReader::new(&socket)));
        let status = stop(supervisor, socket)?;
        response.map_err(|error| io::Error::new(error.kind(), format!("{error} ({status})")))
    }
}

impl Candidate {
    pub(super) fn into_request(mut self, schema: String, limits: Limits) -> Request {
        let text = |(key, item): (String, Item)| {
            let text = (!is_sealed(&item.value)).then(|| plain(&item).to_string());
            (key, text)
        };
        let live = self.live.map(|mut live| {
            let mut changed = self.items.clone();
            changed.retain(|key, item| live.get(key) != Some(item));
            live.retain(|key, item| self.items.get(key) != Some(item));
            LiveRelease {
                changed: changed.into_keys().collect(),
                replaced: live.into_iter().map(text).collect(),
            }
        });
        let secrets = self.new_secrets.keys().cloned().collect();
        self.items.extend(self.new_secrets);
        Request {
            limits,
            schema,
            items: self.items.into_iter().map(text).collect(),
            secrets,
            live,
        }
    }
}

/// Closes the worker's input to make it exit. If the worker and supervisor don't exit soon, kills
/// them both.
///
/// Killing them is a last resort. A killed supervisor can't reap the worker, so in a container
/// without an init process, the worker would be left as a zombie.
fn stop(mut supervisor: Child, mut socket: UnixStream) -> io::Result<ExitStatus> {
    // The shutdown and the signal can both fail if the processes have already exited.
    let _ = socket.shutdown(Shutdown::Write);
    if io::copy(&mut socket, &mut io::sink()).is_err() {
        let _ = kill_process_group(Pid::from_child(&supervisor), Signal::KILL);
    }
    supervisor.wait()
}

/// Parses a schema as JSON without validating it.
fn parse(text: &[u8]) -> Result<Value, Error> {
    serde_json::from_slice(text)
        .map_err(|error| Error::invalid(format!("schema is not valid JSON: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(program: &str, schema: &[u8]) -> Error {
        let checker = Checker {
            program: program.into(),
            limits: Limits::with_memory(128 << 20),
            timeout: Duration::from_secs(60),
        };
        checker.check(schema, Candidate::default()).unwrap_err()
    }

    #[test]
    fn oversized_or_malformed_input_is_rejected_before_spawning_checker() {
        let large = vec![b' '; SCHEMA_BYTES_MAX + 1];
        assert!(matches!(check("/missing", &large), Error::ValueTooLarge(_)));
        assert!(matches!(check("/missing", b"{\n"), Error::Invalid(_)));
    }

    #[test]
    fn check_fails_when_checker_process_returns_no_response() {
        for program in ["/missing", "true", "false"] {
            assert!(
                matches!(check(program, b"{}"), Error::Checker(_)),
                "{program}"
            );
        }
    }
}
