//! Commands `import` and `export`: convert between snapshots of etcd and Quorate's data.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::Subcommand;
use node::{BackupStatus, EtcdImport, EtcdImported, RestoreConfig, RevisionBump};

use crate::restore_flags::RestoreFlags;
use crate::snapshot_source::Source;

/// Sources of a new data directory.
#[derive(Debug, Subcommand)]
pub(crate) enum ImportTask {
    /// Imports a snapshot of etcd, or a copy of its file `member/snap/db`: keys with their
    /// revisions, leases, users and roles.
    EtcdSnapshot(RestoreFlags),
}

/// Formats of an export.
#[derive(Debug, Subcommand)]
pub(crate) enum ExportTask {
    /// Writes a file for `etcdutl snapshot restore`: keys with their revisions, leases, users and
    /// roles.
    EtcdSnapshot {
        /// File, `s3://` URL, or - for the standard input. A folder or prefix means its newest
        /// backup; if several clusters have backups there, pass the folder of one
        backup: String,
        /// File to write
        file: PathBuf,
        /// Replaces FILE if it exists
        #[arg(long)]
        overwrite: bool,
    },
}

/// Makes a member of a new cluster from another program's data.
///
/// # Errors
///
/// Contradictory flags, an invalid snapshot, or a directory that cannot be created.
pub(crate) fn import(task: &ImportTask) -> Result<()> {
    let ImportTask::EtcdSnapshot(flags) = task;
    let config = flags.config(Some(RevisionBump(0)))?;
    let source = Source::find(&flags.snapshot)?;
    let import = stage(&source.name(), source.file(&config.data_dir)?, &config)?;
    print_imported(import.commit()?, &config)
}

/// Imports a snapshot of etcd into a temporary directory, and shows the progress.
pub(crate) fn stage(name: &str, file: File, config: &RestoreConfig) -> Result<EtcdImport> {
    let counter = ctl::byte_counter("importing");
    Ok(EtcdImport::stage(name, file, config, &|bytes| {
        counter.inc(bytes as u64)
    })?)
}

pub(crate) fn print_imported(imported: EtcdImported, config: &RestoreConfig) -> Result<()> {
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
        writeln!(out, "with {users} users and {roles} roles")?;
    }
    let authentication = if imported.is_auth_enabled {
        "Authentication is on, and root keeps its password from etcd. If you use a folder from \
         `quorate init`, write that password into admin/root-password."
    } else {
        "Authentication was off in etcd. A member with --initial-root-password-file, as from \
         `quorate init`, turns it on and gives root that password."
    };
    writeln!(out, "{authentication}")?;
    if imported.lease_memory_bytes > node::SAFE_MEMORY_BYTES as u64 {
        eprintln!(
            "Warning: one lease has so many keys or so much data that its end can exhaust a member \
             with less than {} GiB of memory. Give each member that much, or delete the keys with \
             `quorate del --in-parts --prefix PREFIX` before the lease ends.",
            imported.lease_memory_bytes.div_ceil(1 << 30)
        );
    }
    Ok(())
}

/// Converts a backup for another program.
///
/// # Errors
///
/// An invalid backup, or a file that exists or cannot be written.
pub(crate) fn export(task: &ExportTask) -> Result<()> {
    let ExportTask::EtcdSnapshot {
        backup,
        file,
        overwrite,
    } = task;
    let name = file.display();
    ensure!(
        *overwrite || !file.exists(),
        "{name} exists: --overwrite replaces it"
    );
    let path = std::path::absolute(file)?;
    let folder = path.parent().context("FILE is a folder")?;
    let unwritable = || format!("cannot write {name}");
    let output = tempfile::Builder::new()
        .prefix("export-")
        .suffix(".part")
        .tempfile_in(folder)
        .with_context(unwritable)?;
    let source = Source::find(backup)?;
    let input = source.file(folder)?;
    let input = ctl::byte_counter("exporting").wrap_read(input);
    let status = node::export_etcd(input, output.as_file(), folder)
        .with_context(|| format!("cannot export {}", source.name()))?;
    output.persist(file).with_context(unwritable)?;
    File::open(folder)?.sync_all()?;
    let state = &status.state;
    writeln!(
        std::io::stdout().lock(),
        "exported {} keys, {} leases, {} users and {} roles at revision {} into {name}\n\
         etcd cannot hold:\n- {}",
        state.keys,
        state.leases.len(),
        state.auth.users().count(),
        state.auth.roles().count(),
        state.revision,
        losses(&status).join("\n- ")
    )?;
    Ok(())
}

/// Describes the parts of a backup that an export to etcd loses.
fn losses(BackupStatus { state, .. }: &BackupStatus) -> Vec<String> {
    let mut losses = vec![
        "the recipes API: the keys of queues, schedules and configurations stay, but nothing serves \
         them"
            .to_owned(),
    ];
    if state.quotas > 0 {
        losses.push(format!("the quotas of {} namespaces", state.quotas));
    }
    if !state.leases.is_empty() {
        losses.push("the owners of leases: any client can renew them".to_owned());
    }
    let tokens = state.auth.service_tokens();
    losses.extend(tokens.map(|token| format!("the service token {}", token.name)));
    losses
}
