//! Checks the documentation. Every flag and environment variable mentioned in `README.md`, `docs/`,
//! and `deploy/` must exist in the binary, and every link must resolve to a file and a heading in
//! that file.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Flags that belong to other programs, including `deploy/local/cluster.sh`.
const OF_OTHERS: &[&str] = &[
    // cargo and rustc
    "--cfg",
    "--lib",
    "--locked",
    "--manifest-path",
    "--no-default-features",
    "--nocapture",
    "--package",
    "--path",
    "--release",
    "--test",
    "--workspace",
    // curl
    "--data-binary",
    "--fail-with-body",
    "--json",
    // Keycloak
    "--import-realm",
    // basenc
    "--base16",
    "--base64url",
    "--decode",
    "--wrap",
    // sha256sum
    "--check",
    "--ignore-missing",
    // docker, Dockerfiles, and the commands they run
    "--build",
    "--build-arg",
    "--profile",
    "--rm",
    "--strip",
    "--from",
    "--mount",
    // etcd flags that Quorate rejects
    "--discovery",
    "--discovery-token",
    // systemctl and useradd
    "--kill-whom",
    "--no-block",
    "--no-create-home",
    "--now",
    "--shell",
    "--signal",
    "--system",
    "--user-group",
    // helm and skopeo
    "--all",
    "--set",
    "--wait-for-jobs",
    // npm
    "--offline",
    "--omit",
    "--save-optional",
    // openapi-generator
    "--git-repo-id",
    "--git-user-id",
    // openapi-typescript and openapi-python-client
    "--output",
    "--output-path",
    // protoc
    "--grpc_python_out",
    "--python_out",
    // etcdctl 3.7
    "--stream",
    // bench
    "--scenario",
    // kubectl
    "--force",
    "--from-file",
    "--from-literal",
    "--wait",
    // The schema checker's child process (this flag is hidden from the help)
    "--schema-check",
    // cluster.sh
    "--binary",
    "--dir",
    "--members",
    "--port",
];

/// Variables that only etcdctl uses, plus the ones that `quorate lock` and `quorate watch` set for
/// their child commands.
const VARIABLES_OF_OTHERS: &[&str] = &[
    "ETCDCTL_API",
    "ETCD_LOCK_REV",
    "ETCD_WATCH_EVENT_TYPE",
    "ETCD_WATCH_KEY",
    "ETCD_WATCH_REVISION",
    "ETCD_WATCH_VALUE",
    // The SDKs
    "QUORATE_ENDPOINTS_IN_ORDER",
    "QUORATE_PROGRAM",
    "QUORATE_SESSION_DIR",
    // The simulation
    "QUORATE_SIM_SEED",
];

#[test]
fn every_documented_flag_and_variable_exists() {
    let flags = words(&output("quorate", &["completion", "bash"]), is_flag);
    let helps = [
        output("quorate", &["server", "--help"]),
        output("quorate", &["lock", "--help"]),
        output("quorate", &["config", "follow", "--help"]),
        output("etcd", &["--help"]),
        output("etcdctl", &["--help"]),
    ];
    let variables = words(&helps.concat(), is_variable);
    assert!(
        flags.contains("--data-dir")
            && variables.contains("ETCD_DATA_DIR")
            && variables.contains("ETCDCTL_USER")
    );
    let mut wrong = Vec::new();
    for file in files() {
        let text = std::fs::read_to_string(&file).expect("a readable file");
        let unknown = words(&text, is_flag).into_iter().filter(|flag| {
            // The docs use `--initial-…` as shorthand for several flags.
            !flags.contains(flag) && !OF_OTHERS.contains(&flag.as_str()) && !flag.ends_with('-')
        });
        let unknown = unknown.chain(words(&text, is_variable).into_iter().filter(|variable| {
            !variables.contains(variable)
                && !VARIABLES_OF_OTHERS.contains(&variable.as_str())
                && !variable.ends_with('_')
        }));
        wrong.extend(unknown.map(|word| format!("{}: {word}", file.display())));
    }
    assert!(
        wrong.is_empty(),
        "the program has no such flag or variable:\n{}",
        wrong.join("\n")
    );
}

#[test]
fn systemd_unit_and_compose_file_use_init_settings() {
    for file in ["compose/compose.yaml", "systemd/quorate.service"] {
        let text = std::fs::read_to_string(format!("deploy/{file}")).expect("a file");
        let mut settings = text.lines().filter(|line| !line.starts_with('#'));
        assert!(
            settings.any(|line| line.contains("--config-file")),
            "{file}"
        );
        // The repair commands only read the config file. If this variable were set, they would use
        // a different directory than the member does.
        assert!(!text.contains("_DATA_DIR"), "{file}");
    }
    // An environment variable in the image would override the `https://` URLs in those settings.
    for file in ["compose/Dockerfile", "image.sh"] {
        let text = std::fs::read_to_string(format!("deploy/{file}")).expect("a file");
        assert!(!text.contains("_URLS="), "{file}");
    }
}

