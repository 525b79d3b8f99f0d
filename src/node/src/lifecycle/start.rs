//! Starts a member by setting up its peer port, data, consensus, and tasks, in that order.
//!
//! A failed start leaves nothing running.

use std::path::PathBuf;
use std::sync::Arc;

use admission::MemoryAccount;
use consensus::{Bootstrap, Execution, JoinPolicy, LogLocation, Reconfiguration, Serve};
use futures::future::BoxFuture;
use state::{FjallLocation, StoreLocation};
use tokio::sync::{mpsc, watch as latest};
use transport::{Dialer, Network};
use watch::{Hub, HubHandle};

use crate::apply_fanout::{ApplyFanout, AuthChangeNotifier};
use crate::auth::authentication::Authentication;
use crate::cluster_health::{Reporter, Surveys};
use crate::config::{ClusterState, Config};
use crate::context::Context;
use crate::handle::{Handle, Inner};
use crate::history::StateHistory;
use crate::ids::{IdSource, WallClock, wall_clock_ms};
use crate::inbox::ApplyEventReceiver;
use crate::keyed_semaphore::KeyedSemaphore;
use crate::large_values::LargeValues;
use crate::leases::keeper;
use crate::lifecycle::bootstrap::find_identity;
use crate::lifecycle::certificates::Certificates;
use crate::lifecycle::data_dir::{DataDir, LOG, LOSSES, STATE};
use crate::lifecycle::failure::Failure;
use crate::lifecycle::force_new_cluster::{discard_needless_requests, force_new_cluster};
use crate::lifecycle::node::Node;
use crate::lifecycle::peer_port::PeerPort;
use crate::lifecycle::{announcement, log_dir};
use crate::maintenance::data_dir_watch::DataDirWatch;
use crate::maintenance::{self, store_health};
use crate::metrics::Metrics;
use crate::peer_checks;
use crate::proposer::Proposer;
use crate::staleness::{watch_leader_contact, watch_staleness};
use crate::tasks::Tasks;
use crate::writes::response_leases;
use crate::writes::writer::Writer;

/// The machine and network that a member runs on, whether real or simulated.
pub struct Environment {
    /// Where the log is stored.
    pub log: LogLocation,
    /// Where the store is kept.
    pub location: Arc<dyn StoreLocation>,
    /// Opens connections to other members.
    pub dialer: Arc<dyn Dialer>,
    /// Sets the service that this member offers to its peers. It's called first while the member is
    /// waiting for its cluster, and again once the member is running.
    pub serve: Serve,
    /// The clock used for IDs, records, token expiration, and schedules.
    pub wall_clock: WallClock,
    /// One path on each disk that can fill up.
    pub disks: Vec<PathBuf>,
}

