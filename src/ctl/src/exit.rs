//! Describes how a command failed, using etcdctl's exit codes and error messages.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use client::{Holder, Problem};
use etcd_client::Error;
use rest_model::{Kind, Violation};
use serde::Deserialize;

use crate::etcd_message::{self, has_message};
use crate::printable;

/// The exit code when the command's target doesn't exist.
const ABSENT: u8 = 7;

/// The exit code when a lock wasn't free or no message arrived in time. It's the same code that
/// `timeout(1)` uses.
const TOO_LATE: u8 = 124;

/// The exit code for all other errors in a command that runs the user's program.
const WITH_CHILD_PROCESS: u8 = 125;

/// The exit code for invalid arguments.
const BAD_ARGS: u8 = 128;

/// An exit code and the error message to print.
#[derive(Debug, Default)]
pub(crate) struct Exit {
    pub(crate) code: u8,
    /// The message to print, or `None` if it has already been printed.
    pub(crate) text: Option<String>,
    /// The kind of problem that a member responded with, if this release knows it.
    pub(crate) problem: Option<Kind>,
    /// The reason for a timeout, which etcdctl's timeout message doesn't include.
    pub(crate) silence: Option<String>,
    /// Whether a failed connection may have been the cause.
    pub(crate) suspects_connection: bool,
    /// Whether the cause was a lost lock or lost leadership.
    pub(crate) is_loss: bool,
    /// Whether Ctrl-C killed the user's program.
    pub(crate) is_ctrl_c: bool,
    /// Whether `code` came from the user's program.
    is_passed_on: bool,
}

/// The part of a problem that lists validation errors.
#[derive(Default, Deserialize)]
struct Violations {
    errors: Vec<Violation>,
}

impl Exit {
    fn new(code: u8, text: impl Into<String>) -> Self {
        Self {
            code,
            text: Some(text.into()),
            ..Self::default()
        }
    }

    /// The request failed.
    pub(crate) fn failed(text: impl Into<String>) -> Self {
        Self::new(1, text)
    }

    /// Reports that we couldn't connect or that the login was rejected.
    pub(crate) fn bad_connection(text: impl Into<String>) -> Self {
        Self::new(2, text)
    }

    pub(crate) fn invalid_input(text: impl Into<String>) -> Self {
        Self::new(3, text)
    }

    /// Reports that a flag refers to something nonexistent.
    pub(crate) fn bad_feature(text: impl Into<String>) -> Self {
        Self::new(4, text)
    }

    /// Reports that the server terminated a watch.
    pub(crate) fn interrupted(text: impl Into<String>) -> Self {
        Self::new(5, text)
    }

    /// Reports a failure to read or write a file.
    pub(crate) fn io(error: &std::io::Error) -> Self {
        Self::new(6, error.to_string())
    }

    /// Reports that the command's target doesn't exist.
    pub(crate) fn absent(text: impl Into<String>) -> Self {
        Self::new(ABSENT, text)
    }

    pub(crate) const fn is_absent(&self) -> bool {
        self.code == ABSENT
    }

    /// Reports that the command's target is in use or was changed concurrently.
    pub(crate) fn conflict(text: impl Into<String>) -> Self {
        Self::new(8, text)
    }

    /// Reports that a member or a proxy rejected a REST request.
    fn rejected(problem: &Problem) -> Self {
        // A 404 or 409 without a code came from a proxy, so it says nothing about the target.
        if problem.code.is_none() {
            return Self::failed(printable::line(problem.to_string().trim_start()));
        }
        let kind = kind_of(problem);
        let Violations { errors } = Violations::deserialize(&problem.document).unwrap_or_default();
        let errors: String = errors.iter().map(violation_line).collect();
        let hint = if kind == Some(Kind::RolloutActive) {
            "; to see the rollout's progress, run \"config rollout\" with the same --ns. To send \
             its release to all clients, add \"promote\" to that command. To withdraw the \
             release and discard its changes, retry with --abort-rollout"
        } else {
            ""
        };
        // The detail may quote other clients.
        let text = format!("{}{errors}{hint}", printable::line(&problem.detail));
        let exit = match problem.status {
            404 => Self::absent(text),
            409 | 412 => Self::conflict(text),
            _ => Self::failed(text),
        };
        Self {
            problem: kind,
            ..exit
        }
    }

    /// Adapts an error for a user who gave no credentials, suggesting flags instead of HTTP headers.
    pub(crate) fn without_credentials(mut self) -> Self {
        if self.problem == Some(Kind::Unauthenticated) {
            let text = "the request has no access token; pass --user NAME or set QUORATE_TOKEN";
            self.text = Some(text.to_owned());
        }
        self
    }

    pub(crate) fn bad_args(text: impl Into<String>) -> Self {
        Self::new(BAD_ARGS, text)
    }

