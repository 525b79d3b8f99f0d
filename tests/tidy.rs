//! Checks the structure of the code: dependencies between crates, the crates that may use a
//! library, import cycles, and the size of folders and files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::Value;

use imports::Imports;

#[path = "tidy/imports.rs"]
mod imports;

/// The crates that each crate may use, floor by floor. ARCHITECTURE.md explains them. Crates that
/// can be published also have the prefix `quorate-`.
const ARROWS: &[(&str, &[&str])] = &[
    ("proto", &[]),
    ("model", &[]),
    ("tls", &[]),
    ("cork", &[]),
    ("srv", &[]),
    ("reclaim", &[]),
    ("jwt", &[]),
    ("schema", &[]),
    ("annotations", &[]),
    ("allocator", &[]),
    ("base2histogram", &[]),
    ("chrono-tz", &[]),
    ("wal", &["reclaim"]),
    ("transport", &["proto", "tls", "cork"]),
    ("bolt", &["proto"]),
    ("issuers", &["jwt", "tls"]),
    ("recipes", &["model"]),
    ("state", &["model", "recipes", "reclaim"]),
    ("watch", &["model"]),
    (
        "consensus",
        &["model", "wal", "state", "transport", "proto"],
    ),
    (
        "node",
        &[
            "reclaim",
            "jwt",
            "model",
            "recipes",
            "state",
            "watch",
            "consensus",
            "transport",
            "bolt",
        ],
    ),
    (
        "api",
        &[
            "proto", "model", "tls", "cork", "issuers", "recipes", "node",
        ],
    ),
    (
        "rest",
        &[
            "schema",
            "annotations",
            "issuers",
            "model",
            "recipes",
            "node",
            "api",
        ],
    ),
    ("etcd-client", &["proto", "tls"]),
    ("client", &["etcd-client"]),
    ("ctl", &["client", "etcd-client", "srv"]),
    (
        "quorate",
        &[
            "model",
            "tls",
            "srv",
            "schema",
            "allocator",
            "wal",
            "node",
            "api",
            "rest",
            "ctl",
        ],
    ),
    (
        "bench",
        &["proto", "client", "etcd-client", "cork", "allocator"],
    ),
    ("fuzz", &[]),
    ("sim", &[]),
];

/// Libraries that only these crates may use. If only one place uses a library, it can be replaced
/// there.
const NAMED_ONLY_BY: &[(&str, &[&str])] = &[
    ("openraft", &["consensus"]),
    ("fjall", &["state"]),
    ("lsm-tree", &["state"]),
    ("axum", &["api", "rest"]),
    ("opentelemetry", &["api"]),
    (
        "tonic",
        &["proto", "transport", "api", "etcd-client", "bench"],
    ),
    (
        "rustix",
        &[
            "reclaim",
            "wal",
            "transport",
            "etcd-client",
            "ctl",
            "quorate",
            "bench",
        ],
    ),
    ("tokio-rustls", &["tls"]),
    ("rcgen", &["tls"]),
    ("simple-dns", &["srv"]),
    ("jsonwebtoken", &["jwt"]),
    ("jiff", &["node"]),
    ("jsonschema", &["schema"]),
    ("mimalloc", &["allocator"]),
];

/// Crates without clocks, threads or tasks of their own.
const WITHOUT_TOKIO: &[&str] = &["proto", "model", "wal", "recipes", "state"];

/// Largest number of files in an import cycle, and in a folder. Tests are exempt.
const CIRCLE_MAX: usize = 3;
const FOLDER_FILES_MAX: usize = 26;

/// Longest file. Tests and the code below `proto/src/generated` are exempt.
const LINES_MAX: usize = 600;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn metadata() -> Value {
    let output = std::process::Command::new(env!("CARGO"))
        .args([
            "metadata",
            "--no-deps",
            "--offline",
            "--format-version",
            "1",
        ])
        .current_dir(root())
        .output()
        .expect("cargo metadata runs");
    serde_json::from_slice(&output.stdout).expect("cargo metadata prints JSON")
}

