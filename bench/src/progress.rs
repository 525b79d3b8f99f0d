//! Shows a run's progress, as a bar on a terminal and as plain lines anywhere else.

use std::io::IsTerminal as _;

use indicatif::{ProgressBar, ProgressStyle};

use crate::sample::Outcome;

pub(crate) struct Progress {
    bar: ProgressBar,
    appearance: Appearance,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Appearance {
    Bar,
    Lines,
}

impl Progress {
    pub(crate) fn new(steps: usize) -> Self {
        let appearance = if std::io::stderr().is_terminal() {
            Appearance::Bar
        } else {
            Appearance::Lines
        };
        let bar = match appearance {
            Appearance::Bar => ProgressBar::new(steps as u64),
            Appearance::Lines => ProgressBar::hidden(),
        };
        let style = ProgressStyle::with_template(
            "{bar:30} {pos}/{len}  {elapsed} of about {duration}  {msg}",
        );
        bar.set_style(style.expect("the template is constant and valid"));
        Self { bar, appearance }
    }

    pub(crate) fn begin(&self, step: &str) {
        self.bar.set_message(step.to_owned());
        if self.appearance == Appearance::Bar {
            self.bar.tick();
        }
    }

    pub(crate) fn end(&self, step: &str, outcome: &Outcome) {
        self.bar.inc(1);
        let line = format!("{step}: {}", summary(outcome));
        match self.appearance {
            Appearance::Bar => self.bar.println(line),
            Appearance::Lines => eprintln!("{line}"),
        }
    }

    pub(crate) fn finish(&self) {
        self.bar.finish_and_clear();
    }
}

/// Summarizes an outcome in one line.
fn summary(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Measured(sample) => {
            let figures = sample
                .figures
                .iter()
                .map(|(metric, value)| format!("{}: {}", metric.heading(), metric.show(*value)));
            figures.collect::<Vec<_>>().join("; ")
        }
        Outcome::NotOffered(reason) => format!("skipped: {reason}"),
        Outcome::Failed(reason) => format!("FAILED: {reason}"),
    }
}
