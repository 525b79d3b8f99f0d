//! Tests publishing configuration from files and delivering it to files and environment variables,
//! using `config apply`, `copy`, `get`, `follow --to`, and `exec`.

mod copies;
mod delivery;
mod secrets;

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;
use testkit_process::{Outcome, Server, fresh, quorate};

use crate::background::{Background, wait_until};

const SECRETS_MARK: &str =
    "# Exported by quorate with --secrets. Do not commit or publish this file.\n";

/// A member, along with a working directory for commands.
struct Site {
    server: Server,
    dir: TempDir,
}

impl Site {
    fn start() -> Self {
        let (dir, data) = fresh();
        let key = dir.path().join("key");
        fs::write(&key, "5a".repeat(32)).expect("a file");
        let flag = format!("--config-secret-key-file={}", key.display());
        Self {
            server: Server::start(&data, &[&flag]),
            dir,
        }
    }

    /// Builds a `config` subcommand for the set `shop/prod`.
    fn config(&self, line: &str) -> Command {
        let mut words: Vec<&str> = line.split(' ').collect();
        words.insert(1, "shop/prod");
        let mut command = quorate(self.dir.path(), "config");
        command.args(words).env("QUORATE", &self.server.url);
        command
    }

    /// Runs a subcommand that must succeed and returns its stderr.
    fn notices(&self, line: &str) -> String {
        let output = self.config(line).output().expect("the program runs");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path(name), content).expect("a file");
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    fn apply(&self, yaml: &str) -> Command {
        self.write("values.yaml", yaml);
        self.config("apply -f values.yaml --yes")
    }

    fn values(&self) -> Value {
        serde_json::from_str(&self.config("get -w json").succeeds()).expect("JSON")
    }

    fn publish_secret(&self) {
        self.write("password", "swordfish\n");
        let input = File::open(self.path("password")).expect("a file");
        self.config("set --secret db/password")
            .stdin(input)
            .succeeds();
    }

    /// Starts a client that accepts every release, and waits for its first report.
    fn connect(&self, name: &str) -> Background {
        let line = format!("follow --secrets --client {name} true");
        let client = Background::start(&mut self.config(&line));
        self.wait_for_report(&format!("{name}, release"));
        client
    }

    fn rollout(&self) -> Value {
        serde_json::from_str(&self.config("rollout -w json").succeeds()).expect("JSON")
    }

    fn wait_for_rollout(&self, state: &str) {
        wait_until(state, || self.rollout()["state"] == state);
    }

    /// Waits until the list of clients contains `text`.
    fn wait_for_report(&self, text: &str) {
        wait_until(text, || self.config("clients").succeeds().contains(text));
    }
}