fn packages() -> Vec<Value> {
    metadata()["packages"]
        .as_array()
        .expect("a list of packages")
        .clone()
}

/// Returns the dependencies without those of tests: crate, its dependency, and whether that is a
/// crate of ours.
fn dependencies() -> Vec<(String, String, bool)> {
    let text = |value: &Value| short(value.as_str().expect("a string")).to_owned();
    let mut all = Vec::new();
    for package in packages() {
        for dependency in package["dependencies"]
            .as_array()
            .expect("a list of dependencies")
        {
            if dependency["kind"].is_null() {
                all.push((
                    text(&package["name"]),
                    text(&dependency["name"]),
                    !dependency["path"].is_null(),
                ));
            }
        }
    }
    all
}

fn short(package: &str) -> &str {
    package.strip_prefix("quorate-").unwrap_or(package)
}

#[test]
fn arrows_point_down() {
    let allowed: BTreeMap<&str, BTreeSet<&str>> = ARROWS
        .iter()
        .map(|(from, to)| (*from, to.iter().copied().collect()))
        .collect();
    let mut wrong = Vec::new();
    for package in packages() {
        let name = short(package["name"].as_str().expect("a name"));
        if !allowed.contains_key(name) {
            wrong.push(format!(
                "crate {name} is on no floor: add it to ARROWS and ARCHITECTURE.md"
            ));
        }
    }
    for (from, to, ours) in dependencies() {
        if ours
            && !allowed
                .get(from.as_str())
                .is_some_and(|allowed| allowed.contains(to.as_str()))
        {
            wrong.push(format!("{from} -> {to} is not an allowed arrow"));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// `cargo test` in the root runs the tests of the default members.
#[test]
fn every_crate_is_a_default_member() {
    let metadata = metadata();
    let names = |list: &str| -> BTreeSet<String> {
        metadata[list]
            .as_array()
            .expect("a list of members")
            .iter()
            .map(ToString::to_string)
            .collect()
    };
    assert_eq!(
        names("workspace_default_members"),
        names("workspace_members"),
        "default-members in Cargo.toml"
    );
}

#[test]
fn libraries_are_named_where_they_belong() {
    let mut wrong = Vec::new();
    for (from, to, _) in dependencies() {
        for (library, places) in NAMED_ONLY_BY {
            let family = to == *library || to.starts_with(&format!("{library}-"));
            if family && !places.contains(&from.as_str()) {
                wrong.push(format!("{from} names {to}, which only {places:?} may"));
            }
        }
        if to == "tokio" && WITHOUT_TOKIO.contains(&from.as_str()) {
            wrong.push(format!(
                "{from} names tokio, but has no clock, thread or task of its own"
            ));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn crates_have_no_large_import_circles_and_folders() {
    let mut wrong = Vec::new();
    for (name, root) in crate_roots() {
        let files: Vec<PathBuf> = files_of_crate(&root)
            .into_iter()
            .filter(|path| !is_test(path))
            .collect();
        for circle in Imports::of(&root, &files)
            .circles()
            .iter()
            .filter(|circle| circle.len() > CIRCLE_MAX)
        {
            wrong.push(format!(
                "{name}: {} files import each other: {}",
                circle.len(),
                circle.join(" ")
            ));
        }
        let folders: Vec<_> = files.iter().filter_map(|path| path.parent()).collect();
        for folder in BTreeSet::from_iter(&folders) {
            let count = folders.iter().filter(|other| *other == folder).count();
            if count > FOLDER_FILES_MAX {
                wrong.push(format!("{}: {count} files", folder.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// Returns the crates with a library or a program, each with the folder of its first file.
fn crate_roots() -> BTreeMap<String, PathBuf> {
    let root = |package: &Value| {
        let targets = package["targets"].as_array().expect("a list of targets");
        let target = targets
            .iter()
            .find(|target| ["lib", "bin"].iter().any(|kind| target["kind"][0] == *kind))?;
        let file = Path::new(target["src_path"].as_str().expect("a path"));
        Some((
            package["name"].as_str().expect("a name").to_owned(),
            file.parent().expect("a folder").to_owned(),
        ))
    };
    packages().iter().filter_map(root).collect()
}

/// Returns the Rust files below `folder`, without those of other crates.
fn files_of_crate(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder)
        .expect("a folder")
        .map(|entry| entry.expect("a directory entry").path());
    let (folders, mut files): (Vec<_>, Vec<_>) = entries.partition(|path| path.is_dir());
    files.retain(|path| path.extension().is_some_and(|extension| extension == "rs"));
    let inner = folders
        .iter()
        .filter(|folder| !folder.join("Cargo.toml").exists() && !folder.ends_with("generated"));
    files.extend(inner.flat_map(|folder| files_of_crate(folder)));
    files
}

#[test]
fn files_introduce_themselves_and_stay_short() {
    let mut wrong = Vec::new();
    for folder in [
        "src", "recipes", "proto", "bench", "fuzz", "tests", "examples",
    ] {
        for path in rust_files(&root().join(folder)) {
            let text = std::fs::read_to_string(&path).expect("a readable source file");
            if path
                .parent()
                .is_some_and(|parent| parent.ends_with("generated"))
            {
                continue;
            }
            if !text.starts_with("//!") {
                wrong.push(format!(
                    "{}: the first line must be a //! header",
                    path.display()
                ));
            }
            if !is_test(&path) && text.lines().count() > LINES_MAX {
                wrong.push(format!("{}: more than {LINES_MAX} lines", path.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// With a clock or random numbers, members would compute different states from the same log. Clippy
/// forbids the calls. This test also forbids the names of the types.
#[test]
fn the_state_machine_uses_no_clock_and_no_random_numbers() {
    let mut wrong = Vec::new();
    for folder in ["recipes", "src/state", "src/model"] {
        for path in rust_files(&root().join(folder))
            .into_iter()
            .filter(|path| !is_test(path))
        {
            let text = std::fs::read_to_string(&path).expect("a readable source file");
            let words: BTreeSet<&str> = text
                .split(|c: char| !c.is_alphanumeric() && c != '_')
                .collect();
            for word in [
                "SystemTime",
                "Instant",
                "OffsetDateTime",
                "RandomState",
                "HashMap",
                "HashSet",
                "rand",
            ] {
                if words.contains(word) {
                    wrong.push(format!("{} names {word}", path.display()));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn the_table_of_floors_is_in_the_architecture_document() {
    let text = std::fs::read_to_string(root().join("ARCHITECTURE.md")).expect("ARCHITECTURE.md");
    for (from, to) in ARROWS {
        let row = text
            .lines()
            .find(|line| line.starts_with(&format!("| `{from}` |")));
        let row = row.unwrap_or_else(|| panic!("ARCHITECTURE.md has no row for `{from}`"));
        let named: BTreeSet<&str> = row
            .split('`')
            .skip(3)
            .step_by(2)
            .filter(|n| ARROWS.iter().any(|(a, _)| a == n))
            .collect();
        assert_eq!(
            named,
            to.iter().copied().collect(),
            "the row of `{from}` in ARCHITECTURE.md"
        );
    }
}

/// The page refers to files by their paths.
#[test]
fn the_paths_of_the_architecture_document_exist() {
    let text = std::fs::read_to_string(root().join("ARCHITECTURE.md")).expect("ARCHITECTURE.md");
    let paths: Vec<&str> = text
        .split('`')
        .skip(1)
        .step_by(2)
        .filter(|word| word.contains('/') && !word.contains(['{', ' ']))
        .collect();
    assert!(paths.len() > 50, "{paths:?}");
    let is_missing = |path: &&str| {
        !path.starts_with('/')
            && !["", "src"]
                .iter()
                .any(|folder| root().join(folder).join(path).exists())
    };
    let missing: Vec<_> = paths.into_iter().filter(is_missing).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

/// Names of files and types use the words of the list, not the words that these replace.
#[test]
fn names_use_the_words_of_the_architecture_document() {
    let text = std::fs::read_to_string(root().join("ARCHITECTURE.md")).expect("ARCHITECTURE.md");
    let (_, list) = text.split_once("## Words").expect("a list of words");
    let replaced: BTreeSet<&str> = list
        .lines()
        .skip_while(|line| !line.starts_with("|---"))
        .filter_map(|line| line.split('|').nth(3))
        .flat_map(|words| words.trim().split(", "))
        .collect();
    assert!(replaced.contains("wish"), "{replaced:?}");
    let mut wrong = Vec::new();
    for folder in ["src", "recipes"] {
        for path in rust_files(&root().join(folder))
            .into_iter()
            .filter(|path| !is_test(path))
        {
            let source = std::fs::read_to_string(&path).expect("a readable source file");
            let types = source.lines().filter_map(|line| {
                let (before, name) = ["struct ", "enum ", "trait "]
                    .iter()
                    .find_map(|kind| line.split_once(kind))?;
                let is_declared =
                    before.trim().is_empty() || before.trim_start().starts_with("pub");
                is_declared.then(|| {
                    name.split(|c: char| !c.is_alphanumeric())
                        .next()
                        .unwrap_or(name)
                })
            });
            let file = path
                .file_stem()
                .and_then(|stem| stem.to_str())
                .expect("a name");
            for name in types.chain([file]) {
                if words_of(name)
                    .iter()
                    .any(|word| replaced.contains(word.as_str()))
                {
                    wrong.push(format!("{}: {name}", path.display()));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// Returns the words of a name in snake case or camel case.
fn words_of(name: &str) -> Vec<String> {
    let spaced: String = name
        .chars()
        .flat_map(|c| {
            if c.is_uppercase() {
                vec!['_', c]
            } else {
                vec![c]
            }
        })
        .collect();
    spaced
        .to_lowercase()
        .split('_')
        .filter(|word| !word.is_empty())
        .map(ToOwned::to_owned)
        .collect()
}

/// The profile `dist` inherits the levels of single crates from `release`. Only a level for the
/// same crate replaces them.
#[test]
fn dist_optimises_every_crate_that_release_does_not() {
    let text = std::fs::read_to_string(root().join("Cargo.toml")).expect("Cargo.toml");
    let levels = |profile: &str| -> Vec<(String, String)> {
        let (_, rest) = text
            .split_once(&format!("[profile.{profile}.package]\n"))
            .expect("a table of crates");
        let lines = rest.lines().take_while(|line| !line.starts_with('['));
        let levels = lines.filter_map(|line| line.split_once(".opt-level = "));
        levels
            .map(|(name, level)| (name.to_owned(), level.to_owned()))
            .collect()
    };
    let release = levels("release");
    assert!(!release.is_empty());
    let optimised: Vec<_> = release
        .into_iter()
        .map(|(name, _)| (name, "3".to_owned()))
        .collect();
    assert_eq!(levels("dist"), optimised);
}

fn is_test(path: &Path) -> bool {
    path.components().any(|part| part.as_os_str() == "tests")
        || path.to_string_lossy().ends_with("tests.rs")
}

fn rust_files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let Ok(entries) = std::fs::read_dir(folder) else {
        return files;
    };
    for entry in entries {
        let path = entry.expect("a directory entry").path();
        if path.is_dir() {
            files.extend(rust_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files
}

#[test]
fn client_packages_have_the_version_of_the_server() {
    let version = env!("CARGO_PKG_VERSION");
    for (file, line) in [
        (
            "sdk/python/pyproject.toml",
            format!("\nversion = \"{version}\"\n"),
        ),
        (
            "sdk/typescript/package.json",
            format!("\n  \"version\": \"{version}\",\n"),
        ),
        (
            "sdk/java/pom.xml",
            format!("\n  <version>{version}</version>\n"),
        ),
        (
            "sdk/java/shedlock/pom.xml",
            format!("\n  <version>{version}</version>\n"),
        ),
    ] {
        let text =
            std::fs::read_to_string(root().join(file)).expect("the package has a description");
        assert!(
            text.contains(&line),
            "{file} has another version than {version}"
        );
    }
}
