//! Defines how losses are encoded, both in a member's file and in messages between members.
//!
//! ```text
//! file     = "QLOS" format:u8(=1) cluster_id:u64 frame*
//! frame    = crc32c:u32 length:u32 entry            the checksum covers the entry
//! entry    = 0 loss | 1 namespace:text until_ms:u64 | 2 span
//! loss     = revision:i64 index:u32 namespace:text folder:text name:text hold
//! hold     = token:i64 lease:i64 suffix:text name:text? owner:text? since_ms:u64? end?
//! end      = at_ms:u64 cause
//! cause    = 0 (released) | 1 (closed) | 2 (abandoned) | 3 (expired) | 4 by:text? reason:text?
//! span     = after:i64 through:i64 since_ms:u64
//! ```
//!
//! Integers, text, and options (`?`) are encoded as in [`model::Wire`]. Members running different
//! releases exchange these encodings, so they can't change.

use bytes::{BufMut, Bytes, BytesMut};
use model::{ClusterId, CodecError, LeaseEnd, Wire, put_bytes, wire};

use crate::history::coverage::Span;
use crate::history::hold::{Break, Cause, End, Hold, Loss, Position};
use crate::history::losses::{Entry, OneResource, Query, Response};

const MAGIC: [u8; 4] = *b"QLOS";
const FORMAT: u8 = 1;

/// Why a file, or the rest of it, can't be used.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unusable {
    #[error("the file is corrupt or truncated: {}", .0.reason())]
    Corrupt(#[from] CodecError),
    #[error("the file has format {0}, which this version of Quorate can't read")]
    Format(u8),
    /// Restoring or recovering a cluster gives it a new ID, and may reuse its revisions.
    #[error("the file belongs to an earlier cluster")]
    OtherCluster,
}

pub(super) fn header(cluster: ClusterId) -> BytesMut {
    let mut out = BytesMut::new();
    MAGIC.put(&mut out);
    FORMAT.put(&mut out);
    cluster.get().put(&mut out);
    out
}

pub(super) fn put_frames(entries: &[Entry], out: &mut BytesMut) {
    for entry in entries {
        let entry = entry.encode();
        out.put_u32_le(crc32c::crc32c(&entry));
        put_bytes(&entry, out);
    }
}

/// Passes each of a file's entries to `restore`, stopping at the first problem.
pub(super) fn read(
    mut file: Bytes,
    cluster: ClusterId,
    mut restore: impl FnMut(Entry),
) -> Result<(), Unusable> {
    if <[u8; 4] as Wire>::get(&mut file)? != MAGIC {
        return Err(CodecError::new("unknown kind of file").into());
    }
    let format = u8::get(&mut file)?;
    if format != FORMAT {
        return Err(Unusable::Format(format));
    }
    if u64::get(&mut file)? != cluster.get() {
        return Err(Unusable::OtherCluster);
    }
    while !file.is_empty() {
        let checksum = u32::get(&mut file)?;
        let entry = <Bytes as Wire>::get(&mut file)?;
        if crc32c::crc32c(&entry) != checksum {
            return Err(CodecError::new("checksum mismatch").into());
        }
        restore(Entry::decode(entry)?);
    }
    Ok(())
}

wire! { Entry:
    0 loss => Loss(loss),
    1 namespace until_ms => Evicted { namespace, until_ms },
    2 span => Span(span),
}
wire!(Loss {
    position,
    resource: resource,
    hold
});
wire!(Position { revision, index });
wire!(Hold {
    token,
    id: claim_id,
    name: shared_text,
    owner: shared_text,
    since_ms,
    end
});
wire!(End { at_ms, cause });
wire! { Cause:
    0 => Released,
    1 => WithSession(LeaseEnd::Closed),
    2 => WithSession(LeaseEnd::Abandoned),
    3 => WithSession(LeaseEnd::Expired),
    4 details: shared => Broken(details),
}
wire!(Break { by, reason });
wire!(Span {
    after,
    through,
    since_ms
});
wire!(Query {
    namespace,
    before,
    limit,
    only
});
wire!(OneResource {
    folder,
    name,
    at_ms
});
wire!(Response {
    losses,
    is_cut_short,
    evicted_ms,
    spans
});

mod resource {
    use bytes::{Bytes, BytesMut};
    use model::{CodecError, Wire, put_bytes};
    use recipes::names::Namespace;
    use recipes::{Resource, ResourceKind};

    pub(super) fn put(resource: &Resource, out: &mut BytesMut) {
        put_bytes(resource.namespace.as_str().as_bytes(), out);
        put_bytes(resource.kind.folder().as_bytes(), out);
        resource.name.put(out);
    }

