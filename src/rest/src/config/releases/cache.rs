//! A cache of releases. Releases never change, so entries do not expire.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use model::Revision;
use parking_lot::Mutex;
use recipes::config::Content;

use crate::config::shared::SharedValues;

/// Maximum size of the cached releases in bytes.
const CACHED_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Recently read releases. An entry also has the revision that made the release, because a restored
/// store may have another release under the same key.
#[derive(Debug, Default)]
pub(crate) struct Releases {
    inner: Mutex<Cached>,
    /// The releases that streams and requests hold, by tenant, key and revision. The cache may have
    /// dropped them.
    pub(crate) held: SharedValues<(String, Bytes, Revision), Arc<Content>>,
}

#[derive(Debug, Default)]
struct Cached {
    known: BTreeMap<Bytes, (Revision, Arc<Content>)>,
    /// The keys in the order of their insertion, with the sizes of the releases.
    order: VecDeque<(Bytes, usize)>,
    bytes: usize,
}

impl Releases {
    pub(crate) fn get(&self, key: &Bytes) -> Option<(Revision, Arc<Content>)> {
        self.inner.lock().known.get(key).cloned()
    }

    pub(crate) fn keep(&self, key: Bytes, made_at: Revision, size: usize, release: Arc<Content>) {
        let mut cached = self.inner.lock();
        if cached
            .known
            .insert(key.clone(), (made_at, release))
            .is_some()
            && let Some(at) = cached.order.iter().rposition(|(known, _)| *known == key)
            && let Some((_, replaced)) = cached.order.remove(at)
        {
            cached.bytes -= replaced;
        }
        cached.order.push_back((key, size));
        cached.bytes += size;
        while cached.bytes > CACHED_BYTES_MAX
            && let Some((oldest, size)) = cached.order.pop_front()
        {
            cached.known.remove(&oldest);
            cached.bytes -= size;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_release_counts_with_its_new_size() {
        let releases = Releases::default();
        for size in [1, 1000] {
            releases.keep(
                Bytes::from_static(b"a"),
                Revision::new(1),
                size,
                Arc::default(),
            );
        }
        let cached = releases.inner.lock();
        assert_eq!((cached.bytes, cached.order.len()), (1000, 1));
    }

    #[test]
    fn the_cache_is_bounded() {
        let releases = Releases::default();
        for number in 0..10_u8 {
            let key = Bytes::from(vec![number]);
            releases.keep(key, Revision::new(1), CACHED_BYTES_MAX / 4, Arc::default());
        }
        assert!(releases.get(&Bytes::from_static(&[5])).is_none());
        assert!(releases.get(&Bytes::from_static(&[9])).is_some());
        assert!(releases.inner.lock().bytes <= CACHED_BYTES_MAX);
    }
}
