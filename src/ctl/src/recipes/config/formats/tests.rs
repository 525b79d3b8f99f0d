//! Tests the file formats: values, errors with their lines, and round trips.

use std::process::Command;

use serde_json::json;

use super::*;

/// Reads files, given by name and content. An error names the file without its folder.
fn merged(files: &[(&str, &[u8])], document: usize) -> Result<Value, String> {
    let folder = tempfile::tempdir().unwrap();
    let mut paths = Vec::new();
    for (name, content) in files {
        let path = folder.path().join(name);
        std::fs::write(&path, content).unwrap();
        paths.push(path);
    }
    let prefix = format!("{}/", folder.path().display());
    read_values(&paths, NonZeroUsize::new(document).as_slice())
        .map(Value::from)
        .map_err(|exit| exit.text.unwrap().replace(&prefix, ""))
}

fn read(name: &str, text: &str) -> Result<Value, String> {
    merged(&[(name, text.as_bytes())], 0)
}

#[test]
fn mappings_become_dotted_keys() {
    let flag = json!({"state": "ENABLED", "variants": {"on": true}});
    let nested = json!({"db": {"pool": {"size": 5}, "hosts": [{"a": 1.5}], "tags": {}}, "f": flag});
    let flat = json!({"db.pool.size": 5, "db.hosts": [{"a": 1.5}], "db.tags": {}, "f": flag});
    let toml = "f = {state = 'ENABLED', variants = {on = true}}\n\
        [db]\npool.size = 0x5\ntags = {}\n[[db.hosts]]\na = 1.5";
    assert_eq!(read("a.toml", toml).unwrap(), flat);
    assert_eq!(read("a.json", &format!("\u{feff}{nested}")).unwrap(), flat);
    assert_eq!(read("a.yml", &nested.to_string()).unwrap(), flat);
}

#[test]
fn a_yaml_scalar_that_a_number_would_change_stays_text() {
    let value = |text: &str| read("a.yaml", &format!("a: {text}")).unwrap()["a"].take();
    let large = "123456789012345678901";
    for text in [
        "0123", "1.10", "0x1F", "1e3", "+1", ".inf", "no", "22:22", "${A:b}", large,
    ] {
        assert_eq!(value(text), text);
    }
    for (text, expected) in [
        ("-7", json!(-7)),
        ("1.0", json!(1.0)),
        ("1234567890123456789", json!(1_234_567_890_123_456_789_u64)),
        ("0.000001", json!(1e-6)),
        ("1.0e-7", json!(1e-7)),
        ("1.0e+21", json!(1e21)),
        ("True", json!(true)),
        ("'7'", json!("7")),
        ("''", json!("")),
        ("!!str 7", json!("7")),
        ("!!float 1.10", json!(1.1)),
        ("[0123, ~]", json!(["0123", null])),
        ("|\n  7\n", json!("7\n")),
    ] {
        assert_eq!(value(text), expected, "{text}");
    }
}

#[test]
fn yaml_has_aliases_and_merge_keys() {
    let text = "a: &a {x: 1, y: 1} # comment\nb:\n  x: 2\n  <<: [*a, {y: 3, z: 3}]\n";
    let expected = json!({"a.x": 1, "a.y": 1, "b.x": 2, "b.y": 1, "b.z": 3});
    assert_eq!(read("a.yaml", text).unwrap(), expected);
    let mut bomb = "a0: &a0 x\n".to_owned();
    for level in 1..60 {
        bomb += &format!("a{level}: &a{level} [*a{0}, *a{0}]\n", level - 1);
    }
    assert!(
        read("a.yaml", &bomb)
            .unwrap_err()
            .contains("expand too far")
    );
}

#[test]
fn a_number_selects_among_several_documents() {
    let files: [(&str, &[u8]); 2] = [
        ("a.yml", b"---\na: 1\n---\na: 2\n"),
        ("b.yml", b"b: 1\n---\n"),
    ];
    assert_eq!(merged(&files, 2).unwrap(), json!({"a": 2, "b": 1}));
    for number in [0, 3] {
        let error = merged(&files, number).unwrap_err();
        assert!(
            error.starts_with("a.yml:4: the file has 2 documents"),
            "{error}"
        );
    }
}

#[test]
fn a_later_file_wins_key_by_key() {
    let base = b"spring: {jpa: {open: false}, mail: {host: a}, mailer: 1}\nlist: [1, 2]\ncpu: {}";
    let prod = b"spring: {cache: 1, mail: null}\nlist: [3]\ncpu: {max: 2}";
    let expected = json!({
        "spring.jpa.open": false, "spring.mailer": 1, "spring.cache": 1, "list": [3], "cpu.max": 2
    });
    assert_eq!(
        merged(&[("a.yml", base), ("b.yml", prod)], 0).unwrap(),
        expected
    );
}

