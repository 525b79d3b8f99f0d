//! Builds a member's settings from its flags and checks that the flags are consistent with each
//! other.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use model::{Limits, go_duration};
use node::{AutoCompaction, unix_path};
use server::{AuditScope, AuditTarget, ServedApis, TraceOptions, TrustedProxies};

use super::cluster::{DEFAULT_PEER_URL, check_peer_url};
use super::{
    CompactionMode, Listen, ListenAddress, LogFormat, SLOW_REQUEST, SNAPSHOT_COUNT, ServerFlags,
    Url, WATCH_PROGRESS_INTERVAL, flag_of, is_peer_url_secured,
};

/// A member's validated settings.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) node: node::Config,
    pub(crate) listen: Vec<Listen>,
    /// The TLS settings for the addresses in `listen` that use TLS.
    pub(crate) client_tls: Option<tls::Server>,
    /// The peer certificate that the member issues to itself at startup, or `None` if there's no
    /// cluster secret.
    pub(crate) cluster_certificate: Option<tls::ClusterCertificate>,
    pub(crate) api: server::Options,
    /// The file that holds the root password, used if the cluster doesn't have a root user yet.
    pub(crate) initial_root_password_file: Option<PathBuf>,
    /// The audit log's target and scope, or `None` if audit logging is disabled.
    pub(crate) audit: Option<(AuditTarget, AuditScope)>,
    /// The backup schedule, or `None` if backups are disabled.
    pub(crate) backups: Option<backup::Schedule>,
    /// The tracing options, or `None` if tracing is disabled.
    pub(crate) traces: Option<TraceOptions>,
    pub(crate) log_level: String,
    pub(crate) log_format: LogFormat,
    pub(crate) log_outputs: Vec<String>,
    /// Warnings to log at startup.
    pub(crate) warnings: Vec<String>,
}

