//! The messages between a member and the schema checker. Each is one line of JSON on a socket,
//! which is the checker's standard input and output.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufWriter, Write};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::SchemaError;

/// The argument that starts the supervisor.
///
/// During an upgrade, a member may start a newer program. Raise the number with an incompatible
/// change of the messages, so that such a program refuses to start.
pub(super) const SUPERVISOR_ARGUMENT: &str = "--schema-check=1";

/// The argument that starts the worker.
pub(super) const WORKER_ARGUMENT: &str = "--schema-check-worker=1";

/// The resources that one check may use.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Limits {
    /// CPU time. Unlike the elapsed time, it does not grow on a busy machine.
    pub cpu_time: Duration,
    /// Resident memory in MiB. The worker polls it, so a check can briefly exceed it.
    pub memory_mib: u32,
}

/// The schema and the values are JSON texts. As values, they would be nested deeper than the
/// client sent them, and could exceed the parser's limit.
#[derive(Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) limits: Limits,
    pub(super) schema: String,
    /// A secret has no value.
    pub(super) items: BTreeMap<String, Option<String>>,
}

pub(super) type Response = Result<(), SchemaError>;

impl Limits {
    /// The usual CPU time, with `bytes` of memory.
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
