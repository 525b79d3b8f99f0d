//! Starts a member by opening its log, checking the state against it, replaying entries, and
//! joining Raft.
//!
//! Startup checks for a conflicting configuration first, then for a log with a different owner, and
//! finally for a mismatch between the state and the log. We never write to a directory that fails
//! these checks, except to repair a torn log tail.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use openraft::errors::{InitializeError, RaftError};
use parking_lot::Mutex;
use state::{Machine, StoreLocation};
use tokio::sync::{mpsc, watch};
use transport::{Dialer, Peer};

use crate::apply::machine::{self, ApplySink, FlushBounds, Raft, StateMachine};
use crate::apply::maintenance::{Maintenance, MaintenanceTask};
use crate::apply::watermark::Watermark;
use crate::fault::{FaultReport, OnFault};
use crate::handle::{Applied, Handle, Shared};
use crate::leader::check_quorum::CheckQuorum;
use crate::leader::confirm_leader::Confirmation;
use crate::leader::keepalives::{KEEPALIVE_INBOX, KeepaliveTask};
use crate::leader::known_commit::KnownCommit;
use crate::leader::last_heartbeat::LastHeartbeat;
use crate::leader::leadership::{LeaderLease, LeadershipTask};
use crate::leader::priority;
use crate::leader::reachability::ReachabilityTask;
use crate::leader::read_index::{READ_INBOX, ReadIndexTask};
use crate::leader::{election_timer, failover, succession};
use crate::log::log_reader::LogView;
use crate::log::log_store::{LogStore, LogThread};
use crate::log::owner::Owner;
use crate::log::purge::purge;
use crate::membership::bootstrap::call_voters;
use crate::membership::rejected_joins::RejectedJoins;
use crate::membership::removal::RemovalTask;
use crate::membership::silent_members::SilentMembers;
use crate::membership::voter_selection::{CHECK_INTERVAL_MAX, VotesTask};
use crate::peers::Peers;
use crate::peers::counted_peer::CountedPeer;
use crate::peers::metrics::Metrics;
use crate::peers::network::Network;
use crate::peers::service::Service;
use crate::propose::admission::Admission;
use crate::propose::forward::{FORWARD_INBOX, ForwardTask};
use crate::propose::submissions::{SUBMISSION_INBOX, SubmissionTask};
use crate::recovery::rival_watch;
use crate::recovery::yield_mark::YieldMark;
use crate::snapshot::receive::SnapshotReceiver;
use crate::snapshot::{Durable, Flushed};
use crate::stall::watchdog::Watchdog;
use crate::tasks::Tasks;
use crate::types::{MemberInfo, next, nodes_of, raft_log_id};
use crate::{Config, Error, Leadership, OpenedLog};

/// Everything a member needs to start, apart from its configuration.
pub struct Parts {
    /// The state machine, as the previous process left it.
    pub machine: Machine,
    /// The location of the machine's store. A store received from a peer is built there too.
    pub location: Arc<dyn StoreLocation>,
    /// The member's Raft log.
    pub log: OpenedLog,
    /// Opens connections to other members.
    pub dialer: Arc<dyn Dialer>,
    /// Receives every applied batch, including replayed ones.
    pub sink: Box<dyn ApplySink>,
    /// The fault callback. It's called at most once and must terminate the process.
    pub on_fault: OnFault,
}

/// A member that has started successfully.
pub struct Started {
    /// The API for higher-level crates.
    pub handle: Handle,
    /// The member's background tasks, which the caller must shut down.
    pub tasks: Tasks,
    /// The service that handles RPCs from peers. The member won't receive any RPCs until this
    /// service is attached to a listener.
    pub peer: Arc<dyn Peer>,
}

/// Starts a member on the caller's runtime, returning once all previously committed entries have
/// been applied again.
///
/// On its first start, the member creates its log and bootstraps the cluster described in `config`.
/// If it's joining an existing cluster, it waits for that cluster's leader instead. Later starts
/// verify that the log belongs to this member.
///
/// # Errors
///
/// Returns an [`Error`] if the member can't start, in which case no tasks are left running. Only
/// [`Error::Config`] can be fixed by changing settings. The other errors indicate a problem with
/// the data.
pub fn start(config: Config, parts: Parts) -> BoxFuture<'static, Result<Started, Error>> {
    Box::pin(start_parts(config, parts))
}

