//! Kills, freezes, stops, restarts, and adds individual members of a running cluster.

use std::time::{Duration, Instant};

use proto::etcdserverpb::{MemberAddRequest, StatusRequest, StatusResponse};
use rustix::process::Signal;

use super::{PROBE_INTERVAL, PROBE_LIMIT, START_LIMIT, STOP_LIMIT, Server};
use crate::connection::Connections;
use crate::sample::Failure;

impl Server {
    /// Waits until a member says that it's the leader, and returns its index.
    ///
    /// # Errors
    ///
    /// Fails if no member does so within [`START_LIMIT`].
    pub(crate) async fn leader(&self) -> Result<usize, Failure> {
        if !self.kind.has_members() {
            return Ok(0);
        }
        let begun = Instant::now();
        while begun.elapsed() < START_LIMIT {
            for member in 0..self.voters() {
                let Ok(status) = self.status(member).await else {
                    continue;
                };
                if status
                    .header
                    .is_some_and(|header| header.member_id == status.leader)
                {
                    return Ok(member);
                }
            }
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
        Err(self.failed("has no leader"))
    }

    /// Kills a member to simulate a crash.
    pub(crate) async fn kill_member(&mut self, member: usize) {
        self.end_member(member, Signal::KILL).await;
    }

    /// Sends SIGSTOP to a member, which goes silent like a machine that has lost power.
    pub(crate) fn freeze_member(&self, member: usize) {
        // We avoid `freeze` because it would block the clients' thread until the signal takes
        // effect.
        self.members[member].signal(Signal::STOP);
    }

    /// Resumes a frozen member, and waits until all members respond.
    ///
    /// # Errors
    ///
    /// Fails if a process exits or doesn't respond in time.
    pub(crate) async fn thaw_member(&mut self, member: usize) -> Result<(), Failure> {
        self.members[member].thaw();
        self.wait_until_ready().await
    }

    /// Stops a member and waits for it to exit.
    pub(crate) async fn stop_member(&mut self, member: usize) {
        self.end_member(member, Signal::TERM).await;
    }

    /// Restarts a member, and waits until all members respond.
    ///
    /// # Errors
    ///
    /// Fails if a process can't be run, exits, or doesn't respond in time. The caller should fail
    /// the trial.
    pub(crate) async fn restart_member(&mut self, member: usize) -> Result<(), Failure> {
        self.spawn(member, &[])?;
        self.wait_until_ready().await
    }

    /// Adds a learner, starts it, and waits until it has applied everything that the leader had
    /// applied before the join.
    ///
    /// # Errors
    ///
    /// Fails if the cluster rejects the new member or the member doesn't catch up in time.
    pub(crate) async fn join_member(&mut self) -> Result<(), Failure> {
        let leader = self.leader().await?;
        let goal = self.status(leader).await?.raft_applied_index;
        let member = self.add_member()?;
        let peer_ur_ls = vec![self.members[member].peer_url.clone()];
        let connections = Connections::open(&[self.root_endpoint_of(leader)], 1).await?;
        connections
            .cluster(0)
            .member_add(MemberAddRequest {
                peer_ur_ls,
                is_learner: true,
            })
            .await?;
        self.spawn(member, &["--initial-cluster-state=existing"])?;
        let begun = Instant::now();
        while begun.elapsed() < START_LIMIT {
            if self
                .status(member)
                .await
                .is_ok_and(|status| status.raft_applied_index >= goal)
            {
                return Ok(());
            }
            tokio::time::sleep(JOIN_BACKOFF).await;
        }
        Err(self.failed("didn't bring the new member up to date in time"))
    }

    /// Adds a read replica, waits until it serves a read, and returns its index.
    ///
    /// # Errors
    ///
    /// Fails if the replica can't be run, exits, or doesn't respond in time.
    pub(crate) async fn add_replica(&mut self) -> Result<usize, Failure> {
        let member = self.add_member()?;
        self.spawn(member, &["--vote=false"])?;
        self.wait_until_ready().await?;
        Ok(member)
    }

    pub(crate) async fn status(&self, member: usize) -> Result<StatusResponse, Failure> {
        let request = async {
            let connections = Connections::open(&[self.root_endpoint_of(member)], 1).await?;
            Ok(connections
                .maintenance(0)
                .status(StatusRequest {})
                .await?
                .into_inner())
        };
        tokio::time::timeout(PROBE_LIMIT, request)
            .await
            .unwrap_or_else(|_| Err(Failure::broken("no response")))
    }

    /// Sends `signal` to a member and waits for it to exit, killing it after [`STOP_LIMIT`]. The
    /// clients keep running in the meantime.
    async fn end_member(&mut self, member: usize, signal: Signal) {
        let member = &mut self.members[member];
        member.signal(signal);
        if member.ended_within(STOP_LIMIT).await.is_none() {
            member.kill();
        }
    }
}

/// How often we poll a joining member's status. The interval is long so that polling doesn't skew
/// the measurement.
const JOIN_BACKOFF: Duration = Duration::from_millis(50);
