//! Tests that `config set` and `config apply` don't expose a secret, change its type, or round a
//! number.

use std::fs::File;

use serde_json::json;
use testkit_process::Outcome;

use super::Site;

#[test]
fn exposed_value_becomes_secret_only_on_request() {
    for command in ["set", "apply"] {
        let site = Site::start();
        site.config("set pin=swordfish").succeeds();
        site.write("pin", "\u{feff}swordfish\r\n");
        let line = format!("{command} --secret pin=@pin");
        site.config(&line).fails_with("--allow-exposed");
        assert_eq!(site.values(), json!({"pin": "swordfish"}));
        let printed = site.config(&line).arg("--allow-exposed").succeeds();
        assert!(!printed.contains("swordfish"), "{printed}");
        let notices = site.notices(&line);
        assert!(notices.contains("visible in release 1;"), "{notices}");
        assert_eq!(site.config("get pin --secrets").succeeds(), "swordfish\n");
    }
}

#[test]
fn stray_argument_next_to_a_secret_is_not_echoed() {
    let site = Site::start();
    for line in ["set --secret pw hunter2", "apply --secret pw hunter2"] {
        let output = site.config(line).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success(), "{line}");
        assert!(error.contains("--secret KEY=@FILE"), "{error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
    site.config("set typo").fails_with("got \"typo\"");
    site.config("set --secret pw --typo").fails_with("--typo");
}

#[test]
fn secret_keeps_its_type() {
    let site = Site::start();
    site.config("set debug=true").succeeds();
    site.write("value", "false\n");
    site.config("set --secret debug=@value").succeeds();
    for command in ["set", "apply"] {
        let line = format!("{command} --secret debug=@value");
        site.write("value", "0\n");
        site.config(&line)
            .fails_with("expected true or false, got a JSON number;");
        site.write("value", b"\xff\0");
        site.config(&line).fails_with("it's binary data");
        site.write("value", "true\n");
        site.config(&line).succeeds();
        let value = site.config("get debug --secrets -w json").succeeds();
        assert_eq!(value, "true\n");
    }
}

#[test]
fn secret_file_is_stored_as_text_unless_it_is_binary() {
    let site = Site::start();
    let utf_16 = "\u{feff}pässword\r\n".encode_utf16();
    site.write("text", Vec::from_iter(utf_16.flat_map(u16::to_le_bytes)));
    site.write("binary", b"\xff\xfe\x12\x34");
    site.config("set --secret text=@text --secret binary=@binary")
        .succeeds();
    assert_eq!(site.config("get text --secrets").succeeds(), "pässword\n");
    let binary = site.config("get binary --secrets").output().unwrap();
    assert_eq!(binary.stdout, b"\xff\xfe\x12\x34");
}

#[test]
fn set_keeps_the_digits_of_a_long_integer_or_rejects_it() {
    const LONG: &str = "12345678901234567890123";
    let site = Site::start();
    site.config(&format!("set size=1 id={LONG}")).succeeds();
    for edit in [format!("size={LONG}"), format!("ids=[{LONG}]")] {
        site.config("set").arg(edit).fails_with("too many digits");
    }
    site.write("changes", format!("\u{feff}{{\r\n\"size\": {LONG}}}"));
    let changes = File::open(site.path("changes")).unwrap();
    site.config("set")
        .stdin(changes)
        .fails_with("line 2: a number has too many digits");
    assert_eq!(site.values(), json!({"size": 1, "id": LONG}));
}