async fn start_parts(config: Config, parts: Parts) -> Result<Started, Error> {
    let Parts {
        machine,
        location,
        log,
        dialer,
        sink,
        on_fault,
    } = parts;
    let raft_config = Arc::new(config.raft()?);
    let fault = FaultReport::new(on_fault);
    let identity = Owner {
        cluster: config.cluster,
        member: config.member,
    };
    if log.owner()?.is_none()
        && !config.members.is_empty()
        && !config.members.contains_key(&config.member)
    {
        return Err(not_a_member());
    }
    let execution = log.execution();
    let yield_mark = YieldMark::new(log.location(), identity);
    let snapshots = SnapshotReceiver::new(location, execution.clone());
    let Storage {
        log,
        thread,
        machine,
        maintenance,
        applied,
    } = Storage::new(&config, identity, log, machine, sink, &fault)?;
    let peers = Peers::new(
        identity,
        config.timing,
        applied.roster.clone(),
        dialer,
        applied.metrics.clone(),
    );

    // Read this before the replay, since the replayed entries may remove this member from the
    // cluster.
    let was_in = applied.roster.has(config.member.get());

    // Spawn the flush task before starting openraft, because the replay may fill the machine's
    // memory and then block on a flush.
    let admission = Admission::new(config.proposals_max, config.proposal_bytes_max);
    let mut tasks = Tasks::new(admission, thread, fault.clone());
    tasks.spawn("flush and cleanup", maintenance.run(tasks.phase()));

    let is_new = log.is_empty();
    let known_commit = KnownCommit::default();
    let mark = log.commit_mark();
    let log_view = log.view.clone();
    let log_activity = log.writer.activity();
    let heartbeat_pause = Arc::<AtomicBool>::default();
    let network = Network {
        peers: peers.clone(),
        heartbeat_pause: heartbeat_pause.clone(),
        known_commit: known_commit.clone(),
        log: log_view.clone(),
    };
    let raft = Raft::new(config.member.get(), raft_config, network, log, machine).await;
    let raft = raft.map_err(|fatal| Error::Stopped(fatal.to_string()))?;
    tasks.own(raft.clone());
    tasks.spawn_until_stopping("commit marker", mark.run());
    if let Err(error) = begin(&raft, &config, is_new).await {
        let _ = tasks.shutdown().await;
        return Err(error);
    }

    let log_retention = peers.log_retention().clone();
    log_retention.follow(raft.data_metrics());
    let purge = purge(
        raft.clone(),
        applied.flushed.clone(),
        log_retention,
        log_view.disk.clone(),
        config.kept_entries(),
        config.catch_up_bytes,
    );
    tasks.spawn("log purge", purge);
    let handle = serve(
        &config,
        &mut tasks,
        raft,
        log_view,
        peers,
        heartbeat_pause,
        applied,
    );
    let removal = RemovalTask {
        handle: handle.clone(),
        was_in,
        fault: fault.clone(),
    };
    watch_members(&config, &mut tasks, removal, yield_mark);
    let watchdog = Watchdog::new(handle.clone(), log_activity, fault.clone());
    tasks.spawn_until_stopping("storage watchdog", watchdog.run(execution));
    tasks.spawn_until_stopping("leader succession", succession::run(handle.clone()));
    tasks.started(handle.clone());
    let metrics = handle.applied.metrics.clone();
    let roster = handle.applied.roster.clone();
    let service = Service {
        handle: handle.clone(),
        known_commit,
        snapshots,
        fault,
    };
    let peer = Arc::new(CountedPeer::serving(Arc::new(service), metrics, roster));
    Ok(Started {
        handle,
        tasks,
        peer,
    })
}

/// The storage adapters for openraft, along with our own handles to them.
struct Storage {
    log: LogStore,
    thread: LogThread,
    machine: StateMachine,
    maintenance: MaintenanceTask,
    applied: Applied,
}