#[test]
fn apply_merges_files_into_one_release() {
    let site = Site::start();
    let flag = json!({"state": "ENABLED", "variants": {"on": true}, "defaultVariant": "on"});
    site.write("base.yaml", "db: {host: a, pool: 5}\nzip: 0123");
    site.write("prod.toml", "db.host = 'b'");
    site.write("site.conf", "one\ntwo\n");
    site.write("flags.json", json!({"flags": {"new": flag}}).to_string());
    site.write("schema.json", r#"{"required": ["db.pool"]}"#);
    let all =
        "apply -f base.yaml -f prod.toml --file site.conf --flags flags.json --schema schema.json";
    let preview = site.config(all).arg("--dry-run").succeeds();
    assert!(preview.contains("(schema):\n"), "{preview}");
    assert_eq!(
        site.config(all).succeeds(),
        format!("release 1 in namespace default\n{preview}")
    );
    assert_eq!(
        site.config(all).succeeds(),
        "no changes since release 1 in namespace default\n"
    );
    let expected = json!({
        "db.host": "b", "db.pool": 5, "zip": "0123", "site.conf": "one\ntwo\n", "new": flag
    });
    assert_eq!(site.values(), expected);

    site.apply("a: 1\na: 2")
        .fails_with("values.yaml:2: duplicate key a");
    site.apply("a: 1").fails_with("db.pool");
    site.apply("a//b: 1").fails_with("a//b");
    site.apply("{}").fails_with("no values");
    site.write("base.yaml", "db.pool: 1");
    site.write("empty.yaml", "");
    site.config("apply -f base.yaml -f empty.yaml")
        .fails_with("empty.yaml: file is empty");
    site.write(
        "deep.json",
        format!(r#"{{"a": {}{}}}"#, "[".repeat(101), "]".repeat(101)),
    );
    site.config("apply -f deep.json")
        .fails_with("a is nested more than");
    site.write("site.conf", "one\n2\n");
    let diff = "release 2 in namespace default\nsite.conf:\n@@ -1,2 +1,2 @@\n one\n-two\n+2\n";
    assert_eq!(site.config("apply --file site.conf").succeeds(), diff);
    site.apply("db.pool: 6").succeeds();
    assert_eq!(
        site.values(),
        json!({"db.pool": 6, "site.conf": "one\n2\n", "new": flag})
    );
    site.apply("a: 1").arg("--prune").succeeds();
    assert_eq!(site.config("get --format env").succeeds(), "a=1\n");
}

#[test]
fn script_needs_a_flag_to_delete_keys() {
    let site = Site::start();
    let flag = json!({"state": "ENABLED", "variants": {"on": true}, "defaultVariant": "on"});
    site.write("a.yaml", "a: 1");
    site.write("b.yaml", "b: 2");
    site.write("old.json", json!({"flags": {"old": flag}}).to_string());
    site.write("new.json", json!({"flags": {"new": flag}}).to_string());
    site.config("apply -f a.yaml -f b.yaml --flags old.json")
        .succeeds();
    let before = site.values();
    for (line, key) in [("apply -f a.yaml", "b"), ("apply --flags new.json", "old")] {
        site.config(line).fails_with(&format!("\n  {key}\n"));
        let preview = site.notices(&format!("{line} --dry-run"));
        assert!(preview.contains("--yes or --prune"), "{preview}");
    }
    assert_eq!(site.values(), before);
    site.config("apply -f a.yaml --yes").succeeds();
    assert_eq!(site.values(), json!({"a": 1, "old": flag}));
    site.config("apply -f b.yaml --prune").succeeds();
    assert_eq!(site.values(), json!({"b": 2}));
}

#[test]
fn profile_selects_matching_documents() {
    let site = Site::start();
    let on = "---\nspring.config.activate.on-profile:";
    let yaml = format!("a: 1\nb: 1\n{on} dev\nc: 2\n{on} prod & eu\nb: 3");
    site.apply(&yaml)
        .arg("--profile=prdo")
        .fails_with("available: default, dev, eu, prod");
    let output = site
        .apply(&yaml)
        .arg("--profile=eu,prod")
        .output()
        .expect("the program runs");
    let notes = String::from_utf8_lossy(&output.stderr);
    assert!(notes.contains("active profiles: eu, prod\n"), "{output:?}");
    assert_eq!(site.values(), json!({"a": 1, "b": 3}));
}

#[test]
fn notices_say_what_the_profiles_select() {
    let site = Site::start();
    site.write("application-prod.yml", "a: 2");
    let both = "apply -f application.yml -f application-prod.yml";
    site.write("application.yml", "a: 1\nspring.profiles.active: prod,eu");
    let notices = site.notices("apply -f application.yml --dry-run");
    assert!(notices.contains("active profiles: prod, eu\n"), "{notices}");
    assert!(notices.contains("\"prod\" selects no file"), "{notices}");
    let notices = site.notices(both);
    assert!(!notices.contains("\"prod\" selects no file"), "{notices}");
    assert_eq!(site.notices("get --format yaml"), "");

    let conditional = "a: 1\n---\nspring.config.activate.on-profile: prod\nb: 1";
    site.write("application.yml", conditional);
    let notices = site.notices(&format!("{both} --yes"));
    assert!(notices.contains("pass --profile prod"), "{notices}");
    assert!(!notices.contains("default profile"), "{notices}");
    assert_eq!(site.values(), json!({"a": 2}));
}

#[test]
fn schema_can_describe_dotted_keys_as_nested_objects_or_by_name() {
    let nested = json!({"properties": {"pool": {"properties": {"size": {"maximum": 5}}}}});
    let flat = json!({"properties": {"pool.size": {"maximum": 5}}});
    let site = Site::start();
    for schema in [nested, flat] {
        site.write("schema.json", schema.to_string());
        site.apply("pool: {size: 9}")
            .arg("--schema=schema.json")
            .fails_with("\n  /pool.size: value is greater than the maximum");
        site.apply("pool: {size: 5}")
            .arg("--schema=schema.json")
            .succeeds();
    }
}

#[test]
fn secret_survives_prune_and_is_revealed_only_on_request() {
    let site = Site::start();
    site.publish_secret();
    site.apply("a: 1").arg("--prune").succeeds();
    assert_eq!(
        site.config("get db/password --secrets").succeeds(),
        "swordfish\n"
    );
    site.config("get db/password")
        .fails_with("use --secrets to reveal it");
    for line in ["get", "follow --once cat", "exec --only DB_* env"] {
        let hidden = site.config(line).output().expect("the program runs");
        assert!(!String::from_utf8_lossy(&hidden.stdout).contains("swordfish"));
        let warning = String::from_utf8_lossy(&hidden.stderr);
        assert!(
            warning.contains("secrets not shown: db/password"),
            "{warning}"
        );
    }
    assert!(
        site.config("follow --secrets --once cat")
            .succeeds()
            .contains("swordfish")
    );
    let _subscriber = Background::start(
        site.config("follow --secrets --apply-timeout 1s -- sh -c")
            .arg("cat >&2; false"),
    );
    site.wait_for_report("failed");
    assert!(!site.config("clients").succeeds().contains("swordfish"));

    site.apply("db/password: clear").fails_with("--secret");
    site.config("set db/password=null").succeeds();
    site.apply("db/password: clear")
        .fails_with("db/password is a secret");
}

#[test]
fn related_secrets_change_in_one_release() {
    let site = Site::start();
    site.write("user", "ann\n");
    site.write("store", b"\xff\0\n");
    site.apply("a: 1\nuser: bob").succeeds();
    let secrets = ["--secret=user=@user", "--secret=store=@store"];
    assert_eq!(
        site.apply("a: 2").args(secrets).succeeds(),
        "release 2 in namespace default\na: 1 -> 2\nstore: none -> secret\nuser: \"bob\" -> secret\n"
    );
    site.config("set a=3").args(secrets).succeeds();
    assert_eq!(
        site.config("get --secrets").succeeds(),
        format!("a=3\nstore=/wAK\nuser=ann\n{SECRETS_MARK}")
    );
    site.config("set user=bob")
        .args(secrets)
        .fails_with("specified more than once");
    site.config("set --secret user=bob")
        .fails_with("--secret user=@FILE");
}

#[test]
fn apply_can_add_alternate_key_spelling_but_set_cannot() {
    let site = Site::start();
    site.apply("http_proxy: a").succeeds();
    site.config("set HTTP_PROXY=b")
        .fails_with("different spellings");
    site.apply("max-size: 1\nmaxSize: 2")
        .fails_with("different spellings");
    site.write(".env", "http_proxy=a\nHTTP_PROXY=b");
    site.apply("http.proxy: c")
        .args(["-f", ".env"])
        .fails_with("different spellings");
    site.config("apply -f .env").succeeds();
    site.apply("httpProxy: c").succeeds();
    assert_eq!(site.values(), json!({"httpProxy": "c"}));
}

#[test]
fn written_files_are_byte_exact_and_survive_outage() {
    let site = Site::start();
    site.publish_secret();
    site.write("binary", b"\xff\0\n");
    site.config("apply --file keys/store=binary").succeeds();
    let again = site.config("apply --file keys/store=binary").succeeds();
    assert_eq!(again, "no changes since release 2 in namespace default\n");
    let mut once = site.config("follow --to out --once --secrets");
    let mut without_files = site.config("follow --to empty --once --command-timeout 100ms");
    once.succeeds();
    let secret = fs::metadata(site.path("out/db/password")).expect("a file");
    assert_eq!(secret.permissions().mode() & 0o777, 0o600);
    let binary = site.path("out/keys/store");
    site.server.kill();
    once.env("ETCDCTL_COMMAND_TIMEOUT", "100ms").succeeds();
    assert_eq!(fs::read(binary).expect("a file"), b"\xff\0\n");
    without_files
        .env_remove("ETCDCTL_COMMAND_TIMEOUT")
        .fails_with("cluster unavailable");
}

#[test]
fn old_files_are_kept_when_the_check_or_reload_command_fails() {
    let site = Site::start();
    site.apply("a: good\nb: 1").succeeds();
    let check = r#"! grep broken "$QUORATE_CONFIG_DIR/a" >&2"#;
    let reload = "cat out/a >> reloads; ! grep refused out/a >&2";
    let _subscriber = Background::start(
        site.config("follow --to out --check")
            .args([check, "--", "sh", "-c", reload]),
    );
    site.wait_for_report("release 1 applied");
    for value in ["broken", "refused"] {
        site.apply(&format!("a: {value}")).succeeds();
        site.wait_for_report(&format!("exit status: 1: {value}"));
        // We have to poll because the new files are in place for as long as each retry's command is
        // running.
        wait_until("the old files", || {
            [site.read("out/a"), site.read("out/b")] == ["good", "1"]
        });
    }
    site.apply("a: better").succeeds();
    site.wait_for_report("release 4 applied");
    // The rejected release may have been retried.
    let reloads = site.read("reloads");
    assert!(reloads.starts_with("goodrefused"), "{reloads}");
    assert_eq!(reloads.replace("refused", ""), "goodbetter");
    let entries = fs::read_dir(site.path("out")).expect("a folder");
    assert_eq!(
        entries.count(),
        3,
        "one release, its link, and the link of a"
    );
}

#[test]
fn hung_reload_is_killed_and_retried() {
    let site = Site::start();
    site.apply("a: 1").succeeds();
    site.write("hangs", "");
    let _subscriber = Background::start(
        site.config("follow --apply-timeout 2s --health")
            .args(["test -e serves", "--", "sh", "-c"])
            .arg("test ! -e hangs || sleep 600; touch reloaded"),
    );
    site.wait_for_report("timed out and was killed");
    fs::remove_file(site.path("hangs")).expect("a file");
    site.wait_for_report("health check failed");
    assert!(site.path("reloaded").exists());
    site.write("serves", "");
    site.wait_for_report("release 1 applied");
}

#[test]
fn health_check_that_fails_and_then_hangs_is_reported_as_hung() {
    let site = Site::start();
    site.apply("a: 1").succeeds();
    let _subscriber = Background::start(
        site.config("follow --to out --apply-timeout 5s --health")
            .arg("test ! -e asked || sleep 600; touch asked; false"),
    );
    site.wait_for_report("health check failed: timed out");
}

#[test]
fn startup_needs_only_one_reachable_member() {
    let site = Site::start();
    site.apply("a: 1").succeeds();
    // These listeners accept connections but never answer, like a frozen member.
    let silent = [(); 12].map(|()| std::net::TcpListener::bind("127.0.0.1:0").expect("a port"));
    let mut endpoints = site.server.url.clone();
    for listener in &silent {
        endpoints += &format!(",http://{}", listener.local_addr().expect("an address"));
    }
    let mut get = site.config("get a");
    get.env("QUORATE", endpoints)
        .env("ETCDCTL_COMMAND_TIMEOUT", "8s");
    // Try more than once, since the client shuffles its endpoints.
    for _ in 0..2 {
        assert_eq!(get.succeeds(), "1\n");
    }
}

#[test]
fn subscriber_reloads_token_and_exits_without_valid_one() {
    let (dir, data) = fresh();
    let password = dir.path().join("password");
    fs::write(&password, "first").expect("a file");
    let flag = format!("--initial-root-password-file={}", password.display());
    let server = Server::start(&data, &[&flag, "--bcrypt-cost=4"]);
    let site = Site { server, dir };
    let as_root = |line: &str| {
        quorate(site.dir.path(), line)
            .env("QUORATE", &site.server.url)
            .env("QUORATE_USER", "root:first")
            .succeeds()
    };
    let publish = |value: &str| {
        as_root(&format!("config set shop/prod a={value}"));
    };
    // Writes a new service token to the file and returns its ID.
    let new_token = || {
        let created = as_root("token create web -w json");
        let created: Value = serde_json::from_str(&created).expect("JSON");
        site.write("token", created["token"].as_str().expect("a token"));
        created["id"].as_str().expect("an id").to_owned()
    };
    publish("1");
    let first = new_token();
    let mut subscriber = Background::start(
        site.config("follow --to out --token-file token")
            .env("ETCDCTL_COMMAND_TIMEOUT", "2s"),
    );
    wait_until("the first release", || site.read("out/a") == "1");
    let second = new_token();
    as_root(&format!("token revoke {first}"));
    publish("2");
    wait_until("the second release", || site.read("out/a") == "2");
    as_root(&format!("token revoke {second}"));
    assert_eq!(subscriber.exit_code(), Some(1));
}

#[test]
fn exec_passes_only_selected_variables() {
    let site = Site::start();
    site.apply("db: {host: a, port: 1}\nld.preload: x\nx.y: 1\nx-y: 2")
        .succeeds();
    let mut exec = site.config("exec --only DB_* -- sh -c");
    exec.arg("echo $DB_HOST $DB_PORT $LD_PRELOAD")
        .env("DB_PORT", "own")
        .env_remove("LD_PRELOAD");
    assert_eq!(exec.succeeds(), "a 1\n");
    assert_eq!(
        site.config("exec --prefix S_ --only LD_* printenv S_LD_PRELOAD")
            .succeeds(),
        "x\n"
    );
    site.config("exec true").fails_with("--only");
    for line in [
        "exec --only * true",
        "exec --only DB_*,*_* true",
        "exec --prefix LD_ true",
    ] {
        site.config(line)
            .fails_with("set LD_PRELOAD for the command");
    }
    site.config("exec --only P* true")
        .fails_with("set PATH for the command");
    site.config("exec --prefix= true").fails_with("letters");
    site.config("exec --prefix S_ true")
        .fails_with("x-y and x.y both map to environment variable X_Y");
}

#[test]
fn program_crash_fails_rollout_but_requested_stop_does_not() {
    let site = Site::start();
    site.apply("pool: 1").succeeds();
    let mut exec = site.config("exec --only POOL --restart --spread 0s -- sh -c");
    exec.arg("printf $POOL >> starts; test $POOL != 0 || exit 9; exec sleep 600");
    let rollout = ["--bake=10m"];
    let mut crashing = Background::start(&mut exec);
    site.wait_for_report("release 1 applied");
    wait_until("the start", || site.read("starts") == "1");
    site.apply("pool: 0").args(rollout).succeeds();
    site.wait_for_rollout("rolled-back");
    assert_eq!(crashing.exit_code(), Some(9));
    let state = site.config("rollout").succeeds();
    assert!(state.contains("exit status 9"), "{state}");

    let stopped = Background::start(&mut exec);
    site.wait_for_report("release 1 applied");
    wait_until("the start", || site.read("starts") == "101");
    site.apply("pool: 1\nother: 1").args(rollout).succeeds();
    site.wait_for_report("release 3 applied");
    drop(stopped);
    assert_eq!(site.rollout()["state"], "running");
    assert_eq!(
        site.read("starts"),
        "101",
        "equal variables need no restart"
    );
}

#[test]
fn rollout_fails_when_the_program_becomes_unhealthy() {
    let site = Site::start();
    site.apply("pool: 1").succeeds();
    let _exec = Background::start(
        site.config("exec --only POOL --restart --spread 0s --health")
            .args(["test -e serves-$POOL", "--", "sh", "-c"])
            .arg("touch serves-$POOL; printf $POOL >> starts; exec sleep 600"),
    );
    site.wait_for_report("release 1 applied");
    site.apply("pool: 2").arg("--bake=10m").succeeds();
    site.wait_for_report("release 2 applied");
    fs::remove_file(site.path("serves-2")).expect("a file");
    site.wait_for_rollout("rolled-back");
    wait_until("the restart", || site.read("starts") == "121");
}

#[test]
fn waiting_and_new_programs_skip_a_release_that_caused_a_crash() {
    let site = Site::start();
    site.apply("pool: 1").succeeds();
    let start = |name: &str, spread: &str| {
        let line = format!("exec --only POOL --restart --client {name} --spread {spread} -- sh -c");
        let script = format!("printf $POOL >> {name}; test $POOL != 0 && exec sleep 600");
        let exec = Background::start(site.config(&line).arg(script));
        site.wait_for_report(&format!("{name}, release 1 applied"));
        wait_until("the start", || site.read(name) == "1");
        exec
    };
    let [leaving, _waiting] = ["leaving", "waiting"].map(|name| start(name, "1000000h"));
    site.apply("pool: 0").arg("--bake=10m").succeeds();
    drop(leaving);
    assert_eq!(site.rollout()["state"], "running", "it had not taken it");
    site.config("exec --only POOL --restart -- sh -c")
        .arg("test $POOL != 0")
        .fails_with("exit status 1");
    site.wait_for_rollout("rolled-back");
    let _new = start("new", "0s");
    site.wait_for_report("waiting, release 1 applied");
    assert_eq!(site.read("waiting"), "1");
}

#[test]
fn rollout_fails_when_the_program_is_stopped_before_it_is_healthy() {
    let site = Site::start();
    site.apply("pool: 1").succeeds();
    let exec = Background::start(
        site.config("exec --only POOL --restart --spread 0s --health")
            .args(["test $POOL = 1", "sleep", "600"]),
    );
    site.wait_for_report("release 1 applied");
    site.apply("pool: 0").arg("--bake=10m").succeeds();
    site.wait_for_report("release 2 applying");
    drop(exec);
    site.wait_for_rollout("rolled-back");
}

#[test]
fn rollout_completes_when_sidecar_starts_before_service() {
    let site = Site::start();
    site.apply("a: 1").succeeds();
    // This client keeps the rollout open until the sidecar joins.
    let _other = Background::start(
        site.config("follow --to other --health")
            .arg("grep -q 1 other/a || test -e serves"),
    );
    site.wait_for_report("release 1 applied");
    site.apply("a: 2").arg("--bake=0s").succeeds();
    let _sidecar = Background::start(
        site.config("follow --to out --client early -- sh -c")
            .arg("printf . >> reloads; test -e serves"),
    );
    wait_until("a retry", || site.read("reloads").len() > 1);
    site.wait_for_report("early, release 2 applying");
    site.write("serves", "");
    site.wait_for_rollout("completed");
}

#[test]
fn canary_flag_starts_rollout_that_rollback_can_replace() {
    let site = Site::start();
    site.config("set a=1").succeeds();
    let _clients = ["web-1", "web-10"].map(|name| site.connect(name));
    for line in [
        "set a=2 --canary web-1,wbe-*",
        "set a=2 --canary wbe-* --dry-run",
    ] {
        site.config(line).fails_with(r#""wbe-*" doesn't match"#);
    }
    let started = site.config("set a=2 --canary web-1 --bake 10m").succeeds();
    let expected = "release 2 in namespace default\na: 1 -> 2\nrelease 2, running, stage canary, ";
    assert!(started.starts_with(expected), "{started}");
    site.wait_for_report("web-1, release 2 applied\nweb-10, release 1 applied\n");
    assert_eq!(
        site.config("rollback 1 --abort-rollout").succeeds(),
        "release 3 in namespace default\n"
    );
}

#[test]
fn one_shot_reads_return_live_release_in_both_rollout_stages() {
    let site = Site::start();
    site.config("set a=1").succeeds();
    // The canary uses the default client name, just as the one-shot commands would.
    let _canary = Background::start(&mut site.config("follow true"));
    site.wait_for_report("release 1 applied");
    let clients = site.config("clients").succeeds();
    let (name, _) = clients.split_once(',').expect("a client");
    for canary in [Some(format!("--canary={name}")), None] {
        site.config("set a=2 --bake 10m --abort-rollout")
            .args(canary)
            .succeeds();
        site.config("follow --to out --once").succeeds();
        assert_eq!(site.read("out/a"), "1");
        for line in ["get a", "exec --only A printenv A"] {
            assert_eq!(site.config(line).succeeds(), "1\n");
        }
    }
    site.config("follow --to out --once --client web")
        .fails_with("cannot be used with");
}

#[test]
fn subscribers_reject_a_release_that_turns_a_key_they_use_into_a_secret() {
    let site = Site::start();
    site.config("set db/password=old a=1").succeeds();
    let _exec = Background::start(
        site.config("exec --prefix S_ --restart --spread 0s --client exec -- sh -c")
            .arg("echo $S_DB_PASSWORD >> starts; exec sleep 600")
            .env("S_DB_PASSWORD", "inherited"),
    );
    let _others = [
        "follow --to out --client files",
        "exec --only A --restart --spread 0s --client unrelated sleep 600",
    ]
    .map(|line| Background::start(&mut site.config(line)));
    let expect_reports = |version: u64, statuses: [&str; 3]| {
        for (name, status) in ["exec", "files", "unrelated"].into_iter().zip(statuses) {
            site.wait_for_report(&format!("{name}, release {version} {status}"));
        }
    };
    expect_reports(1, ["applied"; 3]);
    site.write("pin", "1234");
    site.config("set --secret pin=@pin").succeeds();
    expect_reports(2, ["applied"; 3]);

    site.publish_secret();
    expect_reports(3, ["failed", "failed", "applied"]);
    site.wait_for_report("db/password is now a secret");
    site.config("set a=2").succeeds();
    expect_reports(4, ["failed", "failed", "applied"]);
    wait_until("the only start", || site.read("starts") == "old\n");
    assert_eq!(site.read("out/db/password"), "old");

    site.config("set db/password=null").succeeds();
    expect_reports(5, ["applied"; 3]);
}

#[test]
fn env_file_variable_names_are_preserved() {
    let site = Site::start();
    let file = "HTTP_PROXY=a\napiUrl=b\nhttp_proxy=c\n";
    site.write(".env", file);
    site.config("apply -f .env").succeeds();
    assert_eq!(site.config("get --format env").succeeds(), file);
    for (only, expected) in [("HTTP_*,http_*,apiUrl", "a b c\n"), ("HTTP_*", "a\n")] {
        let mut exec = site.config(&format!("exec --only {only} -- sh -c"));
        exec.arg("echo $HTTP_PROXY $apiUrl $http_proxy")
            .env_remove("HTTP_PROXY")
            .env_remove("http_proxy");
        assert_eq!(exec.succeeds(), expected);
    }
}

#[test]
fn rollback_changes_a_secret_only_on_request() {
    let site = Site::start();
    site.write("old", "revoked");
    site.config("set a=1 --secret db/password=@old").succeeds();
    site.publish_secret();
    site.config("set a=2").succeeds();
    for line in ["rollback 1 --dry-run", "rollback 1"] {
        site.config(line).fails_with("these secrets: db/password");
    }
    for (option, password) in [("keep", "swordfish"), ("restore", "revoked")] {
        site.config(&format!("rollback 1 --{option}-secrets"))
            .succeeds();
        assert_eq!(
            site.config("get --secrets").succeeds(),
            format!("a=1\ndb/password={password}\n{SECRETS_MARK}")
        );
    }
}

#[test]
fn value_stays_plaintext_when_the_rollout_that_makes_it_secret_is_aborted() {
    let site = Site::start();
    site.write("pin", "2");
    site.apply("pin: 1").succeeds();
    let _client = site.connect("web");
    site.config("apply --secret pin=@pin --bake 10m").succeeds();
    site.config("rollout abort").succeeds();
    site.config("set a=1").succeeds();
    site.apply("pin: 1\na: 2").succeeds();
    site.config("rollback").succeeds();
    assert_eq!(site.values(), json!({"pin": 1, "a": 1}));
    site.config("set pin=3").succeeds();
    assert_eq!(site.values(), json!({"a": 1}));
}

#[test]
fn rollback_requires_explicit_version_after_aborted_rollout() {
    let site = Site::start();
    site.config("set a=1").succeeds();
    let _client = site.connect("web");
    for line in ["set a=2", "set a=3 --bake 10m"] {
        site.config(line).succeeds();
    }
    for line in ["rollback", "rollback --abort-rollout"] {
        site.config(line).fails_with("rollout shop/prod abort");
    }
    site.config("rollout abort").succeeds();
    site.config("rollback")
        .fails_with("3 has already been withdrawn");
    site.config("rollback 1").succeeds();
    let releases = site.config("releases").succeeds();
    let marks: Vec<_> = releases
        .lines()
        .map(|line| line.contains("never live"))
        .collect();
    assert_eq!(marks, [false, true, false, false], "{releases}");
}

#[test]
fn set_command_changes_the_type_of_a_value_only_on_request() {
    let site = Site::start();
    site.config("set checkout=true pool=5").succeeds();
    site.config("set pool=6 checkout=False")
        .fails_with("expected true or false");
    site.config("set pool=5O")
        .fails_with("expected a JSON number");
    assert_eq!(site.values(), json!({"checkout": true, "pool": 5}));
    site.config("set pool=auto --string").succeeds();
    site.write("changes", r#"{"checkout": 1}"#);
    let changes = File::open(site.path("changes")).expect("a file");
    site.config("set").stdin(changes).succeeds();
    assert_eq!(site.values(), json!({"checkout": 1, "pool": "auto"}));

    let secret = || site.config("get checkout --secrets -w json").succeeds();
    site.write("value", "2\n");
    site.config("set --secret checkout=@value").succeeds();
    assert_eq!(secret(), "2\n");
    site.write("value", "two\n");
    site.config("set --secret checkout=@value")
        .fails_with("item's type");
    site.config("set --secret checkout=@value --string")
        .succeeds();
    assert_eq!(secret(), "\"two\"\n");
}

#[test]
fn set_rejects_ambiguous_assignments() {
    let site = Site::start();
    site.config("set").arg("port = 3").fails_with("space");
    site.config("set a=1 a=2")
        .fails_with("specified more than once");
}

#[test]
fn exec_uppercases_variable_names_when_given_a_prefix_or_pattern() {
    let site = Site::start();
    site.config("set pool_size=3").succeeds();
    for line in [
        "exec --prefix S_ printenv S_POOL_SIZE",
        "exec --only POOL_* printenv POOL_SIZE",
    ] {
        assert_eq!(site.config(line).succeeds(), "3\n");
    }
    let notices = site.notices("exec --only POOL_*,DB_* true");
    assert!(
        notices.contains("--only DB_* doesn't match any"),
        "{notices}"
    );
    assert!(!notices.contains("POOL"), "{notices}");
}

#[test]
fn reencrypt_covers_all_configurations_and_lists_any_it_could_not_rekey() {
    let (dir, data) = fresh();
    let dir = dir.path();
    let start = |keys: &[&str]| {
        let lines: Vec<String> = keys.iter().map(|key| key.repeat(32)).collect();
        let file = dir.join("keys");
        fs::write(&file, lines.join("\n")).expect("a file");
        let flag = format!("--config-secret-key-file={}", file.display());
        Server::start(&data, &[&flag])
    };
    let config = |server: &Server, line: &str| {
        let mut command = quorate(dir, &format!("config {line}"));
        command.env("QUORATE", &server.url);
        command
    };
    let sets = ["shop/prod", "ledger/prod --ns pay", "shop/new"];
    fs::write(dir.join("pin"), "swordfish").expect("a file");
    let server = start(&["01"]);
    config(&server, "set shop/new a=1").succeeds();
    // The long spread keeps the client from picking up the release, so the rollout stays open.
    let line = "exec shop/new --only A --restart --spread 1000000h sleep 600";
    let client = Background::start(&mut config(&server, line));
    wait_until("a report", || {
        config(&server, "clients shop/new")
            .succeeds()
            .contains("applied")
    });
    for (set, bake) in sets.iter().zip(["", "", " --bake=10m"]) {
        config(&server, &format!("set {set} --secret pin=@pin{bake}")).succeeds();
    }
    drop(client);
    server.kill();

    let server = start(&["02", "01"]);
    let output = config(&server, "reencrypt")
        .output()
        .expect("the program runs");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let expected = "shop/prod in default: published release 2\n\
         ledger/prod in pay: published release 2\n\
         shop/new in default still depends on an old key: ";
    assert!(output.stdout.starts_with(expected.as_bytes()), "{output:?}");
    config(&server, "rollout shop/new promote").succeeds();
    assert_eq!(
        config(&server, "reencrypt").succeeds(),
        "shop/new in default: published release 3\n\
         No configuration in any namespace depends on an old key\n"
    );
    server.kill();

    let server = start(&["02"]);
    for set in sets {
        let value = config(&server, &format!("get {set} pin --secrets")).succeeds();
        assert_eq!(value, "swordfish\n");
    }
}

#[test]
fn empty_search_result_mentions_namespace() {
    let site = Site::start();
    for (command, words, hint) in [
        ("list", "locks", "in namespace pay"),
        ("history", "lock a", "in namespace pay"),
        ("unlock", "a", "DELETE /v1/ns/pay/"),
    ] {
        let output = quorate(site.dir.path(), command)
            .args(words.split(' '))
            .args(["--ns", "pay"])
            .env("QUORATE", &site.server.url)
            .output()
            .expect("the program runs");
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(text.contains(hint), "{text}");
    }
}
