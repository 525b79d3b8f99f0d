//! Chooses the values of the `namespace` label.
//!
//! The number of values has to be bounded, because clients choose the namespace names and each
//! value multiplies the member's series. A namespace gets its own value the first time it's used by
//! a caller who has a permission there, and keeps that value until the member stops. Some callers
//! have permissions in an unlimited number of namespaces, so each [`Source`] may only add a
//! fraction of the values.

use std::array;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use model::{KeyRange, PermissionKind};
use node::Handle;
use parking_lot::Mutex;
use recipes::names::Namespace;

use crate::connection::account::Account;

/// The label value for all namespaces that aren't reported by name.
pub(super) const OTHER: &str = "_other";

/// The maximum number of namespaces that get their own label value.
const VALUES_MAX: usize = 200;

/// The maximum number of values that one source may add.
const VALUES_PER_SOURCE_MAX: usize = 50;

/// The namespaces that have their own label value. Clones are cheap and share the same values.
#[derive(Clone, Debug)]
pub(super) struct NamespaceLabels(Arc<Values>);

#[derive(Debug)]
struct Values {
    /// The slots are filled from front to back and never modified, so lookups don't need a lock.
    own: [OnceLock<Value>; VALUES_MAX],
    /// The source of each value. This lock must be held to add a value.
    sources: Mutex<Vec<Source>>,
}

#[derive(Debug)]
struct Value {
    namespace: Namespace,
    /// The namespace's whole key range, cached so that permission checks don't allocate.
    keys: KeyRange,
}

/// Who caused a namespace to get its own value.
#[derive(Debug, PartialEq, Eq)]
enum Source {
    Tenant(String),
    /// A client, when authentication is disabled.
    Address(IpAddr),
    /// A configuration, or a lock that has waiters or was lost. The clients that use it may be
    /// connected to other members.
    Resources,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NamespaceLabel {
    /// There's no namespace, or the caller has no permission in it.
    Absent,
    /// The index of a namespace that has its own value.
    Own(usize),
    /// The catch-all for namespaces that didn't get their own value because of the limits.
    Other,
}

impl Default for NamespaceLabels {
    fn default() -> Self {
        Self(Arc::new(Values {
            own: array::from_fn(|_| OnceLock::new()),
            sources: Mutex::default(),
        }))
    }
}

impl NamespaceLabels {
    /// Returns the label for the request that `account` belongs to.
    ///
    /// An unauthorized caller mustn't be able to add a value, or to add series or errors to another
    /// team's metrics.
    pub(super) fn of_request(
        &self,
        handle: &Handle,
        account: &Account,
        name: &str,
    ) -> NamespaceLabel {
        let Some(caller) = account.identity() else {
            return NamespaceLabel::Absent;
        };
        let auth = handle.auth();
        let may_use = |value: &Value| {
            let permits = |permission_kind| {
                auth.permit_some(caller, permission_kind, &value.keys)
                    .is_ok()
            };
            !auth.is_enabled() || permits(PermissionKind::Read) || permits(PermissionKind::Write)
        };
        match self.find(name) {
            Some((label, value)) if may_use(value) => label,
            Some(_) => NamespaceLabel::Absent,
            None => match Value::new(name).filter(may_use) {
                Some(value) if auth.is_enabled() => {
                    self.add(value, Source::Tenant(caller.tenant().to_owned()))
                }
                Some(value) => self.add(value, Source::Address(account.address())),
                None => NamespaceLabel::Absent,
            },
        }
    }

    /// Returns the label for a resource in the namespace `name`. A resource is either a
    /// configuration or a lock that has waiters or was lost.
    pub(super) fn of_resource(&self, name: &str) -> NamespaceLabel {
        Value::new(name).map_or(NamespaceLabel::Other, |value| {
            self.add(value, Source::Resources)
        })
    }

    /// Returns the text of a label. `_other` can't collide with a namespace, since namespace names
    /// never start with an underscore.
    pub(super) fn text(&self, label: NamespaceLabel) -> &str {
        match label {
            NamespaceLabel::Absent => "",
            NamespaceLabel::Own(index) => self.0.own[index]
                .get()
                .map_or("", |value| value.namespace.as_str()),
            NamespaceLabel::Other => OTHER,
        }
    }

    fn find(&self, name: &str) -> Option<(NamespaceLabel, &Value)> {
        let values = self.0.own.iter().map_while(OnceLock::get);
        values
            .enumerate()
            .find(|(_, value)| value.namespace.as_str() == name)
            .map(|(index, value)| (NamespaceLabel::Own(index), value))
    }

    /// Adds `value` if it's new and within the limits, and returns the label to use for it.
    fn add(&self, value: Value, source: Source) -> NamespaceLabel {
        let mut sources = self.0.sources.lock();
        if let Some((label, _)) = self.find(value.namespace.as_str()) {
            return label;
        }
        let index = sources.len();
        let of_source = sources.iter().filter(|other| **other == source).count();
        if index == VALUES_MAX || of_source == VALUES_PER_SOURCE_MAX {
            return NamespaceLabel::Other;
        }
        self.0.own[index].get_or_init(|| value);
        sources.push(source);
        NamespaceLabel::Own(index)
    }
}

impl Value {
    /// Returns `None` if `name` isn't a valid namespace. Valid names don't need to be escaped on
    /// the metrics page.
    fn new(name: &str) -> Option<Self> {
        let namespace = Namespace::parse(name).ok()?;
        let keys = KeyRange::prefix(namespace.keys());
        Some(Self { namespace, keys })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_cardinality_is_bounded_per_source_and_overall() {
        let labels = NamespaceLabels::default();
        let add = |tenant: &str, name: &str| {
            labels.add(Value::new(name).unwrap(), Source::Tenant(tenant.to_owned()))
        };
        let added = ["a", "b", "c", "d", "e"].map(|tenant| {
            (0..60)
                .filter(|number| add(tenant, &format!("{tenant}{number}")) != NamespaceLabel::Other)
                .count()
        });
        assert_eq!(added, [50, 50, 50, 50, 0]);
        assert_eq!(labels.text(add("e", "b7")), "b7");
        assert_eq!(labels.text(labels.of_resource("b7")), "b7");
        assert_eq!(labels.text(labels.of_resource("new")), "_other");
    }

    #[test]
    fn invalid_namespace_is_labeled_as_other() {
        let labels = NamespaceLabels::default();
        for name in ["", "a\"} 1\n", "_other"] {
            assert_eq!(labels.of_resource(name), NamespaceLabel::Other, "{name}");
        }
    }
}
