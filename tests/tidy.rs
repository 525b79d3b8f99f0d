//! Checks the structure of the codebase, including the crate layers, which crates may use each
//! library, and import cycles.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::Value;

use tidy::imports::Imports;

mod tidy {
    pub(crate) mod imports;
}

/// The workspace crates that each crate is allowed to depend on, ordered by layer. ARCHITECTURE.md
/// explains the layers. Publishable crates also have a `quorate-` prefix.
const LAYERS: &[(&str, &[&str])] = &[
    ("proto", &[]),
    ("proto-generator", &[]),
    ("model", &[]),
    ("text", &[]),
    ("tls", &["text"]),
    ("net", &[]),
    ("disk", &[]),
    ("wal", &["disk"]),
    ("transport", &["model", "proto", "tls", "net"]),
    ("bolt", &["proto"]),
    ("jwt", &["model", "text", "tls", "net"]),
    ("recipes", &["model"]),
    ("configuration", &["model", "recipes"]),
    ("state", &["model", "recipes", "disk"]),
    ("admission", &[]),
    ("watch", &["admission", "model"]),
    (
        "consensus",
        &["admission", "model", "wal", "state", "transport", "proto"],
    ),
    (
        "node",
        &[
            "admission",
            "disk",
            "jwt",
            "model",
            "recipes",
            "state",
            "watch",
            "consensus",
            "transport",
            "text",
            "tls",
            "bolt",
        ],
    ),
    (
        "coordination",
        &[
            "admission",
            "configuration",
            "model",
            "recipes",
            "state",
            "consensus",
            "node",
        ],
    ),
    (
        "server",
        &[
            "admission",
            "proto",
            "model",
            "tls",
            "net",
            "jwt",
            "recipes",
            "node",
            "coordination",
        ],
    ),
    (
        "etcd-api",
        &[
            "admission",
            "proto",
            "model",
            "net",
            "jwt",
            "recipes",
            "node",
            "coordination",
            "server",
        ],
    ),
    ("rest-model", &["configuration", "model", "recipes"]),
    (
        "rest",
        &[
            "rest-model",
            "admission",
            "configuration",
            "jwt",
            "model",
            "recipes",
            "node",
            "coordination",
            "server",
        ],
    ),
    ("backup", &["disk", "model", "net", "node", "text"]),
    ("dial", &["tls"]),
    ("etcd-client", &["proto", "dial"]),
    ("client", &["dial"]),
    (
        "ctl",
        &[
            "client",
            "dial",
            "etcd-client",
            "model",
            "net",
            "rest-model",
            "text",
        ],
    ),
    (
        "quorate",
        &[
            "model",
            "text",
            "tls",
            "net",
            "configuration",
            "wal",
            "node",
            "coordination",
            "server",
            "etcd-api",
            "rest",
            "backup",
            "etcd-client",
            "ctl",
        ],
    ),
    (
        "bench",
        &[
            "proto",
            "client",
            "etcd-client",
            "net",
            "tls",
            "testkit-process",
        ],
    ),
    ("testkit", &[]),
    ("testkit-disk", &["disk"]),
    (
        "testkit-member",
        &[
            "testkit",
            "model",
            "proto",
            "tls",
            "node",
            "coordination",
            "server",
            "etcd-api",
            "rest",
        ],
    ),
    ("testkit-process", &["testkit", "proto", "etcd-client"]),
    ("sim", &[]),
    ("age", &["model", "recipes", "state"]),
];

/// Maps libraries to the only crates that may use them. Confining a library to one place means that
/// only that place has to change if we replace it.
const NAMED_ONLY_BY: &[(&str, &[&str])] = &[
    ("openraft", &["consensus"]),
    ("fjall", &["state"]),
    ("lsm-tree", &["state"]),
    ("axum", &["server", "etcd-api", "rest"]),
    ("opentelemetry", &["server", "client"]),
    (
        "tonic",
        &[
            "proto",
            "transport",
            "server",
            "etcd-api",
            "etcd-client",
            "bench",
            "testkit-member",
            "testkit-process",
        ],
    ),
    ("tokio-rustls", &["tls"]),
    ("rcgen", &["tls", "testkit"]),
    ("hickory-resolver", &["net"]),
    ("jsonwebtoken", &["jwt"]),
    ("jiff", &["node", "coordination"]),
    ("jsonschema", &["configuration"]),
    ("object_store", &["backup"]),
    ("reqwest", &["jwt"]),
];

/// The name prefixes of the API libraries.
const HTTP_LIBRARIES: &[&str] = &["axum", "http", "hyper", "tonic", "tower", "utoipa"];

