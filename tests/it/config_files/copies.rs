//! Tests that `config copy` and `config get` either reproduce a configuration or fail.

use std::collections::BTreeSet;
use std::fs::File;
use std::process::{Command, Output};

use client::{Method, Quorate};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Map, Value, json};
use testkit_process::{Outcome, quorate};

use super::{SECRETS_MARK, Site};
use crate::background::{Background, wait_until};

const FORMATS: [&str; 4] = ["json", "yaml", "properties", "env"];

/// Pieces of text that mean something in at least one format.
const FRAGMENTS: [&str; 28] = [
    "a", "b", "1", "07", "1.10", "true", "null", "no", " ", "\n", "\r", "\t", "'", "\"", "\\", "$",
    "${a}", "`", "#", ": ", "=", "- ", "{", "ü", "😀", "\u{1}", "\u{85}", "\u{feff}",
];

impl Site {
    /// Builds a `config` subcommand that names its own configurations.
    fn command(&self, line: &str) -> Command {
        let mut command = quorate(self.dir.path(), &format!("config {line}"));
        command.env("QUORATE", &self.server.url);
        command
    }

    fn output(&self, line: &str) -> Output {
        self.command(line).output().expect("the program runs")
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.command(line).succeeds()).expect("JSON")
    }
}

#[tokio::test]
async fn random_configurations_survive_a_copy_and_every_export_that_succeeds() {
    let site = Site::start();
    let client = Quorate::builder().endpoints([&site.server.url]).build();
    let client = client.expect("a client");
    let mut outcomes = BTreeSet::new();
    for seed in 0..24 {
        let body = random_release(&mut StdRng::seed_from_u64(seed));
        let from = format!("s{seed}/from");
        let publish = client.request(Method::POST, &format!("configs/{from}/releases"));
        publish.json(&body).await.expect("a valid release");
        let original = content(&client, &from).await;

        // Seeds without secrets share a destination, so each copy has to replace the last one.
        let has_secrets = body["secret"] != json!([]);
        let to = format!("s{}/to", if has_secrets { seed + 1 } else { 0 });
        site.command(&format!("copy {from} {to} --prune"))
            .succeeds();
        assert_eq!(content(&client, &to).await, original, "seed {seed}");

        let mut values = body["changes"].as_object().expect("an object").clone();
        values.retain(|key, _| original["items"][key]["secret"] != true);
        for format in FORMATS {
            let exported = site.output(&format!("get {from} --format {format}"));
            outcomes.insert((format, exported.status.success()));
            if !exported.status.success() {
                let error = String::from_utf8_lossy(&exported.stderr);
                assert!(error.contains("can't export"), "seed {seed}: {error}");
                assert!(exported.stdout.is_empty(), "seed {seed}");
                continue;
            }
            site.write(&format!("export.{format}"), &exported.stdout);
            site.command(&format!("apply s{seed}/{format} -f export.{format}"))
                .succeeds();
            let applied = content(&client, &format!("s{seed}/{format}")).await;
            let expected = match format {
                "env" => variables_in_shell(&site, &values),
                _ => values.clone().into(),
            };
            assert_eq!(applied["values"], expected, "seed {seed}, {format}");
        }
    }
    assert_eq!(outcomes.len(), 2 * FORMATS.len(), "{outcomes:?}");
}

/// Returns everything that a copy has to preserve.
async fn content(client: &Quorate, set: &str) -> Value {
    let get = async |path: &str| {
        let response = client.request(Method::GET, &format!("configs/{set}{path}"));
        response.await.and_then(|response| response.json::<Value>())
    };
    let release = get("?view=full&secrets=reveal").await.expect("a release");
    let schema = get("/schema").await.ok();
    json!({"values": release["values"], "items": release["items"], "schema": schema})
}

