//! Stores records about the cluster's members and history as metadata.

use bytes::Bytes;
use model::{ClusterId, MemberId, Succession, Wire};

use crate::Fault;
use crate::metadata::{METADATA_NAME_BYTES_MAX, Metadata, MetadataTable};

/// The prefix of the entries for removed members. It's followed by the member's name.
pub(crate) const REMOVED: &[u8] = b"removed/";

/// The prefix of the entries for this cluster's predecessors. It's followed by the predecessor's
/// cluster ID.
pub(crate) const SUCCEEDED: &[u8] = b"succeeded/";

/// The name of the entry that holds the key for stream tickets.
pub(crate) const TICKET_KEY: &[u8] = b"ticket-key";

/// Returns the ID of the member with this name, if an operator has removed it.
pub(crate) fn removed(metadata: &Metadata, name: &str) -> Option<MemberId> {
    MemberId::decode(metadata.get(&entry_name(REMOVED, name.as_bytes()))?.clone()).ok()
}

/// Returns this cluster's predecessors, sorted by ID.
pub(crate) fn successions(metadata: &Metadata) -> Result<Vec<Succession>, Fault> {
    let decode =
        |value: &Bytes| Succession::decode(value.clone()).map_err(|_| Fault::Corrupt("succession"));
    metadata
        .under(SUCCEEDED)
        .map(|(_, value)| decode(value))
        .collect()
}

/// Records that a member was removed, or deletes that record if `member` is `None`. A name that's
/// too long for a metadata entry is ignored.
pub(crate) fn record_removal(table: &mut MetadataTable, name: &str, member: Option<MemberId>) {
    let name = entry_name(REMOVED, name.as_bytes());
    match member {
        None => table.remove(&name),
        Some(member) if name.len() <= METADATA_NAME_BYTES_MAX => table.set(name, member.encode()),
        Some(_) => {}
    }
}

pub(crate) fn record_succession(table: &mut MetadataTable, succession: &Succession) {
    table.set(
        entry_name(SUCCEEDED, &succession.cluster.get().to_be_bytes()),
        succession.encode(),
    );
}

/// Confirms that this cluster is the successor of `former`. Does nothing if it isn't.
pub(crate) fn confirm(table: &mut MetadataTable, former: ClusterId) -> Result<(), Fault> {
    let mut past = successions(table.metadata())?.into_iter();
    if let Some(mut succession) = past.find(|succession| succession.cluster == former) {
        succession.is_confirmed = true;
        record_succession(table, &succession);
    }
    Ok(())
}

pub(crate) fn ticket_key(metadata: &Metadata) -> Option<Bytes> {
    metadata.get(TICKET_KEY).cloned()
}

/// Stores the ticket key unless there already is one. The first key wins, because tickets may
/// already have been issued with it.
pub(crate) fn record_ticket_key(table: &mut MetadataTable, key: &[u8]) {
    if ticket_key(table.metadata()).is_none() {
        table.set(Bytes::from_static(TICKET_KEY), Bytes::copy_from_slice(key));
    }
}

fn entry_name(prefix: &[u8], rest: &[u8]) -> Bytes {
    [prefix, rest].concat().into()
}
