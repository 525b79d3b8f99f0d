//! Tests `.env` references against a real shell, and the limits on every kind of expansion.

use std::process::Command;

use serde_json::{Value, json};
use testkit::Rng;

use super::super::flagd;
use super::{merged, read};

/// Merges `.env` files named `0.env`, `1.env`, and so on.
fn env(texts: &[&str]) -> Result<Value, String> {
    let names: Vec<String> = (0..texts.len()).map(|at| format!("{at}.env")).collect();
    let files = names.iter().zip(texts);
    let files = files.map(|(name, text)| (name.as_str(), text.as_bytes()));
    merged(&files.collect::<Vec<_>>(), "")
}

/// Returns the value of `V` after a shell has run the files, or `None` if the shell fails.
fn shell(texts: &[&str]) -> Option<String> {
    let script = format!("{}\nprintf %s \"$V\"", texts.join("\n"));
    let mut command = Command::new("/bin/sh");
    let output = command.env_clear().args(["-euc", &script]).output();
    let output = Some(output.unwrap()).filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).unwrap())
}

#[test]
fn references_expand_as_in_a_shell() {
    let cases: [(&[&str], &str); 12] = [
        (&["V=-Xmx1g", "V=\"${V:-} -Da\""], "-Xmx1g -Da"),
        (&["V=a", "V=\"$V b\"", "V=${V}c"], "a bc"),
        (&["V=9000", "V=${V:-80}"], "9000"),
        (&["V=", "V=${V:-80}"], "80"),
        (&["H=db\nV=pg://${H:?must be non-empty}/a"], "pg://db/a"),
        (&["E=\nV=${E?a+b}."], "."),
        (&["A=1\nV=${A:+${B:-x-y}+$A}"], "x-y+1"),
        (&["A='$B'\nV=$A\\$A"], "$B$A"),
        (&["A=1\nV=\"$ $/ $ü$Aü 5$\""], "$ $/ $ü1ü 5$"),
        (&["A=1\nV=$A", "A=2\nV=$A"], "2"),
        (&["A=1\nV=$A", "A=1"], "1"),
        (&["A=1\nV=${A:+on}", "A=2"], "on"),
    ];
    for (texts, expected) in cases {
        assert_eq!(shell(texts).unwrap(), expected, "{texts:?}");
        assert_eq!(env(texts).unwrap()["V"], expected, "{texts:?}");
    }
}

#[test]
fn random_references_match_a_shell_or_are_rejected() {
    let pieces: Vec<&str> = "$A $E $V $U ${A} ${V} ${A:- ${E:- ${E- ${U- ${A+ ${E:+ ${U+ ${A:? \
        ${E? ${U:= ${A# ${A: } } } } } x - + : { ' \\$ $ $1 é"
        .split(' ')
        .collect();
    let mut rng = Rng::new(1);
    let mut compared = 0;
    for _ in 0..600 {
        let word: String = (0..=rng.index(4)).map(|_| rng.pick(&pieces)).collect();
        let quote = rng.pick(&["", "\""]);
        // Without a `$`, a value follows dotenv's rules for quotes.
        let line = format!("V={quote}${{E}}{word}{quote}");
        let texts = ["A=a\nE=\nV=v", &line];
        if let Ok(values) = env(&texts) {
            let found = values["V"].as_str().map(str::to_owned);
            assert_eq!(found, shell(&texts), "{line}");
            compared += 1;
        }
    }
    assert!(compared > 100, "only {compared} values were accepted");
}

