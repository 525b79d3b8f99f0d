//! Keeps one member's record of losses in memory, and responds to queries about it.
//!
//! Losses have a budget of their own, so holds that end normally can't evict them.

use model::Revision;
use recipes::Resource;

use crate::history::coverage::{Coverage, Span};
use crate::history::hold::{Loss, Position, TEXT_BYTES};
use crate::history::rings::{Record, Rings};

/// A response is cut short once its losses use this much memory.
const RESPONSE_BYTES_MAX: usize = 512 * 1024;

/// One member's losses. Each namespace's losses are sorted by position.
#[derive(Debug, Default)]
pub(super) struct Losses {
    rings: Rings<String, Box<Loss>>,
    pub(super) coverage: Coverage,
}

/// One fact in a member's record. Restoring the entries in order rebuilds the record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    Loss(Box<Loss>),
    /// Losses up to this time may have been evicted. An empty name stands for the namespaces that
    /// have no losses left.
    Evicted {
        namespace: String,
        until_ms: u64,
    },
    /// The earlier entries include all of this span's losses, unless they were evicted.
    Span(Span),
}

/// Asks for a namespace's newest losses. Permissions are checked by the member that asks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Query {
    pub(super) namespace: String,
    /// Only return losses that come before this position.
    pub(super) before: Position,
    pub(super) limit: u64,
    pub(super) only: Option<OneResource>,
}

/// Restricts a query to the holds on one resource that started at or before `at_ms`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OneResource {
    pub(super) folder: String,
    pub(super) name: String,
    pub(super) at_ms: u64,
}

/// One member's response to a [`Query`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Response {
    /// The matching losses, newest first.
    pub(super) losses: Vec<Loss>,
    /// Whether the member has more matches.
    pub(super) is_cut_short: bool,
    /// The namespace's losses up to this time may have been evicted.
    pub(super) evicted_ms: u64,
    pub(super) spans: Vec<Span>,
}

impl Losses {
    /// Adds a loss and returns `true`, unless it's already on record.
    pub(super) fn add(&mut self, loss: Loss) -> bool {
        let namespace = loss.resource.namespace.as_str().to_owned();
        let known = self.rings.records(&namespace);
        let found = known.binary_search_by_key(&loss.position, |known| known.position);
        if let Err(index) = found {
            self.rings.insert(namespace, index, Box::new(loss));
        }
        found.is_err()
    }

    pub(super) fn respond(&self, query: &Query) -> Response {
        let records = self.rings.records(&query.namespace);
        let end = records.partition_point(|loss| loss.position < query.before);
        let is_wanted = |loss: &Loss| query.only.as_ref().is_none_or(|only| only.matches(loss));
        let mut response = Response {
            evicted_ms: self.rings.complete_since_ms(&query.namespace),
            spans: self.coverage.spans().to_vec(),
            ..Response::default()
        };
        let mut bytes = 0;
        for loss in records.range(..end).rev().filter(|loss| is_wanted(loss)) {
            if response.losses.len() as u64 >= query.limit || bytes >= RESPONSE_BYTES_MAX {
                response.is_cut_short = true;
                break;
            }
            bytes += loss.bytes();
            response.losses.push(Loss::clone(loss));
        }
        response
    }

    /// Returns the whole record. The spans come last, so a truncated copy never claims to be
    /// complete.
    pub(super) fn entries(&self) -> Vec<Entry> {
        let namespaces = || self.rings.namespaces();
        let losses = namespaces().flat_map(|namespace| self.rings.records(namespace));
        let evicted = namespaces().cloned().chain([String::new()]);
        let evicted = evicted.map(|namespace| Entry::Evicted {
            until_ms: self.rings.complete_since_ms(&namespace),
            namespace,
        });
        let spans = self.coverage.spans().iter().copied().map(Entry::Span);
        let losses = losses.cloned().map(Entry::Loss);
        losses.chain(evicted).chain(spans).collect()
    }

    pub(super) fn restore(&mut self, entry: Entry) {
        match entry {
            Entry::Loss(loss) => _ = self.add(*loss),
            Entry::Evicted {
                namespace,
                until_ms,
            } => self.rings.note_gap_in(&namespace, until_ms),
            Entry::Span(span) => self.coverage.add(span),
        }
    }
}