impl Node {
    /// Starts a member on the caller's runtime, and returns once everything that was previously
    /// committed has been applied again.
    ///
    /// # Errors
    ///
    /// Returns a [`Failure`] to show to the operator if the member can't start with these settings
    /// or this data. Nothing is left running, and we don't write to a directory that we rejected.
    pub fn start(config: Config) -> BoxFuture<'static, Result<Self, Failure>> {
        Box::pin(async move {
            let data_dir = config.data_dir.clone();
            let started = Self::start_on_disk(config).await;
            started.map_err(|failure| failure.with_remedy(&data_dir))
        })
    }

    async fn start_on_disk(config: Config) -> Result<Self, Failure> {
        // Open the port first, so that if it's in use, we report that before touching any data.
        let peer_port = PeerPort::open(&config).await?;
        let network = Network::new(config.peer_tls.as_ref(), config.timing())?;
        let certificates = Certificates {
            client_port: config.client_tls.clone(),
            peer_port: peer_port.as_ref().and_then(|port| port.tls.clone()),
            peer_calls: network.tls(),
        };
        certificates.warn_if_expired().await;
        let data = DataDir(&config.data_dir);
        let has_others = config.expects_others();
        data.create()?;
        let failed = |source| Failure::DataDir {
            path: config.data_dir.clone(),
            source,
        };
        data.settle()
            .and_then(|()| log_dir::check(&config.data_dir.join(LOG)))
            .map_err(failed)?;
        let serve: Serve = match &peer_port {
            Some(port) => port.serve(),
            None if has_others => return Err(Failure::NoPeerPort),
            None => Arc::new(|_peer| {}),
        };
        force_new_cluster(&config, &network, &serve).await?;
        let started = match Self::start_on(config.clone(), network.clone(), serve.clone()).await {
            Err(failure) if failure.is_departure() && has_others => {
                tracing::warn!(
                    reason = %failure,
                    "setting this member's data aside and rejoining the cluster"
                );
                data.leave().and_then(|()| data.settle()).map_err(failed)?;
                Self::start_on(config.clone(), network, serve).await
            }
            started => started,
        };
        let mut node = started?;
        certificates.report_to(&mut node).await;
        if node.handle.config().is_open_to_non_members() {
            tracing::warn!(
                "the peer port is unauthenticated, so anyone who can reach it can read and \
                 modify all data; start every member with the same --cluster-secret-file, or \
                 with TLS certificates and --peer-trusted-ca-file"
            );
        }
        node.peer_port = peer_port;
        node.losses_file = Some(node.handle.config().data_dir.join(LOSSES));
        if node.peer_port.is_none() && node.handle.cluster().members().len() > 1 {
            node.stop().await?;
            return Err(Failure::NoPeerPort);
        }
        if node.handle.config().maintenance.checks_at_start
            && peer_checks::differs_at_start(node.handle.context()).await
        {
            node.stop().await?;
            return Err(Failure::OtherData);
        }
        Ok(node)
    }

    async fn start_on(mut config: Config, network: Network, serve: Serve) -> Result<Self, Failure> {
        if DataDir(&config.data_dir).has_left() {
            config.initial_cluster.state = ClusterState::Left;
        }
        let log_dir = config.data_dir.join(LOG);
        if let Some(wal_dir) = &config.wal_dir {
            let failed = |source| Failure::WalDir {
                path: wal_dir.clone(),
                source,
            };
            log_dir::link_dir(&log_dir, wal_dir, log_dir::CURRENT).map_err(failed)?;
        }
        let path = config.data_dir.join(STATE);
        let location = FjallLocation::at(&path).map_err(|fault| match fault {
            state::Fault::Locked(_) => Failure::InUse {
                path: config.data_dir.clone(),
            },
            source => Failure::Store { path, source },
        })?;
        let environment = Environment {
            disks: vec![config.data_dir.clone(), log_dir.clone()],
            log: LogLocation::on_disk(log_dir),
            location: Arc::new(location),
            dialer: Arc::new(network),
            serve,
            wall_clock: Arc::new(wall_clock_ms),
        };
        Self::start_in(config, environment).await
    }

    /// Starts a member in an environment that the caller supplies. If the member has no data, this
    /// returns once it belongs to a cluster.
    ///
    /// # Errors
    ///
    /// Returns a [`Failure`] to show to the operator if the member can't start with these settings
    /// or this data. Nothing is left running.
    pub fn start_in(
        config: Config,
        environment: Environment,
    ) -> BoxFuture<'static, Result<Self, Failure>> {
        Box::pin(Self::start_parts(config, environment))
    }

    async fn start_parts(mut config: Config, environment: Environment) -> Result<Self, Failure> {
        let Environment {
            log,
            location,
            dialer,
            serve,
            wall_clock,
            disks,
        } = environment;
        let listed = config.other_urls();
        consensus::found_restored(&log, &location, &listed, &*dialer, &serve, &*wall_clock).await?;
        let execution = log.execution.clone();
        let metrics = Arc::new(Metrics::default());
        let log = log.observed_by(Arc::clone(&metrics) as _);
        let log = execution.blocking(move || log.open()).await??;
        let (log, machine, bootstrap) =
            find_identity(&mut config, log, Arc::clone(&location), &*dialer, &serve).await?;
        let identity = bootstrap.identity;
        let reader = machine.reader();
        let had_failed = reader.has_failed();
        if peer_checks::has_diverged(&reader, identity.member) {
            return Err(Failure::Diverged);
        }
        let history = StateHistory(reader.clone());
        let (hub, watch_hub) = Hub::new(
            history,
            config.watch_progress_interval,
            reads(&execution),
            config.tuning.watch,
        );
        let applied = machine.applied().0.unwrap_or_default().index;
        let (permissions, changes) = AuthChangeNotifier::new(reader.clone());
        let (authentication, simple_tokens) =
            Authentication::new(&config, execution.clone(), applied, changes)?;
        let (sink, outputs) = ApplyFanout::new(
            hub.clone(),
            Arc::clone(&metrics),
            simple_tokens,
            permissions,
        );
        let (report, mut faults) = mpsc::channel(1);
        let reports = report.clone();
        let parts = consensus::Parts {
            machine,
            location,
            log,
            dialer,
            sink: Box::new(sink),
            on_fault: Arc::new(move |fault| drop(reports.try_send(fault))),
        };
        let started = consensus::start(consensus_config(&config, bootstrap), parts).await;
        // If replaying the log fails, openraft only gives us the fault's text, so prefer the
        // original fault that was reported.
        let started = started.map_err(|error| faults.try_recv().unwrap_or(error))?;
        let consensus = started.handle;
        let ids = IdSource::new(identity.member, wall_clock(), consensus::secret());
        let proposer = Arc::new(Proposer::new(
            &config,
            consensus.clone(),
            ids,
            Arc::clone(&wall_clock),
            Arc::clone(&metrics),
        ));
        let writer = Arc::new(Writer::new(
            &config,
            Arc::clone(&proposer),
            reader.clone(),
            Arc::clone(&metrics),
        ));
        let context = Context {
            identity,
            execution,
            consensus,
            proposer,
            writer,
            reader,
            metrics,
            clocks: Arc::default(),
            token_floor: Arc::default(),
        };
        let is_exiting = Arc::default();
        context.consensus.serve_reports(Arc::new(Reporter {
            is_exiting: Arc::clone(&is_exiting),
            started_at_ms: wall_clock(),
            wall_clock,
            clocks: Arc::clone(&context.clocks),
            token_floor: Arc::clone(&context.token_floor),
            reader: context.reader.clone(),
            metrics: Arc::clone(&context.metrics),
            disks: disks.clone(),
            is_client_port_open: config.is_client_port_open,
            protection: config.protection,
            is_peer_port_open: config.is_open_to_non_members(),
            backup_target: config.backup_target.clone(),
        }));
        let (stop, stopping) = latest::channel(false);
        let mut tasks = Tasks::new(stopping.clone());
        tasks.spawn_to_end("watch hub", watch_hub.run(stopping));
        let handle = spawn_services(
            config,
            context,
            authentication,
            hub,
            outputs.keeper,
            &mut tasks,
        );
        let announced = announcement::spawn(&handle, &mut tasks);
        if !disks.is_empty() {
            let data_dir = &handle.config().data_dir;
            let watch = DataDirWatch::open(data_dir);
            tasks.spawn("data directory monitor", watch.run(report.clone()));
            tasks.spawn(
                "recovery request cleanup",
                discard_needless_requests(handle.clone()),
            );
        }
        tasks.spawn(
            "store health monitor",
            store_health::run(handle.context().clone(), had_failed, is_exiting, report),
        );
        tasks.spawn("staleness", watch_staleness(handle.clone()));
        tasks.spawn("leader contact", watch_leader_contact(handle.clone()));
        let diverged = peer_checks::spawn(&handle, &mut tasks);
        maintenance::spawn(&handle, disks, &mut tasks);
        serve(started.peer);
        Ok(Self {
            handle,
            consensus: started.tasks,
            announced,
            stop,
            peer_port: None,
            losses_file: None,
            subscriptions: outputs.subscriptions,
            tasks,
            diverged,
            faults,
        })
    }
}

