//! Tests locked, empty, and foreign directories, and runs the log on the real file system.

use super::*;
use crate::{Fs, RealFs, dump};

const SEGMENT: u32 = 1024;

#[test]
fn directory_can_be_opened_by_only_one_log_at_a_time() {
    let fs = SimFs::new();
    assert!(matches!(open(&fs, SEGMENT), Err(Error::NotFound { .. })));
    assert!(!Log::exists(&fs, Path::new(DIR)).unwrap());
    let log = create(&fs, SEGMENT).unwrap();
    assert!(Log::exists(&fs, Path::new(DIR)).unwrap());
    let error = open(&fs, SEGMENT).unwrap_err();
    assert_eq!(
        error.to_string(),
        format!("{DIR}: locked by another process")
    );
    drop(log);
    assert!(matches!(create(&fs, SEGMENT), Err(Error::Exists { .. })));
    drop(open(&fs, SEGMENT).unwrap());
    open(&fs, SEGMENT).unwrap();
}

#[test]
fn directory_with_foreign_files_is_left_untouched() {
    let fs = SimFs::new();
    fs.create_dir(Path::new(DIR)).unwrap();
    let foreign = Path::new(DIR).join("holiday.jpg");
    fs.create(&foreign).unwrap();
    for error in [
        open(&fs, SEGMENT).unwrap_err(),
        create(&fs, SEGMENT).unwrap_err(),
    ] {
        assert!(matches!(error, Error::Foreign { file } if file == foreign));
    }
    assert_eq!(fs.list(Path::new(DIR)).unwrap(), ["holiday.jpg"]);
}

#[test]
fn dotfiles_are_ignored_and_left_untouched() {
    let fs = SimFs::new();
    let dir = Path::new(DIR);
    fs.create_dir(dir).unwrap();
    let strays = [".DS_Store", ".nfs00000000000a1b2c00000001", "lost+found"];
    for name in strays {
        fs.create(&dir.join(name)).unwrap();
    }
    let missing = open(&fs, SEGMENT).unwrap_err();
    assert!(matches!(missing, Error::NotFound { .. }), "{missing}");
    drop(create(&fs, SEGMENT).unwrap());
    drop(open(&fs, SEGMENT).unwrap());
    Log::delete(&fs, dir).unwrap();
    let left = fs.list(dir).unwrap();
    assert!(strays.iter().all(|name| left.contains(&(*name).to_owned())));
}

#[test]
fn open_reports_unknown_format_version() {
    let fs = SimFs::new();
    drop(create(&fs, SEGMENT).unwrap());
    // Set the format to 9, with a checksum that doesn't match.
    fs.edit(&segments(&fs)[0], |bytes| {
        bytes[8..16].copy_from_slice(&9_u64.to_le_bytes())
    });
    assert!(matches!(
        open(&fs, SEGMENT),
        Err(Error::UnknownFormat {
            found: 9,
            known: crate::format::FORMAT,
            ..
        })
    ));
    fs.edit(&segments(&fs)[0], |bytes| bytes[0] = b'q');
    assert!(matches!(
        open(&fs, SEGMENT),
        Err(Error::Corrupt { offset: 0, .. })
    ));
}

#[test]
fn open_rejects_misnamed_segment() {
    let fs = SimFs::new();
    drop(create(&fs, SEGMENT).unwrap());
    let wrong = Path::new(DIR).join("0000000000000001-0000000000000000.wal");
    fs.rename(&segments(&fs)[0], &wrong).unwrap();
    assert!(
        matches!(open(&fs, SEGMENT), Err(Error::Corrupt { offset: 16, file, .. }) if file == wrong)
    );
}

