//! Tests both implementations of the storage contract, and the cases in which opening a store must
//! fail.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io, thread};

use bytes::Bytes;
use model::{ClusterVersion, RangeRequest};

use super::harness::{Harness, bytes, put, span};
use crate::{
    Fault, FjallLocation, Machine, MemoryLocation, MemoryStorage, Options, Storage, StoreLocation,
    format,
};

fn both(test: impl Fn(&dyn Storage)) {
    test(&MemoryStorage::new());
    let directory = tempfile::tempdir().unwrap();
    test(&*open(directory.path().join("state")).unwrap());
}

fn open(path: impl AsRef<Path>) -> Result<Arc<dyn Storage>, Fault> {
    FjallLocation::at(path)?.open()
}

fn ingest(storage: &dyn Storage, group: &[(&str, Option<&str>)]) {
    storage
        .ingest(
            &mut group
                .iter()
                .map(|(key, value)| (bytes(key), value.map(bytes))),
        )
        .unwrap();
}

#[test]
fn ingested_group_is_visible_only_to_later_views() {
    both(|storage| {
        let empty = storage.view();
        ingest(storage, &[("a", Some("1")), ("b", Some("2"))]);
        let first = storage.view();
        ingest(storage, &[("a", None), ("b", Some("")), ("c", Some("3"))]);
        let second = storage.view();
        assert_eq!(empty.get(b"a").unwrap(), None);
        assert_eq!(first.get(b"a").unwrap(), Some(bytes("1")));
        assert_eq!(first.get(b"c").unwrap(), None);
        assert_eq!(
            (second.get(b"a").unwrap(), second.get(b"b").unwrap()),
            (None, Some(Bytes::new()))
        );
        let keys = |view: &dyn crate::View| -> Vec<Bytes> {
            view.range(Unbounded, Unbounded)
                .map(|entry| entry.unwrap().0)
                .collect()
        };
        assert_eq!(keys(&*first), ["a", "b"].map(bytes));
        assert_eq!(keys(&*second), ["b", "c"].map(bytes));
    });
}

#[test]
fn range_supports_all_bound_types() {
    both(|storage| {
        ingest(
            storage,
            &[("a", Some("")), ("b", Some("")), ("c", Some(""))],
        );
        let view = storage.view();
        let count = |start, end| view.range(start, end).count();
        assert_eq!(count(Included(&b"a"[..]), Excluded(&b"c"[..])), 2);
        assert_eq!(count(Excluded(&b"a"[..]), Included(&b"c"[..])), 2);
        assert_eq!(count(Included(&b"b"[..]), Included(&b"b"[..])), 1);
        assert_eq!(count(Included(&b"b"[..]), Excluded(&b"b"[..])), 0);
        assert_eq!(count(Excluded(&b"b"[..]), Excluded(&b"b"[..])), 0);
        assert_eq!(count(Included(&b"c"[..]), Included(&b"a"[..])), 0);
        let long = vec![b'b'; 100_000];
        assert_eq!(count(Included(&long[..]), Unbounded), 1);
        assert_eq!(count(Unbounded, Included(&long[..])), 2);
        assert_eq!(view.get(&long).unwrap(), None);
    });
}

#[test]
fn view_presents_all_partitions_as_one_map() {
    both(|storage| {
        let group = [
            &[0x00][..],
            &[0x01],
            &[0x27, 9],
            &[0x28],
            &[0x3f],
            &[0x40],
            &[0xff, 1],
        ];
        storage
            .ingest(
                &mut group
                    .iter()
                    .map(|key| (Bytes::from_static(key), Some(Bytes::new()))),
            )
            .unwrap();
        let view = storage.view();
        let keys: Vec<Bytes> = view
            .range(Unbounded, Unbounded)
            .map(|entry| entry.unwrap().0)
            .collect();
        assert_eq!(keys, group);
        assert!(group.iter().all(|key| view.get(key).unwrap().is_some()));
        assert_eq!(view.range(Included(&[0x01]), Excluded(&[0x40])).count(), 4);
        assert_eq!(view.range(Included(&[0x28]), Included(&[0x40])).count(), 3);
    });
}

