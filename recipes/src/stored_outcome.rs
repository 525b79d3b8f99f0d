//! Stored outcomes, so that a repeated request gets the original response.
//!
//! All members write the same bytes, whatever their version: a changed form gets a new tag.
//! Messages are not copied. While the delivery of a message lasts, its key has the content;
//! afterwards the response is that the delivery is over.

use bytes::{Bytes, BytesMut};
use model::{CodecError, KeyValue, LeaseId, Revision, Wire, put_bytes, wire};

use crate::config::{ControlOutcome, EditOutcome, PublishOutcome, Rollout};
use crate::sync::{ArriveOutcome, CounterOutcome, LatchOutcome, TakeOutcome};
use crate::{Ledger, NotifyOutcome, OpenSession, Outcome, SessionOutcome};

/// The part of an outcome that is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StoredOutcome {
    /// A session was opened, alone or together with a position.
    Session { lease: LeaseId, ttl: i64 },
    /// A latch was counted down.
    Latch { remaining: u64, count: u64 },
    /// A counter was increased. The key's value is the number itself.
    Counter {
        value: i64,
        key: Bytes,
        created: Revision,
        written: Revision,
        version: i64,
        lease: LeaseId,
    },
    /// A message was sent.
    Sent { message: Bytes },
    /// A message was taken: its key, and the delivery.
    Delivery {
        message: Bytes,
        hold: Bytes,
        token: Revision,
        attempt: u64,
    },
    /// A session was notified.
    Notified { token: Revision },
    /// A draft was edited.
    Edited { before: Vec<Revision> },
    /// A release was made.
    Published { version: u64 },
    /// A rollout was controlled.
    Controlled(Rollout),
    /// A party arrived at this generation of a cyclic barrier, with a new session.
    Arrival {
        lease: LeaseId,
        ttl: i64,
        generation: u64,
    },
}

wire! { StoredOutcome:
    1 lease ttl => Session { lease, ttl },
    2 remaining count => Latch { remaining, count },
    3 value key created written version lease => Counter {
        value, key, created, written, version, lease
    },
    4 message => Sent { message },
    5 message hold token attempt => Delivery { message, hold, token, attempt },
    6 token => Notified { token },
    7 before => Edited { before },
    8 version => Published { version },
    9 rollout: document => Controlled(rollout),
    10 lease ttl generation => Arrival { lease, ttl, generation },
}

/// A rollout is stored as JSON, as in its key.
mod document {
    use super::{Bytes, BytesMut, CodecError, Rollout, Wire, put_bytes};

    pub(super) fn put(rollout: &Rollout, out: &mut BytesMut) {
        put_bytes(&rollout.write_out(), out);
    }

    pub(super) fn get(from: &mut Bytes) -> Result<Rollout, CodecError> {
        Rollout::parse(&Bytes::get(from)?).ok_or(CodecError::new("not a rollout"))
    }
}

impl StoredOutcome {
    /// The part of an outcome to store; none if the command changed nothing that a repetition would
    /// change again.
    pub(crate) fn of(outcome: &Outcome) -> Option<Self> {
        Some(match outcome.clone() {
            Outcome::OpenSession(SessionOutcome::Opened { lease, ttl }) => {
                Self::Session { lease, ttl }
            }
            Outcome::CountDown(LatchOutcome::Counted {
                remaining,
                count,
                is_changed: true,
            }) => Self::Latch { remaining, count },
            Outcome::Increment(CounterOutcome::Changed { value, counter }) => {
                let KeyValue {
                    key,
                    create_revision: created,
                    mod_revision: written,
                    version,
                    lease,
                    ..
                } = counter;
                Self::Counter {
                    value,
                    key,
                    created,
                    written,
                    version,
                    lease,
                }
            }
            Outcome::Send(message) => Self::Sent { message },
            Outcome::Take(TakeOutcome::Taken {
                message,
                hold,
                attempt,
            }) => Self::Delivery {
                message: message.key,
                hold: hold.key,
                token: hold.create_revision,
                attempt,
            },
            Outcome::Notify(NotifyOutcome::Notified { token }) => Self::Notified { token },
            Outcome::EditDraft(EditOutcome::Edited { before }) => Self::Edited { before },
            Outcome::Publish(PublishOutcome::Published { version }) => Self::Published { version },
            Outcome::ControlRollout(ControlOutcome::Done(rollout)) => Self::Controlled(rollout),
            _ => return None,
        })
    }

    /// The outcome of opening a session.
    pub(crate) const fn session(open: &OpenSession) -> Self {
        Self::Session {
            lease: open.lease,
            ttl: open.ttl,
        }
    }

    /// The outcome of an arrival at a cyclic barrier, if the party arrived.
    pub(crate) const fn arrival(open: &OpenSession, outcome: &Outcome) -> Option<Self> {
        match outcome {
            Outcome::Arrive(
                ArriveOutcome::Waiting { generation, .. } | ArriveOutcome::Tripped { generation },
            ) => Some(Self::Arrival {
                lease: open.lease,
                ttl: open.ttl,
                generation: *generation,
            }),
            _ => None,
        }
    }

    /// The generation of a cyclic barrier at which a party arrived.
    pub(crate) const fn generation(&self) -> Option<u64> {
        match self {
            Self::Arrival { generation, .. } => Some(*generation),
            _ => None,
        }
    }

    /// Restores the outcome.
    pub(crate) fn outcome<L: Ledger>(self, ledger: &L) -> Result<Outcome, L::Fault> {
        Ok(match self {
            Self::Session { lease, ttl } | Self::Arrival { lease, ttl, .. } => {
                Outcome::OpenSession(SessionOutcome::Opened { lease, ttl })
            }
            Self::Latch { remaining, count } => Outcome::CountDown(LatchOutcome::Counted {
                remaining,
                count,
                is_changed: true,
            }),
            Self::Counter {
                value,
                key,
                created,
                written,
                version,
                lease,
            } => {
                let text = value.to_string().into();
                let counter = KeyValue {
                    key,
                    value: text,
                    create_revision: created,
                    mod_revision: written,
                    version,
                    lease,
                };
                Outcome::Increment(CounterOutcome::Changed { value, counter })
            }
            Self::Sent { message } => Outcome::Send(message),
            Self::Delivery {
                message,
                hold,
                token,
                attempt,
            } => {
                let hold = ledger
                    .get(&hold)?
                    .filter(|hold| hold.create_revision == token);
                Outcome::Take(match (ledger.get(&message)?, hold) {
                    (Some(message), Some(hold)) => TakeOutcome::Taken {
                        message,
                        hold,
                        attempt,
                    },
                    (_, _) => TakeOutcome::Over,
                })
            }
            Self::Notified { token } => Outcome::Notify(NotifyOutcome::Notified { token }),
            Self::Edited { before } => Outcome::EditDraft(EditOutcome::Edited { before }),
            Self::Published { version } => Outcome::Publish(PublishOutcome::Published { version }),
            Self::Controlled(rollout) => Outcome::ControlRollout(ControlOutcome::Done(rollout)),
        })
    }
}
