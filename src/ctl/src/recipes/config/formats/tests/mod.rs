//! Tests the values we read from each format, and the errors and their line numbers.
//!
//! The expected values come from Spring Boot 4.2 and from dotenv 18 with dotenv-expand, apart from
//! the differences listed in the parent module's docs.

mod expansion;
mod numbers;
mod profile_files;
mod saved_forms;

use serde_json::json;

use super::*;

/// Merges files given as `(name, content)` pairs. Errors show the file name without its directory.
fn merged(files: &[(&str, &[u8])], profiles: &str) -> Result<Value, String> {
    let dir = tempfile::tempdir().unwrap();
    let mut paths = Vec::new();
    for (name, content) in files {
        let path = dir.path().join(name);
        std::fs::write(&path, content).unwrap();
        paths.push(path);
    }
    let prefix = format!("{}/", dir.path().display());
    let profiles: Vec<String> = profiles.split_whitespace().map(str::to_owned).collect();
    read_values(&paths, &profiles)
        .map(Value::from)
        .map_err(|exit| exit.text.unwrap().replace(&prefix, ""))
}

fn read(name: &str, text: &str) -> Result<Value, String> {
    merged(&[(name, text.as_bytes())], "")
}

/// Merges the named file on top of `base.yml`.
fn over(base: &str, name: &str, text: &str) -> Result<Value, String> {
    merged(
        &[("base.yml", base.as_bytes()), (name, text.as_bytes())],
        "",
    )
}