impl ServerFlags {
    /// Validates the flags against each other and builds the member's settings.
    ///
    /// # Errors
    ///
    /// Returns a one-sentence error that names the flag, describes the problem, and says which
    /// values are valid.
    pub(crate) fn settings(&self) -> Result<Settings> {
        ensure!(
            !self.name.is_empty() && !self.name.contains(['=', ',']),
            "--name must not be empty or contain '=' or ','"
        );
        self.check_timing()?;
        ensure!(
            self.max_client_memory.is_none_or(|bytes| bytes >= 16 << 20),
            "--max-client-memory must be at least 16MiB"
        );
        ensure!(
            self.max_request_bytes > 0,
            "--max-request-bytes must be greater than 0"
        );
        let listen = self.listen()?;
        for url in self
            .advertise_client_urls
            .iter()
            .filter(|url| unix_path(url).is_none())
        {
            Url::parse(url).with_context(|| format!("--advertise-client-urls: {url:?}"))?;
        }
        let data_dir = self
            .data_dir
            .clone()
            .unwrap_or_else(|| format!("{}.quorate", self.name).into());
        let (peer_tls, cluster_certificate) = self.peer_tls(&data_dir)?;
        for url in self.peer_urls() {
            check_peer_url(url, peer_tls.is_some())?;
        }
        let client_tls = if listen.iter().any(|listen| listen.is_tls) {
            Some(self.tls.client(&data_dir, self.served_urls())?)
        } else {
            self.tls.check_without_tls()?;
            None
        };
        let mut warnings = self.check_unused_tls_flags(client_tls.is_some())?;
        warnings.extend(self.tls.warnings()?);
        warnings.extend(self.port.warning());
        let memory_bytes = super::memory::limit_bytes();
        warnings.extend(super::memory::warnings(
            memory_bytes,
            self.max_write_work,
            self.max_client_memory,
        ));
        let backups = self.backup.schedule()?;
        let port = self.port.options(self.max_request_bytes)?;
        let settings = Settings {
            node: node::Config {
                name: self.name.clone(),
                data_dir,
                wal_dir: self.wal_dir.clone(),
                initial_cluster: self.initial_cluster(peer_tls.is_some())?,
                listens_for_cluster: true,
                discovery: self
                    .discovery
                    .discovery(&self.name, &self.advertised_peer_urls()),
                peer_urls: self.advertised_peer_urls(),
                peer_listen: self.peer_listen(),
                peer_tls,
                // The TLS files are loaded later, at startup.
                client_tls: None,
                client_urls: self.client_urls().to_vec(),
                is_client_port_open: port.trusted_proxies != TrustedProxies::default()
                    || listen
                        .iter()
                        .any(|listen| listen.is_open(client_tls.as_ref())),
                protection: self.protection(),
                backup_target: backups.as_ref().map(|backups| backups.target.to_string()),
                heartbeat_interval: Duration::from_millis(self.heartbeat_interval),
                election_timeout: Duration::from_millis(self.election_timeout),
                snapshot_count: match self.snapshot_count {
                    0 => SNAPSHOT_COUNT,
                    count => count,
                },
                catch_up_entries: match self.snapshot_catchup_entries {
                    0 => node::CATCH_UP_ENTRIES,
                    entries => entries,
                },
                request_bytes_max: self.max_request_bytes,
                memory_bytes,
                client_memory_max: self
                    .max_client_memory
                    .unwrap_or(super::memory::default_for_clients(memory_bytes)),
                write_work_max: self.max_write_work,
                first_budget_max: u32::MAX,
                tuning: node::Tuning::default(),
                limits: Limits {
                    txn_ops_max: self.max_txn_ops,
                },
                auto_compaction: self.auto_compaction()?,
                watch_progress_interval: self.watch_progress_interval()?,
                slow_request_threshold: self.slow_request_threshold()?,
                strict_reconfig_check: self.strict_reconfig_check,
                learners_max: self.max_learners,
                may_vote: self.membership.vote,
                leader_priority: self.membership.leader_priority,
                auto_membership: self.membership.auto_membership,
                disk_stall_timeout: self.maintenance.disk_stall_timeout()?,
                maintenance: self.maintenance.maintenance()?,
                auth: self.auth.auth(),
            },
            listen,
            client_tls,
            cluster_certificate,
            api: server::Options {
                schema_program: ctl::own_program(),
                config_secret_keys: self.secrets.keys()?,
                access_tokens: self.auth.access_tokens()?,
                ..port
            },
            initial_root_password_file: self.auth.initial_root_password_file.clone(),
            audit: self.audit.audit()?,
            backups,
            traces: self.traces.traces()?,
            log_level: self.log_level.clone(),
            log_format: self.log_format,
            log_outputs: self.log_outputs.clone(),
            warnings,
        };
        self.check_peer_port(&settings.node)?;
        Ok(settings)
    }

    fn watch_progress_interval(&self) -> Result<Duration> {
        let interval = match go_duration(&self.watch_progress_notify_interval) {
            Ok(Duration::ZERO) => go_duration(WATCH_PROGRESS_INTERVAL),
            given => given,
        };
        let interval = interval.context("--watch-progress-notify-interval")?;
        Ok(interval.max(Duration::from_millis(100)))
    }

    fn slow_request_threshold(&self) -> Result<Duration> {
        let threshold = match go_duration(&self.warning_unary_request_duration) {
            Ok(Duration::ZERO) => go_duration(SLOW_REQUEST),
            given => given,
        };
        threshold.context("--warning-unary-request-duration")
    }

    fn check_timing(&self) -> Result<()> {
        ensure!(
            self.election_timeout >= 5 * self.heartbeat_interval && self.election_timeout <= 50_000,
            "--election-timeout ({} ms) must be at least five times --heartbeat-interval ({} ms) \
             and at most 50000 ms",
            self.election_timeout,
            self.heartbeat_interval
        );
        ensure!(
            self.heartbeat_interval > 0,
            "--heartbeat-interval must be greater than 0"
        );
        Ok(())
    }

