//! Tests the files that `init` writes. The `production` suite in `tests/clients` runs a cluster
//! from those files.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;

use tempfile::{TempDir, tempdir};

use super::*;
use crate::config::Variables;

const MEMBERS: [&str; 2] = ["n1=10.0.0.1", "007=[fd00::7]:4000"];

fn inventory(members: &[&str]) -> Inventory {
    Inventory {
        members: members.iter().map(|text| text.parse().unwrap()).collect(),
        sans: vec!["*.example.com".to_owned()],
        data_dir: "data".to_owned(),
    }
}

fn created() -> TempDir {
    let dir = tempdir().unwrap();
    create(dir.path(), &inventory(&MEMBERS)).unwrap();
    dir
}

/// Returns the contents of every file, keyed by `directory/name`.
fn contents(dir: &Path) -> BTreeMap<String, String> {
    let entries = |directory: PathBuf| {
        fs::read_dir(directory)
            .unwrap()
            .map(|entry| entry.unwrap().path())
    };
    let named = |path: PathBuf| {
        let name = path.strip_prefix(dir).unwrap().display().to_string();
        (name, files::read(&path).unwrap())
    };
    entries(dir.to_owned())
        .flat_map(entries)
        .map(named)
        .collect()
}

/// Runs `action` and returns the names of the files it changed or deleted.
fn changed_by<T>(dir: &Path, action: impl FnOnce() -> T) -> Vec<String> {
    let mut before = contents(dir);
    action();
    let after = contents(dir);
    before.retain(|name, content| after.get(name) != Some(&*content));
    before.into_keys().collect()
}

#[test]
fn config_still_works_after_member_directory_is_moved() {
    let machine = tempdir().unwrap();
    let dir = machine.path().join("moved");
    fs::rename(created().path().join("007"), &dir).unwrap();
    let arguments = [
        "quorate".into(),
        "--config-file".into(),
        dir.join(SETTINGS).into(),
    ];
    let (cli, warnings) = crate::config_sources::read(arguments, &Variables::new()).unwrap();
    let settings = cli.server.settings().unwrap();
    assert_eq!([warnings, settings.warnings].concat(), [""; 0]);
    assert_eq!(settings.node.name, "007");
    assert_eq!(settings.node.data_dir, dir.join("data"));
    assert_eq!(settings.node.peer_urls, ["https://[fd00::7]:4001"]);
    assert_eq!(settings.listen[0].address.to_string(), "[::]:4000");
    tls::Acceptor::new(settings.client_tls.unwrap()).unwrap();
    settings.cluster_certificate.unwrap().issue().unwrap();
}

#[test]
fn added_members_inherit_data_directory() {
    let data_dir = "/disk #1/\"data\"";
    let dir = tempdir().unwrap();
    let inventory = Inventory {
        data_dir: data_dir.to_owned(),
        ..inventory(&MEMBERS)
    };
    create(dir.path(), &inventory).unwrap();
    add_member(dir.path(), &"n4=10.0.0.4".parse().unwrap()).unwrap();
    for name in ["n1", "n4"] {
        let file = dir.path().join(name).join(SETTINGS);
        let arguments = ["quorate".into(), "--config-file".into(), file.into()];
        let (cli, _) = crate::config_sources::read(arguments, &Variables::new()).unwrap();
        assert_eq!(cli.server.data_dir, Some(data_dir.into()));
    }
}

#[test]
fn secrets_are_private_and_ca_key_is_admin_only() {
    let dir = created();
    fs::remove_file(dir.path().join("n1").join(KEY)).unwrap();
    renew(dir.path()).unwrap();
    let all = contents(dir.path());
    let secrets = SECRETS.map(|name| all[&format!("admin/{name}")].trim());
    for (name, content) in &all {
        let mode = fs::metadata(dir.path().join(name))
            .unwrap()
            .permissions()
            .mode();
        let is_secret = content.contains("PRIVATE KEY")
            || secrets.iter().any(|secret| content.contains(secret));
        assert_eq!(mode & 0o777 == 0o600, is_secret, "{name}");
        assert_eq!(
            *content == all["admin/ca-key.pem"],
            name == "admin/ca-key.pem"
        );
    }
}

#[test]
fn rerun_creates_only_missing_directories() {
    let dir = created();
    let dir = dir.path();
    fs::remove_dir_all(dir.join("007")).unwrap();
    fs::write(dir.join("n1").join(SETTINGS), "edited").unwrap();
    assert!(changed_by(dir, || create(dir, &inventory(&MEMBERS)).unwrap()).is_empty());
    let all = contents(dir);
    assert_eq!(all["007/cluster-secret"], all["n1/cluster-secret"]);
}

