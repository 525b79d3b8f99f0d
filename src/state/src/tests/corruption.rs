//! Tests corrupt store files. A read must either return the correct data or fail with a fault that
//! names the file.

use std::fs;
use std::ops::Bound::Unbounded;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use model::Revision;

use super::harness::{Harness, put};
use crate::{Fault, Import, SnapshotCheck, format};

/// Returns a closed store that has data in every partition.
fn closed() -> Harness {
    let mut harness = Harness::on_disk();
    for value in ["1", "2"] {
        harness.put("k", value);
        harness.flush();
    }
    harness.storage().compact().unwrap();
    // Reopen the store so that unused files are deleted.
    harness.restart();
    harness.close();
    harness
}

fn files_in(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap();
    let paths = paths.map(|entry| entry.unwrap().path());
    paths.filter(|path| path.is_file()).collect()
}

fn keyspaces(harness: &Harness) -> [PathBuf; 4] {
    [0, 1, 2, 3].map(|id| harness.path().join(format!("1/keyspaces/{id}")))
}

fn records(harness: &Harness) -> Vec<(Bytes, Bytes)> {
    let view = harness.location.open().unwrap().view();
    let records = view.range(Unbounded, Unbounded);
    records.map(Result::unwrap).collect()
}

#[track_caller]
fn assert_rejected(harness: &Harness, named: &Path) {
    let Err(fault) = harness.location.open() else {
        panic!("the damage in {} was not found", named.display());
    };
    let text = fault.to_string();
    assert!(text.contains(named.to_str().unwrap()), "{text}");
}

fn flip(file: &Path, bit: usize) {
    let mut content = fs::read(file).unwrap();
    content[bit / 8] ^= 1 << (bit % 8);
    fs::write(file, content).unwrap();
}

#[test]
fn open_rejects_manifest_with_any_corrupt_byte() {
    let harness = closed();
    let before = records(&harness);
    for keyspace in keyspaces(&harness) {
        for file in files_in(&keyspace) {
            for byte in 0..fs::read(&file).unwrap().len() {
                let bit = byte * 8 + byte % 8;
                flip(&file, bit);
                assert_rejected(&harness, &keyspace);
                flip(&file, bit);
            }
        }
    }
    assert_eq!(records(&harness), before);
}

#[test]
fn open_reports_truncated_or_missing_file_without_deleting_others() {
    let harness = closed();
    let before = records(&harness);
    let mut files = vec![harness.path().join("1/version")];
    for keyspace in keyspaces(&harness) {
        files.extend(files_in(&keyspace));
        files.extend(files_in(&keyspace.join("tables")));
    }
    for file in files {
        let content = fs::read(&file).unwrap();
        for length in [0, content.len() / 2, content.len() - 1] {
            fs::write(&file, &content[..length]).unwrap();
            assert_rejected(&harness, &file);
        }
        fs::remove_file(&file).unwrap();
        assert_rejected(&harness, &file);
        fs::write(&file, content).unwrap();
    }
    assert_eq!(records(&harness), before);
}

#[test]
fn open_distinguishes_newer_format_from_corrupt_version_marker() {
    let harness = closed();
    let marker = harness.path().join("1/version");
    for content in ["FJL\x02", "FJL\0", "FKL\x04", "\0\0\0\0"] {
        fs::write(&marker, content).unwrap();
        let fault = harness.location.open().err();
        assert!(matches!(fault, Some(Fault::CorruptFile(_))), "{fault:?}");
    }
    // A newer format may have different files.
    fs::write(&marker, "FJL\x04").unwrap();
    fs::remove_dir_all(harness.path().join("1/keyspaces")).unwrap();
    assert!(matches!(
        harness.location.open(),
        Err(Fault::NewerFjallFormat { found: 4, .. })
    ));
}