/// Some disks stall all other I/O while they free a large file.
#[test]
fn purged_segments_are_freed_incrementally() {
    const LARGE: u32 = 12 << 20;
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path().join("wal");
    let (mut log, _) = Log::create(Arc::new(RealFs), &dir, METADATA, options(LARGE)).unwrap();
    let oldest = std::fs::File::open(dir.join(&RealFs.list(&dir).unwrap()[0])).unwrap();
    assert_eq!(oldest.metadata().unwrap().len(), u64::from(LARGE));
    for index in 0..14 {
        log.append(&entry(1, index, 1 << 20)).unwrap();
    }
    let log_id = LogId { term: 1, index: 13 };
    log.save_snapshot(Snapshot {
        log_id,
        data: Bytes::new(),
    })
    .unwrap();
    log.purge(log_id).unwrap();
    log.commit().unwrap();
    log.delete_purged().unwrap();
    let begun = std::time::Instant::now();
    while oldest.metadata().unwrap().len() > u64::from(LARGE / 2) {
        assert!(
            begun.elapsed() < std::time::Duration::from_secs(60),
            "it keeps its space"
        );
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
}

#[test]
fn log_matches_model_on_real_file_system() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path().join("member/wal");
    let fs: Arc<dyn Fs> = Arc::new(RealFs);
    let (mut log, _) = Log::create(Arc::clone(&fs), &dir, METADATA, options(SEGMENT)).unwrap();
    let mut model = Model::default();
    for group in script() {
        for op in &group {
            op.stage(&mut log).unwrap();
            model.apply(op);
        }
        log.commit().unwrap();
        log.delete_purged().unwrap();
    }
    assert!(matches!(
        Log::open(Arc::clone(&fs), &dir, options(SEGMENT)),
        Err(Error::Locked { .. })
    ));
    let names = fs.list(&dir).unwrap();
    assert!(
        names.iter().any(|name| name == "lock") && names.len() < 6,
        "{names:?}"
    );
    for name in names.iter().filter(|name| name.contains(".wal")) {
        assert_eq!(std::fs::metadata(dir.join(name)).unwrap().len() % 512, 0);
    }
    drop(log);
    let (log, recovered) = Log::open(Arc::clone(&fs), &dir, options(SEGMENT)).unwrap();
    assert_eq!(contents(&log, &recovered), model.seen());
    assert_eq!(recovered.torn, None);
}

#[test]
fn dump_prints_every_record_and_stops_at_corruption() {
    let fs = SimFs::new();
    let run = Run::new(&fs, &script()[..9], SEGMENT);
    let mut text = Vec::new();
    // Dumping works even while the log is locked.
    dump(&fs, Path::new(DIR), &mut text).unwrap();
    let text = String::from_utf8(text).unwrap();
    for wanted in [
        "segment 0000000000000000-0000000000000000.wal sequence=0 first=0 bytes=1024\n",
        "        40 crc      chain=00000000 size=32 crc=ok\n",
        " metadata member 1 of cluster 2 size=",
        " entry    index=12 term=1 payload=",
        " state    term=2 voted-for=14 vote=committed commit=7 commit-term=1 size=",
        " snapshot index=7 term=1 data=13 size=",
        " purge    index=4 term=1 size=",
        " end\n",
    ] {
        assert!(text.contains(wanted), "no {wanted:?} in\n{text}");
    }
    drop(run.log);
    let last = segments(&fs).pop().unwrap();
    let used = fs
        .bytes(&last)
        .unwrap()
        .iter()
        .rposition(|&byte| byte != 0)
        .unwrap();
    fs.edit(&last, |bytes| bytes[used - 9] ^= 4);
    let mut corrupted = Vec::new();
    assert!(matches!(
        dump(&fs, Path::new(DIR), &mut corrupted),
        Err(Error::Corrupt { file, .. }) if file == last
    ));
    let corrupted = String::from_utf8(corrupted).unwrap();
    assert!(
        text.starts_with(&corrupted) && corrupted.lines().count() == text.lines().count() - 2,
        "{corrupted}"
    );
}

#[test]
fn dump_reports_missing_log_and_output_errors() {
    let fs = SimFs::new();
    assert!(matches!(
        dump(&fs, Path::new(DIR), &mut Vec::new()),
        Err(Error::NotFound { .. })
    ));
    drop(create(&fs, SEGMENT).unwrap());
    let mut full: &mut [u8] = &mut [0; 10];
    assert!(matches!(
        dump(&fs, Path::new(DIR), &mut full),
        Err(Error::Output(_))
    ));
}