/// The crates that have no clocks, threads, or tasks of their own.
const WITHOUT_TOKIO: &[&str] = &["proto", "model", "wal", "recipes", "state"];

/// The maximum number of files in an import cycle. Tests are exempt.
const CYCLE_MAX: usize = 3;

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

/// Returns each non-test dependency as a tuple of the crate, its dependency, and whether that
/// dependency is one of our own.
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
fn crates_depend_only_on_lower_layers() {
    let allowed: BTreeMap<&str, BTreeSet<&str>> = LAYERS
        .iter()
        .map(|(from, to)| (*from, to.iter().copied().collect()))
        .collect();
    let mut wrong = Vec::new();
    for package in packages() {
        let name = short(package["name"].as_str().expect("a name"));
        if !allowed.contains_key(name) {
            wrong.push(format!(
                "crate {name} is on no layer: add it to LAYERS and ARCHITECTURE.md"
            ));
        }
    }
    for (from, to, ours) in dependencies() {
        if ours
            && !allowed
                .get(from.as_str())
                .is_some_and(|allowed| allowed.contains(to.as_str()))
        {
            wrong.push(format!("{from} -> {to} is not an allowed dependency"));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn restricted_libraries_are_used_only_by_allowed_crates() {
    let mut wrong = Vec::new();
    for (from, to, _) in dependencies() {
        for (library, paths) in NAMED_ONLY_BY {
            let family = to == *library || to.starts_with(&format!("{library}-"));
            if family && !paths.contains(&from.as_str()) {
                wrong.push(format!("{from} names {to}, which only {paths:?} may"));
            }
        }
        if from == "coordination" && HTTP_LIBRARIES.iter().any(|name| to.starts_with(name)) {
            wrong.push(format!("{from} names {to}, but lies below HTTP"));
        }
        if to == "tokio" && WITHOUT_TOKIO.contains(&from.as_str()) {
            wrong.push(format!(
                "{from} names tokio, but has no clock, thread or task of its own"
            ));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// Everyone who uses the SDK has to compile all of its dependencies, including the transitive ones.
#[test]
fn sdk_builds_without_server_dependencies() {
    let built = packages_with_features(&["--package=quorate-client", "--edges=no-dev"]);
    let names: BTreeSet<&str> = built
        .iter()
        .filter_map(|line| line.split(' ').next())
        .collect();
    assert!(names.contains("rustls"), "{built:?}");
    for library in ["tonic", "axum", "prost", "rcgen"] {
        assert!(!names.contains(library), "the SDK builds {library}");
    }
}

/// If a test enables an extra feature of a library, Cargo has to compile the library and all its
/// dependents twice. To fix this, add the feature to `shared-test-build` in `Cargo.toml`.
#[test]
fn tests_enable_no_extra_dependency_features() {
    assert_same_features_as_binary(&[]);
}

#[test]
#[ignore = "needs crates that a plain `cargo test` doesn't download; run it with --workspace"]
fn workspace_tests_enable_no_extra_dependency_features() {
    assert_same_features_as_binary(&["--workspace", "--exclude=proto-generator"]);
}

fn assert_same_features_as_binary(selection: &[&str]) {
    let program = packages_with_features(&["--edges=no-dev"]);
    let tests = packages_with_features(selection);
    let rebuilt: Vec<_> = program.difference(&tests).collect();
    assert!(
        rebuilt.is_empty(),
        "`cargo test` with {selection:?} selects other features than these: {rebuilt:#?}"
    );
}

#[test]
fn packaged_binary_has_no_test_dependencies() {
    let packaged = [
        "--package=quorate",
        "--edges=no-dev",
        "--no-default-features",
    ];
    for package in packages_with_features(&packaged) {
        let is_for_tests = ["test-util", "bolero", "testkit"]
            .iter()
            .any(|name| package.contains(name));
        assert!(!is_for_tests, "the packaged binary includes {package}");
    }
}

/// Returns each package that would be built, formatted as "name version features".
fn packages_with_features(selection: &[&str]) -> BTreeSet<String> {
    let output = std::process::Command::new(env!("CARGO"))
        .args(["tree", "--frozen", "--prefix=none", "--format={p} {f}"])
        .args(selection)
        .current_dir(root())
        .output()
        .expect("cargo tree runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout)
        .lines()
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect()
}

#[test]
fn crates_avoid_large_import_cycles() {
    let mut wrong = Vec::new();
    for (name, root) in crate_roots() {
        let files: Vec<PathBuf> = files_of_crate(&root)
            .into_iter()
            .filter(|path| !is_test(path))
            .collect();
        for cycle in Imports::read(&root, &files)
            .cycles()
            .iter()
            .filter(|cycle| cycle.len() > CYCLE_MAX)
        {
            wrong.push(format!(
                "{name}: {} files import each other: {}",
                cycle.len(),
                cycle.join(" ")
            ));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// Maps each library or binary crate to the directory that contains its root file.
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

/// Returns the source files under `dir`, excluding those that belong to other crates.
fn files_of_crate(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir)
        .expect("a folder")
        .map(|entry| entry.expect("a directory entry").path());
    let (dirs, mut files): (Vec<_>, Vec<_>) = entries.partition(|path| path.is_dir());
    files.retain(|path| path.extension().is_some_and(|extension| extension == "rs"));
    let inner = dirs
        .iter()
        .filter(|dir| !dir.join("Cargo.toml").exists() && !dir.ends_with("generated"));
    files.extend(inner.flat_map(|dir| files_of_crate(dir)));
    files
}

#[test]
fn source_files_start_with_module_doc_comment() {
    let mut wrong = Vec::new();
    for dir in [
        "src", "recipes", "proto", "bench", "sdk/rust", "tests", "examples",
    ] {
        for path in rust_files(&root().join(dir)) {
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
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// If production code branched on `cfg(test)`, unit tests couldn't use the production value of a
/// size, and other tests couldn't use a small one.
#[test]
fn production_code_does_not_branch_on_cfg_test() {
    let mut wrong = Vec::new();
    for dir in ["src", "recipes", "proto", "bench", "sdk/rust"] {
        for path in rust_files(&root().join(dir)) {
            let text = std::fs::read_to_string(&path).expect("a readable source file");
            let is_switch = |line: &&str| {
                // A lint level doesn't affect behavior.
                (line.contains("not(test)") && !line.contains("clippy::"))
                    || (line.contains("cfg!(")
                        && line.split(['(', ')', ',', ' ']).any(|word| word == "test"))
            };
            for line in text.lines().filter(is_switch) {
                wrong.push(format!(
                    "{}: pass an option instead of {line}",
                    path.display()
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// A task that's spawned directly on Tokio keeps running while the simulation pauses its member.
#[test]
fn tasks_are_not_spawned_outside_simulated_process() {
    let crates = ["consensus", "node", "coordination", "rest"];
    let files = crates
        .iter()
        .flat_map(|name| rust_files(&root().join("src").join(name)));
    let escapes = |path: &PathBuf| {
        let text = std::fs::read_to_string(path).expect("a readable source file");
        let code = text.split("\nmod tests {").next().unwrap_or_default();
        ["tokio::spawn", "task::spawn(", "task::spawn;"]
            .iter()
            .any(|call| code.contains(call))
            || (code.contains("JoinSet") && !code.contains("in_sim_process"))
    };
    let wrong: Vec<PathBuf> = files
        .filter(|path| !is_test(path) && !path.ends_with("consensus/src/runtime.rs"))
        .filter(escapes)
        .collect();
    assert!(
        wrong.is_empty(),
        "use `consensus::spawn` or `in_sim_process` in {wrong:?}"
    );
}

/// A second loop over the hub's messages would be one more place where a change could get skipped.
#[test]
fn nothing_but_resumable_watch_reads_from_the_hub() {
    let reads_from_the_hub = |line: &str| {
        ["WatchStream", "WatchMessage", "WatchRequest", "watch_for("]
            .iter()
            .any(|name| line.contains(name))
    };
    let found = product_lines(
        &["src/rest", "src/server", "src/coordination"],
        reads_from_the_hub,
    );
    let (allowed, wrong): (Vec<_>, Vec<_>) = found
        .into_iter()
        .partition(|(path, _)| path.ends_with("coordination/src/key_watch/resumable.rs"));
    assert!(!allowed.is_empty(), "the hub's types have other names now");
    assert!(wrong.is_empty(), "use `ResumableWatch` in {wrong:#?}");
}

/// If a key is spelled out in a second place, that copy can drift out of sync with the command that
/// writes the key. A scope would then grant access to the wrong keys.
#[test]
fn key_layout_is_defined_only_in_recipes() {
    // These words also occur in paths and prose, so we only match them as whole key segments.
    let folders = [
        "config",
        "kv",
        "locks",
        "rw-locks",
        "semaphores",
        "elections",
        "queues",
        "schedules",
        "groups",
        "parties",
        "holds",
        "unhandled",
    ];
    let mut spellings = [
        "_meta/",
        "_sessions/",
        "_requests/",
        "_notices/",
        "/_timers",
    ]
    .map(str::to_owned)
    .to_vec();
    for folder in folders {
        spellings.extend(["\"", "\"/", "}", "}/"].map(|before| format!("{before}{folder}/\"")));
        spellings.push(format!("\"/{{}}/{folder}/"));
        spellings.push(format!("}}{folder}/{{"));
    }
    let spells_a_key = |line: &str| {
        line.contains('/') && spellings.iter().any(|text| line.contains(text.as_str()))
    };
    assert!(!product_lines(&["recipes"], spells_a_key).is_empty());
    let wrong = product_lines(&["src"], spells_a_key);
    assert!(wrong.is_empty(), "ask `recipes` for the keys in {wrong:#?}");
}

/// Returns the matching lines in `dirs`, ignoring comments and tests.
fn product_lines(dirs: &[&str], matches: impl Fn(&str) -> bool) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    let files = dirs.iter().flat_map(|dir| rust_files(&root().join(dir)));
    for path in files.filter(|path| !is_test(path)) {
        let text = std::fs::read_to_string(&path).expect("a readable source file");
        let code = text.split("\nmod tests {").next().unwrap_or_default();
        for line in code.lines().map(str::trim) {
            if !line.starts_with("//") && matches(line) {
                found.push((path.clone(), line.to_owned()));
            }
        }
    }
    found
}

/// If members used a clock or a random number generator, they would compute different states from
/// the same log. Clippy bans the calls, and this test bans the type names as well.
#[test]
fn state_machine_uses_no_clock_or_randomness() {
    let mut wrong = Vec::new();
    for dir in ["recipes", "src/state", "src/model"] {
        for path in rust_files(&root().join(dir))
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
fn architecture_doc_contains_current_layer_table() {
    let text = std::fs::read_to_string(root().join("ARCHITECTURE.md")).expect("ARCHITECTURE.md");
    for (from, to) in LAYERS {
        let row = text
            .lines()
            .find(|line| line.starts_with(&format!("| `{from}` |")));
        let row = row.unwrap_or_else(|| panic!("ARCHITECTURE.md has no row for `{from}`"));
        let named: BTreeSet<&str> = row
            .split('`')
            .skip(3)
            .step_by(2)
            .filter(|n| LAYERS.iter().any(|(a, _)| a == n))
            .collect();
        assert_eq!(
            named,
            to.iter().copied().collect(),
            "the row of `{from}` in ARCHITECTURE.md"
        );
    }
}

/// ARCHITECTURE.md refers to files by their paths.
#[test]
fn paths_in_architecture_doc_exist() {
    let text = std::fs::read_to_string(root().join("ARCHITECTURE.md")).expect("ARCHITECTURE.md");
    let paths: Vec<&str> = text
        .split('`')
        .skip(1)
        .step_by(2)
        .filter(|word| word.contains('/') && !word.contains(['{', ' ']))
        .collect();
    assert!(paths.len() > 50, "{paths:?}");
    let is_missing = |path: &&str| {
        let in_crate = path.replacen('/', "/src/", 1);
        let exists_in = |dir: &Path| dir.join(path).exists() || dir.join(&in_crate).exists();
        !path.starts_with('/') && !exists_in(root()) && !exists_in(&root().join("src"))
    };
    let missing: Vec<_> = paths.into_iter().filter(is_missing).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn file_and_type_names_use_standard_terms() {
    // Instead of these words, we use "claim", "delivery", "memtable", "response", "timeout",
    // "metrics", and "permissions".
    let replaced = BTreeSet::from([
        "wish", "loan", "overlay", "answer", "patience", "measures", "meters", "rights",
    ]);
    let mut wrong = Vec::new();
    for dir in ["src", "recipes"] {
        for path in rust_files(&root().join(dir))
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

/// Splits a `snake_case` or `camelCase` name into words.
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

fn is_test(path: &Path) -> bool {
    path.components().any(|part| part.as_os_str() == "tests")
        || path.to_string_lossy().ends_with("tests.rs")
}

fn rust_files(dir: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let Ok(entries) = std::fs::read_dir(dir) else {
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
fn package_versions_match_server_version() {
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
            "deploy/chart/Chart.yaml",
            format!("\nversion: {version}\nappVersion: \"{version}\"\n"),
        ),
        ("sdk/go/gocron/go.mod", format!("/sdk/go v{version}\n")),
        (
            "examples/java/pom.xml",
            format!("\n      <version>{version}</version>\n"),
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