#[test]
fn discard_deletes_exactly_requested_range() {
    both(|storage| {
        let key = |number: u8| Bytes::from(vec![0x40, number]);
        for number in 0..6 {
            storage
                .ingest(&mut std::iter::once((key(number), Some(Bytes::new()))))
                .unwrap();
        }
        let before = storage.view();
        storage.discard(&key(0), &key(4)).unwrap();
        assert_eq!(before.range(Unbounded, Unbounded).count(), 6);
        let left: Vec<Bytes> = storage
            .view()
            .range(Unbounded, Unbounded)
            .map(|entry| entry.unwrap().0)
            .collect();
        assert!(left.ends_with(&[key(4), key(5)]));
        storage.discard(&key(0), &key(0)).unwrap();
        storage.discard(&key(9), &[0x41]).unwrap();
        assert!(storage.view().range(Unbounded, Unbounded).count() >= 2);
    });
}

#[test]
fn storage_accepts_maximum_length_key() {
    both(|storage| {
        let key = Bytes::from(vec![1; crate::STORED_KEY_BYTES_MAX]);
        storage
            .ingest(&mut std::iter::once((key.clone(), Some(Bytes::new()))))
            .unwrap();
        let view = storage.view();
        assert_eq!(view.get(&key).unwrap(), Some(Bytes::new()));
        let longer = [&key[..], b"x"].concat();
        assert_eq!(view.range(Included(&longer), Unbounded).count(), 0);
        assert_eq!(view.range(Unbounded, Excluded(&longer)).count(), 1);
    });
}

#[test]
fn ingested_groups_survive_unclean_shutdown() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("state");
    for round in 0..10_u8 {
        let storage = open(&path).unwrap();
        assert_eq!(
            storage.view().range(Unbounded, Unbounded).count(),
            usize::from(round)
        );
        storage
            .ingest(&mut std::iter::once((
                Bytes::from(vec![round]),
                Some(bytes("v")),
            )))
            .unwrap();
        assert!(storage.disk_bytes() > 0);
        // Simulate a crash by taking a point-in-time copy of the directory while the store is open.
        let copy = directory.path().join(format!("copy{round}"));
        copy_at_one_moment(&path, &copy);
        let left = open(&copy).unwrap();
        assert_eq!(
            left.view().range(Unbounded, Unbounded).count(),
            usize::from(round) + 1
        );
    }
}

/// Copies a directory, retrying until no merge happens during the copy. This ensures that every
/// table listed in the manifests is present.
pub(super) fn copy_at_one_moment(from: &Path, to: &Path) {
    loop {
        let before = manifests(from);
        if copy_directory(from, to).is_ok() && manifests(from) == before {
            return;
        }
        fs::remove_dir_all(to).unwrap();
    }
}

/// Returns the contents of all the `current` pointer files.
fn manifests(path: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let files = fs::read_dir(path).unwrap().map(|file| file.unwrap().path());
    let found = files.map(|file| match file {
        directory if directory.is_dir() => manifests(&directory),
        file if file.ends_with("current") => vec![(file.clone(), fs::read(file).unwrap())],
        _ => Vec::new(),
    });
    found.flatten().collect()
}

fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for file in fs::read_dir(from)? {
        let file = file?;
        let target = to.join(file.file_name());
        if file.file_type()?.is_dir() {
            copy_directory(&file.path(), &target)?;
        } else {
            fs::copy(file.path(), target)?;
        }
    }
    Ok(())
}

