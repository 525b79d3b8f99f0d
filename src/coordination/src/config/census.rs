//! Counts the clients that aren't running their expected release, for use in metrics.
//!
//! Anyone can read the metrics, so the counts don't include the names of any sets or clients.

use std::collections::BTreeMap;

use bytes::Bytes;
use configuration::report::{Report, Status};
use configuration::selection::Pointers;
use configuration::set::ConfigSet;
use consensus::block_in_place;
use model::{KeyValue, Revision};
use recipes::config::{all_sets, part};
use recipes::names::Namespace;
use state::{PageBounds, ReadError, Reader};
use tokio::task::yield_now;

use crate::folders::names_below;
use crate::metrics::ClientsBehind;

/// The work budget for one count, in bytes of records. This covers about 500,000 typical reports.
const WORK_MAX: usize = 128 << 20;

/// How much of the budget one namespace can use. This keeps it from crowding out the clients in all
/// the other namespaces.
const NAMESPACE_WORK_MAX: usize = WORK_MAX / 2;

/// The cost we charge for looking up a set, expressed in bytes of records.
const LOOKUP_WORK: usize = 8 << 10;

/// Limits how many reports we read at a time.
const PAGE: PageBounds = PageBounds {
    keys_max: 1000,
    bytes_max: 1 << 20,
    keys_only: false,
};

struct Count<'a> {
    reader: &'a Reader,
    behind: ClientsBehind,
    /// The work done so far, in bytes of records.
    work: usize,
}

/// Counts the clients that are behind in each namespace, omitting namespaces that have none.
pub(crate) async fn count(reader: &Reader) -> Result<BTreeMap<String, ClientsBehind>, ReadError> {
    let mut counts = BTreeMap::new();
    let mut work = 0;
    for name in names_below(reader, "/")? {
        let Ok(namespace) = Namespace::parse(&name) else {
            continue;
        };
        let mut count = Count {
            reader,
            behind: ClientsBehind::default(),
            work: 0,
        };
        count.add_namespace(&namespace).await?;
        if count.behind != ClientsBehind::default() {
            counts.insert(name, count.behind);
        }
        work += count.work;
        if work >= WORK_MAX {
            break;
        }
        yield_now().await;
    }
    Ok(counts)
}

impl Count<'_> {
    async fn add_namespace(&mut self, namespace: &Namespace) -> Result<(), ReadError> {
        let sets = all_sets(namespace);
        for app in names_below(self.reader, &sets)? {
            self.work += LOOKUP_WORK;
            for env in names_below(self.reader, &format!("{sets}{app}/"))? {
                self.work += LOOKUP_WORK;
                if self.work >= NAMESPACE_WORK_MAX {
                    return Ok(());
                }
                if let Ok(set) = ConfigSet::parse(namespace.clone(), &app, &env) {
                    self.add_set(&set).await?;
                }
            }
        }
        Ok(())
    }

    async fn add_set(&mut self, set: &ConfigSet) -> Result<(), ReadError> {
        let at = self.reader.revision();
        let pointers = block_in_place(|| self.pointers(set, at))?;
        let folder = set.folder(part::CLIENTS);
        let mut next = Some(set.key(part::CLIENTS));
        while let Some(from) = next.filter(|_| self.work < NAMESPACE_WORK_MAX) {
            next = block_in_place(|| {
                let page = self.reader.page(&folder.starting_at(from), at, PAGE)?;
                self.work += page.bytes;
                self.add_reports(set, &pointers, &page.kvs);
                Ok::<_, ReadError>(page.next)
            })?;
            yield_now().await;
        }
        Ok(())
    }

    fn pointers(&mut self, set: &ConfigSet, at: Revision) -> Result<Pointers, ReadError> {
        let mut read = |part: &str| {
            let value = self.reader.get_at(&set.key(part), at)?.map(|kv| kv.value);
            self.work += value.as_ref().map_or(0, Bytes::len);
            Ok::<_, ReadError>(value)
        };
        let mut pointers = Pointers::default();
        pointers.set_live(read(part::LIVE)?.as_deref());
        pointers.set_rollout(read(part::ROLLOUT)?.as_deref());
        Ok(pointers)
    }

    fn add_reports(&mut self, set: &ConfigSet, pointers: &Pointers, kvs: &[KeyValue]) {
        let folder = set.key(part::CLIENTS).len();
        // A key without a lease was written by some other client and doesn't belong to a session.
        for kv in kvs.iter().filter(|kv| kv.lease.is_some()) {
            if let Ok(name) = str::from_utf8(&kv.key[folder..])
                && let Some(report) = Report::read(&kv.value)
                && pointers.missing_release(name, &report).is_some()
            {
                match report.status {
                    Status::Failed | Status::Rejected => self.behind.failed += 1,
                    Status::Applied | Status::Applying => self.behind.outdated += 1,
                }
            }
        }
    }
}