#[test]
fn open_reports_stray_path_and_succeeds_after_removal() {
    let harness = closed();
    let before = records(&harness);
    let tables = keyspaces(&harness)[1].join("tables");
    let file = tables.join("7.bak");
    fs::write(&file, "").unwrap();
    assert_rejected(&harness, &file);
    fs::remove_file(file).unwrap();
    for dir in [tables.join("999"), harness.path().join("1/keyspaces/1.bak")] {
        fs::create_dir(&dir).unwrap();
        assert_rejected(&harness, &dir);
        fs::remove_dir(dir).unwrap();
    }
    fs::write(tables.join(".DS_Store"), "").unwrap();
    assert_eq!(records(&harness), before);
}

#[test]
fn open_moves_dotfiles_out_of_the_way() {
    let harness = closed();
    let before = records(&harness);
    let store = harness.path().join("1");
    let strays = [
        "._0.jnl",
        "keyspaces/.hidden/file",
        "keyspaces/0/tables/.keep",
        "keyspaces/1/tables/.nfs00000000000a1b2c00000001",
    ];
    fs::create_dir(store.join("keyspaces/.hidden")).unwrap();
    for name in strays {
        fs::write(store.join(name), name).unwrap();
    }
    assert_eq!(records(&harness), before);
    for name in strays {
        let moved = store.join("stray").join(name);
        assert_eq!(fs::read_to_string(moved).unwrap(), name);
    }
}

#[test]
fn open_rejects_table_from_another_partition() {
    let mut harness = Harness::on_disk();
    // With only one flush, the history table and the event table get the same number.
    harness.put("k", "1");
    harness.put("k", "2");
    harness.flush();
    harness.close();
    let tables = keyspaces(&harness).map(|keyspace| files_in(&keyspace.join("tables")).remove(0));
    assert_eq!(tables[2].file_name(), tables[3].file_name());
    for target in &tables {
        let content = fs::read(target).unwrap();
        for source in tables[1..].iter().filter(|source| *source != target) {
            fs::copy(source, target).unwrap();
            assert_rejected(&harness, target);
        }
        fs::write(target, content).unwrap();
    }
}

#[test]
fn open_rejects_corrupt_section_count_without_allocating() {
    let harness = closed();
    let table = &harness.tables()[0];
    let content = fs::read(table).unwrap();
    let magic = content.windows(4).rposition(|bytes| bytes == b"TOC!");
    // Flip the top bit of the number that follows the magic bytes.
    flip(table, (magic.unwrap() + 8) * 8 - 1);
    assert_rejected(&harness, table);
}

#[test]
fn new_writes_supersede_old_ones_after_an_empty_journal_is_lost() {
    let mut harness = closed();
    fs::remove_file(harness.path().join("1/0.jnl")).unwrap();
    harness.restart();
    harness.put("k", "3");
    harness.flush();
    harness.storage().compact().unwrap();
    let found = harness.reader().get_at(b"k", Revision::ZERO).unwrap();
    assert_eq!(found.unwrap().value, "3");
}

#[test]
fn corrupt_pointer_file_never_opens_incomplete_store() {
    let harness = closed();
    let root = harness.path();
    let staged = harness.location.stage().unwrap();
    // Rename the staged store so that it survives being dropped, just as it would survive a crash.
    fs::rename(root.join("2"), root.join("3")).unwrap();
    drop(staged);
    flip(&root.join("current"), 1);
    assert_rejected(&harness, &root.join("current"));
}

#[test]
fn snapshot_with_missing_key_fails_import_and_validation() {
    let mut harness = Harness::in_memory();
    harness.apply([put("a", "1"), put("b", "1")]);
    harness.flush();
    let mut loss = std::iter::once((format::current_key(b"b"), None));
    harness.storage().ingest(&mut loss).unwrap();
    let mut import = Import::new(&harness.location).unwrap();
    let mut check = SnapshotCheck::default();
    for chunk in harness.reader().export().unwrap().chunks(300) {
        let chunk = chunk.unwrap();
        check.read(&chunk).unwrap();
        import.write(chunk).unwrap();
    }
    assert!(matches!(import.finish(), Err(Fault::Corrupt(_))));
    assert!(matches!(check.finish(), Err(Fault::Corrupt(_))));
}
