//! Runs one member.
//!
//! We bind the sockets, start the member, and then serve clients. Shutdown happens in the reverse
//! order, and a signal can interrupt any step.

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use backup::Scheduler;
use configuration::secret::Vault;
use coordination::Coordinator;
use coordination::config::secret_check;
use net::socket::{Socket, bind_tcp, bind_unix};
use node::{Node, Protection};
use sd_notify::NotifyState;
use server::{Audit, AuditScope, AuditTarget, Counter, Port, ServedApis, Traces};
use tls::Acceptor;
use tokio::net::{TcpSocket, UnixListener};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch as latest;

use crate::banner::{banner, local_url};
use crate::config::{ListenAddress, Settings, flag_of};
use crate::initial_root;

/// The listen backlog. It's large because the clients of a failed member all arrive together. The
/// kernel caps it at `somaxconn`.
const BACKLOG: u32 = 65_535;

/// Threads for blocking work that doesn't go through a limiter, such as flushes, log reads, and
/// passwords. Each thread costs allocator memory.
const SPARE_BLOCKING_THREADS: usize = 12;

/// The environment variable that sets tokio's number of worker threads.
const WORKERS: &str = "TOKIO_WORKER_THREADS";

/// How long startup may continue after a stop signal. The rest of [`STOP_MAX`] is left for shutting
/// down.
const START_MAX: Duration = Duration::from_secs(1);

/// The longest that clients have to wait for the member to become ready.
const READY_MAX: Duration = Duration::from_secs(2);

/// The longest that a shutdown may take. This way, a supervisor that waits five seconds after
/// `SIGTERM` never has to send `SIGKILL`.
const STOP_MAX: Duration = Duration::from_millis(4500);

/// How long a member waits for its previous run to release the store's lock after yielding to
/// another cluster.
const RELEASE_MAX: Duration = Duration::from_secs(60);

/// How long to wait between attempts to take the store's lock.
const RELEASE_BACKOFF: Duration = Duration::from_millis(250);

/// Runs the member until it receives a stop signal or fails. A member that yields to another
/// cluster restarts and then waits.
///
/// Once the member is ready, `on_ready` is called inside the runtime with the comma-separated
/// client URLs.
///
/// # Errors
///
/// Returns the reason that the member couldn't start or had to stop.
pub(crate) fn serve(
    settings: &Settings,
    lost_log_lines: Counter,
    reload: impl Fn(),
    on_ready: impl Fn(&str),
) -> Result<()> {
    let mut runtime = new_runtime()?;
    // The signal handlers outlive the runtime, so a signal that arrives between restarts isn't
    // lost.
    let mut signals = runtime.block_on(async { Signals::catch() })?;
    let mut yielded_at: Option<Instant> = None;
    loop {
        let running = run(
            settings,
            lost_log_lines.clone(),
            &mut signals,
            &reload,
            &on_ready,
        );
        match runtime.block_on(running) {
            Err(error) if error.downcast_ref().is_some_and(node::Failure::is_yield) => {
                // The next start needs the store and the ports, and tasks may still be holding
                // them.
                runtime.shutdown_timeout(STOP_MAX);
                runtime = new_runtime()?;
                yielded_at = Some(Instant::now());
            }
            Err(error) if is_own_lock(&error, yielded_at.map(|at| at.elapsed())) => {
                std::thread::sleep(RELEASE_BACKOFF);
            }
            result => {
                runtime.shutdown_timeout(Duration::from_millis(100));
                return result;
            }
        }
    }
}

/// Returns whether startup failed because our previous run still holds the store.
///
/// That can happen because shutting down a runtime doesn't wait for threads outside it, such as the
/// low-priority backup thread.
fn is_own_lock(error: &anyhow::Error, since_yield: Option<Duration>) -> bool {
    let failure = error.downcast_ref::<node::Failure>();
    matches!(failure, Some(node::Failure::InUse { .. }))
        && since_yield.is_some_and(|time| time < RELEASE_MAX)
}

fn new_runtime() -> Result<tokio::runtime::Runtime> {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    if std::env::var_os(WORKERS).is_none() {
        runtime.worker_threads(workers());
    }
    runtime
        .max_blocking_threads(node::Limiters::threads() + SPARE_BLOCKING_THREADS)
        .thread_name("quorate")
        .enable_all()
        .build()
        .context("failed to start the async runtime")
}