#[test]
fn nested_mappings_flatten_to_dotted_keys() {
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
fn yaml_scalar_stays_string_if_number_conversion_is_lossy() {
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
fn yaml_supports_aliases_and_merge_keys() {
    let text = "a: &a {x: 1, y: 1} # comment\nb:\n  x: 2\n  <<: [*a, {y: 3, z: 3}]\n";
    let expected = json!({"a.x": 1, "a.y": 1, "b.x": 2, "b.y": 1, "b.z": 3});
    assert_eq!(read("a.yaml", text).unwrap(), expected);
}

#[test]
fn documents_are_selected_by_profile_and_stripped_of_their_conditions() {
    let shared = b"---\nport: 0\n---\nspring.config.activate.on-profile: chaos\nchaos: true\n\
        ---\nspring: {config: {activate: {onProfile: docker}}}\nhost: db\n---\n";
    let own = b"spring.config.activate.on-profile=default\nid=1\n\
        #---\nspring.config.activate.on-profile=docker\nport=80";
    let files: [(&str, &[u8]); 2] = [("a.yml", shared), ("b.properties", own)];
    for (profiles, expected) in [
        ("", json!({"port": 0, "id": 1})),
        ("docker", json!({"port": 80, "host": "db"})),
        ("chaos", json!({"port": 0, "chaos": true})),
    ] {
        assert_eq!(merged(&files, profiles).unwrap(), expected, "{profiles}");
    }
}

#[test]
fn profile_conditions_support_expressions() {
    let applies = |head: &str, condition: &str, profiles: &str| {
        let text = format!("{head}\n---\nspring.config.activate.on-profile: {condition}\nx: 1");
        merged(&[("a.yml", text.as_bytes())], profiles).map(|values| values["x"] == 1)
    };
    for (head, condition, profiles, expected) in [
        ("spring.profiles.active: a", "a & b", "", false),
        ("", "'!c & (b | a)'", "a", true),
        ("", "b, a", "a", true),
        ("", "[b, c]", "default", false),
        ("", "", "", true),
        ("spring.profiles.active: a", "a", "", true),
        ("spring.profiles.active: a", "default", "", false),
        ("spring.profiles.active: ${A}", "b", "b", true),
        ("spring.profiles.default: a", "a", "", true),
        ("spring.profiles.include: b", "a & b", "a", true),
        ("spring.profiles.group: {a: [b], b: 'a,c'}", "c", "a", true),
    ] {
        let result = applies(head, condition, profiles);
        assert_eq!(result, Ok(expected), "{head} {condition}");
    }
    let error = applies("", "a & b | c", "a").unwrap_err();
    assert!(
        error.starts_with("a.yml:3: invalid profile expression"),
        "{error}"
    );
    let error = applies("spring.profiles.active: ${A:a}", "a", "").unwrap_err();
    assert!(error.starts_with("a.yml:1: placeholders"), "{error}");
}

#[test]
fn profile_that_selects_nothing_is_rejected() {
    let base = b"spring.profiles: {active: stage, group: {live: [eu], db: [my-sql], all: [db]}}\n\
        ---\nspring.config.activate.on-profile: prod & eu\na: 1\n\
        ---\nspring.config.activate.on-profile: '!test'\nb: 1";
    let files: [(&str, &[u8]); 2] = [("application.yml", base), ("vets-my-sql.yml", b"c: 1")];
    for profiles in ["prod eu", "prod live", "test", "my-sql", "all", "default"] {
        assert!(merged(&files, profiles).is_ok(), "{profiles}");
    }
    for profile in ["prdo", "stage", "prod", "live"] {
        let error = merged(&files, &format!("test {profile}")).unwrap_err();
        let expected =
            format!("{profile:?} selects no file or document (available: default, eu, prod, test)");
        assert!(error.contains(&expected), "{error}");
    }
    let error = merged(&files[1..], "prod").unwrap_err();
    assert!(error.contains("\"prod\" selects no file"), "{error}");
}

#[test]
fn file_of_inactive_profile_is_rejected() {
    let files: [(&str, &[u8]); 3] = [
        ("application.yml", b"db: localhost"),
        ("application-prod.yml", b"db: prod"),
        ("application-dev.yml", b"db: dev"),
    ];
    assert_eq!(merged(&files[..2], "prod").unwrap(), json!({"db": "prod"}));
    let error = merged(&files, "prod").unwrap_err();
    let expected = "application-dev.yml: profile \"dev\" isn't active";
    assert!(error.starts_with(expected), "{error}");
    for profiles in ["", "prod dev"] {
        assert_eq!(merged(&files, profiles).unwrap(), json!({"db": "dev"}));
    }
}

#[test]
fn separator_next_to_comment_does_not_start_document() {
    for (lines, separates) in [
        ("#---", true),
        ("!---  ", true),
        ("! c\n#---", true),
        ("# c\n\n#---", false),
        ("#---\n! c", false),
        (" #---", false),
        ("#----", false),
    ] {
        let text = format!("a=1\n{lines}\nspring.config.activate.on-profile=other");
        let values = read("a.properties", &text).unwrap();
        assert_eq!(values["a"] == 1, separates, "{lines}");
    }
}

#[test]
fn only_explicit_null_deletes_key() {
    let base = "db: {host: h}\nuser: u\nold: {a: 1}\ndebug:\nlist:\n-\n- ~";
    let later = "db:\n#  host: i\nuser:\nold: ~";
    let expected = json!({"db.host": "h", "user": "", "debug": "", "list": ["", null]});
    assert_eq!(over(base, "a.yml", later).unwrap(), expected);
}

#[test]
fn later_list_replaces_entire_earlier_list() {
    let base = b"hosts[0]=dev1\nhosts[1]=dev2";
    let files: [(&str, &[u8]); 2] = [("a.properties", base), ("b.properties", b"hosts[0]=prod")];
    assert_eq!(merged(&files, "").unwrap(), json!({"hosts": ["prod"]}));
    let later = "r[1].id=b\nr[0].id=a\nr[0].to[0]=x\nr[0].tls.on=true\nm[a.b]=2";
    let expected =
        json!({"r": [{"id": "a", "to": ["x"], "tls.on": true}, {"id": "b"}], "m[a.b]": 2});
    let base = "r: [1, 2, 3]\nm: {'[a.b]': 1}";
    assert_eq!(over(base, "a.properties", later).unwrap(), expected);
}

#[test]
fn later_file_can_override_part_of_a_feature_flag() {
    let mut flag = json!({
        "state": "ENABLED",
        "variants": {"v1.0": {"a": null}, "v1": {"b": 1}},
        "defaultVariant": "v1.0",
        "targeting": {"if": [true, "v1"]}
    });
    let base = json!({"new": {"cart": flag}}).to_string();
    flag["defaultVariant"] = "v1".into();
    for (name, text) in [
        ("a.yml", "new.cart: {defaultVariant: v1}"),
        ("a.properties", "new.cart.defaultVariant=v1"),
    ] {
        assert_eq!(over(&base, name, text).unwrap(), json!({"new.cart": flag}));
    }
    let values = over(&base, "a.yml", "new.cart.targeting: {var: v}").unwrap();
    assert_eq!(values["new.cart"]["targeting"], json!({"var": "v"}));
    let values = over(&base, "a.properties", "new.cart.variants.v1.c=2").unwrap();
    assert_eq!(
        values["new.cart"]["variants"]["v1"],
        json!({"b": 1, "c": 2})
    );
    let values = over(&base, "a.yml", "new.cart.targeting: null").unwrap();
    assert_eq!(values["new.cart"].get("targeting"), None);
}

#[test]
fn ambiguous_override_is_rejected() {
    let base = "cache: {size: 5}\npool-size: 1\nlevel: {org.web: DEBUG}";
    for (text, reason) in [
        ("cache: false", "cache is defined as both"),
        ("pool-size: {max: 1}", "pool-size is defined as both"),
        ("poolSize: 2", "pool-size and poolSize"),
    ] {
        let error = over(base, "a.yml", text).unwrap_err();
        assert!(error.starts_with(&format!("a.yml:1: {reason}")), "{error}");
    }
    let later = "cache: false\ncache.size: null\nlevel: {org: INFO}";
    let expected =
        json!({"cache": false, "pool-size": 1, "level.org": "INFO", "level.org.web": "DEBUG"});
    assert_eq!(over(base, "a.yml", later).unwrap(), expected);
}

#[test]
fn identical_duplicate_keys_are_merged() {
    for (name, text) in [
        ("a.yml", "a.b: '*'\na: {b: \"*\"}"),
        ("a.properties", "a.b=*\na.b=*"),
    ] {
        assert_eq!(read(name, text).unwrap(), json!({"a.b": "*"}));
    }
}

#[test]
fn later_file_overrides_earlier_file_one_key_at_a_time() {
    let base = b"spring: {jpa: {open: false}, mail: {host: a}, mailer: 1}\nlist: [1, 2]\ncpu: {}";
    let prod = b"spring: {cache: 1, mail: null}\nlist: [3]\ncpu: {max: 2}";
    let expected = json!({
        "spring.jpa.open": false, "spring.mailer": 1, "spring.cache": 1, "list": [3], "cpu.max": 2
    });
    assert_eq!(
        merged(&[("a.yml", base), ("b.yml", prod)], "").unwrap(),
        expected
    );
}

#[test]
fn properties_parsing_matches_java() {
    let text = "# C:\\users\n! c\na = 1\na.b: x,\\\n   y\nc\\ d ${e}\nf\ng=ü\\uD83D\\uDE00\\\\u";
    let expected = json!({"a": 1, "a.b": "x,y", "c d": "${e}", "f": "", "g": "ü😀\\u"});
    assert_eq!(read("a.properties", text).unwrap(), expected);
    assert_eq!(read("a.properties", "a=ü\\").unwrap()["a"], "ü");
}

#[test]
fn property_is_typed_only_if_it_round_trips() {
    let value = |text: &str| read("a.properties", &format!("a={text}")).unwrap()["a"].take();
    for text in ["5", "-5", "0.25", "true", "false"] {
        assert_eq!(value(text).to_string(), text);
    }
    let large = "9007199254740993";
    for text in [
        "05", "1.0", "1.10", "1e3", "-0", "5 ", "0.0001", "True", "null", large,
    ] {
        assert_eq!(value(text), text);
    }
}

#[test]
fn env_file_parsing_matches_dotenv() {
    for (line, value) in [
        ("export A = two words  # comment", "two words"),
        ("A= # comment", ""),
        ("A=", ""),
        ("A=it's", "it's"),
        ("A='`id`'", "`id`"),
        ("A=a`b", "a`b"),
        ("A='x\n# \\n' # comment", "x\n# \\n"),
        (r#"A="${B}\r\n\$B""#, "1\r\n$B"),
        (r#"A="C:\temp\d""#, r"C:\temp\d"),
        (r"A='C:\temp\new'", r"C:\temp\new"),
        ("A=ad:$B/${B}0", "ad:1/10"),
        (r"A=\$B \$1 5$", "$B $1 5$"),
        ("A=${B:-x}${C:-${B}y}${B:+z}${C+z}", "11yz"),
        ("A=${PATH:-none}", "none"),
        ("A=${A:-80}", "80"),
        ("A='$2y$PATH'", "$2y$PATH"),
    ] {
        let values = read(".env.example", &format!("# it's\n\nB=1\r\n{line}")).unwrap();
        assert_eq!(values, json!({"A": value, "B": "1"}), "{line}");
    }
    let values = read(".env", "E=\nA=${E-x},${E:-x},${E+x},${E:+x}").unwrap();
    assert_eq!(values["A"], ",x,x,");
}

#[test]
fn env_line_that_may_not_mean_what_it_says_is_rejected() {
    for (line, reason) in [
        (r#"B="C:\temp\new""#, r"B has an ambiguous \n or \r"),
        (r#"B="C:\repo\src""#, r"B has an ambiguous \n or \r"),
        ("B=`date`", "B has an ambiguous pair of backquotes"),
        ("B=\"on `date`\"", "B has an ambiguous pair of backquotes"),
        ("B=v`date`", "B has an ambiguous pair of backquotes"),
        ("\u{feff}B=2", "found a byte order mark"),
        ("\u{feff}# comment", "found a byte order mark"),
        ("B=2\u{feff}C=3", "found a byte order mark"),
    ] {
        let error = read(".env", &format!("A=1\n{line}")).unwrap_err();
        assert!(error.starts_with(&format!(".env:2: {reason}")), "{error}");
    }
}

#[test]
fn fractional_number_is_rejected_where_a_rule_needs_text() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("flags.yaml");
    let both_ways = |rule: &str| {
        let flag = |rule: &str| {
            format!("{{state: ENABLED, variants: {{a: 0.10}}, targeting: {{if: [{rule}, a]}}}}")
        };
        let shared = flag("{$ref: r}");
        let file = format!("flags: {{f: {shared}}}\n$evaluators: {{r: {rule}}}");
        std::fs::write(&path, file).unwrap();
        let flags = read_flags(&path).map(Value::from);
        let settings = read("a.yaml", &format!("f: {}", flag(rule)));
        [flags.map_err(|exit| exit.text.unwrap()), settings]
    };
    for (operator, comparison) in [("sem_ver", "'>=',"), ("starts_with", ""), ("ends_with", "")] {
        let rule = |operand: &str| format!("{{{operator}: [{{var: v}}, {comparison} {operand}]}}");
        for result in both_ways(&rule("1.10")) {
            let error = result.unwrap_err();
            let expected = format!("flag f: {operator} needs text");
            assert!(error.contains(&expected), "{error}");
        }
        for result in both_ways(&rule("'1.10'")) {
            let operands = result.unwrap()["f"]["targeting"]["if"][0][operator].take();
            assert_eq!(operands.as_array().unwrap().last().unwrap(), "1.10");
        }
    }
    for rule in ["{'>': [{var: v}, 1.10]}", "{sem_ver: [{var: v}, '=', 2]}"] {
        assert!(both_ways(rule).iter().all(Result::is_ok), "{rule}");
    }
}

#[test]
fn parse_error_includes_file_and_line() {
    for (name, text, reason) in [
        ("a.yaml", "a: {b: 1}\na: {c: 2}", "duplicate key a"),
        ("a.yaml", "a.b: 1\na: {b: 2}", "duplicate key a.b"),
        ("a.yaml", "a:\n- {b: 1, b: 2}", "duplicate key b"),
        ("a.yaml", "a: 1\nb: c: d", ""),
        ("a.yaml", "a: 1\nb: !Ref c", "unsupported tag !Ref"),
        ("a.yaml", "a: 1\nb: &b [*b]", ""),
        ("a.json", "{\"a\": 1,\n\"a\": 2\n}", "duplicate key a"),
        ("a.json", "{\"a\": 1,\n,}", "key must be a string"),
        (
            "a.json",
            "{\"a\": 1e30,\n\"b\": 123456789012345678901}",
            "123456789012345678901 doesn't fit",
        ),
        ("a.toml", "a = 1\na = 2", "duplicate key"),
        ("a.toml", "a = 1\nb = c", ""),
        ("a.properties", "a=1\na=2", "duplicate key a"),
        ("a.properties", "a=1\nb=\\u12", "Malformed"),
        (
            "a.properties",
            "a[0]=1\na[2]=2",
            "found a[2], but a[1] is missing",
        ),
        (
            "a.properties",
            "a=1\nb[]=1,2",
            "found b[], but b[0] is missing",
        ),
        ("a.properties", "a=1\na[0]=2", "duplicate key a"),
        ("a.properties", "a=1\nb={cipher}0f", "b has a {cipher}"),
        ("a.yaml", "a: 1\nb: [{c: '{cipher}0f'}]", "b has a {cipher}"),
        (
            "a.yaml",
            "a: 1\nspring.profiles: dev",
            "spring.profiles is not supported",
        ),
        (
            "a.yaml",
            "a: 1\nspring.config.activate.on-cloud-platform: x",
            "spring.config.activate.on-cloud-platform is not supported",
        ),
        (".env", "A=1\nB=$PATH", "variable PATH is not defined"),
        (".env", "A=1\nB=$(id)", "command substitution"),
        (".env", "A=1\nB=${A", "variable reference is missing"),
        (".env", "A=1\nB=\"a\\\nb\"", "B has an ambiguous backslash"),
        (
            ".env",
            "A=1\nspring.config.activate.on-profile=a",
            "spring.config.activate is not supported",
        ),
        (".env", "A=1\nB=x#y", "B has an ambiguous #"),
        (".env", "A=1\nB='$A'", "B has an ambiguous variable"),
        (".env", "A=1\nB=\"\\\"\"", "B has an ambiguous backslash"),
        (".env", "A=1\nA=2", "duplicate key A"),
        (".env", "A=1\nB=\"open\nC=3", "expected"),
    ] {
        let error = read(name, text).unwrap_err();
        assert!(
            error.starts_with(&format!("{name}:2: {reason}")),
            "{text}: {error}"
        );
    }
    assert!(
        read("a.yaml", "[1]")
            .unwrap_err()
            .contains("expected a mapping")
    );
    assert!(read("a.conf", "\0").unwrap_err().contains("--file"));
}

#[test]
fn flagd_references_are_inlined() {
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
    assert!(
        flagd::flags_of(&file("c"))
            .unwrap_err()
            .contains("circular")
    );
    assert_eq!(
        flagd::flags_of(&file("d")).unwrap_err(),
        "flag f: d is not defined in $evaluators"
    );
}
