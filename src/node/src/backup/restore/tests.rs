//! Tests backups and the members that are restored from them.

use std::path::PathBuf;

use model::{Identity, KeyRange, LeaseId, PutRequest, RangeRequest, Rejection};
use tempfile::TempDir;

use super::*;
use crate::testing::{URL, alone, start};
use crate::{Error, Handle};

fn restore(file: &Path, config: &RestoreConfig) -> Result<BackupStatus, RestoreError> {
    super::restore("saved", File::open(file).unwrap(), config)
}

async fn put(handle: &Handle, key: &str, value: &str, lease: LeaseId) {
    let key = key.to_owned().into();
    let value = value.to_owned().into();
    let put = PutRequest {
        key,
        value,
        lease,
        ..PutRequest::default()
    };
    handle.put(Identity::default(), put).await.unwrap();
}

async fn value_at(handle: &Handle, key: &str, revision: i64) -> Result<Option<String>, Error> {
    let range = RangeRequest::new(KeyRange::Single(key.to_owned().into()));
    let found = handle
        .range(&Identity::default(), range.at(Revision::new(revision)))
        .await?;
    Ok(found
        .kvs
        .first()
        .map(|kv| String::from_utf8(kv.value.to_vec()).unwrap()))
}

async fn save(handle: &Handle, file: &Path) {
    let mut backup = handle
        .maintenance()
        .backup(&Identity::default())
        .await
        .unwrap();
    let mut content = Vec::new();
    while let Some(part) = backup.next().await.unwrap() {
        content.extend_from_slice(&part.bytes);
    }
    fs::write(file, content).unwrap();
}

fn into(data_dir: PathBuf) -> RestoreConfig {
    let name = "a".to_owned();
    let peer_urls = vec![URL.to_owned()];
    RestoreConfig {
        data_dir,
        wal_dir: None,
        name,
        peer_urls,
        initial_cluster: alone("a", "after"),
        bump: Some(RevisionBump(0)),
    }
}

