//! Commands `snapshot` and `import`: work on snapshots and data directories without a running
//! member. The flags are those of etcdutl.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::{ArgAction, Args, Subcommand, ValueEnum};
use node::{BackupStatus, ClusterState, InitialCluster, RestoreConfig, RevisionBump};
use serde_json::json;

use crate::config::{DEFAULT_PEER_URL, is_peer_url_secured, parse_members};

/// Tasks for a snapshot.
#[derive(Debug, Subcommand)]
pub(crate) enum SnapshotTask {
    /// Verifies a snapshot, and prints its hash, revision, number of keys, size, time and cluster.
    Status {
        /// Snapshot file.
        file: PathBuf,
        /// Output format.
        #[arg(
            short = 'w',
            long,
            env = "ETCDCTL_WRITE_OUT",
            value_enum,
            default_value = "simple"
        )]
        write_out: Format,
    },
    /// Saves all data of a member to a file: of a running one, or with --data-dir of a stopped one.
    Save {
        /// Data directory of a stopped member. The snapshot then also has writes that were perhaps
        /// never committed
        #[arg(long)]
        data_dir: Option<PathBuf>,
        /// File to write; - for the standard output, from a running member
        file: PathBuf,
    },
    /// Creates the data directory of a member of a new cluster from a snapshot. Restore every
    /// member from the same file, each with its own --name, then start them with the same flags.
    Restore(RestoreFlags),
}

/// Output format of a status.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Format {
    /// A field per line, with the whole hash.
    Simple,
    /// A JSON object with etcd's fields; the hash is its first 32 bits, as a number.
    Json,
    /// A table like etcdctl's.
    Table,
}

/// Flags of a restore.
#[derive(Clone, Debug, Args)]
pub(crate) struct RestoreFlags {
    /// Snapshot file
    file: PathBuf,
    /// Name of the member
    #[arg(long, env = "ETCD_NAME", default_value = "default")]
    name: String,
    /// New data directory, empty or missing [default: NAME.quorate]
    #[arg(long, env = "ETCD_DATA_DIR")]
    data_dir: Option<PathBuf>,
    /// New directory of the write-ahead log, empty or missing [default: wal in the data directory]
    #[arg(long, env = "ETCD_WAL_DIR")]
    wal_dir: Option<PathBuf>,
    /// URLs at which the other members reach this one; the member's id is derived from them
    /// [default: its URLs in --initial-cluster, or <http://localhost:2380>]
    #[arg(
        long,
        value_delimiter = ',',
        action = ArgAction::Set,
        env = "ETCD_INITIAL_ADVERTISE_PEER_URLS"
    )]
    initial_advertise_peer_urls: Vec<String>,
    /// Members of the new cluster as NAME=URL,..., including this one [default: this member alone]
    #[arg(long, env = "ETCD_INITIAL_CLUSTER", value_delimiter = ',', action = ArgAction::Set)]
    initial_cluster: Vec<String>,
    /// Name of the new cluster; the same on every member
    #[arg(
        long,
        env = "ETCD_INITIAL_CLUSTER_TOKEN",
        default_value = "etcd-cluster"
    )]
    initial_cluster_token: String,
    /// Number to add to the revision. The sum must be above every revision and fencing token that
    /// clients have seen, also after an earlier restore of this snapshot. Older revisions count as
    /// compacted. 0: unchanged [default: the new cluster chooses it by the clock; 0 for an import]
    #[arg(long)]
    bump_revision: Option<u64>,
    /// Accepted for etcdctl; --bump-revision includes it
    #[arg(long)]
    mark_compacted: bool,
    /// Accepted for etcdctl; the hash is always checked
    #[arg(long)]
    skip_hash_check: bool,
    /// Accepted for etcdctl; a restore prints one line
    #[arg(short = 'w', long, hide = true)]
    write_out: Option<String>,
}

impl RestoreFlags {
    /// Returns the settings of a restore. `usual` is the increase of the revision if the flag is
    /// not set.
    fn config(&self, usual: Option<RevisionBump>) -> Result<RestoreConfig> {
        let bump = self.bump_revision.map(RevisionBump).or(usual);
        ensure!(
            bump != Some(RevisionBump(0)) || !self.mark_compacted,
            "--mark-compacted needs a --bump-revision above 0"
        );
        ensure!(
            !self.name.is_empty() && !self.name.contains(['=', ',']),
            "--name must be set and hold no '=' or ','"
        );
        let mut members = parse_members(&self.initial_cluster)?;
        let peer_urls = if self.initial_advertise_peer_urls.is_empty() {
            members
                .get(&self.name)
                .cloned()
                .unwrap_or_else(|| vec![DEFAULT_PEER_URL.to_owned()])
        } else {
            self.initial_advertise_peer_urls.clone()
        };
        if members.is_empty() {
            members.insert(self.name.clone(), peer_urls.clone());
        }
        for url in members.values().flatten().chain(&peer_urls) {
            is_peer_url_secured(url)?;
        }
        Ok(RestoreConfig {
            data_dir: self
                .data_dir
                .clone()
                .unwrap_or_else(|| format!("{}.quorate", self.name).into()),
            wal_dir: self.wal_dir.clone(),
            name: self.name.clone(),
            peer_urls,
            initial_cluster: InitialCluster {
                members,
                token: self.initial_cluster_token.clone(),
                state: ClusterState::New,
            },
            bump,
        })
    }
}

