//! Tests that a member applies the settings in its config file, reports errors in that file, and
//! reloads the log level on SIGHUP.

use std::process::Command;

use rustix::process::Signal;
use testkit::Poller;
use testkit_process::{Server, command, fresh, refused};

#[test]
fn sighup_reloads_log_level_from_config_file() {
    let (dir, data) = fresh();
    let file = dir.path().join("quorate.yaml");
    std::fs::write(
        &file,
        "name: from-file\nlog-level: error\nlog-format: json\n",
    )
    .expect("written");
    let server = Server::start(&data, &["--config-file", file.to_str().expect("text")]);
    assert!(
        !server.output().contains("ready to serve"),
        "the log must have errors only: {}",
        server.output()
    );
    std::fs::write(&file, "name: from-file\nlog-level: info\n").expect("written");
    server.signal(Signal::HUP);
    let poller = Poller::start();
    while !server.output().contains("reloaded configuration") {
        poller.wait_blocking(&format!(
            "the member did not read its settings again: {}",
            server.output()
        ));
    }
    let log = server.output();
    let line = log
        .lines()
        .find(|line| line.contains("reloaded configuration"))
        .expect("the line");
    let line: serde_json::Value = serde_json::from_str(line).expect("the format stays");
    assert!(
        log.starts_with('{') && !log.contains("Try these in another terminal"),
        "a banner in a file: {log}"
    );
    assert!(
        line["level"] == "info" && line["ts"].is_string() && line["msg"].is_string(),
        "not etcd's keys: {line}"
    );
}

#[tokio::test]
async fn invalid_settings_are_rejected_and_ineffective_ones_reported() {
    let (dir, data) = fresh();
    let file = dir.path().join("quorate.yaml");
    for (text, reason) in [
        ("max-txn-ops: many", "max-txn-ops"),
        (
            "discovery: https://example.com",
            "--discovery: Quorate doesn't support etcd's discovery service",
        ),
        (
            "client-transport-security: {client-cert-auth: true}",
            "--client-cert-auth requires an https:// client URL",
        ),
        ("no-such-setting: 1", "unknown setting no-such-setting"),
        ("[]", "expected a YAML mapping"),
    ] {
        std::fs::write(&file, text).expect("written");
        let (code, output) = refused(&data, &["--config-file", file.to_str().expect("text")]);
        assert!(
            code != Some(0) && output.contains(reason),
            "{text}: {output}"
        );
    }
    std::fs::write(&file, "name: a\nmax-wals: 5\n").expect("written");
    let socket = format!("unix://{}", dir.path().join("socket").display());
    let urls = format!("http://127.0.0.1:0, {socket},");
    let mut command = command(
        &data,
        &[
            "--config-file",
            file.to_str().expect("text"),
            "--name",
            "b",
            "--listen-client-urls",
            &urls,
        ],
    );
    command.arg(format!("--listen-peer-urls={socket}-of-peers"));
    // Compose files and charts set variables to empty strings.
    command.envs(
        [
            "ETCD_CERT_FILE",
            "ETCD_MAX_TXN_OPS",
            "ETCD_CLIENT_CERT_AUTH",
            "ETCD_CORS",
        ]
        .map(|name| (name, "")),
    );
    let server = Server::start_by(command, &data);
    for warning in ["name has no effect", "--max-wals has no effect"] {
        server.logged(warning).await;
    }
    let put = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(["put", "k", "v", "--endpoints", &socket])
        .output();
    let put = put.expect("the binary runs");
    assert_eq!(
        String::from_utf8_lossy(&put.stdout),
        "OK\n",
        "through the file system: {put:?}"
    );
}

#[tokio::test]
async fn member_reloads_issuers_file_and_survives_invalid_one() {
    let (dir, data) = fresh();
    let file = dir.path().join("issuers.yaml");
    let write = |fields: &str| {
        let text = format!("[{{issuer: a, audiences: [quorate], jwks_file: keys, {fields}}}]");
        std::fs::write(&file, text).expect("written");
    };
    write("plain_jwt: false");
    let server = Server::start(&data, &["--jwt-issuers", file.to_str().expect("text")]);
    write("mistyped: true");
    server.logged("failed to reload the issuers file").await;
    server.logged("mistyped").await;
    let rules = "rules: [{match: {sub: ops}, scopes: ['cluster:admin']}]";
    write(rules);
    server.logged("requires `cluster_admin: true`").await;
    write(&format!("cluster_admin: true, {rules}"));
    server.logged("reloaded the issuers file").await;
}

#[test]
fn sighup_reopens_audit_log_file() {
    let (dir, data) = fresh();
    let [path, moved] = ["audit.log", "audit.log.1"].map(|name| dir.path().join(name));
    let server = Server::start(&data, &["--audit-log", path.to_str().expect("text")]);
    std::fs::rename(&path, &moved).expect("the file is there from the start");
    server.signal(Signal::HUP);
    let poller = Poller::start();
    while !path.exists() {
        poller.wait_blocking(&format!("no new file was made: {}", server.output()));
    }
    drop(server);
    let (code, output) = refused(&data, &["--audit-log", "/no/such/folder/audit.log"]);
    assert!(
        code != Some(0) && output.contains("--audit-log: failed to open /no/such/folder/audit.log"),
        "{output}"
    );
}

#[test]
#[ignore = "needs `script` from util-linux"]
fn no_color_disables_log_colors_on_terminal() {
    if !crate::prerequisites::is_available(
        &["script", "-qec", "true", "/dev/null"],
        "install util-linux",
    ) {
        return;
    }
    // The member warns about the ignored flag and then fails on the data directory.
    let member =
        r#""$PROGRAM" --max-wals=1 --listen-client-urls=http://127.0.0.1:0 --data-dir=/dev/null/d"#;
    for (value, has_colours) in [("", true), ("1", false)] {
        let output = Command::new("script")
            .args(["-qc", member, "/dev/null"])
            .env("PROGRAM", env!("CARGO_BIN_EXE_quorate"))
            .env("NO_COLOR", value)
            .output()
            .expect("script runs");
        let log = String::from_utf8_lossy(&output.stdout);
        assert!(log.contains("WARN"), "{log}");
        assert_eq!(log.contains('\x1b'), has_colours, "{log}");
    }
}