#[test]
fn all_documentation_links_resolve() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let others = [
        "ARCHITECTURE.md",
        "CONTRIBUTING.md",
        "CHANGELOG.md",
        "RELEASING.md",
        "SECURITY.md",
        "examples/README.md",
        "tests/clients/README.md",
        "tests/README.md",
        "bench/README.md",
        "src/WORKAROUNDS.md",
        "sdk/README.md",
        "sdk/SPEC.md",
        "sdk/go/README.md",
        "sdk/java/README.md",
        "sdk/python/README.md",
        "sdk/rust/README.md",
        "sdk/typescript/README.md",
    ];
    let guides = files()
        .into_iter()
        .chain(others.map(|name| root.join(name)));
    let mut wrong = Vec::new();
    for guide in guides.filter(|path| path.extension().is_some_and(|extension| extension == "md")) {
        let text = std::fs::read_to_string(&guide).expect("a readable file");
        let links = text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next())
            // Go's generic calls, such as `Config[Shop](ctx, q)`, look like links.
            .filter(|link| !link.contains(", "));
        for link in links.filter(|link| !link.contains("://")) {
            let (path, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = if path.is_empty() {
                guide.clone()
            } else {
                guide.with_file_name(path)
            };
            if !has_target(&target, heading) {
                wrong.push(format!("{}: {link}", guide.display()));
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "these links lead nowhere:\n{}",
        wrong.join("\n")
    );
}

/// Error messages, help text, alerts, and deployment files refer to pages by their path.
#[test]
fn doc_paths_in_code_and_deployment_files_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut checked = 0;
    let mut broken = Vec::new();
    for directory in ["src", "recipes", "deploy", "examples"] {
        for file in files_under(&root.join(directory)) {
            let Ok(text) = std::fs::read_to_string(&file) else {
                continue;
            };
            for link in doc_paths(&text) {
                checked += 1;
                let (path, heading) = link.split_once('#').unwrap_or((link, ""));
                if !has_target(&root.join(path), heading) {
                    broken.push(format!("{}: {link}", file.display()));
                }
            }
        }
    }
    assert!(checked > 0, "found no paths to check");
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

/// Finds every mention of a page, such as `docs/recipes/lock.md#acquire-a-lock`.
fn doc_paths(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && !"/._-#".contains(c))
        .map(|word| word.trim_start_matches(['.', '/']).trim_end_matches('.'))
        .filter(|word| word.starts_with("docs/") && word.contains(".md"))
}

/// Whether the file exists and has the heading, if one is given.
fn has_target(file: &Path, heading: &str) -> bool {
    file.exists() && (heading.is_empty() || headings(file).contains(heading))
}

/// Lists a directory recursively, skipping build output and installed packages.
fn files_under(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if !path.is_dir() {
            files.push(path);
        } else if !path.ends_with("target") && !path.ends_with("node_modules") {
            files.extend(files_under(&path));
        }
    }
    files
}

/// Returns the file's headings as link anchors.
fn headings(file: &Path) -> BTreeSet<String> {
    let text = std::fs::read_to_string(file).expect("a readable file");
    // The pieces alternate between prose and code blocks, and in a code block, `#` starts a
    // comment.
    let titles = text
        .split("```")
        .step_by(2)
        .flat_map(str::lines)
        .filter(|line| line.starts_with('#'))
        .map(|line| line.trim_start_matches(['#', ' ']));
    let kept = |c: &char| c.is_alphanumeric() || matches!(c, '-' | '_' | ' ');
    titles
        .map(|title| {
            title
                .to_lowercase()
                .chars()
                .filter(kept)
                .collect::<String>()
                .replace(' ', "-")
        })
        .collect()
}

/// Returns the binary's output when it's invoked under the given name.
fn output(name: &str, arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .arg0(name)
        .env_clear()
        .args(arguments)
        .output()
        .expect("the binary runs");
    String::from_utf8(output.stdout).expect("text")
}

fn words(text: &str, is_wanted: impl Fn(&str) -> bool) -> BTreeSet<String> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, '-' | '_'));
    words
        .filter(|word| is_wanted(word))
        .map(str::to_owned)
        .collect()
}

fn is_flag(word: &str) -> bool {
    word.strip_prefix("--")
        .is_some_and(|name| name.starts_with(|c: char| c.is_ascii_lowercase()))
}

fn is_variable(word: &str) -> bool {
    ["ETCD_", "ETCDCTL_", "QUORATE_"]
        .iter()
        .any(|prefix| word.starts_with(prefix))
}

/// Returns the documents that operators read. We leave out the scripts at the top level of
/// `deploy`, since they call many other programs to build releases.
fn files() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let deploy = root.join("deploy");
    let mut files = vec![root.join("README.md")];
    files.extend(files_under(&root.join("docs")));
    files.extend(files_under(&deploy));
    files.retain(|path| match path.extension().and_then(OsStr::to_str) {
        Some("png") => false,
        Some("sh" | "py") => path.parent() != Some(&deploy),
        _ => true,
    });
    files
}