    pub(super) fn get(from: &mut Bytes) -> Result<Resource, CodecError> {
        let invalid = CodecError::new("invalid resource");
        let namespace = Namespace::parse(&<String as Wire>::get(from)?).or(Err(invalid))?;
        let kind = ResourceKind::from_folder(&<String as Wire>::get(from)?).ok_or(invalid)?;
        Resource::new(namespace, kind, &<String as Wire>::get(from)?).or(Err(invalid))
    }
}

mod claim_id {
    use bytes::{Bytes, BytesMut};
    use model::{CodecError, Wire};
    use recipes::lock::ClaimId;

    pub(super) fn put(id: &ClaimId, out: &mut BytesMut) {
        id.lease().put(out);
        id.suffix().put(out);
    }

    pub(super) fn get(from: &mut Bytes) -> Result<ClaimId, CodecError> {
        Ok(ClaimId::new(Wire::get(from)?, Wire::get(from)?))
    }
}

mod shared_text {
    use std::sync::Arc;

    use bytes::{Bytes, BytesMut};
    use model::{CodecError, Wire};

    pub(super) fn put(text: &Option<Arc<str>>, out: &mut BytesMut) {
        text.as_deref().map(str::to_owned).put(out);
    }

    pub(super) fn get(from: &mut Bytes) -> Result<Option<Arc<str>>, CodecError> {
        Ok(<Option<String> as Wire>::get(from)?.map(Arc::from))
    }
}

mod shared {
    use std::sync::Arc;

    use bytes::{Bytes, BytesMut};
    use model::{CodecError, Wire};

    pub(super) fn put(value: &Arc<impl Wire>, out: &mut BytesMut) {
        value.put(out);
    }

    pub(super) fn get<T: Wire>(from: &mut Bytes) -> Result<Arc<T>, CodecError> {
        T::get(from).map(Arc::new)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::Revision;
    use recipes::ResourceKind;
    use recipes::lock::ClaimId;

    use super::*;
    use crate::history::losses::tests::loss;

    /// Later releases have to read this file, so it must never change.
    const FORMAT_1: &[u8] = include_bytes!("format/losses-1.bin");

    const CLUSTER: ClusterId = ClusterId::new(0xc1);

    fn entries() -> Vec<Entry> {
        let mut broken = loss("pay", 9);
        broken.resource.kind = ResourceKind::Semaphores;
        broken.position.index = 2;
        broken.hold.id = ClaimId::parse("1f.0123456789abcdef").unwrap();
        broken.hold.owner = Some("svc".into());
        broken.hold.since_ms = Some(8);
        broken.hold.end.as_mut().unwrap().cause = Cause::Broken(Arc::new(Break {
            by: Some("anna".to_owned()),
            reason: Some("stuck".to_owned()),
        }));
        let mut abandoned = loss("pay", 10);
        abandoned.hold.end.as_mut().unwrap().cause = Cause::WithSession(LeaseEnd::Abandoned);
        vec![
            Entry::Loss(loss("pay", 7).into()),
            Entry::Loss(broken.into()),
            Entry::Loss(abandoned.into()),
            Entry::Evicted {
                namespace: "pay".to_owned(),
                until_ms: 5,
            },
            Entry::Span(Span {
                after: Revision::new(1),
                through: Revision::new(12),
                since_ms: 3,
            }),
        ]
    }

    fn read_all(file: &[u8], cluster: ClusterId) -> (Vec<Entry>, Result<(), Unusable>) {
        let mut entries = Vec::new();
        let file = Bytes::copy_from_slice(file);
        let result = read(file, cluster, |entry| entries.push(entry));
        (entries, result)
    }

    #[test]
    fn format_1_is_read_and_written_unchanged() {
        assert_eq!(read_all(FORMAT_1, CLUSTER), (entries(), Ok(())));
        let mut written = header(CLUSTER);
        put_frames(&entries(), &mut written);
        assert_eq!(written, FORMAT_1);
    }

    #[test]
    fn file_from_another_cluster_or_a_later_format_is_not_read() {
        let other = read_all(FORMAT_1, ClusterId::new(0xc2));
        assert_eq!(other, (vec![], Err(Unusable::OtherCluster)));
        let mut later = FORMAT_1.to_vec();
        later[4] = 2;
        let later = read_all(&later, CLUSTER);
        assert_eq!(later, (vec![], Err(Unusable::Format(2))));
    }

    #[test]
    fn corrupt_or_truncated_file_yields_only_the_entries_before_the_problem() {
        let all = entries();
        for at in 0..FORMAT_1.len() {
            let mut corrupt = FORMAT_1.to_vec();
            corrupt[at] ^= 0x10;
            assert!(read_all(&corrupt, CLUSTER).1.is_err(), "byte {at}");
            for file in [&corrupt[..], &FORMAT_1[..at]] {
                let (read, _) = read_all(file, CLUSTER);
                assert!(
                    read.len() < all.len() && all.starts_with(&read),
                    "byte {at}"
                );
            }
        }
    }
}
