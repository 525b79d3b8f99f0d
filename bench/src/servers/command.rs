//! The command line of each kind of server.

use std::fs::File;
use std::path::Path;
use std::process::Stdio;

use tokio::process::{Child, Command};

use super::{REDIS, Role, Server, ServerKind, name};
use crate::sample::Failure;

impl Server {
    /// Starts the process of a member.
    pub(super) fn spawn(&self, member: usize) -> Result<Child, Failure> {
        let address = self.members[member].client.address;
        let mut command = match self.kind {
            ServerKind::Etcd => self.member_command(&self.programs.etcd, member),
            ServerKind::Quorate => self.member_command(&self.programs.quorate, member),
            ServerKind::Redis => {
                let mut command = Command::new(REDIS);
                // Writes are as durable as on the other servers: each is synced before its
                // response.
                command
                    .args(["--bind", "127.0.0.1", "--port", &address.port().to_string()])
                    .args(["--appendonly", "yes", "--appendfsync", "always", "--dir"])
                    .arg(self.folder());
                command
            }
            ServerKind::Baseline(mode, workers) => {
                let mut command = Command::new(std::env::current_exe()?);
                command
                    .args(["baseline", "--listen", &address.to_string()])
                    .args(["--mode", mode.name(), "--workers", workers.name()])
                    .arg("--folder")
                    .arg(self.folder());
                command
            }
        };
        // The log is appended to, so that the output from before a restart stays.
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log_path(member))?;
        command
            .args(&self.flags)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| Failure::broken(format!("{} cannot be run: {error}", self.kind)))
    }

    /// Makes the command of a member. etcd and Quorate get the same flags.
    fn member_command(&self, program: &Path, member: usize) -> Command {
        let own = &self.members[member];
        let cluster: Vec<String> = self
            .members
            .iter()
            .enumerate()
            .filter(|(number, other)| other.role == Role::Voter || *number == member)
            .map(|(number, other)| format!("{}={}", name(number), other.peer_url))
            .collect();
        let mut command = Command::new(program);
        command
            .args(["--name", &name(member)])
            .arg("--data-dir")
            .arg(self.folder().join(name(member)))
            .args(["--listen-client-urls", &own.client.url()])
            .args(["--advertise-client-urls", &own.client.url()])
            .args(["--listen-peer-urls", &own.peer_url])
            .args(["--initial-advertise-peer-urls", &own.peer_url])
            .args(["--initial-cluster", &cluster.join(",")])
            .arg(match own.role {
                Role::Voter => "--initial-cluster-state=new",
                Role::Learner => "--initial-cluster-state=existing",
                Role::Replica => "--vote=false",
            })
            .args(self.certificate.flags())
            // No scenario measures logins: they are quick, and their tokens outlast a trial.
            .args(["--bcrypt-cost=4", "--auth-token-ttl=3600"])
            .arg("--log-level=error");
        command
    }
}
