//! Announces a member to its cluster.
//!
//! The member records three things in the replicated membership: its name, its client URLs, and the
//! highest cluster version that its build supports. If an operator previously removed a member with
//! the same name, the announcement also clears the record of that removal.

use std::time::Duration;

use consensus::{Member, MemberChange, MemberInfo};
use model::{ClusterRecord, ClusterVersion, Command};
use tokio::sync::watch as latest;
use tokio::time::{Instant, sleep};

use crate::handle::Handle;
use crate::lifecycle::bootstrap::sorted;
use crate::tasks::Tasks;

/// How long to back off when a request to the cluster has failed or hasn't been applied locally
/// yet.
pub(crate) const RETRY_AFTER: Duration = Duration::from_millis(50);

/// Spawns the announcement task. The returned receiver changes to `true` once the membership
/// includes the announcement, and the cluster has a version if that was the last announcement.
pub(crate) fn spawn(handle: &Handle, tasks: &mut Tasks) -> latest::Receiver<bool> {
    let (announced, is_announced) = latest::channel(false);
    let announcement = Announcement(handle.clone());
    tasks.spawn("announcement", async move {
        announcement.announce().await;
        while announcement.is_first_version_due() {
            sleep(RETRY_AFTER).await;
        }
        announced.send_replace(true);
        // Exiting the task would count as a failure.
        std::future::pending().await
    });
    is_announced
}

struct Announcement(Handle);

impl Announcement {
    /// Keeps trying until the membership includes the announcement.
    async fn announce(&self) {
        self.compare_peer_urls();
        let context = self.0.context();
        let config = self.0.config();
        let id = context.identity.member;
        while !self.is_announced() {
            let name = config.name.clone();
            let client_urls = config.client_urls.clone();
            let change = MemberChange::Describe {
                id,
                name,
                client_urls,
                max_cluster_version: ClusterVersion::NEWEST,
            };
            match context
                .consensus
                .change_members(change, Instant::now() + config.request_timeout())
                .await
            {
                Ok(_) if self.is_recorded_as_removed() => {
                    let back = ClusterRecord::Removal {
                        name: config.name.clone(),
                        member: None,
                    };
                    // If this fails, the loop will retry.
                    let _ = context
                        .proposer
                        .propose_as_cluster(Command::Cluster(back))
                        .await;
                }
                Ok(_) => {}
                Err(error) => {
                    tracing::debug!(%error, "failed to announce this member to the cluster; will retry")
                }
            }
            // The loop also waits for the change to be applied locally.
            if !self.is_announced() {
                sleep(RETRY_AFTER).await;
            }
        }
        tracing::info!(
            member = format_args!("{:x}", id.get()),
            "announced this member to the cluster"
        );
        if self.0.cluster().is_replica() == config.may_vote {
            tracing::warn!(
                "ignoring --vote={} because this member already has a different role; to change \
                 roles, restart it with an empty data directory",
                config.may_vote
            );
        }
    }

    /// Returns whether the leader is about to give a new cluster its version.
    fn is_first_version_due(&self) -> bool {
        let none = ClusterVersion::default();
        let mut members = self.0.cluster().members().into_iter();
        self.0.context().reader.cluster_version() == none
            && members.all(|member| member.info.max_cluster_version != none)
    }

    /// Returns this member's record in the cluster's membership.
    fn known(&self) -> Option<Member> {
        let id = self.0.context().identity.member;
        self.0
            .cluster()
            .members()
            .into_iter()
            .find(|member| member.id == id)
    }

    /// Warns if this member's peer URLs differ from the ones that the cluster has on record.
    ///
    /// We don't update them automatically, because a wrong URL would cost the cluster a vote.
    fn compare_peer_urls(&self) {
        let Some(own) = self.known() else { return };
        let known = sorted(&own.info.peer_urls).join(",");
        let advertised = sorted(&self.0.config().peer_urls).join(",");
        if known != advertised {
            tracing::warn!(
                "this member advertises {advertised}, but the cluster has it registered at \
                 {known}. If it has moved, run `etcdctl member update {:x} \
                 --peer-urls={advertised}`. That command requires a quorum of members to be \
                 reachable at their old addresses. If most members have moved, start one with \
                 --force-new-cluster, then start the others with empty data directories",
                own.id.get()
            );
        }
    }

    fn is_announced(&self) -> bool {
        let config = self.0.config();
        let is_current = |info: &MemberInfo| {
            info.name == config.name
                && info.client_urls == config.client_urls
                && info.max_cluster_version == ClusterVersion::NEWEST
        };
        self.known().is_some_and(|own| is_current(&own.info)) && !self.is_recorded_as_removed()
    }

    /// Returns whether the cluster still has a removal record for a former member with this name.
    ///
    /// If the record refers to this member itself, we leave it alone, since it means that this
    /// member is about to be removed.
    fn is_recorded_as_removed(&self) -> bool {
        let context = self.0.context();
        let removed = context.reader.removed_member(&self.0.config().name);
        removed.is_some_and(|removed| removed != context.identity.member)
    }
}