#[test]
fn unsupported_reference_is_rejected_by_name() {
    for (value, reason) in [
        ("${A:=x-y}", "${A:=x-y} is not supported"),
        ("${A%-*}", "${A%-*} is not supported"),
        ("${A/-/+}", "${A/-/+} is not supported"),
        ("${A:1}", "${A:1} is not supported"),
        ("${A:}", "${A:} is not supported"),
        ("\"${#A}\"", "${#A} is not supported"),
        ("${a.b}", "${a.b} is not supported"),
        ("${}", "${} is not supported"),
        ("${1:-x}", "${1:-x} is not supported"),
        ("$2y$10", "shell parameter $2 is not supported"),
        ("pa$$", "shell parameter $$ is not supported"),
        ("${U:?set it}", "${U:?set it} requires U"),
        ("${A:-{}}", "{ is not supported inside ${A…}"),
        ("\"${U:-'x'}\"", "' is not supported inside ${U…}"),
        ("${U:-\"x\"}", "V has an ambiguous quote or backslash"),
        ("\\\\$A", "V has an ambiguous quote or backslash"),
        ("$V", "variable V is not defined"),
    ] {
        let error = env(&[&format!("A=1\nV={value}")]).unwrap_err();
        assert!(error.starts_with(&format!("0.env:2: {reason}")), "{error}");
    }
}

#[test]
fn reference_to_variable_that_changes_later_is_rejected() {
    let cases: [(&[&str], &str); 4] = [
        (&["V=$A\nA=1"], "0.env:2"),
        (&["V=$A\nA=$V"], "0.env:2"),
        (&["V=${A:-0}", "A=1"], "1.env:1"),
        (&["A=localhost", "V=pg://$A", "\nA=prod"], "2.env:2"),
    ];
    for (texts, place) in cases {
        let error = env(texts).unwrap_err();
        let expected = format!("V refers to A, which is set later, at {place};");
        assert!(error.contains(&expected), "{error}");
    }
}

#[test]
fn only_final_values_in_env_files_are_expanded() {
    let files: [(&str, &[u8]); 3] = [
        (".env", b"PORT=1\nKEY=$UNDEFINED"),
        (".env.prod", b"KEY=k"),
        ("a.yml", b"url: ${PORT}"),
    ];
    let expected = json!({"PORT": "1", "KEY": "k", "url": "${PORT}"});
    assert_eq!(merged(&files, "").unwrap(), expected);
}

#[test]
fn expansion_limit_counts_bytes() {
    let long = "x".repeat(100_000);
    let lines = |line: &dyn Fn(usize) -> String| (1..100).map(line).collect::<String>();
    let aliases = "- *a\n".repeat(100);
    let doubling = lines(&|at| format!("a{at}: &a{at} [*a{0}, *a{0}]\n", at - 1));
    let references = lines(&|at| format!("B{at}=$A\n"));
    for (name, text) in [
        ("a.yml", format!("a: &a {long}\nb:\n{aliases}")),
        ("a.yml", format!("a: &a\n  ? {long}\n  : 1\nb:\n{aliases}")),
        ("a.yml", format!("a0: &a0 x\n{doubling}")),
        (".env", format!("A={long}\n{references}")),
    ] {
        let error = read(name, &text).unwrap_err();
        assert!(error.contains("expand beyond the limit"), "{error}");
    }
    let nested = json!({&long: {"a": 1, "b": 2}}).to_string();
    let error = read("a.json", &nested).unwrap_err();
    assert_eq!(error, "a.json:1: key is longer than 512 bytes");
    let few = read("a.yml", &format!("a: &a {long}\nb: [*a, *a]")).unwrap();
    assert_eq!(few["b"], json!([long, long]));
}

#[test]
fn flagd_expansion_limit_counts_bytes() {
    let long = "x".repeat(100_000);
    let flag = json!({"state": "ENABLED", "variants": {}, "targeting": {"$ref": "a"}});
    let flags: Value = (0..100).map(|at| (at.to_string(), flag.clone())).collect();
    for file in [
        json!({"flags": flags, "$evaluators": {"a": {"var": long}}}),
        json!({"flags": flags, "$evaluators": {"a": {}}, "metadata": {"a": long}}),
    ] {
        let error = flagd::flags_of(&file).unwrap_err();
        assert!(error.contains("beyond the limit"), "{error}");
    }
}
