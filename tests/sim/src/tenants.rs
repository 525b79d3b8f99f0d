//! Identities of the clients. In a third of the runs, authentication is enabled soon after the
//! start. The clients then belong to two tenants, so their writes have budgets and take permits.

use std::sync::Arc;

use bytes::Bytes;
use model::{Grant, Identity, Right, RightSet};
use testkit::Rng;

/// The tenants of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tenants {
    pub(crate) has_authentication: bool,
}

impl Tenants {
    pub(crate) fn of(seed: u64) -> Self {
        Self {
            has_authentication: Rng::for_part(seed, "tenants").once_in(3),
        }
    }

    /// A client with rights to all keys. Clients with consecutive numbers at the end of their names
    /// belong to different tenants.
    pub(crate) fn client(self, name: &str) -> Identity {
        let tenant = name.bytes().last().unwrap_or_default() % 2;
        let rights = RightSet::of(&[Right::Read, Right::Write, Right::TakePart]);
        let grant = Grant::new(vec![(rights, Bytes::new())]).expect("a small grant");
        self.identity(name, grant.of_tenant("sim", &tenant.to_string()))
    }

    /// A trusted client.
    pub(crate) fn root(self) -> Identity {
        self.identity("root", Grant::everything())
    }

    fn identity(self, name: &str, grant: Grant) -> Identity {
        if self.has_authentication {
            Identity::of_subject(name.to_owned(), Arc::new(grant))
        } else {
            Identity::default()
        }
    }
}
