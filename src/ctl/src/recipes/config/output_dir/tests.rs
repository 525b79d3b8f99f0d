//! Tests which paths an output directory accepts, and the owners and modes it gives them.

use std::os::unix::fs::{MetadataExt, chown};

use rustix::process::{geteuid, getgroups};
use tempfile::{TempDir, tempdir};

use super::*;

/// Stages empty files. A key that ends in `!` is a secret.
fn stage(dir: &OutputDir, keys: &[&str]) -> io::Result<PathBuf> {
    let files = keys.iter().map(|key| ItemFile {
        key: key.trim_end_matches('!'),
        bytes: Vec::new(),
        is_secret: key.ends_with('!'),
    });
    let source = Source {
        set: "shop/prod".to_owned(),
        lacks_secrets: false,
    };
    dir.stage(source, &files.collect::<Vec<_>>())
}

/// Writes a release the way a newly started process would.
fn release(out: &TempDir, keys: &[&str]) {
    // We skip the lock, which another test's child process could inherit for a moment.
    let dir = OutputDir {
        path: out.path().to_owned(),
        directory: File::open(out.path()).unwrap(),
    };
    dir.activate(&stage(&dir, keys).unwrap()).unwrap();
    dir.remove_unused().unwrap();
}

fn chmod(out: &TempDir, path: &str, mode: u32) {
    fs::set_permissions(out.path().join(path), Permissions::from_mode(mode)).unwrap();
}

fn mode(out: &TempDir, path: &str) -> u32 {
    out.path().join(path).metadata().unwrap().mode() & 0o7777
}

#[test]
fn keys_cannot_escape_directory_or_overwrite_unmanaged_files() {
    let parent = tempdir().unwrap();
    let dir = OutputDir::open(&parent.path().join("out")).unwrap();
    fs::write(dir.path().join("foreign"), "kept").unwrap();
    let absolute = parent.path().join("x").display().to_string();
    for key in [
        "../../x",
        "b/../../../x",
        &absolute,
        "..data",
        MANIFEST,
        "",
        "foreign",
    ] {
        let error = stage(&dir, &["a", key]).unwrap_err().to_string();
        assert!(error.starts_with(&format!("{key}: ")), "{error}");
    }
    let error = stage(&dir, &["a", "a/b"]).unwrap_err().to_string();
    assert!(error.starts_with("a: "), "{error}");
    for path in [parent.path(), dir.path()] {
        assert_eq!(fs::read_dir(path).unwrap().count(), 1);
    }
    assert!(OutputDir::open(dir.path()).is_err(), "it is locked");
}

#[test]
fn modes_survive_releases_even_if_one_deletes_the_key() {
    let out = tempdir().unwrap();
    let keys = ["run.sh", "tls/old/key", "pin!"];
    let chosen = [
        ("run.sh", 0o755),
        ("tls/old/key", 0o400),
        ("tls/old", 0o550),
        ("tls", 0o2750),
        ("pin", 0o644),
        (CURRENT, 0o711),
    ];
    release(&out, &keys);
    for (path, mode) in chosen {
        chmod(&out, path, mode);
    }
    for between in [&keys[..], &["other"], &["run.sh/a", "tls"]] {
        release(&out, between);
        release(&out, &keys);
        assert_eq!(chosen.map(|(path, _)| (path, mode(&out, path))), chosen);
    }
    assert_eq!(fs::read_dir(out.path()).unwrap().count(), 5);
    make_writable(out.path());
}

#[test]
fn file_is_closed_to_other_users_only_while_its_key_is_secret() {
    let out = tempdir().unwrap();
    let plain = ["default", "shared", "private"];
    release(&out, &plain);
    chmod(&out, "shared", 0o664);
    chmod(&out, "private", 0o400);
    let modes = || plain.map(|path| mode(&out, path));
    let before = modes();
    for _ in 0..2 {
        release(&out, &["default!", "shared!", "private!"]);
        assert_eq!(modes(), [0o600, 0o660, 0o400]);
    }
    release(&out, &plain);
    assert_eq!(modes(), before);
}

#[test]
fn modes_are_picked_up_from_a_directory_without_a_manifest() {
    let out = tempdir().unwrap();
    release(&out, &["pin", "tls/key"]);
    fs::remove_file(out.path().join(CURRENT).join(MANIFEST)).unwrap();
    for (path, mode) in [("pin", 0o644), ("tls/key", 0o440), ("tls", 0o710)] {
        chmod(&out, path, mode);
    }
    release(&out, &["pin!", "tls/key"]);
    let modes = ["pin", "tls/key", "tls"].map(|path| mode(&out, path));
    assert_eq!(modes, [0o600, 0o440, 0o710]);
}

#[test]
fn owners_survive_releases() {
    let out = tempdir().unwrap();
    release(&out, &["tls/key"]);
    let owner = |path: &str| {
        let metadata = out.path().join(path).metadata().unwrap();
        (metadata.uid(), metadata.gid())
    };
    // Only root can give a file away. Other users can pick any of their own groups.
    let (uid, gid) = owner("tls");
    let chosen = if geteuid().is_root() {
        (4711, 4712)
    } else {
        let groups = getgroups().unwrap();
        (uid, groups.last().map_or(gid, |group| group.as_raw()))
    };
    let paths = ["tls/key", "tls", CURRENT];
    for path in paths {
        chown(out.path().join(path), Some(chosen.0), Some(chosen.1)).unwrap();
    }
    for key in ["tls/key", "tls/key!", "tls/key"] {
        release(&out, &[key]);
        assert_eq!(paths.map(owner), [chosen; 3]);
    }
}
