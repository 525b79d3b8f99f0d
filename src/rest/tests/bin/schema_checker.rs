//! The schema checker of the members in this crate's tests. It runs the same code as `quorate`.

use std::process::ExitCode;

fn main() -> ExitCode {
    configuration::schema::run_if_checker().unwrap_or(ExitCode::FAILURE)
}
