//! Measures how a cluster handles moving many keys in and out, using scheduled backups, export,
//! import, and migration from etcd.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use testkit_process::PASSWORD;
use tokio::process::Command;
use tokio::time::sleep;

use super::plan::Plan;
use super::{kv, preload};
use crate::keys::KeySpace;
use crate::process::Usage;
use crate::sample::{Failure, Metric, Sample};
use crate::servers::Server;
use crate::users::ROOT;

const CLIENTS: usize = 64;

/// How often we poll a running command or the backup directory.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Measures the memory used by a backup, an export, and an import. Also measures how puts perform
/// during backups.
pub(super) async fn run(server: &mut Server, plan: &Plan) -> Result<Sample, Failure> {
    let idle_kib = server.usage_of(0)?.rss_kib as f64;
    preload::load(server, plan, &KeySpace::new(plan.bulk_keys, plan.seed)).await?;
    let dir = server.dir().join("backups");
    std::fs::create_dir(&dir)?;
    let target = format!("--backup-to={}", dir.display());

    // Restarting resets the peak memory usage.
    server.restart_with(&[&target]).await?;
    let begun = Instant::now();
    while !has_manifest(&dir)? {
        sleep(POLL_INTERVAL).await;
    }
    let backup_time = begun.elapsed();
    // Only one of the members takes the backup.
    let mut backup_kib = 0.0_f64;
    for member in 0..server.voters() {
        backup_kib = backup_kib.max(server.usage_of(member)?.peak_rss_kib as f64);
    }
    let export = command(server, &["export", "etcd-snapshot", "backups", "etcd.db"]).await?;
    let import = command(server, &["import", "etcd-snapshot", "etcd.db"]).await?;

    server.restart_with(&[]).await?;
    let usual = kv::put(server, plan, CLIENTS).await?;
    // Run backups back to back so that they cover the whole window.
    server
        .restart_with(&[&target, "--backup-every=1s", "--backup-keep=1"])
        .await?;
    let mut sample = kv::put(server, plan, CLIENTS).await?;

    let p99 = |sample: &Sample| sample.figures.get(&Metric::P99).copied();
    if let Some((during, usual)) = p99(&sample).zip(p99(&usual)) {
        sample.set(Metric::P99OfUsual, during / usual);
    }
    sample.set(Metric::BackupMemory, backup_kib - idle_kib);
    sample.set(Metric::ExportMemory, export.peak_kib - idle_kib);
    sample.set(Metric::ImportMemory, import.peak_kib - idle_kib);
    sample.note = Some(format!(
        "with {} keys, the backup took {backup_time:.1?}, the export {:.1?}, and the import {:.1?}",
        plan.bulk_keys, export.time, import.time
    ));
    Ok(sample)
}

/// Measures how long a migration pauses writes. A dry run is enough, since it does all the work
/// that a real migration does during the pause.
pub(super) async fn migrate(etcd: &Server, plan: &Plan) -> Result<Sample, Failure> {
    preload::load(etcd, plan, &KeySpace::new(plan.bulk_keys, plan.seed)).await?;
    let endpoint = etcd.endpoint().url();
    let ca = format!("--cacert={}", etcd.ca_file().display());
    let user = format!("--user={ROOT}:{PASSWORD}");
    let arguments = ["migrate", "from-etcd", &endpoint, &ca, &user, "--dry-run"];
    let migration = command(etcd, &arguments).await?;
    let mut sample = Sample::default();
    sample.set(Metric::MigrationPause, migration.time.as_secs_f64());
    sample.set(Metric::ImportMemory, migration.peak_kib);
    sample.note = Some(format!(
        "{} keys; memory is the total for the migrate command",
        plan.bulk_keys
    ));
    Ok(sample)
}

fn has_manifest(target: &Path) -> Result<bool, Failure> {
    let Some(dir) = std::fs::read_dir(target)?.next() else {
        return Ok(false);
    };
    let mut files = std::fs::read_dir(dir?.path())?.flatten();
    Ok(files.any(|file| file.path().extension().is_some_and(|end| end == "json")))
}

struct Cost {
    time: Duration,
    peak_kib: f64,
}

/// Runs a Quorate CLI command in the server's directory.
async fn command(server: &Server, arguments: &[&str]) -> Result<Cost, Failure> {
    let begun = Instant::now();
    let mut child = Command::new(std::path::absolute(&server.programs().quorate)?)
        .args(arguments)
        .current_dir(server.dir())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut peak_kib = 0.0;
    while let Some(Ok(usage)) = child.id().map(Usage::new) {
        peak_kib = usage.peak_rss_kib as f64;
        sleep(POLL_INTERVAL).await;
        child.try_wait()?;
    }
    let output = child.wait_with_output().await?;
    if !output.status.success() {
        return Err(Failure::broken(String::from_utf8_lossy(&output.stderr)));
    }
    Ok(Cost {
        time: begun.elapsed(),
        peak_kib,
    })
}
