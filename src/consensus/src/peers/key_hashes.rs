//! Checksums of the keys, by which members check that their data are equal. They are exchanged here
//! and computed by the crate above.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::{MemberId, Revision};
use proto::quoratepb as pb;
use tokio::time::Instant;

use crate::handle::Handle;
use crate::peers::time_left;

/// A checksum of all keys with their history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeysHash {
    /// The checksum. Two are comparable if their compact revisions are equal.
    pub hash: u32,
    /// The checksum of the live keys alone. It does not depend on the compact revision.
    pub live_hash: u32,
    /// The oldest included revision; zero if history was never compacted.
    pub compact_revision: Revision,
}

/// Computes checksums of this member's keys.
pub trait HashSource: Send + Sync {
    /// The checksum as of `revision`, once this member has applied it; none if that revision is no
    /// longer readable, or not applied in time.
    fn hash(&self, revision: Revision, deadline: Instant) -> BoxFuture<'static, Option<KeysHash>>;
}

impl Handle {
    /// Sets the source of checksums for other members. Until then they get none.
    ///
    /// # Panics
    ///
    /// When called twice.
    pub fn serve_hashes(&self, source: Arc<dyn HashSource>) {
        assert!(
            self.hash_source.set(source).is_ok(),
            "one source of checksums"
        );
    }

    /// Asks `member` for its checksum as of `revision`; none if it has none or did not respond in
    /// time.
    pub async fn hash_of(
        &self,
        member: MemberId,
        revision: Revision,
        deadline: Instant,
    ) -> Option<KeysHash> {
        use pb::hash_keys_response::Outcome;
        let peer = self.peers.to(member.get())?;
        let header = Some(self.peers.header(member.get()));
        let reply = peer
            .hash_keys(
                pb::HashKeysRequest {
                    header,
                    revision: revision.get(),
                },
                time_left(deadline),
            )
            .await;
        match reply.ok()?.outcome? {
            Outcome::Hash(pb::KeysHash {
                crc32c,
                live_crc32c,
                compact_revision,
            }) => Some(KeysHash {
                hash: crc32c,
                live_hash: live_crc32c,
                compact_revision: Revision::new(compact_revision),
            }),
            Outcome::None(pb::NoKeysHash {}) => None,
        }
    }
}