/// Returns the variables for `values`, after checking that a shell gets them from `export.env`.
fn variables_in_shell(site: &Site, values: &Map<String, Value>) -> Value {
    let mut variables = Map::new();
    for (key, value) in values {
        let name = key.to_uppercase().replace(['.', '/', ' '], "_");
        let text = value.as_str().map_or(value.to_string(), str::to_owned);
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!(r#". ./export.env; printf %s "${name}""#)]);
        assert_eq!(shell.current_dir(site.dir.path()).succeeds(), text);
        variables.insert(name, text.into());
    }
    variables.into()
}

/// Returns the body of a release with at least one ordinary value.
fn random_release(random: &mut StdRng) -> Value {
    let mut body = json!({"changes": {}, "files": {}, "secret": []});
    for _ in 0..random.random_range(1..4) {
        let key = pick(random, &["A", "A.b", "A.b.c", "db.host", "x/y", "x z"]);
        body["changes"][key] = random_value(random, 2);
    }
    let mut extras = Vec::new();
    if random.random() {
        // These are UTF-8 text, an empty file, and bytes that aren't text.
        body["files"]["store"] = pick(random, &["MQo=", "", "/wAK"]).into();
        extras.push("store");
    }
    if random.random() {
        body["changes"]["the.pin"] = random_value(random, 1);
        extras.push("the.pin");
    }
    extras.retain(|_| random.random());
    body["secret"] = extras.into();
    if random.random_ratio(1, 4) {
        body["changes"]["new.cart"] = json!({
            "state": "ENABLED",
            "variants": {"v1.0": random_text(random)},
            "defaultVariant": "v1.0",
        });
    }
    if random.random_ratio(1, 4) {
        body["schema"] = json!({"title": random_text(random), "minProperties": 1});
    }
    body
}

fn random_value(random: &mut StdRng, depth: u32) -> Value {
    let length = random.random_range(0..3);
    match random.random_range(0..if depth == 0 { 6 } else { 8 }) {
        0 => random.random::<bool>().into(),
        1 => (random.random::<i64>() >> random.random_range(0..64)).into(),
        2 => (random.random::<f64>() * 10_f64.powi(random.random_range(-9..25))).into(),
        3..6 => random_text(random).into(),
        6 => (0..length)
            .map(|_| random_value(random, depth - 1))
            .collect(),
        _ => (0..length)
            .map(|_| {
                let key = pick(random, &["eu", "example.com", "0"]);
                (key, random_value(random, depth - 1))
            })
            .collect(),
    }
}

fn random_text(random: &mut StdRng) -> String {
    let length = random.random_range(0..5);
    (0..length).map(|_| pick(random, &FRAGMENTS)).collect()
}

fn pick(random: &mut StdRng, choices: &[&'static str]) -> &'static str {
    choices.choose(random).expect("a choice")
}

#[test]
fn copy_keeps_secrets_hidden_and_publishes_only_changes() {
    let site = Site::start();
    site.command("copy shop/prod shop/test")
        .fails_with("shop/prod has no live release");
    site.publish_secret();
    site.config("set a=1").succeeds();
    assert_eq!(
        site.config("copy shop/test").succeeds(),
        "release 1 in namespace default\na: none -> 1\ndb/password: none -> secret\n"
    );
    assert_eq!(
        site.config("copy shop/test").succeeds(),
        "no changes since release 1 in namespace default\n"
    );

    site.command("set shop/open db/password=swordfish")
        .succeeds();
    site.command("copy shop/open shop/test")
        .fails_with("db/password is a secret in shop/test but not in shop/open");
    for (options, succeeds) in [
        ("--yes", false),
        ("--allow-exposed --dry-run -w json", true),
        ("--allow-exposed", true),
    ] {
        let output = site.output(&format!("copy shop/prod shop/open {options}"));
        assert_eq!(output.status.success(), succeeds, "{output:?}");
        assert!(!format!("{output:?}").contains("swordfish"), "{output:?}");
    }
}

#[test]
fn copy_replaces_a_secret_only_after_confirmation() {
    let site = Site::start();
    site.write("old", "revoked");
    site.command("set shop/test a=1 --secret db/password=@old")
        .succeeds();
    let copy = |options: &str| site.command(&format!("copy shop/test shop/prod{options}"));
    let values = || site.json("get shop/prod --secrets -w json");
    site.publish_secret();
    copy("").fails_with("--keep-secrets to keep them):\n  db/password\n");
    copy(" --dry-run").succeeds();
    assert_eq!(values(), json!({"db/password": "swordfish"}));
    copy(" --keep-secrets").succeeds();
    assert_eq!(values(), json!({"a": 1, "db/password": "swordfish"}));

    site.command("set shop/test --secret new=@old").succeeds();
    copy(" --keep-secrets --prune").succeeds();
    let expected = json!({"a": 1, "db/password": "swordfish", "new": "revoked"});
    assert_eq!(values(), expected);
    for option in [" --yes", " --prune"] {
        site.publish_secret();
        copy(option).succeeds();
        assert_eq!(values()["db/password"], "revoked");
    }
}

#[test]
fn copy_deletes_only_what_apply_would() {
    let site = Site::start();
    site.command("set shop/base a=1").succeeds();
    site.publish_secret();
    site.write("site.conf", "x");
    site.write("schema.json", r#"{"required": ["site.conf"]}"#);
    site.apply("b: 2")
        .args(["--file=site.conf", "--schema=schema.json"])
        .succeeds();
    let copy = || site.command("copy shop/base shop/prod");
    let values = || site.json("get shop/prod --secrets -w json");
    copy().fails_with("\n  b\n");
    copy().arg("--yes").succeeds();
    let expected = json!({"a": 1, "site.conf": "x", "db/password": "swordfish"});
    assert_eq!(values(), expected);
    site.config("set site.conf=null").fails_with("required");
    copy().arg("--prune").succeeds();
    assert_eq!(values(), json!({"a": 1, "db/password": "swordfish"}));
}

#[test]
fn file_items_are_printed_exactly_and_left_out_of_exports() {
    let site = Site::start();
    let files: [(&str, &[u8]); 2] = [("site.conf", b"one\n"), ("store", b"\xff\0")];
    for (name, bytes) in files {
        site.write(name, bytes);
        site.apply("a: 1").args(["--file", name]).succeeds();
        assert_eq!(site.output(&format!("get shop/prod {name}")).stdout, bytes);
    }
    assert_eq!(site.json("get shop/prod --format json"), json!({"a": 1}));
    for format in FORMATS {
        let notices = site.notices(&format!("get --format {format}"));
        assert!(notices.ends_with(": site.conf, store\n"), "{notices}");
    }
    assert!(site.notices("get").contains("base64: store\n"));
}

#[test]
fn listing_with_secrets_cannot_be_published() {
    let site = Site::start();
    site.publish_secret();
    let follow = |options: &str, end: &str| {
        let file = File::create(site.path("followed")).expect("a file");
        let _follower = Background::start(site.config(options).stdout(file));
        wait_until("a release", || site.read("followed").ends_with(end));
        site.read("followed")
    };
    let lines = site.config("get --secrets").succeeds();
    assert_eq!(lines, format!("db/password=swordfish\n{SECRETS_MARK}"));
    assert_eq!(follow("follow --secrets", SECRETS_MARK), lines);
    let json = follow("follow --secrets -w json", "\n");
    assert_eq!(json.lines().count(), 1);
    let values: Value = serde_json::from_str(&json).expect("JSON");
    assert_eq!(values, json!({"db/password": "swordfish"}));
    assert_eq!(site.config("follow --secrets --once cat").succeeds(), json);
    let fields = site.config("get --secrets -w fields").succeeds();
    for (name, text) in [("a.properties", lines), ("a.json", json), ("a.yml", fields)] {
        let marked = format!("\u{feff}{text}");
        let utf_16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.into_bytes(), utf_16] {
            site.write(name, bytes);
            for option in ["-f", "--file"] {
                site.command(&format!("apply shop/test {option} {name}"))
                    .fails_with("was exported with --secrets");
            }
        }
    }
}

#[test]
fn export_with_secrets_cannot_be_published() {
    let site = Site::start();
    site.publish_secret();
    let exports = FORMATS.map(|format| ("--format", format));
    for (option, format) in exports.into_iter().chain([("-w", "json")]) {
        let get = format!("get --secrets {option} {format}");
        let exported = site.config(&get).succeeds();
        if format == "json" {
            let values: Value = serde_json::from_str(&exported).expect("JSON");
            assert_eq!(values, json!({"db/password": "swordfish"}));
        }
        site.write(&format!("saved.{format}"), exported.replace('\n', "\r\n"));
        for option in ["-f", "--file"] {
            site.command(&format!("apply shop/test {option} saved.{format}"))
                .fails_with("was exported with --secrets");
        }
    }
    let saved = File::open(site.path("saved.json")).expect("a file");
    site.command("set shop/test")
        .stdin(saved)
        .fails_with("was exported with --secrets");
}
