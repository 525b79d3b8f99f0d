//! Describes protected mode, which keeps other machines out while authentication is disabled.
//!
//! The `server` crate enforces the mode. This module only works out which members would turn
//! clients away if authentication were disabled.

use crate::config::Protection;
use crate::sub_handles::Cluster;

impl Protection {
    /// Returns whether disabling authentication would cut off this member's remote clients, given
    /// the number of open sessions in the cluster.
    ///
    /// A cluster that only serves etcd clients has no sessions, so it can disable authentication
    /// just as etcd can.
    pub(crate) const fn locks_out_remote_clients(self, sessions: u64) -> bool {
        match self {
            Self::Everything => true,
            Self::RestApi => sessions > 0,
            Self::Off => false,
        }
    }
}

impl Cluster<'_> {
    /// Returns the sorted names of the members whose clients would be locked out if authentication
    /// were disabled. This can take up to about two seconds.
    ///
    /// We assume that a member that doesn't respond has the same settings as this one.
    pub async fn members_that_need_authentication(self) -> Vec<String> {
        let config = self.handle.config();
        let sessions = self.handle.in_use().sessions;
        let own =
            config.is_client_port_open && config.protection.locks_out_remote_clients(sessions);
        let health = self.health().await;
        let needs_authentication = |member: &consensus::Member| {
            let known = health.members.get(&member.id);
            let report = known.and_then(|known| known.report.as_ref());
            report.map_or(own, |report| report.needs_authentication)
        };
        let members = self.members().into_iter().filter(needs_authentication);
        let mut names: Vec<_> = members.map(|member| member.info.name).collect();
        // A member that has never started has no name and no clients.
        names.retain(|name| !name.is_empty());
        names.sort_unstable();
        names
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etcd_mode_only_locks_out_clients_when_there_are_sessions() {
        assert!(Protection::Everything.locks_out_remote_clients(0));
        assert!(!Protection::RestApi.locks_out_remote_clients(0));
        assert!(Protection::RestApi.locks_out_remote_clients(1));
        assert!(!Protection::Off.locks_out_remote_clients(1));
    }
}