/// Returns the number of worker threads, which is half the number of cores. The other cores are
/// left for the log writer, flushes, and the kernel's networking.
///
/// It's faster to have fewer, busier workers. On two cores, two workers served a third fewer gets
/// than a single worker.
fn workers() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1))
}

async fn run(
    settings: &Settings,
    lost_log_lines: Counter,
    signals: &mut Signals,
    reload: impl Fn(),
    on_ready: impl Fn(&str),
) -> Result<()> {
    let (bound, urls): (Vec<_>, Vec<_>) = bind(settings)?.into_iter().unzip();
    let open = |(address, scope)| open_audit(address, scope);
    let audit = settings.audit.clone().map(open).transpose()?;
    let traces = settings
        .traces
        .as_ref()
        .map(Traces::start)
        .transpose()
        .context("--distributed-tracing-address")?;
    let reload = || {
        reload();
        audit.iter().for_each(Audit::reopen);
    };
    let tls = settings.client_tls.clone().map(Acceptor::new).transpose()?;
    if let Some(certificate) = &settings.cluster_certificate {
        certificate.issue().context("--cluster-secret-file")?;
    }
    let config = node::Config {
        client_tls: tls.clone(),
        ..settings.node.clone()
    };
    let (stop, stopping) = latest::channel(false);
    let Some(mut node) = start(config, signals, &reload).await? else {
        return Ok(());
    };
    let password_file = settings.initial_root_password_file.as_deref();
    let root_password = match initial_root::password(password_file, &node.handle()) {
        Ok(password) => password,
        Err(error) => return stop_unserved(node, STOP_MAX).await.and(Err(error)),
    };
    let sockets: Vec<_> = match bound.into_iter().map(Bound::listen).collect() {
        Ok(sockets) => sockets,
        Err(error) => return stop_unserved(node, STOP_MAX).await.and(Err(error)),
    };
    let is_ready = tokio::select! {
        // Clients that connect in the meantime will wait. If there's still no quorum after the
        // timeout, we start serving the requests that work without a quorum.
        ready = tokio::time::timeout(READY_MAX, node.ready()) => ready.is_ok(),
        name = signals.stop(&reload) => {
            tracing::info!(signal = name, "stopping");
            return stop_unserved(node, STOP_MAX).await;
        }
    };
    let stays_open = root_password.is_none() && !node.handle().auth().is_enabled();
    if stays_open && settings.api.access_tokens.has_external_issuers() {
        tracing::warn!(
            "--jwt-issuers doesn't restrict access while authentication is disabled; run \
             `quorate auth enable`"
        );
    }
    let access_tokens = settings.api.access_tokens.clone();
    node.spawn("issuers", access_tokens.watch_issuers(node.handle()));
    let start_backups = |schedule| Scheduler::start(node.handle(), schedule);
    let backups = settings
        .backups
        .clone()
        .map(start_backups)
        .transpose()
        .context("--backup-to")?;
    let options = server::Options {
        audit: audit.clone(),
        lost_log_lines,
        traces: traces.clone(),
        ..settings.api.clone()
    };
    let keys = options.config_secret_keys.iter().map(|key| *key.bytes());
    secret_check::start(&mut node, Vault::new(&keys.collect::<Vec<_>>()));
    let coordinator = Coordinator::start(&mut node);
    let server = server::Server::new(coordinator, options, etcd_api::api, rest::api);
    let mut serving = tokio::task::JoinSet::new();
    let mut after_root = Vec::new();
    for (listen, listener) in settings.listen.iter().zip(sockets) {
        let port = Port {
            listener,
            tls: tls.clone().filter(|_| listen.is_tls),
            apis: listen.apis,
        };
        let serve = server.clone().run_at(port, stopping.clone());
        if root_password.is_some() && listen.apis != ServedApis::Monitoring {
            after_root.push(serve);
        } else {
            serving.spawn(serve);
        }
    }
    if std::io::stdout().is_terminal() {
        print!("{}", banner(&urls, settings));
    }
    let pages = local_url(&urls, settings, ServedApis::Http);
    let urls = urls.join(",");
    if !is_ready && root_password.is_none() {
        tracing::warn!(
            %urls,
            "serving clients before this member is ready; requests that require a quorum may \
             fail"
        );
    }
    let handle = node.handle();
    let ready = node.ready();
    let ready = async {
        if let Some(password) = root_password {
            handle.auth().ensure_root(&password).await;
            for serve in after_root {
                serving.spawn(serve);
            }
        }
        ready.await;
        node::forget_former_data(&settings.node.data_dir);
        if settings.node.is_client_port_open && !handle.auth().is_enabled() {
            warn_without_authentication(settings.node.protection);
        }
        tracing::info!(
            "serving the web console at {pages}/console and the API reference at {pages}/docs"
        );
        tracing::info!(%urls, "ready to serve client requests");
        notify_systemd(&[
            NotifyState::Ready,
            NotifyState::Status(&format!("serving {urls}")),
        ]);
        on_ready(&urls);
        #[cfg(target_os = "linux")]
        crate::allocator::return_freed_memory().await;
        std::future::pending().await
    };
    let ended = tokio::select! {
        name = signals.stop(&reload) => {
            tracing::info!(signal = name, "stopping");
            Ok(())
        }
        fault = node.failed() => {
            node.record_end(&fault);
            Err(fault)
        }
        ended = ready => ended,
    };
    drop(handle);
    notify_systemd(&[match &ended {
        Err(failure) if failure.is_yield() => NotifyState::Status("yielding to another cluster"),
        _ => NotifyState::Stopping,
    }]);
    drop(backups);
    let deadline = tokio::time::Instant::now() + STOP_MAX;
    if ended.is_ok() {
        // Hand over before draining. Once we drain, the other members will be busy with this
        // member's clients.
        node.hand_over().await;
    }
    let _ = stop.send(true);
    if ended.as_ref().is_err_and(node::Failure::is_disk_stall) {
        // Stopping the node would block on the disk. Dropping it might block too, since that joins
        // the log thread.
        std::mem::forget(node);
        return Ok(ended?);
    }
    let drained = tokio::time::timeout_at(deadline, async {
        while serving.join_next().await.is_some() {}
        audit.iter().for_each(Audit::close);
        let stopped = stop_in_task(node).await;
        traces.iter().for_each(Traces::close);
        stopped
    });
    match drained.await {
        Ok(stopped) => ended.map_err(anyhow::Error::from).and(stopped),
        Err(_) => ended
            .map_err(anyhow::Error::from)
            .context("timed out waiting for the member to shut down"),
    }
}