impl Query {
    pub(super) fn for_resource(resource: &Resource, at_ms: u64, limit: usize) -> Self {
        Self {
            namespace: resource.namespace.as_str().to_owned(),
            before: Position::after(Revision::new(i64::MAX)),
            limit: limit as u64,
            only: Some(OneResource {
                folder: resource.kind.folder().to_owned(),
                name: resource.name.clone(),
                at_ms,
            }),
        }
    }
}

impl OneResource {
    fn matches(&self, loss: &Loss) -> bool {
        loss.resource.name == self.name
            && loss.resource.kind.folder() == self.folder
            && loss.hold.since_ms <= Some(self.at_ms)
    }
}

impl Position {
    /// Returns a position that comes after all of the events in `revision`.
    pub(super) const fn after(revision: Revision) -> Self {
        Self {
            revision,
            index: u32::MAX,
        }
    }
}

impl Record for Box<Loss> {
    fn until_ms(&self) -> u64 {
        self.hold.until_ms()
    }

    fn bytes(&self) -> usize {
        let names = self.resource.namespace.as_str().len() + self.resource.name.len();
        2 * size_of::<Self>() + size_of::<Loss>() + 2 * TEXT_BYTES + names + self.hold.text_bytes()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use model::{LeaseEnd, LeaseId};
    use recipes::ResourceKind;
    use recipes::names::Namespace;

    use super::*;
    use crate::history::hold::{Cause, End, Hold};
    use crate::history::rings::BYTES_MAX;

    /// Returns a loss whose revision and time in milliseconds are both `at`.
    pub(in crate::history) fn loss(namespace: &str, at: u32) -> Loss {
        let namespace = Namespace::parse(namespace).unwrap();
        Loss {
            position: Position {
                revision: Revision::new(at.into()),
                index: 0,
            },
            resource: Resource::new(namespace, ResourceKind::Locks, "job").unwrap(),
            hold: Hold {
                token: Revision::new(at.into()),
                id: LeaseId::new(0x1f).into(),
                name: Some("worker".into()),
                owner: None,
                since_ms: None,
                end: Some(End {
                    at_ms: at.into(),
                    cause: Cause::WithSession(LeaseEnd::Expired),
                }),
            },
        }
    }

    pub(in crate::history) fn newest(losses: &Losses, namespace: &str, limit: usize) -> Response {
        let resource = loss(namespace, 1).resource;
        losses.respond(&Query::for_resource(&resource, u64::MAX, limit))
    }

    #[test]
    fn replayed_losses_are_not_duplicated_or_overwritten() {
        let mut losses = Losses::default();
        assert!(losses.add(loss("a", 5)) && losses.add(loss("a", 9)));
        let mut replayed = loss("a", 5);
        replayed.hold.name = None;
        assert!(!losses.add(replayed));
        assert!(losses.add(loss("a", 7)));
        let expected = [9, 7, 5].map(|at| loss("a", at));
        assert_eq!(newest(&losses, "a", 3).losses, expected);
        let cut = [2, 3].map(|limit| newest(&losses, "a", limit).is_cut_short);
        assert_eq!(cut, [true, false]);
    }

    #[test]
    fn busy_namespace_only_evicts_its_own_losses_even_after_a_restart() {
        let mut losses = Losses::default();
        losses.add(loss("quiet", 1));
        for at in 2..=20_000 {
            losses.add(loss("busy", at));
        }
        let mut restored = Losses::default();
        for entry in losses.entries() {
            restored.restore(entry);
        }
        assert_eq!(restored.entries(), losses.entries());

        let quiet = newest(&restored, "quiet", 10);
        assert_eq!((quiet.losses.len(), quiet.evicted_ms), (1, 0));
        let busy = restored.rings.records(&"busy".to_owned());
        assert!(busy.len() * size_of::<Loss>() < BYTES_MAX);
        let response = newest(&restored, "busy", usize::MAX);
        assert_eq!(response.evicted_ms + 1, busy[0].until_ms());
        assert!(response.is_cut_short, "a response has a size limit");
    }
}