/// Some disks stall other I/O while they free a large file, so tables that have been merged,
/// discarded, or replaced must be deleted gradually.
#[test]
#[ignore = "slow: writes many megabytes"]
fn disk_space_of_deleted_tables_is_freed_incrementally() {
    let directory = tempfile::tempdir().unwrap();
    let location = FjallLocation::at(directory.path().join("state")).unwrap();
    let storage = location.open().unwrap();
    let write = |storage: &dyn Storage, first: u8, round: u8| {
        // Use random data, since one of the partitions is compressed.
        let mut noise = u32::from(round);
        let mut byte = move || {
            noise = noise.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            noise.to_be_bytes()[0]
        };
        let mut value = move || Bytes::from_iter(std::iter::repeat_with(&mut byte).take(1 << 20));
        let record = |number: u8| (Bytes::from(vec![first, number]), Some(value()));
        storage.ingest(&mut (0..12).map(record)).unwrap();
    };
    // Keeping the files open lets us watch them after they've been deleted.
    let mut known = Vec::new();
    let mut new_tables = || {
        let all = large_files(directory.path());
        let new: Vec<_> = all
            .into_iter()
            .filter(|path| !known.contains(path))
            .collect();
        known.extend(new.clone());
        assert!(!new.is_empty());
        new.into_iter()
            .map(|path| (fs::File::open(&path).unwrap(), path))
            .collect::<Vec<_>>()
    };
    write(&*storage, 0x10, 1);
    write(&*storage, 0x10, 2);
    let merged = new_tables();
    storage.compact().unwrap();
    move_on(&*storage);
    wait_until_short(merged);

    write(&*storage, 0x40, 3);
    let discarded = new_tables();
    storage.discard(&[0x40], &[0x41]).unwrap();
    move_on(&*storage);
    wait_until_short(
        discarded
            .into_iter()
            .filter(|(_, path)| !path.exists())
            .collect(),
    );

    let mut staging = location.stage().unwrap();
    staging
        .ingest(&mut std::iter::once((bytes("k"), Some(bytes("v")))))
        .unwrap();
    let replaced = large_files(&directory.path().join("state/1"))
        .into_iter()
        .map(|path| (fs::File::open(&path).unwrap(), path));
    let replaced = replaced.collect();
    let next = staging.publish().unwrap();
    drop(storage);
    wait_until_short(replaced);
    assert_eq!(next.view().range(Unbounded, Unbounded).count(), 1);
}

/// Forces the storage to drop the tables it has retained for views. Requesting a new view replaces
/// the previous one, and the next merge then deletes the old view's tables.
fn move_on(storage: &dyn Storage) {
    for round in ["1", "2"] {
        storage
            .ingest(&mut std::iter::once((
                Bytes::from_static(&[0x10, 99]),
                Some(bytes(round)),
            )))
            .unwrap();
        storage
            .ingest(&mut std::iter::once((
                Bytes::from_static(&[0x40, 99]),
                Some(bytes(round)),
            )))
            .unwrap();
        drop(storage.view());
        storage.compact().unwrap();
    }
}

/// Returns the files larger than 5 MB.
fn large_files(path: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(path).unwrap().map(|file| file.unwrap().path());
    let found = files.flat_map(|file| {
        if file.is_dir() {
            large_files(&file)
        } else {
            vec![file]
        }
    });
    // A file that was just deleted may have disappeared by now.
    found
        .filter(|file| fs::metadata(file).is_ok_and(|it| it.is_dir() || it.len() > 5_000_000))
        .collect()
}

fn wait_until_short(files: Vec<(fs::File, PathBuf)>) {
    assert!(!files.is_empty());
    let mut visits_left = 6_000;
    for (file, path) in files {
        while path.exists() || file.metadata().unwrap().len() > 5_000_000 {
            assert!(visits_left > 0, "{} keeps its space", path.display());
            visits_left -= 1;
            thread::sleep(Duration::from_millis(10));
        }
    }
}

#[test]
fn interrupted_ingestion_leaves_first_partition_unwritten() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("state");
    let storage = open(&path).unwrap();
    // This prevents the first partition's manifest from being replaced.
    let manifest = path.join("1/keyspaces/1/current");
    fs::rename(&manifest, path.join("kept")).unwrap();
    fs::create_dir(&manifest).unwrap();
    let mut group = [0x00, 0x30, 0x40]
        .map(|first| (Bytes::from(vec![first]), Some(Bytes::new())))
        .into_iter();
    assert!(storage.ingest(&mut group).is_err());
    drop(storage);
    fs::remove_dir(&manifest).unwrap();
    fs::rename(path.join("kept"), &manifest).unwrap();
    let storage = open(&path).unwrap();
    let left: Vec<Bytes> = storage
        .view()
        .range(Unbounded, Unbounded)
        .map(|entry| entry.unwrap().0)
        .collect();
    assert_eq!(
        left,
        [Bytes::from_static(&[0x30]), Bytes::from_static(&[0x40])]
    );
}