/// Tells the operator how a member on the network treats remote clients.
fn warn_without_authentication(protection: Protection) {
    let consequence = match protection {
        Protection::Everything => {
            "remote clients are rejected unless you set QUORATE_ALLOW_UNAUTHENTICATED=true"
        }
        Protection::RestApi => {
            "anyone who can reach the client port can read and modify all data through the etcd \
             API, and remote clients can't use /v1"
        }
        Protection::Off => "anyone who can reach the client port can read and modify all data",
    };
    tracing::warn!(
        "authentication is disabled, so {consequence}; add a root user and run `quorate auth \
         enable`"
    );
}

/// Sends `state` to systemd. This only has an effect under `Type=notify`.
fn notify_systemd(state: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(state) {
        tracing::warn!(%error, "failed to notify systemd");
    }
}

/// Starts the member, or returns `None` if a stop signal arrives first. Startup can be slow if it
/// has to replay the log or wait for disk space.
async fn start(
    config: node::Config,
    signals: &mut Signals,
    reload: impl Fn(),
) -> Result<Option<Node>> {
    let mut starting = std::pin::pin!(Node::start(config));
    let name = tokio::select! {
        node = &mut starting => return Ok(Some(node?)),
        name = signals.stop(reload) => name,
    };
    tracing::info!(signal = name, "stopping");
    match tokio::time::timeout(START_MAX, starting).await {
        Ok(node) => stop_unserved(node?, STOP_MAX.saturating_sub(START_MAX)).await?,
        // No data is lost, because the next start reads from disk just as it would after a crash.
        Err(_) => tracing::warn!("shut down before startup finished"),
    }
    Ok(None)
}