    /// Reports a timeout while waiting for a lock to become free, a barrier to open, or a message
    /// to arrive.
    pub(crate) fn too_late(text: impl Into<String>) -> Self {
        Self::new(TOO_LATE, text)
    }

    /// Reports that a lock or leadership didn't become free in time.
    pub(crate) fn held(holder: Option<&Holder>) -> Self {
        Self::too_late(held_by(holder))
    }

    /// Reports that a lock or leadership wasn't renewed before its deadline.
    pub(crate) fn expired() -> Self {
        Self {
            is_loss: true,
            ..Self::conflict(
                "claim lost: the session couldn't be renewed in time, so another client may take \
                 over",
            )
        }
    }

    pub(crate) fn suspecting_connection(self) -> Self {
        Self {
            suspects_connection: true,
            ..self
        }
    }

    /// Remaps the CLI's own exit codes so that they can be told apart from those of the user's
    /// program.
    pub(crate) fn with_child_process(self) -> Self {
        let is_distinct = self.is_passed_on || matches!(self.code, TOO_LATE | BAD_ARGS);
        if is_distinct {
            self
        } else {
            Self {
                code: WITH_CHILD_PROCESS,
                ..self
            }
        }
    }

    /// Passes on the exit code of the user's program. If a signal killed the program, the code
    /// follows the shell's convention.
    pub(crate) fn from_status(status: ExitStatus) -> Result<(), Self> {
        let exit = match (status.code(), status.signal()) {
            (Some(0), _) => return Ok(()),
            (Some(code), _) => Self::new(
                u8::try_from(code).unwrap_or(1),
                format!("exit status {code}"),
            ),
            (None, signal) => Self::new(
                u8::try_from(128 + signal.unwrap_or(0)).unwrap_or(1),
                status.to_string(),
            ),
        };
        Err(Self {
            is_passed_on: true,
            ..exit
        })
    }

    /// Reports a failure whose reason has already been printed.
    pub(crate) fn already_reported() -> Self {
        Self {
            code: 1,
            ..Self::default()
        }
    }
}

impl From<Error> for Exit {
    fn from(error: Error) -> Self {
        let text = text_of(&error);
        match &error {
            // etcdctl logs in while it connects, so a rejected login counts as a connection
            // failure.
            Error::Config(_) | Error::LeaseExpired => Self::bad_connection(text),
            Error::Status { .. } if has_message(&error, etcd_message::LOGIN_FAILED) => {
                Self::bad_connection(text)
            }
            Error::Status {
                limit: Some(limit), ..
            } => Self::failed(format!("{text}\n{limit}")),
            Error::TimedOut { .. } => Self {
                silence: Some(error.to_string()),
                ..Self::failed(text).suspecting_connection()
            },
            Error::Interrupted(_) => Self::failed(text).suspecting_connection(),
            _ => Self::failed(text),
        }
    }
}

impl From<client::Error> for Exit {
    fn from(error: client::Error) -> Self {
        match &error {
            client::Error::Problem(problem) => Self::rejected(problem),
            client::Error::LockHeld(holder) => Self::held(holder.as_deref()),
            client::Error::LockLost(_) => Self {
                is_loss: true,
                ..Self::conflict(printable::line(&error.to_string()))
            },
            _ => Self::failed(printable::line(&error.to_string())).suspecting_connection(),
        }
    }
}

/// Returns the kind of `problem`, or `None` if it came from a proxy or only a newer release knows it.
pub(crate) fn kind_of(problem: &Problem) -> Option<Kind> {
    problem.code.as_deref().and_then(Kind::from_slug)
}

/// Describes the lock holder or leader. etcd clients don't have names, so they appear as "another
/// client".
pub(crate) fn held_by(holder: Option<&Holder>) -> String {
    let mut text = match holder.and_then(|holder| holder.name.as_deref()) {
        Some(name) => format!("held by client \"{name}\""),
        None => "held by another client".to_owned(),
    };
    if let Some(owner) = holder.and_then(|holder| holder.owner.as_deref()) {
        text += &format!(" (owner {owner})");
    }
    printable::line(&text)
}

/// Returns the message that etcdctl would print for `error`.
pub(crate) fn text_of(error: &Error) -> String {
    match error {
        Error::TimedOut { .. } => "context deadline exceeded".to_owned(),
        Error::Status { code, message, .. } if !has_message(error, etcd_message::ANY) => {
            format!("rpc error: code = {code:?} desc = {message}")
        }
        _ => error.to_string(),
    }
}

/// Formats one of a problem's `errors` on a new line. An empty pointer means the whole document.
fn violation_line(Violation { pointer, detail }: &Violation) -> String {
    let separator = if pointer.is_empty() { "" } else { ": " };
    let text = printable::line(&format!("{pointer}{separator}{detail}"));
    format!("\n  {text}")
}
