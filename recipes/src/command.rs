//! Defines the table of recipes, which lists each one's log tag, command, and outcome.
//!
//! A command is a type with `facts`, `check`, and `apply` methods, a `wire!` table of its fields,
//! and a row in this file. The row's `needs` clause gives the permission that any proposer must
//! have. Commands that act for a particular session omit this clause and define a `permission`
//! method instead. The last two columns are the command's [`Effect`] and [`Repeat`].
//!
//! Tags are allocated in ranges:
//!
//! - 1–19: locks and sessions
//! - 20–24: elections
//! - 25–49: other recipes
//! - 50–69: configuration
//! - 70–79: HTTP
//!
//! Never reuse a tag. Gaps within a range, such as 51 and 52, are tags that have been retired.
//! Stored outcomes are tagged separately, and gaps in their numbering are also retired tags.

use bytes::Bytes;
use model::{CodecError, LeaseId, PermissionKind, Wire, wire};

use crate::barrier::{AbortBarrier, Arrive, BarrierOutcome};
use crate::config::{
    AckOutcome, Acknowledge, ControlOutcome, ControlRollout, EndWait, Publish, PublishOutcome,
    RemoveRelease, WaitOutcome,
};
use crate::counter::{CounterOutcome, Increment, SetCounter};
use crate::dead_letter::{RetryLetter, RetryOutcome};
use crate::election::{Campaign, Proclaim, ProclaimOutcome};
use crate::facts::{Effect, Facts, Repeat, Work};
use crate::group::{Join, JoinOutcome};
use crate::lock::{
    CancelClaim, ChangeLimit, Claim, ClaimOutcome, LimitOutcome, SetLimit, Unlock, UnlockOutcome,
    Withdraw, WithdrawOutcome,
};
use crate::queue::{Send, SendOutcome, Settle, SettleOutcome, Take, TakeOutcome};
use crate::schedule::{ScheduleOutcome, SetSchedule, Tick};
use crate::session::{OpenChosenSession, OpenSession, Session, SessionOutcome};
use crate::stored_outcome::{StoresOutcome, stored_outcomes};
use crate::{
    Idempotent, IdempotentOutcome, Invalid, Ledger, PutExpiring, PutExpiringOutcome, Remove,
    RemoveOutcome, RequiredPermission, TrimResponses,
};

/// Ties a command type to its log tag and its outcome type.
pub trait Recipe: Wire + Into<Command> {
    /// The first byte of the encoded command in the log.
    const TAG: u8;

    /// The result of applying this command.
    type Outcome;

    /// Extracts this recipe's outcome, or returns `None` if `outcome` belongs to a different
    /// recipe.
    fn outcome(outcome: Outcome) -> Option<Self::Outcome>;
}

/// Expands to `Some(session)` for rows marked `Party`, and to `None` for all other rows.
macro_rules! party {
    (Party, $command:ident, $session:expr) => {
        Some($session)
    };
    ($repeat:ident, $command:ident, $session:expr) => {{
        let _ = $command;
        None
    }};
}

