//! Tools and kernel features that `make test-all` cannot provide on every machine.

use std::io::Write;
use std::process::Command;

/// Returns whether the command `probe` succeeds. If it fails, this names the test and the remedy.
///
/// # Panics
///
/// The probe fails and `CI` is set: there, every test must run completely.
pub(crate) fn is_available(probe: &[&str], remedy: &str) -> bool {
    let output = Command::new(probe[0]).args(&probe[1..]).output();
    if output.is_ok_and(|output| output.status.success()) {
        return true;
    }
    let reason = format!("`{}` fails: {remedy}", probe.join(" "));
    let is_ci = std::env::var_os("CI").is_some_and(|value| !value.is_empty());
    assert!(!is_ci, "{reason}");
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a test");
    // The test harness hides what a passing test prints with `eprintln!`.
    let mut stderr = std::io::stderr();
    writeln!(stderr, "SKIPPED in {test}: {reason}").expect("stderr is open");
    false
}