#[test]
fn store_is_created_in_directory_that_has_only_dotfiles() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("state");
    fs::create_dir(&path).unwrap();
    fs::write(path.join(".keep"), "mine").unwrap();
    drop(open(&path).unwrap());
    let moved = directory.path().join("state.stray/.keep");
    assert_eq!(fs::read(moved).unwrap(), b"mine");
    fs::write(path.join(".DS_Store"), "").unwrap();
    drop(open(&path).unwrap());
}

#[test]
fn open_rejects_foreign_files_without_modifying_them() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("state");
    fs::create_dir(&path).unwrap();
    fs::write(path.join("notes.txt"), "mine").unwrap();
    assert!(matches!(open(&path), Err(Fault::ForeignDirectory { .. })));
    assert_eq!(fs::read(path.join("notes.txt")).unwrap(), b"mine");
    fs::remove_file(path.join("notes.txt")).unwrap();

    // If creating a store is interrupted, the next open removes whatever was left behind.
    fs::create_dir(directory.path().join("state.new")).unwrap();
    fs::write(directory.path().join("state.new/lock"), "").unwrap();
    let storage = open(&path).unwrap();
    assert!(matches!(open(&path), Err(Fault::Locked(_))));
    drop(storage);

    let other = directory.path().join("other");
    drop(
        fjall::Database::builder(&other)
            .open()
            .unwrap()
            .keyspace("theirs", Default::default)
            .unwrap(),
    );
    assert!(matches!(open(&other), Err(Fault::ForeignDirectory { .. })));
    let file = directory.path().join("file");
    fs::write(&file, "").unwrap();
    assert!(matches!(open(file.join("below")), Err(Fault::Storage(_))));
    assert!(open(directory.path().join("new/parent")).is_ok());
}

#[test]
fn open_rejects_foreign_store_or_unsupported_cluster_version() {
    let open = |storage: MemoryStorage| {
        Machine::open(
            Arc::new(MemoryLocation::over(Arc::new(storage))),
            Options::default(),
        )
        .map(drop)
    };
    let storage = MemoryStorage::new();
    ingest(&storage, &[("something", Some("else"))]);
    assert!(matches!(open(storage), Err(Fault::ForeignData)));

    let marked = |magic: &[u8], head: Option<u32>| {
        let storage = MemoryStorage::new();
        let head = head.map(|version| {
            (
                format::HEAD_KEY,
                Some(Bytes::copy_from_slice(&version.to_be_bytes())),
            )
        });
        let magic = (format::MAGIC_KEY, Some(Bytes::copy_from_slice(magic)));
        storage
            .ingest(&mut std::iter::once(magic).chain(head))
            .unwrap();
        storage
    };
    let newer = Some(ClusterVersion::NEWEST.next().get());
    assert!(matches!(
        open(marked(&format::MAGIC, newer)),
        Err(Fault::UnsupportedClusterVersion(_))
    ));
    assert!(matches!(
        open(marked(b"quorate\0", newer)),
        Err(Fault::UnknownFormat { found: 0, known: 7 })
    ));
    assert!(matches!(
        open(marked(b"QUORATE", newer)),
        Err(Fault::ForeignData)
    ));
    assert!(matches!(
        open(marked(&format::MAGIC, None)),
        Err(Fault::Corrupt(_))
    ));
}

#[test]
fn flipped_bit_causes_read_error() {
    let mut harness = Harness::on_disk();
    harness.put("k", &"value".repeat(100));
    harness.flush();
    let tables = harness.tables();
    assert!(!tables.is_empty());
    harness.close();
    for table in tables {
        let mut content = fs::read(&table).unwrap();
        // This offset is in the first block's data, past its header.
        content[60] ^= 1;
        fs::write(&table, content).unwrap();
    }
    let storage = harness.location.open().unwrap();
    assert!(storage.view().get(&format::current_key(b"k")).is_err());
    assert!(
        storage
            .view()
            .range(Unbounded, Unbounded)
            .any(|entry| entry.is_err())
    );
    drop(storage);
    assert!(Machine::open(Arc::clone(&harness.location), Options::default()).is_err());
}

