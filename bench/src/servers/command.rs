//! Builds the command line for each kind of server.

use std::process::Command;

use testkit_process::initial_cluster;

use super::{REDIS, Server, ServerKind};
use crate::sample::Failure;

impl Server {
    /// Starts a member's process. `flags` only apply to this start.
    pub(super) fn spawn(&mut self, member: usize, flags: &[&str]) -> Result<(), Failure> {
        let address = self.endpoints[member].address;
        let mut command = match self.kind {
            ServerKind::Etcd | ServerKind::Quorate => self.member_command(member),
            ServerKind::Redis => {
                let mut command = Command::new(REDIS);
                // Sync every write before responding, so that Redis is as durable as the other
                // servers.
                command
                    .args(["--bind", "127.0.0.1", "--port", &address.port().to_string()])
                    .args(["--appendonly", "yes", "--appendfsync", "always", "--dir"])
                    .arg(self.dir());
                command
            }
            ServerKind::Baseline(mode, workers) => {
                let mut command = Command::new(std::env::current_exe()?);
                command
                    .args(["baseline", "--listen", &address.to_string()])
                    .args(["--mode", mode.name(), "--workers", workers.name()])
                    .arg("--folder")
                    .arg(self.dir());
                command
            }
        };
        self.members[member]
            .spawn(command.args(flags).args(&self.flags))
            .map_err(|error| Failure::broken(format!("could not start {}: {error}", self.kind)))
    }

    /// Builds the command for a cluster member. etcd and Quorate take the same flags.
    fn member_command(&self, member: usize) -> Command {
        let own = &self.members[member];
        let voters = &self.members[..self.voters()];
        let joining = (member >= voters.len()).then_some(own);
        let mut command = own.command(&initial_cluster(voters.iter().chain(joining)));
        command
            // We don't measure logins, so make them cheap and have the tokens outlast the trial.
            .args(["--bcrypt-cost=4", "--auth-token-ttl=3600"])
            .arg("--log-level=error");
        command
    }
}
