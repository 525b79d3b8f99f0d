//! Manages a running member from startup to shutdown.

use std::path::{Path, PathBuf};

use futures::future::BoxFuture;
use model::AppliedBatch;
use tokio::sync::{mpsc, watch as latest};
use tokio::time::{Instant, sleep};

use crate::apply_fanout::Subscriptions;
use crate::handle::Handle;
use crate::inbox::ApplyEventReceiver;
use crate::lifecycle::announcement::RETRY_AFTER;
use crate::lifecycle::data_dir::DataDir;
use crate::lifecycle::failure::Failure;
use crate::lifecycle::peer_port::PeerPort;
use crate::privileged::Privileged;
use crate::tasks::Tasks;

/// A running member.
pub struct Node {
    pub(super) handle: Handle,
    pub(super) consensus: consensus::Tasks,
    pub(super) announced: latest::Receiver<bool>,
    pub(super) stop: latest::Sender<bool>,
    /// We don't close the peer port until consensus has stopped, because a leader still needs its
    /// peers while it's transferring leadership.
    pub(crate) peer_port: Option<PeerPort>,
    pub(super) losses_file: Option<PathBuf>,
    pub(super) tasks: Tasks,
    pub(super) subscriptions: Subscriptions,
    /// Changes to `true` when this member's data diverges from the majority's.
    pub(super) diverged: latest::Receiver<bool>,
    pub(super) faults: mpsc::Receiver<consensus::Error>,
}

impl Node {
    /// Returns a handle for making requests to this member.
    #[must_use]
    pub fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Returns a handle that bypasses permission checks. Don't give it to request handlers.
    #[must_use]
    pub fn privileged(&self) -> Privileged {
        Privileged(self.handle())
    }

    /// Subscribes to the applied batches that match `filter`, for the rest of the member's
    /// lifetime.
    ///
    /// The first event is always [`Missed`](crate::privileged::ApplyEvent::Missed). `filter` runs
    /// on the apply worker, so it must be fast.
    #[must_use]
    pub fn subscribe(&self, filter: fn(&AppliedBatch) -> bool) -> ApplyEventReceiver {
        self.subscriptions.subscribe(filter)
    }

    /// Spawns a task that is dropped when the member stops. If the task exits before then, the
    /// member [fails](Self::failed).
    pub fn spawn(&mut self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(name, task);
    }

    /// Spawns a task like [`Self::spawn`], but lets it finish its work when the member stops. The
    /// task must exit soon after the receiver that it's given changes to `true`.
    pub fn spawn_to_end<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        name: &'static str,
        task: impl FnOnce(latest::Receiver<bool>) -> F,
    ) {
        self.tasks.spawn_to_end(name, task(self.stop.subscribe()));
    }

    /// Returns where to save the record of lost locks, or `None` if the member was
    /// [started in](Self::start_in) an environment that has no data directory.
    #[must_use]
    pub fn losses_file(&self) -> Option<&Path> {
        self.losses_file.as_deref()
    }

    /// Waits until this member can serve all requests, meaning that the membership includes its
    /// name and addresses and a quorum confirms its reads.
    ///
    /// If there's no quorum, this keeps waiting.
    pub fn ready(&self) -> impl Future<Output = ()> + use<> {
        let announced = self.announced();
        let handle = self.handle();
        async move {
            announced.await;
            let timeout = handle.config().request_timeout();
            // We also have to wait for a read, because a restarted member immediately counts as
            // announced, even without a quorum.
            let consensus = &handle.context().consensus;
            loop {
                let begun = Instant::now();
                if consensus.read_index(begun + timeout).await.is_ok() {
                    return handle.was_current(begun);
                }
                sleep(RETRY_AFTER).await;
            }
        }
    }

    /// Waits until the membership includes this member's name and addresses. If there's no quorum,
    /// this keeps waiting.
    pub fn announced(&self) -> impl Future<Output = ()> + use<> {
        let mut announced = self.announced.clone();
        async move {
            if announced.wait_for(|announced| *announced).await.is_err() {
                // The member is stopping without having been announced.
                std::future::pending().await
            }
        }
    }

    /// Waits until the member has failed, after which the caller should stop it.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn failed(&mut self) -> Failure {
        tokio::select! {
            // Check for faults first, since they cause tasks to exit and not the other way around.
            biased;
            Some(fault) = self.faults.recv() => self.handle.cluster().explained(fault),
            Ok(_) = self.diverged.wait_for(|diverged| *diverged) => Failure::Diverged,
            Some(name) = self.tasks.next_ended() => Failure::Task(name),
        }
    }

    /// Durably records what to do with this member's data the next time it starts. If the data is
    /// unusable, the member will rejoin the cluster without it.
    pub fn record_end(&self, end: &Failure) {
        let config = self.handle.config();
        if end.is_departure()
            && config.expects_others()
            && let Err(error) = DataDir(&config.data_dir).leave()
        {
            tracing::warn!(
                %error,
                "failed to record why this member is stopping; it will have to detect the cause \
                 again on the next start"
            );
        }
    }

    /// Transfers leadership in preparation for stopping, if this member is the leader. The member
    /// keeps serving requests.
    ///
    /// This takes at most two seconds, which count toward the time allowed for [`Node::stop`].
    pub fn hand_over(&mut self) -> BoxFuture<'_, ()> {
        self.consensus.hand_over()
    }

    /// Closes streams and starts rejecting new requests. Call [`Node::stop`] once the streams have
    /// closed.
    pub fn begin_shutdown(&self) {
        self.stop.send_replace(true);
    }

    /// Stops the member, which takes about three seconds at most.
    ///
    /// Proposals that are in flight get a response, the state is flushed, and all tasks are
    /// awaited.
    ///
    /// # Errors
    ///
    /// Returns a [`Failure`] if the log couldn't be closed. Acknowledged writes are safe
    /// regardless.
    pub fn stop(self) -> BoxFuture<'static, Result<(), Failure>> {
        Box::pin(self.end())
    }

    async fn end(mut self) -> Result<(), Failure> {
        self.begin_shutdown();
        let stopped = self.consensus.shutdown().await;
        if let Some(peer_port) = self.peer_port {
            peer_port.close().await;
        }
        while self.tasks.next_ended().await.is_some() {}
        Ok(stopped?)
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("handle", &self.handle)
            .finish_non_exhaustive()
    }
}
