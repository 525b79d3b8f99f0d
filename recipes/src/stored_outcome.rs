//! Stored outcomes, so that a repeated request gets the original response.
//!
//! All members write the same bytes, whatever their version: a changed form gets a new tag.

use model::{LeaseId, Wire};

use crate::Ledger;

/// A command that is not safe to repeat. Its row in the table of commands says `Stored`.
pub(crate) trait StoresOutcome {
    /// The command's outcome.
    type Outcome;

    /// The part of the outcome that is stored. Keep it small.
    type Stored: Wire;

    /// The part to store; `None` for a refusal, so that a retry is executed anew. An overwrite
    /// that changed nothing is no refusal: its duplicate could undo a later write.
    fn store(outcome: &Self::Outcome) -> Option<Self::Stored>;

    /// The outcome for a repeated request.
    fn restore<L: Ledger>(stored: Self::Stored, ledger: &L) -> Result<Self::Outcome, L::Fault>;

    /// Whether the keys in `stored`, if any, can be those of this command. Root can store anything.
    fn fits(&self, stored: &Self::Stored) -> bool;

    /// The lease that the command names, if it may grant one.
    fn lease(&self) -> Option<LeaseId>;
}

/// Defines `StoredOutcome` from the rows of the table of commands that say `Stored`.
macro_rules! stored_outcomes {
    ($($tag:literal $name:ident,)+) => {
        /// The stored outcome of any command.
        pub(crate) enum StoredOutcome {
            $($name(<$name as StoresOutcome>::Stored),)+
        }

        wire! { StoredOutcome:
            $($tag stored => $name(stored),)+
        }

        impl StoredOutcome {
            pub(crate) fn from_outcome(outcome: &Outcome) -> Option<Self> {
                $(if let Outcome::$name(outcome) = outcome {
                    return $name::store(outcome).map(Self::$name);
                })+
                None
            }

            pub(crate) fn restore<L: Ledger>(self, ledger: &L) -> Result<Outcome, L::Fault> {
                match self {
                    $(Self::$name(stored) => $name::restore(stored, ledger).map(Outcome::$name),)+
                }
            }

            /// Whether it can be the outcome of `command`, whose row says `Stored`.
            pub(crate) fn fits(&self, command: &Command) -> bool {
                match self {
                    $(Self::$name(stored) => {
                        matches!(command, Command::$name(command) if command.fits(stored))
                    })+
                }
            }
        }

        impl Command {
            /// The lease that the command may grant, if its row says `Stored`.
            pub(crate) fn lease(&self) -> Option<LeaseId> {
                $(if let Self::$name(command) = self {
                    return StoresOutcome::lease(command);
                })+
                None
            }
        }
    };
}

pub(crate) use stored_outcomes;