    fn client_urls(&self) -> &[String] {
        if self.advertise_client_urls.is_empty() {
            &self.listen_client_urls
        } else {
            &self.advertise_client_urls
        }
    }

    /// Returns the URLs that other members use to reach this member.
    ///
    /// If the advertised URL was left at its default, we fall back to the listen URLs. We don't do
    /// that if a flag lists the cluster's members, because those members expect etcd's default.
    pub(crate) fn advertised_peer_urls(&self) -> Vec<String> {
        let is_address = |url: &&String| !url.contains("//0.0.0.0:") && !url.contains("//[::]:");
        let listened: Vec<_> = self
            .listen_peer_urls
            .iter()
            .filter(is_address)
            .cloned()
            .collect();
        let is_default = self.initial_advertise_peer_urls == [DEFAULT_PEER_URL];
        if is_default && !self.names_members() && !listened.is_empty() {
            return listened;
        }
        self.initial_advertise_peer_urls.clone()
    }

    pub(super) fn peer_urls(&self) -> impl Iterator<Item = &String> + Clone {
        self.listen_peer_urls
            .iter()
            .chain(&self.initial_advertise_peer_urls)
    }

    /// Returns `true` if at least one peer listen URL uses TLS.
    pub(super) fn serves_peers_with_tls(&self) -> bool {
        self.listen_peer_urls
            .iter()
            .any(|url| is_peer_url_secured(url).unwrap_or_default())
    }

    /// Returns all client URLs, including the metrics URLs and the advertised ones.
    fn served_urls(&self) -> impl Iterator<Item = &String> + Clone {
        let http = self
            .listen_client_http_urls
            .iter()
            .chain(&self.listen_metrics_urls);
        self.listen_client_urls
            .iter()
            .chain(http)
            .chain(&self.advertise_client_urls)
    }

    fn listen(&self) -> Result<Vec<Listen>> {
        let apis = if self.listen_client_http_urls.is_empty() {
            ServedApis::Everything
        } else {
            ServedApis::Grpc
        };
        let mut listen: Vec<Listen> = Vec::new();
        for (urls, apis) in [
            (&self.listen_client_urls, apis),
            (&self.listen_client_http_urls, ServedApis::Http),
            (&self.listen_metrics_urls, ServedApis::Monitoring),
        ] {
            for url in urls {
                let flag = flag_of(apis);
                let new = Listen::parse(url, apis).with_context(|| format!("{flag}: {url:?}"))?;
                let is_any_port =
                    matches!(new.address, ListenAddress::Address(at) if at.port() == 0);
                ensure!(
                    is_any_port || listen.iter().all(|other| other.address != new.address),
                    "{flag}: {url:?} has the same address as another listen URL; use a different \
                     port"
                );
                listen.push(new);
            }
        }
        Ok(listen)
    }

    fn auto_compaction(&self) -> Result<AutoCompaction> {
        let Some(retention) = self.auto_compaction_retention.as_deref() else {
            return Ok(AutoCompaction::BySize);
        };
        let number = retention.parse::<u32>().ok();
        if number == Some(0) || go_duration(retention) == Ok(Duration::ZERO) {
            return Ok(AutoCompaction::Off);
        }
        match self.auto_compaction_mode {
            CompactionMode::Revision => {
                let keep = number.with_context(|| {
                    format!(
                        "--auto-compaction-retention must be a number of revisions in revision \
                         mode, got {retention:?}"
                    )
                })?;
                Ok(AutoCompaction::Revisions(keep.into()))
            }
            CompactionMode::Periodic => match number {
                Some(hours) => Ok(AutoCompaction::Periodic(Duration::from_secs(
                    u64::from(hours) * 3600,
                ))),
                None => Ok(AutoCompaction::Periodic(
                    go_duration(retention).context("--auto-compaction-retention")?,
                )),
            },
        }
    }
}
