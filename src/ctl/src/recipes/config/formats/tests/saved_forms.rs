//! Tests each format in the forms that people really save it.

use serde_json::{Value, json};
use testkit::saved_forms;

use super::{merged, read};

/// The same settings in each format. Every file starts with a comment.
const FILES: [(&str, &str); 5] = [
    ("a.yaml", "# ü\nb: |-\n  x\n  y\ncity:  Zürich 订单 😀 \n"),
    (
        "a.json",
        "// ü\n{\"b\": \"x\\ny\",\n\t\"city\" : \"Zürich 订单 😀\"}\n",
    ),
    (
        "a.toml",
        "# ü\nb = \"\"\"\nx\ny\"\"\"\n\tcity='Zürich 订单 😀' \n",
    ),
    (
        "a.properties",
        "# ü\nb=x\\n\\\n  y\n\tcity = Zürich 订单 😀\n",
    ),
    ("a.env", "# ü\nb=\"x\ny\"\n\tcity = Zürich 订单 😀 \n"),
];

#[test]
fn every_format_reads_the_same_in_every_form() {
    let expected = json!({"b": "x\ny", "city": "Zürich 订单 😀"});
    for (name, text) in FILES {
        let classic_mac = ("CR", text.replace('\n', "\r").into_bytes());
        for (form, content) in saved_forms(text).into_iter().chain([classic_mac]) {
            let values = merged(&[(name, &content)], "");
            assert_eq!(values.as_ref(), Ok(&expected), "{name}: {form}");
        }
        for (form, content) in saved_forms("\n") {
            let error = merged(&[(name, &content)], "").unwrap_err();
            assert!(error.contains("file is empty"), "{form}: {error}");
        }
    }
}

#[test]
fn legacy_encoding_is_rejected_with_its_line() {
    for (name, text) in FILES {
        let line = text.lines().count() + 1;
        // Latin-1, Windows-1252, and GBK.
        for ending in [&b"# caf\xe9"[..], b"c=5 \x80", b"c=\xb6\xa9\xb5\xa5"] {
            let error = merged(&[(name, &[text.as_bytes(), ending].concat())], "").unwrap_err();
            let expected = format!("{name}: line {line} is not valid UTF-8;");
            assert!(error.starts_with(&expected), "{error}");
        }
    }
}

#[test]
fn invisible_character_in_key_is_rejected() {
    for (name, text, code) in [
        ("a.properties", "\u{feff}a=1\n\u{feff}b=2", "FEFF"),
        ("a.properties", "a=1\nb\u{a0}= 2", "00A0"),
        ("a.yaml", "a:\n\u{a0}\u{a0}b: 2", "00A0"),
        ("a.yaml", "a:\n\u{3000}b: 2", "3000"),
        ("a.json", "{\n\"a\u{200b}b\": 2}", "200B"),
    ] {
        let error = read(name, text).unwrap_err();
        assert!(error.starts_with(&format!("{name}:2: key ")), "{error}");
        assert!(error.contains(&format!("U+{code}")), "{error}");
    }
}

#[test]
fn json_may_have_comments_and_trailing_commas() {
    let text = "/* ü\n */ {\"a\": [1, /* , */ 2, // ]\n ], // \"\n \"b\": {\"c\": 1.5,},} // end";
    let expected = json!({"a": [1, 2], "b.c": 1.5});
    assert_eq!(read("a.json", text).unwrap(), expected);
    assert_eq!(read("a.json", "// nothing").unwrap(), json!({}));
}

#[test]
fn valid_json_keeps_its_meaning() {
    let text = r#"{"a": ["http://x/*y*/", ",]", "\\", "\"//", "\ud83d\ude00\/\u0000", "it's"],
        "b": [-0, 0.10, 1E+2, 18446744073709551615, 5e-324, true, null, {}, []]}"#;
    let expected: Value = serde_json::from_str(text).unwrap();
    assert_eq!(read("a.json", text).unwrap(), expected);
}

#[test]
fn other_invalid_json_is_still_rejected() {
    for value in [
        "[01]", "[1 2]", "[1/**/2]", "[,]", "{,}", "[1,,]", "'a'", "{a: 1}", "+1", "0x1F", "NaN",
        "1 # a", "\"a\tb\"", "1} /*", "1} {",
    ] {
        let error = read("a.json", &format!("/*\n*/\n{{\"a\": {value}}}")).unwrap_err();
        assert!(error.starts_with("a.json:3: "), "{value}: {error}");
    }
}
