//! The table of all recipes: the tag of each in the log, its command, and its outcome.
//!
//! A new recipe is a type with `check` and `apply`, a `wire!` table for its fields, and a row here.
//! `needs` names the right that any proposer of the command needs. A command for one session has
//! `permission` instead. Tags are never reused. They come in ranges: locks and sessions 1 to 19,
//! elections 20 to 24, synchronisers 25 to 49, configuration 50 to 69, HTTP 70 to 79.

use bytes::Bytes;
use model::{CodecError, KeyRange, Right, Wire, wire};

use crate::config::{
    AckOutcome, Acknowledge, ControlOutcome, ControlRollout, EditDraft, EditOutcome, EndWait,
    LabelOutcome, MoveLabel, Publish, PublishOutcome, RemoveRelease, WaitOutcome,
};
use crate::sync::{
    Arrive, ArriveOutcome, CountDown, CounterOutcome, DropLatch, Enter, EnterOutcome, HoldBarrier,
    HoldOutcome, Increment, Join, JoinOutcome, LatchOutcome, Leave, LeaveOutcome, ScheduleOutcome,
    Send, SetCounter, SetLatch, SetSchedule, Settle, SettleOutcome, Take, TakeOutcome, Tick,
};
use crate::{
    Amend, AmendOutcome, Amendment, Campaign, Claim, ClaimOutcome, ClaimTarget, GiveUp,
    GiveUpExtent, GiveUpOutcome, Idempotent, IdempotentOutcome, Invalid, Ledger, LimitOutcome,
    Notify, NotifyOutcome, OpenChosenSession, OpenSession, Proclaim, ProclaimOutcome, PutExpiring,
    PutExpiringOutcome, Release, ReleaseOutcome, Remove, RemoveOutcome, RequiredPermission,
    SessionOutcome, SetLimit, TakeBack, TrimResponses,
};

/// The command of one recipe.
pub trait Recipe: Wire + Into<Command> {
    /// Its first byte in the log.
    const TAG: u8;

    /// Result of the command.
    type Outcome;

    /// The outcome of this recipe's command; none if `outcome` is that of another recipe.
    fn outcome(outcome: Outcome) -> Option<Self::Outcome>;
}

