//! Implements the `snapshot` commands that don't need a running member. They work directly on
//! snapshots and data directories.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use backup::{Location, Manifest, Skipped, Target};
use clap::{Args, Subcommand, ValueEnum};
use node::{BackupStatus, rfc3339};
use serde_json::json;

use crate::restore_flags::RestoreFlags;
use crate::snapshot_source::{Source, runtime};

/// The subcommands of `quorate snapshot`.
#[derive(Debug, Subcommand)]
pub(crate) enum SnapshotTask {
    /// Verify a snapshot and print its hash, revision, key count, size, timestamp, and cluster ID.
    Status {
        /// Snapshot to verify: a file, an `s3://` URL, or - for stdin. If you specify a directory
        /// or S3 prefix, its latest backup is used. If that location holds backups from several
        /// clusters, specify one cluster's subdirectory
        snapshot: String,
        #[command(flatten)]
        output: OutputFlags,
    },
    /// List the verified backups in a directory or S3 bucket, grouped by cluster and oldest first.
    List {
        /// Backup location: a directory or `s3://BUCKET/PREFIX`
        target: String,
        #[command(flatten)]
        output: OutputFlags,
    },
    /// Save a snapshot of a running member, or of a stopped one with --data-dir.
    Save {
        /// Read from a stopped member's data directory. The snapshot may include writes that were
        /// never committed. If the store is corrupt, the snapshot contains the current keys but not
        /// their history
        #[arg(long)]
        data_dir: Option<PathBuf>,
        /// Output file. When saving from a running member, this can also be an `s3://` URL, - for
        /// stdout, or a directory or S3 prefix ending in /
        file: PathBuf,
        /// Overwrite FILE if it already exists
        #[arg(long)]
        overwrite: bool,
    },
    /// Restore a snapshot into a data directory for the first member of a new cluster. Afterward,
    /// start that member, run "quorate confirm-recovery" (unless this is a drill), and start the
    /// other members with empty data directories.
    Restore(RestoreFlags),
}

#[derive(Debug, Args)]
pub(crate) struct OutputFlags {
    /// Output format.
    #[arg(
        short = 'w',
        long,
        env = "ETCDCTL_WRITE_OUT",
        value_enum,
        default_value = "simple"
    )]
    write_out: Format,
}

/// Output format.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    /// Human-readable text.
    Simple,
    /// JSON. The output of "snapshot status" uses etcd's field names and shows the first 32 bits of
    /// the hash as a number.
    Json,
    /// An etcdctl-style table.
    Table,
}

/// Runs a `snapshot` subcommand.
///
/// # Errors
///
/// Returns an error if the flags conflict, the snapshot is invalid, or the data directory can't be
/// created.
pub(crate) fn run(task: &SnapshotTask) -> Result<()> {
    match task {
        SnapshotTask::Status { snapshot, output } => {
            let source = Source::find(snapshot)?;
            let input = ctl::byte_counter("verifying").wrap_read(source.stream()?);
            let status =
                node::verify(input).with_context(|| format!("snapshot {}", source.name()))?;
            source.check_manifest(&status.checksum)?;
            print_warnings(status.warnings());
            print_status(&status, output.write_out)
        }
        SnapshotTask::List { target, output } => list(target, output.write_out),
        SnapshotTask::Save {
            data_dir,
            file,
            overwrite,
        } => {
            let data_dir = data_dir.as_deref();
            let data_dir = data_dir
                .context("missing --data-dir; specify the data directory of a stopped member")?;
            ensure!(
                file != Path::new("-") && !file.starts_with("s3:"),
                "the output must be a local file when using --data-dir, because a temporary copy \
                 of the data is created next to it"
            );
            ensure!(
                *overwrite || !file.exists(),
                "{} already exists; use --overwrite to replace it",
                file.display()
            );
            let (status, warnings) = node::save_stopped(data_dir, file)?;
            print_warnings(&warnings);
            print_status(&status, Format::Simple)
        }
        SnapshotTask::Restore(flags) => restore(flags),
    }
}

pub(crate) fn print_warnings(warnings: &[String]) {
    for warning in warnings {
        eprintln!("Warning: {warning}");
    }
}