/// Runs a command for snapshots.
///
/// # Errors
///
/// Contradictory flags, an invalid snapshot, or a directory that cannot be created.
pub(crate) fn run(task: &SnapshotTask) -> Result<()> {
    match task {
        SnapshotTask::Status { file, write_out } => print_status(&node::inspect(file)?, *write_out),
        SnapshotTask::Save { data_dir, file } => {
            let data_dir = data_dir.as_deref();
            let data_dir = data_dir
                .context("--data-dir is missing: the data directory of a stopped member")?;
            ensure!(
                file != Path::new("-"),
                "with --data-dir, name a file: a copy of the state is made beside it"
            );
            print_status(&node::save_stopped(data_dir, file)?, Format::Simple)
        }
        SnapshotTask::Restore(flags) => restore(&flags.file, &flags.config(None)?),
    }
}

fn print_status(status: &BackupStatus, format: Format) -> Result<()> {
    let BackupStatus {
        origin,
        checksum,
        revision,
        compact_revision,
        keys,
        bytes,
        ..
    } = status;
    let hash: String = checksum.iter().map(|byte| format!("{byte:02x}")).collect();
    let [first, second, third, fourth, ..] = *checksum;
    let number = u32::from_be_bytes([first, second, third, fourth]);
    let cluster = format!("{:x}", origin.cluster.get());
    let time = origin.time();
    let text = match format {
        Format::Simple => format!(
            "hash      {hash}\nrevision  {revision}\ncompacted {compact_revision}\nkeys      \
             {keys}\nsize      {bytes}\ntime      {time}\ncluster   {cluster}\n"
        ),
        Format::Json => {
            let revision = revision.get();
            let status = json!({
                "hash": number,
                "revision": revision,
                "totalKey": keys,
                "totalSize": bytes,
                "createdAt": time,
                "clusterId": cluster
            });
            format!("{status}\n")
        }
        Format::Table => ctl::table(
            vec![
                "hash",
                "revision",
                "total keys",
                "total size",
                "time",
                "cluster",
            ],
            vec![
                hash[..8].to_owned(),
                revision.to_string(),
                keys.to_string(),
                format!("{bytes} B"),
                time,
                cluster,
            ],
        ),
    };
    Ok(std::io::stdout().lock().write_all(text.as_bytes())?)
}

fn restore(file: &Path, config: &RestoreConfig) -> Result<()> {
    let status = node::restore(file, config)?;
    let name = &config.name;
    let data_dir = config.data_dir.display();
    let revision = status.revision;
    let members: Vec<_> = config.initial_cluster.members.keys().cloned().collect();
    writeln!(
        std::io::stdout().lock(),
        "restored {name} from revision {revision} into {data_dir}; members of the new cluster: {}",
        members.join(", ")
    )?;
    Ok(())
}

/// Sources of a new data directory.
#[derive(Debug, Subcommand)]
pub(crate) enum ImportTask {
    /// Imports a snapshot of etcd, or a copy of its file `member/snap/db`: keys with their
    /// revisions, leases, users and roles.
    EtcdSnapshot(RestoreFlags),
}

/// Makes a member of a new cluster from another program's data.
///
/// # Errors
///
/// Contradictory flags, an invalid snapshot, or a directory that cannot be created.
pub(crate) fn import(task: &ImportTask) -> Result<()> {
    let ImportTask::EtcdSnapshot(flags) = task;
    let config = flags.config(Some(RevisionBump(0)))?;
    let imported = node::import_etcd(&flags.file, &config)?;
    let name = &config.name;
    let data_dir = config.data_dir.display();
    let mut out = std::io::stdout().lock();
    writeln!(
        out,
        "imported {} keys and {} leases at revision {} into {data_dir}, as {name}",
        imported.keys, imported.leases, imported.revision
    )?;
    if imported.users > 0 || imported.roles > 0 {
        let users = imported.users;
        let roles = imported.roles;
        let enforced = if imported.is_auth_enabled {
            "auth is on"
        } else {
            "auth is off, as it was"
        };
        writeln!(out, "with {users} users and {roles} roles; {enforced}")?;
    }
    Ok(())
}
