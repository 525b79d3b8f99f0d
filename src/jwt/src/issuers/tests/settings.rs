//! Tests that valid issuers files are parsed, and that the error for an invalid file names the
//! problem.

use crate::issuers::{Issuers, Settings};

fn read(text: &str) -> Result<Vec<Settings>, String> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("issuers.yaml");
    std::fs::write(&path, text).unwrap();
    Settings::read(&path).map_err(|error| error.to_string())
}

#[test]
fn valid_issuer_list_is_parsed() {
    let issuers = read(
        "
        - issuer: https://login.example/
          audiences: [quorate]
        - issuer: other
          audiences: [quorate, https://quorate.example]
          algorithms: [ES384]
          jwks_file: /etc/quorate/jwks.json
          plain_jwt: true
          namespaces: [pay]
        ",
    );
    let issuers = issuers.unwrap();
    assert_eq!(
        (issuers[0].algorithms.len(), issuers[0].plain_jwt),
        (4, false)
    );
    assert_eq!(
        (issuers[1].algorithms.len(), issuers[1].plain_jwt),
        (1, true)
    );
    let json = r#"[{"issuer": "a", "audiences": ["b"], "jwks_url": "http://127.0.0.1:1/"}]"#;
    assert_eq!(
        read(json).unwrap()[0].jwks_url.as_deref(),
        Some("http://127.0.0.1:1/")
    );
}

#[test]
fn invalid_issuer_settings_report_specific_errors() {
    let one = |rest: &str| format!("[{{issuer: \"https://a\", audiences: [b], {rest}}}]");
    for (text, reason) in [
        ("[]".to_owned(), "between 1 and 64"),
        ("issuer: a".to_owned(), "invalid issuers file"),
        ("[{issuer: a}]".to_owned(), "audiences"),
        (one("namespaces: []"), "omit the field"),
        (
            "[{issuer: \"https://a\", audiences: []}]".to_owned(),
            "audiences",
        ),
        (
            "[{issuer: \"\", audiences: [b]}]".to_owned(),
            "the name must",
        ),
        (
            "[{issuer: \"a#b\", audiences: [b]}]".to_owned(),
            "the name must",
        ),
        (
            "[{issuer: a, audiences: [b]}]".to_owned(),
            "can't be used for OIDC discovery",
        ),
        (
            "[{issuer: \"http://a\", audiences: [b]}]".to_owned(),
            "https://",
        ),
        (one("algorithms: [HS256]"), "shared-secret"),
        (one("algorithms: [none]"), "none"),
        (one("algorithms: []"), "`algorithms` can't be empty"),
        (one("jwks_url: \"http://example.org/\""), "https://"),
        (
            one("jwks_url: \"https://c\", jwks_file: d"),
            "can't be used together",
        ),
        (one("jwks_file: d, ca_file: e"), "ca_file"),
        (one("secret: d"), "unknown field `secret`"),
        (
            "[{issuer: \"https://a\", audiences: [b]}, {issuer: \"https://a\", audiences: [b]}]"
                .to_owned(),
            "more than once",
        ),
    ] {
        let error = read(&text).expect_err(&text);
        assert!(error.contains(reason), "{text}: {error}");
    }
    assert!(Settings::read(std::path::Path::new("/no/such/file")).is_err());
}

#[test]
fn unreadable_ca_file_fails_at_startup() {
    let mut issuers =
        read("[{issuer: \"https://a\", audiences: [b], ca_file: /no/such/file}]").unwrap();
    let error = Issuers::new(issuers.split_off(0), |token, _| Ok(token)).expect_err("no such file");
    assert!(
        error.to_string().contains("https://a") && error.to_string().contains("/no/such/file"),
        "{error}"
    );
}

#[test]
fn issuer_name_is_limited_to_256_bytes() {
    let named = |bytes| {
        let name = "a".repeat(bytes);
        read(&format!(
            "[{{issuer: {name}, audiences: [b], jwks_file: c}}]"
        ))
    };
    assert_eq!(named(256).unwrap()[0].issuer.len(), 256);
    let error = named(257).unwrap_err();
    assert!(
        error.ends_with("the name must be 1 to 256 bytes long and can't contain '#'"),
        "{error}"
    );
}

/// If this were allowed, the issuer's subjects would own the sessions of any services that share
/// their names.
#[test]
fn issuer_cannot_share_its_name_with_issuer_of_cluster_tokens() {
    assert_eq!(
        read("[{issuer: quorate, audiences: [b], jwks_file: c}]").unwrap_err(),
        "issuer \"quorate\": this name is reserved for the cluster's own service tokens"
    );
}

#[test]
fn empty_rules_field_admits_nobody() {
    for field in ["rules:", "rules: null", "rules: []", "rules:\n  # - match:"] {
        let text = format!("- issuer: https://a\n  audiences: [b]\n  {field}\n");
        assert_eq!(read(&text).unwrap()[0].rules, Some(Vec::new()), "{field}");
    }
}

fn with(fields: &str) -> Result<Settings, String> {
    let text = format!("[{{issuer: 'https://a', audiences: [b], {fields}}}]");
    Ok(read(&text)?.remove(0))
}

#[test]
fn rules_that_could_match_by_accident_are_rejected() {
    for (rule, reason) in [
        ("", "at least one claim"),
        ("match: null", "at least one claim"),
        ("match: {}", "at least one claim"),
        ("match: {sub: a, ref: '*'}", "invalid pattern"),
        ("match: {sub: '**'}", "invalid pattern"),
        ("match: {sub: 'repo:*:main'}", "invalid pattern"),
        ("match: {sub: ''}", "invalid pattern"),
        ("match: {sub: null}", "invalid pattern"),
        ("match: {sub: a, sub: b}", "duplicate"),
        ("<<: {match: {sub: a}}, match: {ref: b}", "merge"),
        ("match: {sub: a}, prefx: b", "prefx"),
        ("match: {aud: b}", "any_subject: true"),
        ("match: {iss: 'https://*'}", "any_subject: true"),
        ("match: {iss: a, aud: b}", "any_subject: true"),
        ("match: {aud: b}, any_subject: false", "any_subject: true"),
        ("any_subject: true", "at least one claim"),
    ] {
        let error = with(&format!("rules: [{{namespace: a, {rule}}}]")).expect_err(rule);
        assert!(error.contains(reason), "{rule}: {error}");
    }
}

/// An operator who narrows a rule may leave `any_subject` behind. If that made the file invalid,
/// the wider rule would stay in force.
#[test]
fn rule_is_valid_with_any_subject_or_a_claim_that_tells_subjects_apart() {
    for rule in [
        "match: {aud: b}, any_subject: true",
        "match: {aud: b, sub: a}",
        "match: {aud: b, sub: a}, any_subject: true",
    ] {
        with(&format!("rules: [{{namespace: a, {rule}}}]")).expect(rule);
    }
}

#[test]
fn existing_tokens_stay_valid_only_if_settings_change_is_additive() {
    let one = "{match: {sub: a}, namespace: a}";
    let two = "{match: {sub: b}, namespace: b, keys: [b/]}";
    let before = with(&format!("namespaces: [a], rules: [{one}]")).unwrap();
    let mut after = with(&format!(
        "namespaces: [b, a], raw_keys: true, rules: [{two}, {one}]"
    ))
    .unwrap();
    assert!(!before.extends(&after));
    after.audiences.push("second-client".to_owned());
    assert!(after.extends(&before));

    let without_rules = with("namespaces: [a, b], raw_keys: true").unwrap();
    for (fields, extends) in [
        ("namespaces: [a, b, c], raw_keys: true", true),
        ("namespaces: [b, a], raw_keys: true", false),
        ("namespaces: [a], raw_keys: true", false),
        ("namespaces: [a, b]", false),
        ("namespaces: [a, b], raw_keys: true, rules: []", false),
    ] {
        assert_eq!(
            with(fields).unwrap().extends(&without_rules),
            extends,
            "{fields}"
        );
    }
}

#[test]
fn relative_paths_resolve_against_settings_file_directory() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("issuers.yaml");
    let text = "
        - {issuer: a, audiences: [b], jwks_file: keys}
        - {issuer: 'https://b', audiences: [b], ca_file: ca.pem}
        - {issuer: c, audiences: [b], jwks_file: /keys}";
    std::fs::write(&path, text).unwrap();
    let issuers = Settings::read(&path).unwrap();
    assert_eq!(issuers[0].jwks_file, Some(dir.path().join("keys")));
    assert_eq!(issuers[1].ca_file, Some(dir.path().join("ca.pem")));
    assert_eq!(issuers[2].jwks_file, Some("/keys".into()));
}