/// Stops a member that isn't serving clients yet. The member may not be able to flush its replayed
/// state in the time allowed by `within`.
async fn stop_unserved(node: Node, within: Duration) -> Result<()> {
    match tokio::time::timeout(within, stop_in_task(node)).await {
        Ok(stopped) => stopped,
        // No data is lost, because the next start reads from disk just as it would after a crash.
        Err(_) => {
            tracing::warn!(
                "shut down before the store was flushed to disk; the write-ahead log will be \
                 replayed on the next start"
            );
            Ok(())
        }
    }
}

/// Stops the member in a separate task, so that the member isn't dropped if the caller gives up. If
/// the disk has stalled, dropping the member would block.
async fn stop_in_task(node: Node) -> Result<()> {
    Ok(tokio::spawn(node.stop()).await??)
}

/// A socket that's been bound to its address.
///
/// A TCP socket doesn't listen until the member has a cluster. Until then, clients get "connection
/// refused" and can try another member.
enum Bound {
    Tcp(TcpSocket),
    Unix(UnixListener),
}

impl Bound {
    fn listen(self) -> Result<Socket> {
        Ok(match self {
            Self::Tcp(socket) => Socket::Tcp(
                socket
                    .listen(BACKLOG)
                    .context("--listen-client-urls: failed to listen")?,
            ),
            Self::Unix(listener) => Socket::Unix(listener),
        })
    }
}

/// Binds the sockets and returns them with their URLs. We do this before opening the store, so that
/// if a port is in use, we fail without any side effects.
fn bind(settings: &Settings) -> Result<Vec<(Bound, String)>> {
    let bound = settings.listen.iter().map(|listen| {
        let (socket, address) = match &listen.address {
            ListenAddress::Address(address) => {
                let (socket, address) = bind_tcp(*address)?;
                (Bound::Tcp(socket), ListenAddress::Address(address))
            }
            ListenAddress::Path(path) => (Bound::Unix(bind_unix(path)?), listen.address.clone()),
        };
        Ok((socket, listen.url(&address)))
    });
    let named = bound
        .zip(&settings.listen)
        .map(|(bound, listen): (std::io::Result<_>, _)| {
            bound.with_context(|| {
                format!(
                    "{}: failed to listen on {}",
                    flag_of(listen.apis),
                    listen.address
                )
            })
        });
    named.collect()
}

fn open_audit(address: AuditTarget, scope: AuditScope) -> Result<Audit> {
    let name = match &address {
        AuditTarget::Stderr => "stderr".to_owned(),
        AuditTarget::File(path) => path.display().to_string(),
    };
    Audit::open(address, scope)
        .with_context(|| format!("--audit-log: failed to open {name} for writing"))
}

/// The signal handlers. They're installed before startup, so a signal that arrives during startup
/// isn't lost and doesn't kill the process.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
}

impl Signals {
    fn catch() -> Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())
                .context("failed to install the SIGTERM handler")?,
            interrupt: signal(SignalKind::interrupt())
                .context("failed to install the SIGINT handler")?,
            hang_up: signal(SignalKind::hangup())
                .context("failed to install the SIGHUP handler")?,
        })
    }

    /// Waits for a stop signal and returns its name. In the meantime, each `SIGHUP` reloads the
    /// settings.
    async fn stop(&mut self, reload: impl Fn()) -> &'static str {
        loop {
            tokio::select! {
                _ = self.terminate.recv() => return "SIGTERM",
                _ = self.interrupt.recv() => return "SIGINT",
                _ = self.hang_up.recv() => reload(),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn opening_locked_store_is_retried_only_if_member_recently_yielded() {
        let in_use = anyhow::Error::from(node::Failure::InUse {
            path: "data".into(),
        });
        assert!(is_own_lock(&in_use, Some(STOP_MAX)));
        assert!(!is_own_lock(&in_use, Some(RELEASE_MAX)));
        assert!(!is_own_lock(&in_use, None));
        let other = anyhow::Error::from(node::Failure::NoPeerPort);
        assert!(!is_own_lock(&other, Some(STOP_MAX)));
    }
}