macro_rules! recipes {
    ($($(#[$doc:meta])* $tag:literal $name:ident $(needs $right:ident)? -> $outcome:ty,)+) => {
        /// The command of any recipe. A changed behaviour arrives as a new variant, never as a new
        /// meaning of an old one.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Command {
            $($(#[$doc])* $name($name),)+
        }

        /// Result of a command. It is equal on all members and never sent: each member gets it by
        /// applying the command.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Outcome {
            /// The command is invalid in any state. Nothing was written.
            Invalid(Invalid),
            $(#[doc = concat!("Of `", stringify!($name), "`.")] $name($outcome),)+
        }

        wire! { Command: $($tag command => $name(command),)+ }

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
                    match outcome {
                        Outcome::$name(outcome) => Some(outcome),
                        _ => None,
                    }
                }
            }

            $(
                impl $name {
                    const fn permission(&self) -> RequiredPermission<'_> {
                        RequiredPermission::of_any(Right::$right)
                    }
                }
            )?
        )+

        impl Command {
            /// Checks the parts that need no state.
            ///
            /// # Errors
            ///
            /// The defect. Do not propose the command: it would fail in any state.
            pub fn check(&self) -> Result<(), Invalid> {
                match self {
                    $(Self::$name(command) => command.check(),)+
                }
            }

            /// The permission that the proposer needs.
            #[must_use]
            pub fn permission(&self) -> RequiredPermission<'_> {
                match self {
                    $(Self::$name(command) => command.permission(),)+
                }
            }
        }

        /// Executes a command on `ledger`. Outcome and writes depend on the command and the ledger
        /// alone.
        ///
        /// # Errors
        ///
        /// A local failure of the ledger. The command is then half executed: discard the ledger.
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
    1 OpenSession needs TakePart -> SessionOutcome,
    /// Deletes the key of a claim.
    3 Release -> ReleaseOutcome,
    /// Claims positions in wait queues of any kind.
    4 Claim -> ClaimOutcome,
    /// Gives up a claim, or a part of it.
    5 GiveUp -> GiveUpOutcome,
    /// Changes a claim.
    6 Amend -> AmendOutcome,
    /// Sets the limit of a semaphore.
    7 SetLimit needs TakePart -> LimitOutcome,
    /// Notifies a session about one of its claims.
    8 Notify needs TakePart -> NotifyOutcome,
    /// Opens a session whose id a client chose.
    9 OpenChosenSession needs TakePart -> SessionOutcome,
    /// Gives up a claim for a client.
    10 TakeBack -> GiveUpOutcome,
    /// Makes a session a candidate in an election.
    20 Campaign -> ClaimOutcome,
    /// Changes the leader's value.
    21 Proclaim -> ProclaimOutcome,
    /// Closes a barrier.
    25 HoldBarrier needs TakePart -> HoldOutcome,
    /// Enters a double barrier.
    26 Enter -> EnterOutcome,
    /// Leaves a double barrier.
    27 Leave -> LeaveOutcome,
    /// Creates a latch.
    28 SetLatch needs TakePart -> LatchOutcome,
    /// Counts a latch down.
    29 CountDown needs TakePart -> LatchOutcome,
    /// Deletes a latch.
    30 DropLatch needs TakePart -> LatchOutcome,
    /// Arrives at a cyclic barrier.
    31 Arrive -> ArriveOutcome,
    /// Adds to a counter.
    32 Increment needs TakePart -> CounterOutcome,
    /// Sets a counter.
    33 SetCounter needs TakePart -> CounterOutcome,
    /// Joins a group.
    34 Join -> JoinOutcome,
    /// Puts a message into a work queue. The outcome is the message's key.
    35 Send needs TakePart -> Bytes,
    /// Takes a message from a work queue, as a delivery.
    36 Take -> TakeOutcome,
    /// Settles an in-flight message.
    37 Settle -> SettleOutcome,
    /// Creates, changes or deletes a schedule.
    42 SetSchedule needs TakePart -> ScheduleOutcome,
    /// Records that a schedule was due.
    43 Tick needs Write -> ScheduleOutcome,
    /// Writes and deletes keys of a configuration's draft.
    50 EditDraft needs Edit -> EditOutcome,
    /// Creates a release of a configuration.
    51 Publish -> PublishOutcome,
    /// Moves a label to another release.
    52 MoveLabel needs Publish -> LabelOutcome,
    /// Records a client's result with a release.
    53 Acknowledge -> AckOutcome,
    /// Pauses, resumes or aborts a rollout.
    54 ControlRollout -> ControlOutcome,
    /// Ends the wait of a rollout.
    55 EndWait needs Publish -> WaitOutcome,
    /// Deletes a release.
    56 RemoveRelease needs Publish -> RemoveOutcome,
    /// Executes another command, at most once.
    70 Idempotent -> Box<IdempotentOutcome>,
    /// Writes a key that expires.
    71 PutExpiring needs Write -> PutExpiringOutcome,
    /// Deletes a resource.
    72 Remove -> RemoveOutcome,
    /// Deletes old stored responses. The outcome is their number.
    73 TrimResponses needs Read -> usize,
}