macro_rules! recipes {
    ($(
        $(#[$doc:meta])*
        tag $tag:literal: $name:ident $(needs $permission_kind:ident)? -> $outcome:ty,
        effect: $effect:ident, repeat: $repeat:ident $(($stored:literal))?;
    )+) => {
        /// A recipe command, as recorded in the log.
        ///
        /// Never change what an existing variant means. To change a command's behavior, add a new
        /// variant.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Command {
            $($(#[$doc])* $name($name),)+
        }

        /// The result of applying a command.
        ///
        /// Outcomes are never sent between members. Each member computes the same outcome when it
        /// applies the command.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Outcome {
            /// The command is invalid regardless of the current state. Nothing was written.
            Invalid(Invalid),
            $(#[doc = concat!("Of `", stringify!($name), "`.")] $name($outcome),)+
        }

        wire! { Command: $($tag command => $name(command),)+ }

        stored_outcomes! { $($($stored $name,)?)+ }

        /// Maps each tag to its effect, so we can look up a command's effect without decoding the
        /// command.
        const EFFECTS: &[(u8, Effect)] = &[$(($tag, Effect::$effect),)+];

        $(
            impl From<$name> for Command {
                fn from(recipe: $name) -> Self {
                    Self::$name(recipe)
                }
            }

            impl Recipe for $name {
                const TAG: u8 = $tag;
                type Outcome = $outcome;

                fn outcome(outcome: Outcome) -> Option<$outcome> {
                    let Outcome::$name(outcome) = outcome else {
                        return None;
                    };
                    Some(outcome)
                }
            }

            $(
                impl $name {
                    const fn permission(&self) -> RequiredPermission<'_> {
                        RequiredPermission::any_owner(PermissionKind::$permission_kind)
                    }
                }
            )?
        )+

        impl Command {
            /// Validates the command without looking at any state.
            ///
            /// # Errors
            ///
            /// Returns an error describing what's wrong. The command would fail in any state, so
            /// the caller shouldn't propose it.
            pub fn check(&self) -> Result<(), Invalid> {
                match self {
                    $(Self::$name(command) => command.check(),)+
                }
            }

            /// Returns what the command costs, which keys it touches, and who may propose it.
            #[must_use]
            pub fn facts(&self) -> Facts<'_> {
                match self {
                    $(Self::$name(command) => command.facts(),)+
                }
            }

            pub(crate) const fn effect(&self) -> Effect {
                match self {
                    $(Self::$name(_) => Effect::$effect,)+
                }
            }

            pub(crate) const fn repeat(&self) -> Repeat {
                match self {
                    $(Self::$name(_) => Repeat::$repeat $(($stored))?,)+
                }
            }

            /// Returns the session on whose behalf the command takes a queue position, or `None` if
            /// the command's row isn't marked `Party`.
            pub(crate) const fn party(&self) -> Option<&Session> {
                match self {
                    $(Self::$name(command) => party!($repeat, command, &command.session),)+
                }
            }

            pub(crate) const fn party_mut(&mut self) -> Option<&mut Session> {
                match self {
                    $(Self::$name(command) => party!($repeat, command, &mut command.session),)+
                }
            }

            /// Returns the permission that the proposer must have.
            #[must_use]
            pub fn permission(&self) -> RequiredPermission<'_> {
                match self {
                    $(Self::$name(command) => command.permission(),)+
                }
            }
        }

        /// Applies a command to the ledger and returns its outcome.
        ///
        /// This is deterministic: the outcome and the writes depend only on the command and the
        /// ledger.
        ///
        /// # Errors
        ///
        /// Returns an error if the ledger fails locally. The command may have been partly applied,
        /// so the caller must discard the ledger.
        pub fn apply<L: Ledger>(command: &Command, ledger: &mut L) -> Result<Outcome, L::Fault> {
            if let Err(invalid) = command.check() {
                return Ok(Outcome::Invalid(invalid));
            }
            match command {
                $(Command::$name(command) => command.apply(ledger).map(Outcome::$name),)+
            }
        }
    };
}