/// Creates a backup that contains some history, a compaction, and a lease, and returns its path.
async fn saved() -> (TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("saved");
    let node = start(dir.path().join("before")).await;
    let handle = node.handle();
    let lease = LeaseId::new(7);
    handle
        .leases()
        .grant(Identity::default(), lease, 3600)
        .await
        .unwrap();
    put(&handle, "leased", "1", lease).await;
    for value in ["1", "2", "3", "4"] {
        put(&handle, "k", value, LeaseId::NONE).await;
    }
    handle
        .maintenance()
        .compact(Identity::default(), Revision::new(4), true)
        .await
        .unwrap();
    save(&handle, &file).await;
    put(&handle, "k", "after the backup", LeaseId::NONE).await;
    node.stop().await.unwrap();
    (dir, file)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_preserves_all_data_under_new_member_identity() {
    let (dir, file) = saved().await;
    let status = inspect(&file).unwrap();
    assert_eq!(
        (
            status.state.revision.get(),
            status.state.compact_revision.get(),
            status.state.keys
        ),
        (6, 4, 2)
    );
    assert_eq!(status.bytes, fs::metadata(&file).unwrap().len());
    assert!(fs::read(&file).unwrap().ends_with(&status.checksum));

    let data_dir = dir.path().join("after");
    assert_eq!(restore(&file, &into(data_dir.clone())).unwrap(), status);
    let before = start(dir.path().join("before")).await;
    let after = start(data_dir.clone()).await;
    let old = before.handle();
    let new = after.handle();
    assert_eq!(status.origin.cluster, old.header().cluster_id);
    assert_ne!(new.header().cluster_id, old.header().cluster_id);
    assert_ne!(new.header().member_id, old.header().member_id);
    let members = new.cluster().members();
    assert_eq!(
        members.iter().map(|member| member.id).collect::<Vec<_>>(),
        [new.header().member_id]
    );
    assert!(
        new.header().term > status.last.term,
        "no log id comes back with another entry"
    );

    assert_eq!(new.revision(), status.state.revision);
    assert_eq!(
        new.maintenance()
            .hash_kv(status.state.revision)
            .await
            .unwrap()
            .hash,
        old.maintenance()
            .hash_kv(status.state.revision)
            .await
            .unwrap()
            .hash
    );
    assert_eq!(value_at(&new, "k", 0).await.unwrap().as_deref(), Some("4"));
    assert_eq!(
        value_at(&new, "k", 5).await.unwrap().as_deref(),
        Some("3"),
        "history is there"
    );
    assert_eq!(
        value_at(&new, "k", 3).await.unwrap_err(),
        Error::Rejected(Rejection::Compacted)
    );
    assert_eq!(new.leases().keys(LeaseId::new(7)), ["leased"]);
    before.stop().await.unwrap();

    // The restored member accepts writes, and they survive a restart.
    new.leases()
        .revoke(Identity::default(), LeaseId::new(7))
        .await
        .unwrap();
    put(&new, "k", "5", LeaseId::NONE).await;
    drop(new);
    after.stop().await.unwrap();
    let after = start(data_dir).await;
    assert_eq!(
        value_at(&after.handle(), "k", 0).await.unwrap().as_deref(),
        Some("5")
    );
    assert_eq!(value_at(&after.handle(), "leased", 0).await.unwrap(), None);
    assert_eq!(after.handle().revision().get(), 8);
    after.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_is_consistent_during_concurrent_writes() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("saved");
    let data_dir = dir.path().join("after");
    let node = start(dir.path().join("before")).await;
    let handle = node.handle();
    let large = "x".repeat(500_000);
    for key in ["a", "b", "c"] {
        put(&handle, key, &large, LeaseId::NONE).await;
    }
    let mut backup = handle
        .maintenance()
        .backup(&Identity::default())
        .await
        .unwrap();
    let mut content = Vec::new();
    while let Some(part) = backup.next().await.unwrap() {
        content.extend_from_slice(&part.bytes);
        put(&handle, "c", "overwritten", LeaseId::NONE).await;
    }
    assert!(handle.revision().get() > 8, "the backup had several parts");
    fs::write(&file, content).unwrap();
    let status = restore(&file, &into(data_dir.clone())).unwrap();
    assert_eq!((status.state.revision.get(), status.state.keys), (4, 3));
    node.stop().await.unwrap();
    let after = start(data_dir).await;
    assert_eq!(
        value_at(&after.handle(), "c", 0).await.unwrap(),
        Some(large)
    );
    after.stop().await.unwrap();
}

/// The store holds each value twice: once as the latest version and once as an event.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_compresses_text_values() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("saved");
    let node = start(dir.path().join("before")).await;
    let value: String = (0..10_000)
        .map(|number| format!(r#"{{"name":"pod-{number}","phase":"Running"}}"#))
        .collect();
    put(&node.handle(), "k", &value, LeaseId::NONE).await;
    save(&node.handle(), &file).await;
    node.stop().await.unwrap();
    let status = inspect(&file).unwrap();
    assert!(
        status.state.keys == 1 && status.bytes < value.len() as u64,
        "{status:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_rejects_incomplete_backup_and_creates_nothing() {
    let (dir, file) = saved().await;
    let whole = fs::read(&file).unwrap();
    let config = into(dir.path().join("after"));
    let refused = |content: &[u8]| {
        fs::write(&file, content).unwrap();
        let error = restore(&file, &config).unwrap_err();
        assert!(matches!(error, RestoreError::Backup { .. }), "{error}");
        let left = fs::read_dir(dir.path())
            .unwrap()
            .map(|entry| entry.unwrap().file_name());
        let mut left: Vec<_> = left.collect();
        left.sort();
        assert_eq!(left, ["before", "saved"], "nothing is left");
        error.to_string()
    };
    for length in [12, 13, 20, 100, whole.len() - 33, whole.len() - 1] {
        assert!(
            refused(&whole[..length]).ends_with("file is truncated"),
            "{length}"
        );
    }
    for index in (12..whole.len()).step_by(7) {
        let mut corrupted = whole.clone();
        corrupted[index] ^= 0x10;
        refused(&corrupted);
    }
    assert!(refused(&[&whole[..], b"x"].concat()).ends_with("unexpected data after the checksum"));
    assert!(refused(b"bbolt").contains(
        "not a Quorate snapshot; for an etcd snapshot, use `quorate import etcd-snapshot`"
    ));
    assert!(refused(&[&whole[..8], &[0, 0, 0, 99], &whole[12..]].concat()).contains("format 99"));
    fs::write(&file, &whole).unwrap();
    restore(&file, &config).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_rejects_existing_directory_or_unlisted_member() {
    let (dir, file) = saved().await;
    let error = restore(&file, &into(dir.path().join("before"))).unwrap_err();
    assert!(matches!(error, RestoreError::Exists(_)), "{error}");
    assert!(
        error.to_string().contains("different --data-dir"),
        "{error}"
    );
    let other = RestoreConfig {
        name: "b".to_owned(),
        ..into(dir.path().join("after"))
    };
    let error = restore(&file, &other).unwrap_err();
    assert!(
        matches!(error, RestoreError::Bootstrap(BootstrapError::NotListed(_))),
        "{error}"
    );
    let error = restore(dir.path(), &into(dir.path().join("after"))).unwrap_err();
    assert!(error.to_string().contains("I/O error"), "{error}");
    assert!(!dir.path().join("after").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_restore_removes_only_its_own_files_from_wal_dir() {
    let (dir, file) = saved().await;
    let (data_dir, wal_dir) = (dir.path().join("after"), dir.path().join("disk"));
    // The last step fails, because a directory can't be renamed over a link.
    std::os::unix::fs::symlink("missing", &data_dir).unwrap();
    fs::create_dir_all(wal_dir.join(".snapshot")).unwrap();
    let config = RestoreConfig {
        wal_dir: Some(wal_dir.clone()),
        ..into(data_dir)
    };
    let error = restore(&file, &config).unwrap_err();
    assert!(matches!(error, RestoreError::DataDir { .. }), "{error}");
    assert!(wal_dir.join(".snapshot").is_dir());
    assert!(!wal_dir.join("log").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revision_bump_marks_earlier_revisions_compacted() {
    let (dir, file) = saved().await;
    let data_dir = dir.path().join("after");
    let bump = Some(RevisionBump(1_000_000));
    // Simulate mounted volumes, which already exist and have the contents of a fresh file system.
    let wal_dir = dir.path().join("disk");
    for volume in [&data_dir, &wal_dir] {
        fs::create_dir_all(volume.join("lost+found")).unwrap();
        fs::create_dir_all(volume.join(".snapshot")).unwrap();
    }
    let config = RestoreConfig {
        bump,
        wal_dir: Some(wal_dir.clone()),
        ..into(data_dir.clone())
    };
    restore(&file, &config).unwrap();
    assert_eq!(
        data_dir.join("wal").canonicalize().unwrap(),
        wal_dir.canonicalize().unwrap().join("log")
    );
    assert!(
        matches!(restore(&file, &config), Err(RestoreError::Exists(_))),
        "once"
    );
    let node = start(data_dir.clone()).await;
    let handle = node.handle();
    assert_eq!(handle.revision().get(), 1_000_006);
    assert_eq!(
        value_at(&handle, "k", 0).await.unwrap().as_deref(),
        Some("4")
    );
    assert_eq!(
        value_at(&handle, "k", 1_000_006).await.unwrap().as_deref(),
        Some("4")
    );
    for gone in [6, 1_000_005] {
        assert_eq!(
            value_at(&handle, "k", gone).await.unwrap_err(),
            Error::Rejected(Rejection::Compacted),
            "{gone}"
        );
    }
    put(&handle, "k", "5", LeaseId::NONE).await;
    drop(handle);
    node.stop().await.unwrap();
    let node = start(data_dir).await;
    assert_eq!(node.handle().revision().get(), 1_000_007);
    assert_eq!(
        value_at(&node.handle(), "k", 1_000_006)
            .await
            .unwrap()
            .as_deref(),
        Some("4"),
        "history goes on from there"
    );
    node.stop().await.unwrap();

    for bump in [1 << 52, u64::MAX] {
        let too_far = RestoreConfig {
            bump: Some(RevisionBump(bump)),
            ..into(dir.path().join("far"))
        };
        let refusal = restore(&file, &too_far).unwrap_err().to_string();
        assert!(refusal.contains("below 4503599627370496"), "{refusal}");
        assert!(!dir.path().join("far").exists());
    }
}

/// Even a sole voter needs recovery, because its disk may have been rolled back. Recovery raises
/// the fencing tokens before the member serves any requests.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sole_voter_starts_new_cluster_once_per_recovery_request() {
    let (dir, _) = saved().await;
    let data_dir = dir.path().join("before");
    crate::request_recovery(&data_dir).unwrap();
    let node = start(data_dir.clone()).await;
    assert!(node.handle().cluster().recovery().unwrap().is_some());
    assert!(node.handle().revision() > Revision::new(1_000_000_000));
    node.stop().await.unwrap();
    assert!(!DataDir(&data_dir).is_to_recover(true).unwrap());
}

#[test]
fn removed_member_rejects_recovery_request() {
    let dir = tempfile::tempdir().unwrap();
    let data = DataDir(dir.path());
    fs::create_dir(dir.path().join(LOG)).unwrap();
    data.leave().unwrap();
    // Try once before and once after the restart that sets the data aside.
    for _ in 0..2 {
        let refusal = crate::request_recovery(dir.path()).unwrap_err();
        assert!(refusal.to_string().contains("snapshot save --data-dir"));
        data.settle().unwrap();
    }
}

const FORMAT_8_BACKUP: &[u8] =
    include_bytes!("../../../../../tests/compatibility/backup-8/backup.snapshot");

#[test]
fn backup_format_number_matches_release_0_1() {
    let header = crate::backup::backup_file::Encoder::default().part(None);
    assert_eq!(header[..12], *b"quorsnap\0\0\0\x0b");
}

#[test]
fn verify_explains_unreleased_and_newer_formats() {
    for (format, advice) in [
        (0_u32, "never released"),
        (7, "never released"),
        (9, "never released"),
        (10, "never released"),
        (12, "use the newer version"),
    ] {
        let mut backup = FORMAT_8_BACKUP.to_vec();
        backup[8..12].copy_from_slice(&format.to_be_bytes());
        let error = verify(&backup[..]).unwrap_err().to_string();
        assert!(
            error.contains(&format!("snapshot format {format} ")) && error.contains(advice),
            "{error}"
        );
    }
}

#[test]
fn verify_rejects_truncated_or_corrupt_format_8_backup() {
    assert_eq!(verify(FORMAT_8_BACKUP).unwrap().state.keys, 133);
    for at in (12..FORMAT_8_BACKUP.len()).rev().step_by(199) {
        let cut = verify(&FORMAT_8_BACKUP[..at]);
        assert!(matches!(cut, Err(BackupError::Cut)), "{at}: {cut:?}");
        let mut backup = FORMAT_8_BACKUP.to_vec();
        backup[at] ^= 1;
        let error = verify(&backup[..]).unwrap_err().to_string();
        assert!(error.contains("corrupt"), "{at}: {error}");
    }
}
