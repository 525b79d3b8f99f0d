//! Defines the messages between a member and its schema checker.
//!
//! Each message is one line of JSON, sent over the socket that serves as the checker's stdin and
//! stdout.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufWriter, Write};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::SchemaError;

/// The argument that starts the supervisor.
///
/// During an upgrade, a member may spawn a newer binary. Increment the number whenever the messages
/// change incompatibly, so that the newer binary will decline to start.
pub(super) const SUPERVISOR_ARGUMENT: &str = "--schema-check=1";

/// The argument that starts the worker.
pub(super) const WORKER_ARGUMENT: &str = "--schema-check-worker=1";

/// The resource limits for a single check.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Limits {
    /// The CPU time limit. Unlike wall-clock time, CPU time isn't affected by how busy the machine
    /// is.
    pub cpu_time: Duration,
    /// The resident memory limit in MiB. Usage is polled, so a check may briefly exceed it.
    pub memory_mib: u32,
}

/// A request to run a check.
///
/// The schema and values are sent as JSON text. If we embedded them as values, they'd be nested
/// more deeply than when the client sent them and could exceed the parser's depth limit.
#[derive(Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) limits: Limits,
    pub(super) schema: String,
    pub(super) items: ItemTexts,
    /// The keys of the secrets whose new values are in `items`.
    #[serde(default)]
    pub(super) secrets: BTreeSet<String>,
    /// How the live release differs, if it has the same schema.
    #[serde(default)]
    pub(super) live: Option<LiveRelease>,
}

/// Each item's JSON text, or `None` for a secret whose value is hidden.
pub(super) type ItemTexts = BTreeMap<String, Option<String>>;

/// What it takes to turn a request's items back into the live release.
#[derive(Serialize, Deserialize)]
pub(super) struct LiveRelease {
    /// The keys that the request adds or changes.
    pub(super) changed: BTreeSet<String>,
    /// The live items that the request changes or deletes.
    pub(super) replaced: ItemTexts,
}

pub(super) type Response = Result<(), SchemaError>;

impl Limits {
    /// Returns limits with the default CPU time and `bytes` of memory.
    #[must_use]
    pub fn with_memory(bytes: usize) -> Self {
        Self {
            cpu_time: Duration::from_secs(3),
            memory_mib: u32::try_from(bytes >> 20).unwrap_or(u32::MAX),
        }
    }
}

pub(super) fn send(output: impl Write, message: &impl Serialize) -> io::Result<()> {
    let mut output = BufWriter::new(output);
    serde_json::to_writer(&mut output, message)?;
    writeln!(output)?;
    output.flush()
}

pub(super) fn receive<T: DeserializeOwned>(mut input: impl BufRead) -> io::Result<T> {
    let mut line = String::new();
    input.read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}
