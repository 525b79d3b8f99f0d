//! Tests the text files that a member and the CLI read, in the forms that people save them.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use testkit::saved_forms;
use testkit_process::{Outcome, Server, fresh, quorate, refused};

/// Writes `text` the way Windows PowerShell does, which is in UTF-16 with CRLF line endings.
fn save(dir: &Path, name: &str, text: &str) {
    let (_, content) = saved_forms(text)
        .into_iter()
        .find(|(form, _)| *form == "UTF-16LE")
        .expect("the form exists");
    fs::write(dir.join(name), content).expect("a file");
}

/// Starts a member whose files are all in UTF-16.
fn start(dir: &Path, data: &Path) -> Server {
    let settings = "name: 01\nbcrypt-cost: 4\ninitial-root-password-file: password\n\
        config-secret-key-file: key\njwt-issuers: issuers\n";
    save(dir, "quorate.yaml", settings);
    save(dir, "password", "größe\n");
    save(dir, "key", &format!("{}\n", "5a".repeat(32)));
    let issuers = "- {issuer: a, audiences: [b], jwks_file: keys}\n";
    save(dir, "issuers", issuers);
    // This is the public key from RFC 8037.
    let key = json!({"kty": "OKP", "crv": "Ed25519", "kid": "1",
        "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"});
    save(dir, "keys", &json!({ "keys": [key] }).to_string());
    let flag = format!("--config-file={}/quorate.yaml", dir.display());
    Server::start(data, &[&flag])
}

fn as_user(server: &Server, dir: &Path, user: &str, line: &str) -> Command {
    let mut command = quorate(dir, line);
    command.env("QUORATE", &server.url);
    command.env("QUORATE_USER", user);
    command
}

#[test]
fn passwords_tokens_and_settings_may_be_utf16() {
    let (dir, data) = fresh();
    let dir = dir.path();
    let server = start(dir, &data);
    let root = |line: &str| as_user(&server, dir, "root:größe", line);
    let parse = |text: String| serde_json::from_str::<Value>(&text).expect("JSON");
    let members = parse(root("member list -w json").succeeds());
    assert_eq!(members["members"][0]["name"], "01");

    save(dir, "input", "上a\nignored\n");
    root("user add ann --interactive=false")
        .stdin(File::open(dir.join("input")).expect("a file"))
        .succeeds();
    as_user(&server, dir, "ann:上a", "user get ann").succeeds();

    save(dir, "input", "{\"city\": \"Zürich\"}\n");
    root("config set shop/prod")
        .stdin(File::open(dir.join("input")).expect("a file"))
        .succeeds();
    let created = parse(root("token create web -w json").succeeds());
    let token = created["token"].as_str().expect("a token");
    save(dir, "token", &format!("{token}\n"));
    quorate(dir, "config follow shop/prod --once --to out")
        .args(["--token-file", "token"])
        .env("QUORATE", &server.url)
        .succeeds();
    let city = fs::read_to_string(dir.join("out/city")).expect("a file");
    assert_eq!(city, "Zürich");
}

#[test]
fn text_secrets_are_decoded_but_binary_secrets_and_files_are_not() {
    let (dir, data) = fresh();
    let dir = dir.path();
    let server = start(dir, &data);
    let root = |line: &str| as_user(&server, dir, "root:größe", line).succeeds();
    let mut cases = Vec::new();
    for (_, content) in saved_forms("sésame\n") {
        cases.push(("--file {key}={key}", content.clone(), content.clone()));
        // Only a secret on a single line loses its line break.
        if !content.ends_with(b"\n\n") {
            cases.push(("--secret {key}=@{key}", content, "sésame".into()));
        }
    }
    for binary in [&b"\xff\xfe\x93\x41\x07\x7c"[..], b"\xe9\n", b"a\0b\n"] {
        cases.push(("--secret {key}=@{key}", binary.into(), binary.into()));
    }
    let mut line = "config apply shop/prod".to_owned();
    for (at, (flag, content, _)) in cases.iter().enumerate() {
        fs::write(dir.join(format!("k{at}")), content).expect("a file");
        line = format!("{line} {}", flag.replace("{key}", &format!("k{at}")));
    }
    root(&line);
    root("config follow shop/prod --once --secrets --to out");
    for (at, (flag, content, expected)) in cases.iter().enumerate() {
        let found = fs::read(dir.join(format!("out/k{at}"))).expect("a file");
        assert_eq!(found, *expected, "{flag}: {content:?}");
    }
}

#[test]
fn member_names_the_file_and_line_of_invalid_text() {
    for flag in [
        "--config-file=",
        "--config-secret-key-file=",
        "--initial-root-password-file=",
        "--jwt-issuers=",
        "--auth-token=jwt,sign-method=ES256,priv-key=",
    ] {
        let (dir, data) = fresh();
        let file = dir.path().join("latin");
        fs::write(&file, b"\n# caf\xe9\n").expect("a file");
        let (_, error) = refused(&data, &[&format!("{flag}{}", file.display())]);
        assert!(
            error.contains("latin") && error.contains("line 2 is not valid UTF-8"),
            "{flag}: {error}"
        );
    }
}

#[test]
fn endpoint_list_may_have_spaces_after_commas() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let output = quorate(dir.path(), "put a b")
        .env("QUORATE", format!("{0}, {0}", server.url))
        .succeeds();
    assert_eq!(output.trim(), "OK");
}