/// Spawns the tasks that serve requests.
fn spawn_services(
    config: Config,
    context: Context,
    authentication: Authentication,
    hub: HubHandle,
    lease_events: ApplyEventReceiver,
    tasks: &mut Tasks,
) -> Handle {
    let memory = MemoryAccount::new_root(config.client_memory_max);
    let keeper = keeper::spawn(&context, lease_events, config.timing().lease_grace(), tasks);
    tasks.spawn(
        "stored response cleanup",
        response_leases::run(context.clone(), config.response_quota_bytes()),
    );
    Handle::new(Inner {
        config,
        context,
        authentication,
        hub,
        health: Surveys::default(),
        is_stale: latest::Sender::new(false),
        cut_off_since: latest::Sender::new(None),
        keeper,
        response_trims: KeyedSemaphore::new(1),
        lifetime_calls: KeyedSemaphore::new(crate::leases::LIFETIME_CALLS_MAX),
        large_values: LargeValues::default(),
        memory,
        defragment: Arc::default(),
    })
}

fn reads(execution: &Execution) -> watch::Reads {
    match execution {
        Execution::Threads => watch::Reads::OnThreads,
        Execution::Inline(_) => watch::Reads::Inline,
    }
}

fn consensus_config(config: &Config, bootstrap: Bootstrap) -> consensus::Config {
    let Bootstrap { identity, members } = bootstrap;
    consensus::Config {
        others: config.other_urls(),
        join_policy: JoinPolicy {
            token: config.initial_cluster.token.clone(),
            is_authenticated: !config.is_open_to_non_members(),
        },
        timing: config.timing(),
        leader_priority: config.leader_priority,
        disk_stall_timeout: config.disk_stall_timeout,
        snapshot_count: config.snapshot_count,
        catch_up_entries: config.catch_up_entries,
        catch_up_bytes: config.tuning.catch_up_bytes,
        reconfiguration: Reconfiguration {
            strict: config.strict_reconfig_check,
            learners_max: config.learners_max,
            is_automatic: config.auto_membership,
        },
        ..consensus::Config::new(identity.cluster, identity.member, members)
    }
}