fn print_status(status: &BackupStatus, format: Format) -> Result<()> {
    let BackupStatus {
        origin,
        checksum,
        state,
        bytes,
        ..
    } = status;
    let revision = state.revision;
    let compact_revision = state.compact_revision;
    let keys = state.keys;
    let version = &origin.version;
    let hash = status.hash();
    let [first, second, third, fourth, ..] = *checksum;
    let number = u32::from_be_bytes([first, second, third, fourth]);
    let cluster = format!("{:x}", origin.cluster.get());
    let time = rfc3339(origin.time_ms);
    let text = match format {
        Format::Simple => format!(
            "hash      {hash}\nrevision  {revision}\ncompacted {compact_revision}\nkeys      \
             {keys}\nsize      {bytes}\ntime      {time}\ncluster   {cluster}\n\
             quorate   {version}\n"
        ),
        Format::Json => {
            let revision = revision.get();
            let status = json!({
                "hash": number,
                "revision": revision,
                "totalKey": keys,
                "totalSize": bytes,
                "createdAt": time,
                "clusterId": cluster,
                "quorateVersion": version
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
            vec![vec![
                hash[..8].to_owned(),
                revision.to_string(),
                keys.to_string(),
                format!("{bytes} B"),
                time,
                cluster,
            ]],
        ),
    };
    Ok(std::io::stdout().lock().write_all(text.as_bytes())?)
}

fn list(target: &str, format: Format) -> Result<()> {
    let location = Location::parse(target)?;
    ensure!(
        location.path().is_none_or(Path::is_dir),
        "{location} is not a directory"
    );
    let target = runtime()?.block_on(Target::read(&location))?;
    let with_path = |(file, backup): (Location, &Manifest)| Manifest {
        file: file.to_string(),
        ..backup.clone()
    };
    let backups: Vec<_> = target.backups().map(with_path).collect();
    for reason in target.skipped() {
        eprintln!("Warning: {reason}");
    }
    for backup in backups.iter().filter(|backup| backup.has_lost_writes) {
        eprintln!(
            "Warning: {} has writes that its cluster has lost",
            backup.file
        );
    }
    // An empty list would claim that there are no backups.
    let is_unreadable = |reason| matches!(reason, &Skipped::Unreadable(_));
    ensure!(
        !backups.is_empty() || !target.skipped().any(is_unreadable),
        "failed to read any of the backups in {location}"
    );
    let row = |backup: &Manifest| {
        vec![
            rfc3339(backup.time_ms),
            backup.cluster.clone(),
            backup.revision.to_string(),
            backup.keys.to_string(),
            format!("{} B", backup.bytes),
            backup.file.clone(),
        ]
    };
    let text = match format {
        Format::Json => format!("{}\n", serde_json::to_string(&backups)?),
        Format::Simple | Format::Table => ctl::table(
            vec!["time", "cluster", "revision", "keys", "size", "snapshot"],
            backups.iter().map(row).collect(),
        ),
    };
    Ok(std::io::stdout().lock().write_all(text.as_bytes())?)
}

fn restore(flags: &RestoreFlags) -> Result<()> {
    let config = flags.config(None)?;
    let source = Source::find(&flags.snapshot)?;
    let input = source.file(&config.data_dir)?;
    let input = ctl::byte_counter("restoring").wrap_read(input);
    let status = node::restore(&source.name(), input, &config)?;
    let members: Vec<_> = config.initial_cluster.members.into_keys().collect();
    let mut out = std::io::stdout().lock();
    writeln!(
        out,
        "restored member {} at revision {} (snapshot taken {}, {}) into {}; new cluster members: \
         {}",
        config.name,
        status.state.revision,
        rfc3339(status.origin.time_ms),
        crate::convert_command::counted(status.state.keys, "key"),
        config.data_dir.display(),
        members.join(", ")
    )?;
    print_warnings(status.warnings());
    if status.state.keys == 0 {
        eprintln!(
            "Warning: this snapshot has no keys, which can happen if it was taken after the \
             members restarted with empty disks. Run \"quorate snapshot list\" to look for an \
             earlier one."
        );
    }
    let former = format!("{:x}", status.origin.cluster.get());
    writeln!(out, "{}", confirmation_advice(&former))?;
    let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() * 1000;
    if let Some(notice) = node::restored_tokens_notice(&status.state.auth, now_ms) {
        writeln!(out, "{}", notice.trim_end())?;
    }
    Ok(())
}

/// Returns advice on what to do after a restore or recovery. `former` is the ID of the old cluster.
pub(crate) fn confirmation_advice(former: &str) -> String {
    format!(
        "If the old cluster is gone for good, start the new one and run \"quorate \
         confirm-recovery {former}\".\n\
         Until you confirm, the new cluster will stop if the old one comes back. Never confirm a \
         recovery during a drill."
    )
}
