//! Stores alarms as metadata and decides which commands they block.
//!
//! That decision depends only on the log, so all members reject the same commands.

use bytes::{BufMut, Bytes, BytesMut};
use model::{Alarm, AlarmCause, AlarmChange, AlarmKind, Command, MemberId, Rejection};

use crate::Fault;
use crate::metadata::{Metadata, MetadataTable};

/// The name prefix for alarm entries. The rest of the name is the alarm's kind and member, and the
/// value records where the alarm came from.
pub(crate) const PREFIX: &[u8] = b"alarm/";

/// The kinds of alarms that are active. We keep them decoded because every command checks them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Alarms {
    no_space: bool,
    corrupt: bool,
}

impl Alarms {
    pub(crate) fn read(metadata: &Metadata) -> Result<Self, Fault> {
        let alarms = list(metadata)?;
        let has = |kind| alarms.iter().any(|alarm| alarm.kind == kind);
        Ok(Self {
            no_space: has(AlarmKind::NoSpace),
            corrupt: has(AlarmKind::Corrupt),
        })
    }

    /// Rejects the command if an active alarm blocks it.
    pub(crate) fn check(self, command: &Command) -> Result<(), Rejection> {
        let is_of_client = match command {
            Command::Put(_)
            | Command::Delete(_)
            | Command::Txn(_)
            | Command::Recipe(_)
            | Command::Compact { .. }
            | Command::LeaseGrant { .. }
            | Command::LeaseTtl { .. }
            | Command::LeaseRevoke { .. }
            | Command::LeaseExpire { .. }
            | Command::Guarded { .. } => true,
            Command::LeaseCheckpoint(_)
            | Command::Alarm(_)
            | Command::Auth(_)
            | Command::Downgrade { .. }
            | Command::Cluster(_)
            | Command::SetQuota(_)
            | Command::RaiseClusterVersion(_) => false,
        };
        if self.corrupt && is_of_client {
            return Err(Rejection::Corrupt);
        }
        if self.no_space && command.cost() > 0 {
            return Err(Rejection::NoSpace);
        }
        Ok(())
    }

    /// Returns whether writes that add data must be rejected. We can't tell whether a recipe makes
    /// such writes until it runs.
    pub(crate) const fn is_space_used_up(self) -> bool {
        self.no_space
    }
}

/// Returns the active alarms, sorted by kind and then by member.
pub(crate) fn list(metadata: &Metadata) -> Result<Vec<Alarm>, Fault> {
    metadata
        .under(PREFIX)
        .map(|(name, value)| decode(name, value))
        .collect()
}

/// Raises or clears an alarm. Returns the affected alarm, provided that it existed either before or
/// after the change.
pub(crate) fn change(
    table: &mut MetadataTable,
    change: AlarmChange,
) -> Result<Option<Alarm>, Fault> {
    match change {
        AlarmChange::Raise(alarm) => {
            let name = name(alarm.kind, alarm.member);
            let known = table
                .metadata()
                .get(&name)
                .map(|value| decode(&name, value))
                .transpose()?;
            match known {
                Some(known) if known.cause <= alarm.cause => Ok(Some(known)),
                Some(_) | None => {
                    table.set(name, Bytes::from_static(value(alarm.cause)));
                    Ok(Some(alarm))
                }
            }
        }
        AlarmChange::End { kind, member } => {
            let name = name(kind, member);
            let known = table
                .metadata()
                .get(&name)
                .map(|value| decode(&name, value))
                .transpose()?;
            table.remove(&name);
            Ok(known)
        }
    }
}

fn name(kind: AlarmKind, member: MemberId) -> Bytes {
    let mut out = BytesMut::with_capacity(PREFIX.len() + 9);
    out.put_slice(PREFIX);
    out.put_u8(kind.number());
    out.put_u64(member.get());
    out.freeze()
}

const fn value(cause: AlarmCause) -> &'static [u8] {
    match cause {
        AlarmCause::Request => &[0],
        AlarmCause::Watch => &[1],
    }
}

fn decode(name: &[u8], value: &[u8]) -> Result<Alarm, Fault> {
    const CORRUPT: Fault = Fault::Corrupt("alarm");
    let (kind, member) = name
        .get(PREFIX.len()..)
        .and_then(<[u8]>::split_first)
        .ok_or(CORRUPT)?;
    let member = u64::from_be_bytes(member.try_into().map_err(|_| CORRUPT)?);
    let cause = match value {
        [0] => AlarmCause::Request,
        [1] => AlarmCause::Watch,
        _ => return Err(CORRUPT),
    };
    let kind = AlarmKind::from_number(*kind).ok_or(CORRUPT)?;
    Ok(Alarm {
        kind,
        member: MemberId::new(member),
        cause,
    })
}