/// No matter which bit of the flushed data is flipped, a read must return either the original data
/// or a fault. It must never return wrong data or panic.
#[test]
fn read_never_returns_wrong_data_whichever_bit_is_flipped() {
    const POSITIONS: usize = 40;
    let mut harness = Harness::on_disk();
    for key in 0..50 {
        harness.put(&format!("k{key}"), &format!("{key} ").repeat(key));
    }
    harness.flush();
    let tables = harness.tables();
    harness.close();
    let all = |location: &dyn StoreLocation| -> Result<Vec<(Bytes, Bytes)>, Fault> {
        location
            .open()?
            .view()
            .range(Unbounded, Unbounded)
            .collect()
    };
    let whole = all(&*harness.location).unwrap();
    let mut faults = 0;
    for table in tables {
        let content = fs::read(&table).unwrap();
        for location in 0..POSITIONS {
            let mut corrupted = content.clone();
            corrupted[content.len() * location / POSITIONS] ^= 1 << (location % 8);
            fs::write(&table, corrupted).unwrap();
            match all(&*harness.location) {
                Ok(read) => assert_eq!(
                    read,
                    whole,
                    "bit at {location}/{POSITIONS} of {}",
                    table.display()
                ),
                Err(_) => faults += 1,
            }
        }
        fs::write(&table, content).unwrap();
    }
    assert!(faults > POSITIONS, "most of a table is data, and was read");
    assert_eq!(all(&*harness.location).unwrap(), whole);
}

/// Returns a closed store that holds the keys `k0000` to `k1999` and has one bit flipped in a
/// table. Also returns that table's path and original contents.
fn corrupted() -> (Harness, PathBuf, Vec<u8>) {
    let mut harness = Harness::on_disk();
    for key in 0..2_000 {
        harness.put(&format!("k{key:04}"), &"value ".repeat(20));
    }
    harness.flush();
    let table = harness
        .tables()
        .into_iter()
        .max_by_key(|table| fs::metadata(table).unwrap().len())
        .unwrap();
    harness.close();
    let whole = fs::read(&table).unwrap();
    let mut corrupted = whole.clone();
    corrupted[whole.len() / 2] ^= 1;
    fs::write(&table, corrupted).unwrap();
    (harness, table, whole)
}

/// fjall stops merging after a merge fails, so the store would grow without bound if later flushes
/// didn't report the failure.
#[test]
fn failed_merge_is_reported_by_later_flush() {
    let (mut harness, ..) = corrupted();
    harness.restart();
    let has_failed = (0..5_000).any(|_| {
        harness.put("k0000", "first");
        harness.put("k1999", "last");
        harness.flush();
        harness.reader().has_failed()
    });
    assert!(has_failed, "no merge has read the damaged table");
}

/// Opening a store only reads all of it if the store has failed before.
#[test]
fn reopening_after_read_failure_verifies_entire_store() {
    let (harness, table, whole) = corrupted();
    let corrupted = fs::read(&table).unwrap();
    let storage = harness.location.open().unwrap();
    storage.examine().unwrap();
    assert!(!storage.has_failed());
    assert!(
        storage
            .view()
            .range(Unbounded, Unbounded)
            .any(|entry| entry.is_err())
    );
    assert!(storage.has_failed());
    drop(storage);
    for _ in 0..2 {
        assert!(matches!(
            harness.location.open().unwrap().examine(),
            Err(Fault::CorruptFile(path)) if path == table
        ));
    }
    fs::write(&table, whole).unwrap();
    harness.location.open().unwrap().examine().unwrap();
    // The store was found to be intact, so the next open skips the check.
    fs::write(&table, corrupted).unwrap();
    harness.location.open().unwrap().examine().unwrap();
}

#[cfg(target_os = "linux")]
#[test]
fn seek_among_long_keys_reads_little_data() {
    let bytes_read = || {
        let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        counters
            .lines()
            .find_map(|line| line.strip_prefix("rchar: "))
            .unwrap()
            .parse::<usize>()
            .unwrap()
    };
    let key = |number: usize| format!("{}{number:05}", "k".repeat(4000));
    let mut harness = Harness::on_disk();
    harness.apply((0..2500).map(|number| put(&key(number), "")));
    harness.flush();
    let reader = harness.reader();
    let before = bytes_read();
    for number in (0..2000).step_by(100) {
        let one = RangeRequest::new(span(&key(number), &key(number + 1)));
        assert_eq!(reader.range(&one).unwrap().count, 1);
    }
    assert!(
        bytes_read() - before < 4_000_000,
        "{} bytes",
        bytes_read() - before
    );
}
