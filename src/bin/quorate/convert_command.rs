//! Implements the `import` and `export` commands, which convert between etcd snapshots and
//! Quorate's data.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::Subcommand;
use node::{BackupStatus, EtcdImport, EtcdImported, RestoreConfig, RevisionBump};

use crate::restore_flags::RestoreFlags;
use crate::snapshot_source::Source;

/// The sources that `quorate import` can create a data directory from.
#[derive(Debug, Subcommand)]
pub(crate) enum ImportTask {
    /// Import an etcd snapshot or a copy of etcd's `member/snap/db` file, including keys,
    /// revisions, leases, users, and roles.
    EtcdSnapshot(RestoreFlags),
}

/// The formats that `quorate export` can write.
#[derive(Debug, Subcommand)]
pub(crate) enum ExportTask {
    /// Export keys, revisions, leases, users, and roles to a file that `etcdutl snapshot restore`
    /// can read.
    EtcdSnapshot {
        /// Backup to export: a file, an `s3://` URL, or - for stdin. If you specify a directory or
        /// S3 prefix, its latest backup is used. If that location holds backups from several
        /// clusters, specify one cluster's subdirectory
        backup: String,
        /// Output file
        file: PathBuf,
        /// Overwrite FILE if it already exists
        #[arg(long)]
        overwrite: bool,
    },
}

/// Creates a member of a new cluster from another system's data.
///
/// # Errors
///
/// Returns an error if the flags conflict, the snapshot is invalid, or the data directory can't be
/// created.
pub(crate) fn import(task: &ImportTask) -> Result<()> {
    let ImportTask::EtcdSnapshot(flags) = task;
    let config = flags.config(Some(RevisionBump(0)))?;
    let source = Source::find(&flags.snapshot)?;
    let import = stage(&source.name(), source.file(&config.data_dir)?, &config)?;
    print_imported(import.commit()?, &config)
}

/// Imports an etcd snapshot into a temporary directory, showing its progress.
pub(crate) fn stage(name: &str, file: File, config: &RestoreConfig) -> Result<EtcdImport> {
    let counter = ctl::byte_counter("importing");
    Ok(EtcdImport::stage(name, file, config, &|bytes| {
        counter.inc(bytes as u64)
    })?)
}

/// Formats a count with its noun, such as "1 key" or "2 keys".
pub(crate) fn counted(count: impl std::fmt::Display, noun: &str) -> String {
    let count = format!("{count}");
    let suffix = if count == "1" { "" } else { "s" };
    format!("{count} {noun}{suffix}")
}

pub(crate) fn print_imported(imported: EtcdImported, config: &RestoreConfig) -> Result<()> {
    let name = &config.name;
    let data_dir = config.data_dir.display();
    let mut out = std::io::stdout().lock();
    writeln!(
        out,
        "imported {} and {} at revision {} into {data_dir} for member {name}",
        counted(imported.keys, "key"),
        counted(imported.leases, "lease"),
        imported.revision
    )?;
    if imported.users > 0 || imported.roles > 0 {
        let users = counted(imported.users, "user");
        let roles = counted(imported.roles, "role");
        writeln!(out, "also imported {users} and {roles}")?;
    }
    let authentication = if imported.is_auth_enabled {
        "Authentication is enabled, and root has the same password as in etcd. If you set up \
         this cluster with `quorate init`, save that password in admin/root-password."
    } else {
        "Authentication was disabled in etcd. If you start the member with \
         --initial-root-password-file (which `quorate init` configures), it will enable \
         authentication and set the root password from that file."
    };
    writeln!(out, "{authentication}")?;
    if imported.lease_memory_bytes > node::SAFE_MEMORY_BYTES as u64 {
        eprintln!(
            "Warning: one lease has so much data attached that a member with less than {} GiB of \
             memory could run out of memory when the lease expires or is revoked. Give each \
             member at least that much memory, or delete the lease's keys first with `quorate \
             del --in-parts --prefix PREFIX`.",
            imported.lease_memory_bytes.div_ceil(1 << 30)
        );
    }
    Ok(())
}

/// Converts a backup for use by another system.
///
/// # Errors
///
/// Returns an error if the backup is invalid, or if the output file already exists or can't be
/// written.
pub(crate) fn export(task: &ExportTask) -> Result<()> {
    let ExportTask::EtcdSnapshot {
        backup,
        file,
        overwrite,
    } = task;
    let name = file.display();
    ensure!(
        *overwrite || !file.exists(),
        "{name} already exists; use --overwrite to replace it"
    );
    let path = std::path::absolute(file)?;
    let dir = path.parent().context("FILE must not be a directory")?;
    let unwritable = || format!("failed to write {name}");
    let output = tempfile::Builder::new()
        .prefix("export-")
        .suffix(".part")
        .tempfile_in(dir)
        .with_context(unwritable)?;
    let source = Source::find(backup)?;
    let input = source.file(dir)?;
    let input = ctl::byte_counter("exporting").wrap_read(input);
    let status = node::export_etcd(input, output.as_file(), dir)
        .with_context(|| format!("failed to export {}", source.name()))?;
    output.persist(file).with_context(unwritable)?;
    File::open(dir)?.sync_all()?;
    crate::snapshot_command::print_warnings(status.warnings());
    let state = &status.state;
    writeln!(
        std::io::stdout().lock(),
        "exported {}, {}, {}, and {} at revision {} to {name}\n\
         The following won't carry over to etcd:\n\
         - {}",
        counted(state.keys, "key"),
        counted(state.leases.len(), "lease"),
        counted(state.auth.users().count(), "user"),
        counted(state.auth.roles().count(), "role"),
        state.revision,
        losses(&status).join("\n- ")
    )?;
    Ok(())
}

/// Lists what an export to etcd leaves out.
fn losses(BackupStatus { state, .. }: &BackupStatus) -> Vec<String> {
    let mut losses = vec![
        "the recipes API (queue, schedule, and configuration keys are exported, but only as \
         plain keys)"
            .to_owned(),
    ];
    if state.quotas > 0 {
        losses.push(format!("quotas for {}", counted(state.quotas, "namespace")));
    }
    if !state.leases.is_empty() {
        losses.push("lease ownership (any client will be able to renew any lease)".to_owned());
    }
    let tokens = state.auth.service_tokens();
    losses.extend(tokens.map(|token| format!("service token {}", token.name)));
    losses
}
