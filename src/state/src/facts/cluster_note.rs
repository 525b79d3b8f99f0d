//! Notes about the cluster's members and its past, kept as facts.

use bytes::Bytes;
use model::{ClusterNote, MemberId, Succession, Wire};

use crate::Fault;
use crate::facts::{FACT_NAME_BYTES_MAX, FactTable, Facts};

/// Prefix of the names of facts about removed members. The member's name follows.
const REMOVED: &[u8] = b"removed/";

/// Prefix of the names of facts about clusters that this one has succeeded. The other cluster's id
/// follows.
const SUCCEEDED: &[u8] = b"succeeded/";

/// The member of this name that an operator has removed.
pub(crate) fn removed(facts: &Facts, name: &str) -> Option<MemberId> {
    MemberId::decode(facts.get(&fact(REMOVED, name.as_bytes()))?.clone()).ok()
}

/// The clusters that this one has succeeded, by their ids.
pub(crate) fn successions(facts: &Facts) -> Result<Vec<Succession>, Fault> {
    let decode =
        |value: &Bytes| Succession::decode(value.clone()).map_err(|_| Fault::Damaged("succession"));
    facts
        .under(SUCCEEDED)
        .map(|(_, value)| decode(value))
        .collect()
}

/// Adds or deletes a note. A name that is too long for a fact is ignored.
pub(crate) fn note(table: &mut FactTable, note: &ClusterNote) {
    match note {
        ClusterNote::Removal { name, member } => {
            let name = fact(REMOVED, name.as_bytes());
            match member {
                None => table.remove(&name),
                Some(member) if name.len() <= FACT_NAME_BYTES_MAX => {
                    table.set(name, member.encode())
                }
                Some(_) => {}
            }
        }
        ClusterNote::Succession(succession) => {
            table.set(
                fact(SUCCEEDED, &succession.cluster.get().to_be_bytes()),
                succession.encode(),
            );
        }
    }
}

fn fact(prefix: &[u8], rest: &[u8]) -> Bytes {
    [prefix, rest].concat().into()
}
