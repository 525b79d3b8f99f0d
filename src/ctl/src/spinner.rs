//! Shows on stderr that long work goes on. Prints nothing unless stderr is a terminal.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

/// Interval at which the spinner is drawn.
const TICK: Duration = Duration::from_millis(100);

/// Shows `message` and the elapsed time while `work` runs.
pub(crate) async fn during<T>(message: &str, work: impl Future<Output = T>) -> T {
    let _spinner = with_message(message);
    work.await
}

/// Shows a message that the caller can replace, and the elapsed time, until the result is dropped.
pub(crate) fn with_message(message: &str) -> ProgressBar {
    start("{spinner} {msg} ({elapsed})", message)
}

/// Shows `subject` and a message that the caller can replace, until the result is dropped. The
/// message is cut to one line, since a wrapped one would overwrite any warnings printed meanwhile.
pub(crate) fn status(subject: &str, message: &str) -> ProgressBar {
    start("{spinner} {prefix} ({elapsed}): {wide_msg}", message).with_prefix(subject.to_owned())
}

/// Shows a count that the caller raises, followed by `message`, until the result is dropped.
pub(crate) fn counter(message: &str) -> ProgressBar {
    start("{spinner} {pos} {msg} ({elapsed})", message)
}

/// Shows `message` and a number of bytes that the caller raises, until the result is dropped.
#[must_use]
pub fn byte_counter(message: &str) -> ProgressBar {
    start("{spinner} {msg}: {bytes} ({elapsed})", message)
}

/// Shows a bar that the caller fills up to `total`, followed by `message`, until the result is
/// dropped.
pub(crate) fn bar(total: u64, message: &str) -> ProgressBar {
    let bar = start(
        "{bar:30} {human_pos}/{human_len} {msg} ({eta} left)",
        message,
    );
    bar.set_length(total);
    bar
}

fn start(template: &'static str, message: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("the templates are valid");
    let spinner = ProgressBar::new_spinner()
        .with_style(style)
        .with_message(message.to_owned());
    spinner.enable_steady_tick(TICK);
    spinner
}