#[test]
fn add_and_renew_preserve_keys_and_settings() {
    let dir = created();
    let dir = dir.path();
    let add = || add_member(dir, &"n3=db.example.com".parse().unwrap()).unwrap();
    assert_eq!(changed_by(dir, add), ["admin/cluster.yaml"]);
    assert!(changed_by(dir, add).is_empty());
    fs::remove_dir_all(dir.join("007")).unwrap();
    assert_eq!(
        changed_by(dir, || renew(dir).unwrap()),
        ["n1/cert.pem", "n3/cert.pem"]
    );
    assert!(dir.join("007").join(CERT).exists());
}

/// A byte order mark is part of a cluster secret, so a member without it couldn't join.
#[test]
fn added_member_gets_exact_copy_of_cluster_secret() {
    let dir = created();
    let dir = dir.path();
    for name in ["cluster-secret", CA_CERT, CA_KEY, INVENTORY] {
        let path = dir.join(ADMIN).join(name);
        let marked = format!("\u{feff}{}", files::read(&path).unwrap());
        fs::write(path, marked).unwrap();
    }
    add_member(dir, &"n3=db.example.com".parse().unwrap()).unwrap();
    let secret = |name: &str| fs::read(dir.join(name).join("cluster-secret")).unwrap();
    assert_eq!(secret("n3"), secret(ADMIN));
}

#[test]
fn renew_reports_only_newly_generated_keys() {
    let dir = created();
    let dir = dir.path();
    assert!(!renew(dir).unwrap().contains(KEY));
    fs::remove_dir_all(dir.join("n1")).unwrap();
    let advice = renew(dir).unwrap();
    assert!(advice.contains("n1 has a new key.pem"), "{advice}");
    assert_eq!(advice.matches(KEY).count(), 1, "{advice}");
}

#[test]
fn new_member_directories_inherit_shared_settings() {
    let dir = created();
    let dir = dir.path();
    fs::write(dir.join(ADMIN).join(SHARED_SETTINGS), "backup-to: /b").unwrap();
    add_member(dir, &"n3=db.example.com".parse().unwrap()).unwrap();
    fs::remove_dir_all(dir.join("n1")).unwrap();
    renew(dir).unwrap();
    for file in ["n1/quorate.yaml", "n3/quorate.yaml"] {
        assert!(contents(dir)[file].ends_with("\nbackup-to: /b\n"), "{file}");
    }
}

#[test]
fn failed_init_leaves_directory_unchanged() {
    let dir = created();
    let dir = dir.path();
    let rejected = |reason: &str, command: &dyn Fn() -> Result<String>| {
        let before = contents(dir);
        let error = command().unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
        assert_eq!(contents(dir), before);
    };
    rejected("a different cluster", &|| {
        create(dir, &inventory(&["n9=a"]))
    });
    rejected("duplicate member name", &|| {
        add_member(dir, &"n1=a".parse()?)
    });
    rejected("overlapping ports", &|| {
        add_member(dir, &"n2=10.0.0.1:2380".parse()?)
    });
    for shared in ["audit-log: /var/log/audit", "backup-to: ["] {
        fs::write(dir.join(ADMIN).join(SHARED_SETTINGS), shared).unwrap();
        rejected(SHARED_SETTINGS, &|| add_member(dir, &"n9=a".parse()?));
    }
    fs::copy(dir.join("n1").join(KEY), dir.join(ADMIN).join(CA_KEY)).unwrap();
    rejected("doesn't match the CA", &|| renew(dir));
    fs::remove_dir_all(dir.join(ADMIN)).unwrap();
    rejected("out of the way", &|| create(dir, &inventory(&MEMBERS)));
}

#[test]
fn invalid_member_argument_is_rejected_with_reason() {
    for (text, reason) in [
        ("10.0.0.1", "expected NAME=HOST"),
        ("n1=https://a:2379", "expected NAME=HOST"),
        ("../n1=a", "member name must be"),
        ("admin=a", "reserved"),
        ("n1=", "not a DNS name"),
        ("n1=a'b", "not a DNS name"),
        ("n1=0.0.0.0", "not a DNS name"),
        ("n1=fd00::1", "brackets"),
        ("n1=a:0", "port must be"),
        ("n1=a:65535", "port must be"),
    ] {
        let error = text.parse::<Member>().unwrap_err().to_string();
        assert!(error.contains(reason), "{text}: {error}");
    }
}
