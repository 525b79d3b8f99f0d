//! Notes about the cluster's members and its past, kept as metadata.

use bytes::Bytes;
use model::{ClusterRecord, MemberId, Succession, Wire};

use crate::Fault;
use crate::metadata::{METADATA_NAME_BYTES_MAX, Metadata, MetadataTable};

/// Prefix of the names of metadata entries about removed members. The member's name follows.
const REMOVED: &[u8] = b"removed/";

/// Prefix of the names of metadata entries about clusters that this one has succeeded. The other
/// cluster's id follows.
const SUCCEEDED: &[u8] = b"succeeded/";

/// The member of this name that an operator has removed.
pub(crate) fn removed(metadata: &Metadata, name: &str) -> Option<MemberId> {
    MemberId::decode(metadata.get(&entry_name(REMOVED, name.as_bytes()))?.clone()).ok()
}

/// The clusters that this one has succeeded, by their ids.
pub(crate) fn successions(metadata: &Metadata) -> Result<Vec<Succession>, Fault> {
    let decode =
        |value: &Bytes| Succession::decode(value.clone()).map_err(|_| Fault::Damaged("succession"));
    metadata
        .under(SUCCEEDED)
        .map(|(_, value)| decode(value))
        .collect()
}

/// Adds or deletes a note. A name that is too long for a metadata entry is ignored.
pub(crate) fn record(table: &mut MetadataTable, note: &ClusterRecord) {
    match note {
        ClusterRecord::Removal { name, member } => {
            let name = entry_name(REMOVED, name.as_bytes());
            match member {
                None => table.remove(&name),
                Some(member) if name.len() <= METADATA_NAME_BYTES_MAX => {
                    table.set(name, member.encode())
                }
                Some(_) => {}
            }
        }
        ClusterRecord::Succession(succession) => {
            table.set(
                entry_name(SUCCEEDED, &succession.cluster.get().to_be_bytes()),
                succession.encode(),
            );
        }
    }
}

fn entry_name(prefix: &[u8], rest: &[u8]) -> Bytes {
    [prefix, rest].concat().into()
}