recipes! {
    /// Opens a session.
    tag 1: OpenSession needs Participate -> SessionOutcome, effect: Ordinary, repeat: Stored(1);
    /// Releases a claim by deleting its key.
    tag 3: Unlock -> UnlockOutcome, effect: Frees, repeat: Safe;
    /// Takes a position in a wait queue of any kind.
    tag 4: Claim -> ClaimOutcome, effect: Ordinary, repeat: Party;
    /// Withdraws a claim.
    tag 5: Withdraw -> WithdrawOutcome, effect: Frees, repeat: Safe;
    /// Sets a semaphore's limit.
    tag 7: SetLimit needs Participate -> LimitOutcome, effect: Ordinary, repeat: Safe;
    /// Opens a session with an ID chosen by the client.
    tag 9: OpenChosenSession needs Participate -> SessionOutcome, effect: Ordinary, repeat: Safe;
    /// Withdraws a claim on a client's behalf.
    tag 10: CancelClaim -> WithdrawOutcome, effect: Frees, repeat: Safe;
    /// Declares a semaphore's limit or clears its override.
    tag 11: ChangeLimit needs Participate -> LimitOutcome, effect: Ordinary, repeat: Safe;
    /// Enters an election as a candidate.
    tag 20: Campaign -> ClaimOutcome, effect: Ordinary, repeat: Party;
    /// Updates the value proclaimed by an election's leader.
    tag 21: Proclaim -> ProclaimOutcome, effect: Ordinary, repeat: Safe;
    /// Records a party's arrival at a barrier.
    tag 45: Arrive needs Participate -> BarrierOutcome, effect: Ordinary, repeat: Safe;
    /// Aborts a barrier.
    tag 46: AbortBarrier needs Participate -> BarrierOutcome, effect: Ordinary, repeat: Safe;
    /// Adds to a counter.
    tag 32: Increment needs Participate -> CounterOutcome, effect: Ordinary, repeat: Stored(3);
    /// Sets a counter's value.
    tag 33: SetCounter needs Participate -> CounterOutcome, effect: Ordinary, repeat: Stored(13);
    /// Adds a session to a group.
    tag 34: Join -> JoinOutcome, effect: Ordinary, repeat: Party;
    /// Sends a message to a queue.
    tag 35: Send needs Participate -> SendOutcome, effect: Ordinary, repeat: Stored(4);
    /// Takes a message from a queue, starting a delivery.
    tag 36: Take -> TakeOutcome, effect: Drains, repeat: Stored(5);
    /// Settles the delivery of a message.
    tag 37: Settle -> SettleOutcome, effect: Frees, repeat: Safe;
    /// Moves a dead letter back to its queue.
    tag 47: RetryLetter needs Participate -> RetryOutcome, effect: Ordinary, repeat: Stored(15);
    /// Creates, updates, or deletes a schedule.
    tag 42: SetSchedule needs Participate -> ScheduleOutcome, effect: Ordinary, repeat: Stored(14);
    /// Records that a schedule has come due.
    tag 43: Tick needs Write -> ScheduleOutcome, effect: Ordinary, repeat: Safe;
    /// Records the result that a client reported for a release.
    tag 53: Acknowledge -> AckOutcome, effect: Ordinary, repeat: Safe;
    /// Promotes or aborts a rollout.
    tag 54: ControlRollout -> ControlOutcome, effect: Drains, repeat: Stored(9);
    /// Handles the expiry of a rollout's timer.
    tag 55: EndWait needs Publish -> WaitOutcome, effect: Drains, repeat: Safe;
    /// Removes a release.
    tag 56: RemoveRelease needs Publish -> RemoveOutcome, effect: Ordinary, repeat: Safe;
    /// Publishes a release.
    tag 57: Publish -> PublishOutcome, effect: Ordinary, repeat: Stored(8);
    /// Wraps another command so that it runs at most once.
    tag 70: Idempotent -> Box<IdempotentOutcome>, effect: Ordinary, repeat: Safe;
    /// Writes a key that expires after a TTL.
    tag 71: PutExpiring needs Write -> PutExpiringOutcome, effect: Ordinary, repeat: Safe;
    /// Removes a resource.
    tag 72: Remove -> RemoveOutcome, effect: Ordinary, repeat: Safe;
    /// Deletes old stored responses. The outcome is the number of responses deleted.
    tag 73: TrimResponses needs Read -> usize, effect: Ordinary, repeat: Safe;
}

impl Command {
    /// Encodes the command for the log.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        Wire::encode(self)
    }

    /// Decodes a command without copying. The result shares memory with `input`.
    ///
    /// # Errors
    ///
    /// Returns [`CodecError`] unless `input` contains exactly one command.
    pub fn decode(input: Bytes) -> Result<Self, CodecError> {
        Wire::decode(input)
    }

    /// Returns whether an encoded command releases something that other clients may be waiting on,
    /// such as a claim, an in-flight message, or a candidacy. Only the tag is inspected.
    #[must_use]
    pub fn frees(encoded: &[u8]) -> bool {
        encoded
            .first()
            .is_some_and(|tag| EFFECTS.contains(&(*tag, Effect::Frees)))
    }

    /// Returns whether a namespace quota can cause this command to be rejected.
    #[must_use]
    pub fn is_subject_to_quota(&self) -> bool {
        if let Self::Idempotent(once) = self
            && let Some(command) = &once.command
        {
            return command.is_subject_to_quota();
        }
        match self.effect() {
            Effect::Ordinary => true,
            Effect::Drains | Effect::Frees => false,
        }
    }

    /// Returns whether the command may read or write thousands of keys.
    #[must_use]
    pub fn may_take_long(&self) -> bool {
        match self.facts().work {
            Work::Short | Work::Measures(..) => false,
            Work::Long => true,
        }
    }
}

#[cfg(test)]
mod tests;
