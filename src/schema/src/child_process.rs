//! Schema checks that run in a child process.
//!
//! The counters of `work_limits.rs` do not reach all work of the library, and a thread cannot be
//! stopped. A process can: it ends itself at a limit of time or memory, and the member continues.
//!
//! The input is a series of JSON values: the schema, whether an object follows, and the name and
//! the value of each member of that object. So the input adds no level of nesting to the client's
//! values. The output is `null`, or a refusal.

use std::io::{self, BufWriter, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{fs, thread};

use serde_json::{Deserializer, Map, Value};

use crate::{Refusal, Violation};

/// The name under which the program has to call [`serve_parent`].
pub const CHILD_NAME: &str = "quorate-schema-check";

/// Longest life of the process.
const TIME_MAX: Duration = Duration::from_secs(10);

/// Maximum resident memory of the process, in MiB.
const MEMORY_MIB_MAX: usize = 768;

/// Interval of the checks of these limits.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// A refusal in the output: its reason, and the pointer and the detail of each violation.
type Encoded = (String, Vec<(String, String)>);

/// Runs `program` for [`validate`](crate::validate), or for [`check`](crate::check) if there is no
/// `instance`.
///
/// # Errors
///
/// The process did not start, or it ended without an answer.
pub fn in_child(
    program: &Path,
    schema: &Value,
    instance: Option<&Map<String, Value>>,
) -> io::Result<Result<(), Refusal>> {
    let mut child = Command::new(program)
        .arg0(CHILD_NAME)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut input = BufWriter::new(child.stdin.take().expect("it has a pipe"));
    // The child may reach a limit before it has read everything. Its answer is valid then.
    let _ = write_input(&mut input, schema, instance);
    drop(input);
    let output = child.wait_with_output()?;
    let no_answer = |_| io::Error::other(format!("the process ended with {}", output.status));
    let refusal: Option<Encoded> = serde_json::from_slice(&output.stdout).map_err(no_answer)?;
    let violation = |(pointer, detail)| Violation { pointer, detail };
    Ok(refusal.map_or(Ok(()), |(reason, all)| {
        Err(Refusal {
            reason,
            violations: all.into_iter().map(violation).collect(),
        })
    }))
}

fn write_input(
    input: &mut impl Write,
    schema: &Value,
    instance: Option<&Map<String, Value>>,
) -> io::Result<()> {
    writeln!(input, "{schema} {}", instance.is_some())?;
    for (name, value) in instance.into_iter().flatten() {
        writeln!(input, "{} {value}", Value::from(name.as_str()))?;
    }
    input.flush()
}

/// Answers [`in_child`]. The caller must then end the process, because the check may still run.
///
/// # Errors
///
/// The input is malformed, the check has panicked, or the parent has ended.
pub fn serve_parent() -> io::Result<()> {
    let begun = Instant::now();
    let (answer, answered) = mpsc::channel();
    thread::spawn(move || answer.send(check_input()));
    let exceeded = |limit: String| {
        Err(Refusal {
            reason: format!("a check may take at most {limit}"),
            violations: Vec::new(),
        })
    };
    let result = loop {
        match answered.recv_timeout(CHECK_INTERVAL) {
            Ok(result) => break result?,
            Err(RecvTimeoutError::Disconnected) => {
                return Err(io::Error::other("the thread of the check panicked"));
            }
            Err(_) if begun.elapsed() > TIME_MAX => {
                break exceeded(format!("{} seconds", TIME_MAX.as_secs()));
            }
            Err(_) if resident_mib() > Some(MEMORY_MIB_MAX) => {
                break exceeded(format!("{MEMORY_MIB_MAX} MiB of memory"));
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
    };
    let violation = |Violation { pointer, detail }| (pointer, detail);
    let refusal: Option<Encoded> = result.err().map(|Refusal { reason, violations }| {
        (reason, violations.into_iter().map(violation).collect())
    });
    let mut output = io::stdout().lock();
    serde_json::to_writer(&mut output, &refusal)?;
    output.flush()
}

fn check_input() -> io::Result<Result<(), Refusal>> {
    let mut input = Vec::new();
    io::stdin().read_to_end(&mut input)?;
    let mut values = Deserializer::from_slice(&input)
        .into_iter()
        .collect::<Result<Vec<Value>, _>>()?
        .into_iter();
    let schema = values.next().unwrap_or_default();
    if values.next() != Some(Value::Bool(true)) {
        return Ok(crate::check(&schema));
    }
    let members =
        std::iter::from_fn(|| Some((values.next()?.as_str()?.to_owned(), values.next()?)));
    Ok(crate::validate(&schema, &members.collect()))
}

fn resident_mib() -> Option<usize> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let kib: usize = status
        .split_once("VmRSS:")?
        .1
        .split_whitespace()
        .next()?
        .parse()
        .ok()?;
    Some(kib / 1024)
}