#[test]
fn properties_are_read_as_java_reads_them() {
    let text = "# C:\\users\n! c\na = 1\na.b: x,\\\n   y\nc\\ d ${e}\nf\ng=ü\\uD83D\\uDE00\\\\u";
    let expected = json!({"a": "1", "a.b": "x,y", "c d": "${e}", "f": "", "g": "ü😀\\u"});
    assert_eq!(read("a.properties", text).unwrap(), expected);
    assert_eq!(
        merged(&[("a.properties", b"a=\xfc\\")], 0).unwrap()["a"],
        "ü"
    );
}

#[test]
fn an_env_file_expands_nothing() {
    for (line, value) in [
        ("A=${PATH}$HOME", "${PATH}$HOME"),
        ("export A = two words  # comment", "two words"),
        ("A=#fff#0", "#fff#0"),
        ("A= # comment", ""),
        ("A=", ""),
        ("A=it's", "it's"),
        ("A='x\n# \\n' # comment", "x\n# \\n"),
        (r#"A="${B}\n\"\d""#, "${B}\n\"\\d"),
    ] {
        let values = read(".env.example", &format!("# it's\n\n{line}\r\nB=1")).unwrap();
        assert_eq!(values, json!({"A": value, "B": "1"}), "{line}");
    }
}

#[test]
fn an_error_names_its_file_and_line() {
    for (name, text, reason) in [
        ("a.yaml", "a: {b: 1}\na: {c: 2}", "duplicate key a"),
        ("a.yaml", "a.b: 1\na: {b: 2}", "duplicate key a.b"),
        ("a.yaml", "a:\n- {b: 1, b: 2}", "duplicate key b"),
        ("a.yaml", "a: 1\nb: c: d", ""),
        ("a.yaml", "a: 1\nb: !Ref c", "unsupported tag !Ref"),
        ("a.yaml", "a: 1\nb: &b [*b]", ""),
        ("a.json", "{\"a\": 1,\n\"a\": 2\n}", "duplicate key a"),
        ("a.json", "{\"a\": 1,\n}", "trailing comma"),
        (
            "a.json",
            "{\"a\": 1e30,\n\"b\": 123456789012345678901}",
            "an integer",
        ),
        ("a.toml", "a = 1\na = 2", "duplicate key"),
        ("a.toml", "a = 1\nb = c", ""),
        ("a.properties", "a=1\na=2", "duplicate key a"),
        ("a.properties", "a=1\nb=\\u12", "Malformed"),
        (".env", "A=1\nA=2", "duplicate key A"),
        (".env", "A=1\nB=\"open\nC=3", "expected"),
    ] {
        let error = read(name, text).unwrap_err();
        assert!(
            error.starts_with(&format!("{name}:2: {reason}")),
            "{text}: {error}"
        );
    }
    assert!(read("a.yaml", "[1]").unwrap_err().contains("not a mapping"));
    assert!(read("a.conf", "").unwrap_err().contains("--file"));
}

#[test]
fn each_format_reads_what_it_writes() {
    let hostile = " it's `id` $(id) \"a\" \\n\n#ü😀\u{1} ";
    let values = json!({"A": hostile, "B": "7", "C": "", "D": "null", "E": "a $b\n"});
    let written = |format| write(values.as_object().unwrap(), format).unwrap();
    for (name, format) in [
        ("a.json", ConfigFormat::Json),
        ("a.yaml", ConfigFormat::Yaml),
        ("a.properties", ConfigFormat::Properties),
        ("a.env", ConfigFormat::Env),
    ] {
        assert_eq!(read(name, &written(format)).unwrap(), values, "{name}");
    }
    let script = written(ConfigFormat::Env) + "printf %s \"$A\"";
    let shell = Command::new("sh").args(["-c", &script]).output().unwrap();
    assert_eq!(shell.stdout, hostile.as_bytes());
}

#[test]
fn the_references_of_a_flagd_file_are_inlined() {
    let file = |name: &str| {
        json!({
            "flags": {"f": {
                "state": "ENABLED",
                "variants": {"on": true},
                "targeting": {"if": [{"$ref": name}, "on"]},
                "metadata": {"team": "own"}
            }},
            "metadata": {"team": "shared", "version": 1},
            "$evaluators": {"a": {"!": {"$ref": "b"}}, "b": {"var": "x"}, "c": {"$ref": "c"}}
        })
    };
    let flags = flagd::flags_of(&file("a")).unwrap();
    assert_eq!(
        flags["f"]["targeting"],
        json!({"if": [{"!": {"var": "x"}}, "on"]})
    );
    assert_eq!(flags["f"]["metadata"], json!({"team": "own", "version": 1}));
    assert!(flagd::flags_of(&file("c")).unwrap_err().contains("cycle"));
    assert_eq!(
        flagd::flags_of(&file("d")).unwrap_err(),
        "flag f: $evaluators has no d"
    );
}
