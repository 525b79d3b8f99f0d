//! Operations on single members of a running cluster: kill, stop, restart and join.

use std::time::{Duration, Instant};

use proto::etcdserverpb::{MemberAddRequest, StatusRequest, StatusResponse};

use super::{PROBE_INTERVAL, PROBE_LIMIT, START_LIMIT, Server, free_addresses, terminate};
use crate::connection::Connections;
use crate::sample::Failure;

impl Server {
    /// Waits until a member reports itself as the leader, and returns its number.
    ///
    /// # Errors
    /// There is no leader within [`START_LIMIT`].
    pub(crate) async fn leader(&self) -> Result<usize, Failure> {
        let begun = Instant::now();
        while begun.elapsed() < START_LIMIT {
            for member in 0..self.addresses.len() {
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

    /// Kills a member, as a crash would.
    ///
    /// # Errors
    /// It cannot be signalled.
    pub(crate) async fn kill_member(&mut self, member: usize) -> Result<(), Failure> {
        Ok(self.children[member].kill().await?)
    }

    /// Stops a member, and waits until its process has ended.
    ///
    /// # Errors
    /// It cannot be signalled or awaited.
    pub(crate) async fn stop_member(&mut self, member: usize) -> Result<(), Failure> {
        terminate(&mut self.children[member]).await
    }

    /// Starts an ended member again, and waits until all members respond.
    ///
    /// # Errors
    /// A process cannot run, exits, or does not respond in time. The caller fails the trial.
    pub(crate) async fn restart_member(&mut self, member: usize) -> Result<(), Failure> {
        self.children[member] = self.spawn(member, "new")?;
        self.wait_until_ready().await
    }

    /// Adds a learner, starts it, and waits until it has applied all entries that the leader had
    /// applied before.
    ///
    /// # Errors
    /// The cluster refuses the member, or the member does not catch up in time.
    pub(crate) async fn join_member(&mut self) -> Result<(), Failure> {
        let leader = self.leader().await?;
        let goal = self.status(leader).await?.raft_applied_index;
        let addresses = free_addresses()?;
        let peer_ur_ls = vec![format!("http://{}", addresses.peer)];
        let connections = Connections::open(&[self.addresses[leader].client], 1).await?;
        connections
            .cluster(0)
            .member_add(MemberAddRequest {
                peer_ur_ls,
                is_learner: true,
            })
            .await?;
        self.addresses.push(addresses);
        let member = self.addresses.len() - 1;
        self.children.push(self.spawn(member, "existing")?);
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
        Err(self.failed("has a new member that does not catch up"))
    }

    /// Requests the status of a member.
    async fn status(&self, member: usize) -> Result<StatusResponse, Failure> {
        let request = async {
            let connections = Connections::open(&[self.addresses[member].client], 1).await?;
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
}

/// Interval between two requests for the status of a joining member. It is long, so that these
/// requests do not disturb the measurement.
const JOIN_BACKOFF: Duration = Duration::from_millis(50);