impl Storage {
    fn new(
        config: &Config,
        identity: Owner,
        log: OpenedLog,
        machine: Machine,
        sink: Box<dyn ApplySink>,
        fault: &FaultReport,
    ) -> Result<Self, Error> {
        let applied = machine.applied().0.map(raft_log_id);
        let (flushed_sender, flushed) = watch::channel(Flushed::before(durable(&machine)?));
        let execution = log.execution();
        let (log, thread) = LogStore::new(log, identity, flushed.clone(), fault.clone())?;
        log.reconcile(applied)?;
        let watermark = Arc::new(Watermark::new(next(applied)));
        let metrics = Metrics::new();
        let reader = machine.reader();
        let completions = log.completions.clone();
        let (worker, maintenance) = Maintenance::new(
            flushed_sender,
            completions,
            execution.clone(),
            metrics.clone(),
            fault.clone(),
        );
        let parts = machine::Parts {
            bounds: FlushBounds {
                entries: config.snapshot_count,
                bytes: config.snapshot_bytes,
                apply_time: config.snapshot_apply_time,
            },
            maintenance: worker,
            log: log.writer.clone(),
            watermark: watermark.clone(),
            execution,
            metrics: metrics.clone(),
            fault: fault.clone(),
        };
        let machine = StateMachine::new(machine, sink, parts)?;
        let applied = Applied {
            reader,
            roster: machine.roster.clone(),
            pending: machine.pending.clone(),
            revisions: machine.revisions.clone(),
            blank_term: machine.blank_term.subscribe(),
            maintained: maintenance.ended.subscribe(),
            flushed,
            watermark,
            metrics,
        };
        Ok(Self {
            log,
            thread,
            machine,
            maintenance,
            applied,
        })
    }
}

/// Spawns the tasks that serve requests.
fn serve(
    config: &Config,
    tasks: &mut Tasks,
    raft: Raft,
    log: Arc<LogView>,
    peers: Peers,
    heartbeat_pause: Arc<AtomicBool>,
    applied: Applied,
) -> Handle {
    let leader_lease = LeaderLease {
        member: config.member,
        roster: applied.roster.clone(),
        data: raft.data_metrics(),
        last_heartbeat: LastHeartbeat::new(),
        lease: config.timing.election_timeout,
    };
    let (leadership_sender, leadership) = watch::channel(Leadership::None);
    let task = LeadershipTask {
        metrics: raft.server_metrics(),
        blank_term: applied.blank_term.clone(),
        leader_lease: leader_lease.clone(),
        leadership: leadership_sender,
        quorum: CheckQuorum::new(
            heartbeat_pause,
            config.timing.down_after(),
            config.timing.heartbeat_pause(),
        ),
        tick: config.timing.heartbeat,
    };
    tasks.spawn("leadership", task.run());
    let (submissions, inbox) = mpsc::channel(SUBMISSION_INBOX);
    let task = SubmissionTask {
        raft: raft.clone(),
        applied: applied.watermark.clone(),
        inbox,
    };
    tasks.spawn_until_stopping("proposal submission", task.run());
    let (forwards, inbox) = mpsc::channel(FORWARD_INBOX);
    let task = ForwardTask {
        peers: peers.clone(),
        inbox,
        leadership: leadership.clone(),
    };
    tasks.spawn_until_stopping("proposal forwarding", task.run());
    let (keepalives, inbox) = mpsc::channel(KEEPALIVE_INBOX);
    let task = KeepaliveTask {
        peers: peers.clone(),
        log: log.clone(),
        inbox,
    };
    tasks.spawn_until_stopping("keepalive forwarding", task.run());
    let (reads, inbox) = mpsc::channel(READ_INBOX);
    let shared = Shared {
        config: config.clone(),
        server: raft.server_metrics(),
        raft,
        log,
        peers,
        applied,
        silent_members: SilentMembers::default(),
        rejected_joins: RejectedJoins::default(),
        recent_callers: Mutex::default(),
        removal_notice: tokio::sync::Notify::new(),
        admission: tasks.admission.clone(),
        submissions,
        forwards,
        keepalives,
        reads,
        leadership,
        leader_lease,
        lease_source: OnceLock::new(),
        unapplied: Mutex::default(),
        hash_source: OnceLock::new(),
        loss_source: OnceLock::new(),
        report_source: OnceLock::new(),
        is_stopping: AtomicBool::new(false),
        waits: Mutex::default(),
        recent_stall: Mutex::default(),
        syncs: Mutex::default(),
        heartbeat_sender: Mutex::default(),
        down_leader: Mutex::default(),
        fit_in_term: Mutex::default(),
        yielded_revision: Mutex::default(),
    };
    let handle = Handle {
        shared: Arc::new(shared),
    };
    let confirmation = Confirmation::new(handle.clone());
    let task = ReadIndexTask {
        inbox,
        confirmation,
    };
    tasks.spawn_until_stopping("read index", task.run());
    handle
}

