//! Sub-handles of a member's [`Handle`], one for each subject. They have most of its methods, as in
//! `handle.leases().grant(…)`.
//!
//! The handle itself has keys, transactions, watches and [`Handle::run`], which executes any recipe
//! that needs one command and no wait.

use crate::handle::Handle;

macro_rules! sub_handles {
    ($($(#[$doc:meta])+ $method:ident: $SubHandle:ident;)+) => {
        $(
            $(#[$doc])+
            #[derive(Clone, Copy, Debug)]
            pub struct $SubHandle<'h> {
                pub(crate) handle: &'h Handle,
            }
        )+

        impl Handle {
            $(
                $(#[$doc])+
                #[must_use]
                pub const fn $method(&self) -> $SubHandle<'_> {
                    $SubHandle { handle: self }
                }
            )+
        }
    };
}

sub_handles! {
    /// Users, roles, permissions and tokens.
    auth: AccessControl;
    /// Members, their health, and the leader.
    cluster: Cluster;
    /// Alarms, backups, checksums, compaction, defragmentation and downgrades.
    maintenance: Maintenance;
    /// Namespaces and their quotas.
    namespaces: Namespaces;
    /// Leases.
    leases: Leases;
}