impl Command {
    /// The binary form.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        Wire::encode(self)
    }

    /// The command in `input`, whose memory it shares.
    ///
    /// # Errors
    ///
    /// [`CodecError`] when the bytes are not exactly one command.
    pub fn decode(input: Bytes) -> Result<Self, CodecError> {
        Wire::decode(input)
    }

    /// Whether the command in `encoded` releases something that other clients may wait for: a
    /// claim, a position in a barrier, an in-flight message, a candidacy. Nothing is decoded.
    #[must_use]
    pub fn is_release(encoded: &[u8]) -> bool {
        const RELEASES: [u8; 5] = [
            Release::TAG,
            GiveUp::TAG,
            TakeBack::TAG,
            Leave::TAG,
            Settle::TAG,
        ];
        encoded.first().is_some_and(|tag| RELEASES.contains(tag))
    }

    /// Whether the command can read and write thousands of keys.
    #[must_use]
    pub fn may_take_long(&self) -> bool {
        match self {
            Self::SetLatch(_)
            | Self::DropLatch(_)
            | Self::Arrive(_)
            | Self::EditDraft(_)
            | Self::Publish(_)
            | Self::MoveLabel(_)
            | Self::Acknowledge(_)
            | Self::ControlRollout(_)
            | Self::RemoveRelease(_)
            | Self::TrimResponses(_)
            | Self::EndWait(_) => true,
            Self::Remove(remove) => remove.keys.iter().any(KeyRange::is_wide),
            Self::Idempotent(once) => once.command.as_deref().is_some_and(Self::may_take_long),
            _ => false,
        }
    }

    /// The number of keys of a draft that the command writes, apart from those that it reverts.
    #[must_use]
    pub fn draft_writes(&self) -> usize {
        match self {
            Self::EditDraft(edit) => edit.writes.len(),
            Self::Publish(publish) => publish.writes.len(),
            Self::Idempotent(once) => once.command.as_deref().map_or(0, Self::draft_writes),
            _ => 0,
        }
    }

    /// The wait queues and ranges that the command names and may open, for an estimate of its work.
    #[must_use]
    pub fn indexed_ranges(&self) -> Vec<KeyRange> {
        let range = |prefix: &Bytes| KeyRange::prefix(prefix.clone());
        let of_targets = |targets: &[ClaimTarget]| {
            let wait_queues = targets.iter().flat_map(ClaimTarget::wait_queues);
            wait_queues.map(KeyRange::prefix).collect()
        };
        match self {
            Self::Claim(claim) => of_targets(&claim.targets),
            Self::GiveUp(give_up) | Self::TakeBack(TakeBack { give_up, .. }) => {
                match &give_up.extent {
                    GiveUpExtent::IfWaiting(targets) => of_targets(targets),
                    _ => Vec::new(),
                }
            }
            Self::Amend(Amend {
                change: Amendment::Downgrade(prefix) | Amendment::Upgrade(prefix),
                ..
            }) => of_targets(&[ClaimTarget::Writer {
                prefix: prefix.clone(),
            }]),
            Self::Remove(remove) => remove.ranges(),
            Self::Take(take) => vec![range(&take.messages), range(&take.holds)],
            Self::SetLatch(SetLatch { parties, .. })
            | Self::DropLatch(DropLatch { parties, .. }) => vec![range(parties)],
            Self::TrimResponses(trim) => vec![range(&trim.folder)],
            Self::SetLimit(SetLimit { prefix, .. })
            | Self::Campaign(Campaign { prefix, .. })
            | Self::Proclaim(Proclaim { prefix, .. })
            | Self::Enter(Enter { prefix, .. })
            | Self::Leave(Leave { prefix, .. })
            | Self::Arrive(Arrive { prefix, .. }) => vec![range(prefix)],
            Self::Idempotent(once) => once
                .command
                .as_deref()
                .map(Self::indexed_ranges)
                .unwrap_or_default(),
            _ => Vec::new(),
        }
    }

    /// The keys that the end of a timer needs, besides the timer itself; `None` for other commands.
    #[must_use]
    pub fn keys_of_timer(&self) -> Option<Vec<KeyRange>> {
        match self {
            Self::Tick(tick) => Some(tick.keys()),
            Self::EndWait(end) => Some(vec![KeyRange::prefix(end.set.clone())]),
            _ => None,
        }
    }

    /// Whether the command takes a message from a queue. Quotas do not apply to it: it writes a
    /// temporary key, but clients need it to empty the queue.
    #[must_use]
    pub fn takes_message(&self) -> bool {
        match self {
            Self::Take(_) => true,
            Self::Idempotent(once) => once.command.as_deref().is_some_and(Self::takes_message),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests;