/// Spawns the tasks that monitor membership, votes, and leader reachability.
fn watch_members(config: &Config, tasks: &mut Tasks, removal: RemovalTask, yield_mark: YieldMark) {
    let handle = removal.handle.clone();
    let rivals = rival_watch::run(handle.clone(), yield_mark, removal.fault.clone());
    tasks.spawn_until_stopping("rival cluster detection", rivals);
    tasks.spawn_until_stopping("voter polling", call_voters(handle.clone()));
    tasks.spawn_until_stopping("membership", removal.run());
    let task = ReachabilityTask {
        handle: handle.clone(),
    };
    tasks.spawn_until_stopping("leader reachability", task.run());
    tasks.spawn_until_stopping("election timer", election_timer::run(handle.clone()));
    tasks.spawn_until_stopping("fast failover", failover::run(handle.clone()));
    tasks.spawn_until_stopping("leader priority", priority::run(handle.clone()));
    let drops = config.reconfiguration.is_automatic && config.join_policy.is_authenticated;
    let task = VotesTask {
        handle,
        interval: config.timing.election_timeout.min(CHECK_INTERVAL_MAX),
        drops,
    };
    tasks.spawn_until_stopping("voter selection", task.run());
}

pub(crate) fn not_a_member() -> Error {
    Error::Config("this member is not one of the initial cluster members".to_owned())
}

/// Returns the durable state of a machine. The machine must have just been opened, so that it has
/// no unflushed changes.
fn durable(machine: &Machine) -> Result<Option<Durable>, Error> {
    let (last, membership) = machine.applied();
    let membership = crate::format::decode_stored_membership(membership)?;
    Ok(last.map(|last| Durable {
        last: raft_log_id(last),
        membership,
    }))
}

/// Bootstraps the cluster on the first start, or starts an election if this member restarts as the
/// sole voter.
///
/// Every initial member bootstraps the cluster, but a joining member doesn't. We trigger the sole
/// voter's election ourselves because openraft only campaigns immediately if the member's last vote
/// was for itself.
async fn begin(raft: &Raft, config: &Config, is_new: bool) -> Result<(), Error> {
    if is_new && config.members.is_empty() {
        return Ok(());
    }
    if is_new {
        let members: BTreeMap<u64, MemberInfo> = config
            .members
            .iter()
            .map(|(member, info)| (member.get(), info.clone()))
            .collect();
        return match raft.initialize(nodes_of(members)).await {
            // `NotAllowed` is fine: another initial member may have initialized the cluster first,
            // with the same membership.
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(RaftError::APIError(InitializeError::NotInMembers(_))) => Err(not_a_member()),
            Err(error) => Err(Error::Stopped(error.to_string())),
        };
    }
    // Use the Raft state here, because the metrics are empty until Raft has taken its first step.
    let member = config.member.get();
    let needs_election = raft
        .with_raft_state(move |state| {
            let is_sole_voter = state.membership_state.effective().voter_ids().eq([member]);
            is_sole_voter && state.vote_ref().leader_id().voted_for != member
        })
        .await;
    if needs_election.map_err(|fatal| Error::Stopped(fatal.to_string()))? {
        raft.trigger()
            .elect(false)
            .await
            .map_err(|fatal| Error::Stopped(fatal.to_string()))?;
    }
    Ok(())
}
