//! Tests word splitting, numbers, tables, Go formatting, and transaction comparisons.
//!
//! Only the tests in [`check`], [`discovery`], and [`recipes`] need a server.

mod check;
mod discovery;
mod recipes;

use std::ffi::{OsStr, OsString};
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use etcd_client::pb::compare::{CompareResult, CompareTarget, TargetUnion};

use crate::connect;
use crate::exit::Exit;
use crate::flags::{Command, Ctl, ETCDCTL, User, commands, parsed, with_command_first};
use crate::keys::txn::compare;
use crate::namespace::Namespace;
use crate::number::{signed, unsigned};
use crate::shell_words::{split, unquote};
use crate::show::go_format::{quoted, size};
use crate::show::{Table, table};

#[test]
fn line_splitting_matches_shell_and_go() {
    let words = |line: &str| {
        split(line.as_bytes()).map(|words| words.join(OsStr::new("|")).into_string().unwrap())
    };
    assert_eq!(words("put  a b"), Some("put|a|b".to_owned()));
    assert_eq!(
        words(r#"put "a b" 'c "d"'"#),
        Some(r#"put|a b|c "d""#.to_owned())
    );
    assert_eq!(
        words(r#"put "\x41\n\"\u00e9\101""#),
        Some("put|A\n\"éA".to_owned())
    );
    assert_eq!(words(r#"put "" x"#), Some("put||x".to_owned()));
    for broken in [r#"put "a"#, "put 'a", r#"put "\q""#, r#"put "\x4"#, r#""\"#] {
        assert_eq!(words(broken), None, "{broken}");
    }
    assert_eq!(unquote(b"`a\\b`c"), Some((b"a\\b".to_vec(), &b"c"[..])));
    assert_eq!(unquote(br#""\xff\376""#).unwrap().0, b"\xff\xfe");
}

#[test]
fn comparison_parsing_matches_etcdctl() {
    let compare = |line: &str| compare(line.as_bytes());
    let compared = compare(r#"mod("k") > "3""#).unwrap();
    assert_eq!(
        (compared.result(), compared.target()),
        (CompareResult::Greater, CompareTarget::Mod)
    );
    assert_eq!(compared.target_union, Some(TargetUnion::ModRevision(3)));
    assert_eq!(
        compare(r#"lease("k") = "ff""#).unwrap().target_union,
        Some(TargetUnion::Lease(255))
    );
    assert_eq!(
        compare(r#"val("k") != "a b""#).unwrap().target_union,
        Some(TargetUnion::Value("a b".into()))
    );
    let rejection = |line: &str| {
        let exit = compare(line).unwrap_err();
        assert_eq!(exit.code, 3);
        exit.text.unwrap()
    };
    assert_eq!(
        rejection("mod(k) = \"1\""),
        r#"malformed comparison: mod(k) = "1"; got mod("")  """#
    );
    assert_eq!(
        rejection("x(\"k\") = \"1\""),
        r#"malformed comparison: x("k") = "1" (unknown target x)"#
    );
    assert_eq!(
        rejection("mod(\"k\") = \"a\""),
        r#"invalid txn compare request: mod("k") = "a""#
    );
    assert_eq!(rejection("nothing"), "malformed comparison: nothing");
    assert!(rejection("mod(\"k\") ~ \"1\"").contains("unknown operator ~"));
}

#[test]
fn number_parse_errors_match_go() {
    assert_eq!(signed("-f", 16), Ok(-15));
    assert_eq!(
        signed("x", 10).unwrap_err(),
        r#"strconv.ParseInt: parsing "x": invalid syntax"#
    );
    assert_eq!(
        unsigned("-1", 10).unwrap_err(),
        r#"strconv.ParseUint: parsing "-1": invalid syntax"#
    );
    let long = unsigned("fffffffffffffffff", 16).unwrap_err();
    assert_eq!(
        long,
        r#"strconv.ParseUint: parsing "fffffffffffffffff": value out of range"#
    );
}

#[test]
fn keepalive_flags_match_etcdctl() {
    let config = |flag: &str| {
        let ctl = ctl(&format!("etcdctl get k {flag}"));
        connect::config(&ctl.global, &ctl.command).unwrap()
    };
    assert_eq!(config("--keepalive-time=0").keep_alive_time, None);
    assert_eq!(
        config("--keepalive-time=1m30s").keep_alive_time,
        Some(Duration::from_secs(90))
    );
    assert_eq!(
        config("--keepalive-timeout=0").keep_alive_timeout,
        Duration::from_secs(20)
    );
}

#[test]
fn string_and_size_formatting_matches_go() {
    assert_eq!(quoted(b"a\"\\\n\x01\xff\xc3\xa9"), r#""a\"\\\n\x01\xffé""#);
    let sizes = [
        (9, "9 B"),
        (10, "10 B"),
        (999, "999 B"),
        (1000, "1.0 kB"),
        (20_480, "20 kB"),
        (9_960, "10 kB"),
        (2_100_000, "2.1 MB"),
    ];
    for (bytes, shown) in sizes {
        assert_eq!(size(bytes), shown);
    }
}

#[test]
fn tables_right_align_cells_and_center_headers() {
    let table = Table {
        head: vec!["Endpoint", "Id"],
        rows: vec![vec!["a".to_owned(), "12345".to_owned()]],
    };
    let drawn = "+----------+-------+\n| ENDPOINT |  ID   |\n+----------+-------+\n|        a | \
        12345 |\n+----------+-------+\n";
    assert_eq!(table.render(), drawn);
    assert_eq!(table.lines(), "a, 12345\n");
}

#[test]
fn tables_align_wide_characters() {
    let rows = ["東京", "osaka"].map(|name| vec![name.to_owned()]);
    let drawn = "+-------+\n| NAME  |\n+-------+\n|  東京 |\n| osaka |\n+-------+\n";
    assert_eq!(table(vec!["name"], rows.into()), drawn);
}

#[test]
fn table_without_rows_has_no_bottom_border() {
    assert_eq!(table(vec!["id"], Vec::new()), "+----+\n| ID |\n+----+\n");
}

#[test]
fn table_keeps_a_very_wide_cell_whole() {
    let drawn = table(vec!["value"], vec![vec!["x".repeat(70_000)]]);
    assert_eq!(drawn.matches('x').count(), 70_000);
}

#[test]
fn flags_may_precede_command() {
    let ordered = |line: &str| {
        let arguments: Vec<_> = line.split(' ').map(OsString::from).collect();
        let all = commands(arguments[0].to_str().unwrap());
        with_command_first(&all, arguments).join(OsStr::new(" "))
    };
    assert_eq!(
        ordered("etcdctl --consistency=s get a"),
        "etcdctl get --consistency=s a"
    );
    assert_eq!(
        ordered("etcdctl --hex -w json mem list --x"),
        "etcdctl mem list --hex -w json --x"
    );
    assert_eq!(
        ordered("etcdctl --endpoints a put snapshot status"),
        "etcdctl put --endpoints a snapshot status"
    );
    assert_eq!(
        ordered("quorate --ns pay -o json queue list"),
        "quorate queue list --ns pay -o json"
    );
    assert_eq!(
        ordered("quorate --wait 0s --hex=true lock a"),
        "quorate lock --wait 0s --hex=true a"
    );
    assert_eq!(
        ordered("quorate --interactive txn"),
        "quorate txn --interactive"
    );
    for line in [
        "etcdctl get a --hex",
        "etcdctl --help",
        "etcdctl",
        "etcdctl -w json",
        "etcdctl l a",
    ] {
        assert_eq!(ordered(line), line);
    }
}

#[test]
fn unambiguous_command_prefixes_are_accepted() {
    use clap::Parser;
    let parsed =
        |line: &str| Ctl::try_parse_from(line.split(' ')).map(|ctl| format!("{:?}", ctl.command));
    for (short, long) in [
        ("etcdctl compact 5", "etcdctl compaction 5"),
        ("etcdctl compac 5", "etcdctl compaction 5"),
        ("etcdctl mem l", "etcdctl member list"),
        ("etcdctl snap save f", "etcdctl snapshot save f"),
        ("etcdctl role li", "etcdctl role list"),
        ("etcdctl vers", "etcdctl version"),
    ] {
        assert_eq!(parsed(short).expect(short), parsed(long).expect(long));
    }
    assert!(parsed("etcdctl l").is_err(), "lease or lock");
}

/// Returns the lock's key prefix for a command line, or the exit code if there's an error.
fn lock(words: &str) -> Result<String, u8> {
    let matches = commands("quorate")
        .try_get_matches_from(words.split(' '))
        .map_err(|_| 1)?;
    let name = matches
        .subcommand()
        .unwrap()
        .1
        .get_one::<OsString>("name")
        .unwrap();
    Namespace::given(&matches)
        .unwrap()
        .etcd_name("locks", name.to_str().unwrap())
        .map_err(|exit| exit.code)
}

#[test]
fn lock_command_uses_same_keys_as_rest_api() {
    for (words, key) in [
        (
            "quorate lock --ns default nightly",
            "/default/locks/nightly",
        ),
        (
            "quorate lock --ns payments a/b%",
            "/payments/locks/a%2Fb%25",
        ),
    ] {
        assert_eq!(lock(words).as_deref(), Ok(key), "{words}");
    }
    assert_eq!(
        lock("quorate lock --ns default /my/app"),
        Err(128),
        "etcdctl means another lock"
    );
    assert_eq!(lock("quorate lock .."), Err(128));
    for namespace in ["a/b", "_a", "-", "--", "ü"] {
        assert_eq!(
            lock(&format!("quorate lock --ns={namespace} a")),
            Err(1),
            "{namespace}"
        );
    }
}

#[test]
fn etcdctl_rejects_namespace_flag() {
    let parsed = |words: &str| commands(ETCDCTL).try_get_matches_from(words.split(' '));
    assert!(parsed("etcdctl lock --ns a nightly").is_err());
    assert_eq!(
        Namespace::given(&parsed("etcdctl lock nightly").unwrap()),
        None
    );
}

#[test]
fn auth_token_flag_conflicts_with_user_flag_and_is_not_sent_to_mirror() {
    use clap::Parser;
    let parsed = |line: &str| Ctl::try_parse_from(line.split(' ')).unwrap();
    let ctl = parsed("etcdctl make-mirror other:2379 --auth-jwt-token t");
    let source = connect::config(&ctl.global, &ctl.command).unwrap();
    assert!(source.token.is_some());
    let Command::MakeMirror(flags) = &ctl.command else {
        panic!("another command")
    };
    assert!(
        connect::destination(&source, flags)
            .unwrap()
            .token
            .is_none()
    );
    let both = parsed("etcdctl get k --auth-jwt-token t --user a:b");
    assert_eq!(
        connect::config(&both.global, &both.command)
            .unwrap_err()
            .code,
        128
    );
}

#[test]
fn any_credential_makes_bare_remote_endpoint_use_https() {
    let endpoints = |command: &str| {
        let line = format!("quorate {command} --endpoints n1:1,localhost:1,http://n2:1");
        let arguments: Vec<_> = line.split(' ').map(OsString::from).collect();
        let matches = parsed(commands("quorate"), &arguments).unwrap();
        let mut global = Ctl::from_matches(&matches).unwrap().global;
        connect::default_to_https(&mut global, &matches);
        global.endpoints.join(",")
    };
    assert_eq!(endpoints("lock job"), "n1:1,localhost:1,http://n2:1");
    for command in [
        "get k --user a:b",
        "get k --auth-jwt-token t",
        "lock job --token-file token",
        "config follow shop/prod --to out --token-file token",
    ] {
        assert_eq!(endpoints(command), "https://n1:1,localhost:1,http://n2:1");
    }
}

/// Parses a command line the same way the real CLI does.
fn ctl(line: &str) -> Ctl {
    let arguments: Vec<_> = line.split(' ').map(OsString::from).collect();
    let all = commands(arguments[0].to_str().unwrap());
    Ctl::from_matches(&parsed(all, &arguments).expect(line)).expect(line)
}

#[test]
fn boolean_flags_accept_explicit_values() {
    let is_interactive = |line: &str| match ctl(line).command {
        Command::Txn(flags) => flags.interactive,
        Command::Watch(flags) => flags.interactive,
        Command::User(User::Add(flags)) => flags.interactive,
        _ => panic!("{line} is another command"),
    };
    for command in ["txn", "watch"] {
        for flag in ["--interactive", "--interactive=true", "-i"] {
            assert!(
                is_interactive(&format!("etcdctl {command} {flag}")),
                "{command} {flag}"
            );
        }
        for flag in [
            "--interactive=false",
            "--interactive=0",
            "-i=false",
            "--hex",
        ] {
            assert!(
                !is_interactive(&format!("etcdctl {command} {flag}")),
                "{command} {flag}"
            );
        }
    }
    assert!(is_interactive(
        "etcdctl user add a --interactive --insecure-transport=false"
    ));
    assert!(!is_interactive("etcdctl user add a --interactive=F"));
    let Command::Get(get) = ctl("quorate get a --prefix=T --keys-only=0 --limit=1").command else {
        panic!()
    };
    assert_eq!((get.prefix, get.keys_only, get.limit), (true, false, 1));
    let Command::Lock(lock) = ctl("quorate lock --hex=true a job --prefix=true").command else {
        panic!()
    };
    assert_eq!(
        lock.exec,
        ["job", "--prefix=true"],
        "the program gets its arguments unchanged"
    );
}

#[test]
fn ttl_accepts_duration_or_seconds() {
    for (line, expected) in [
        ("quorate lock a", 30),
        ("quorate elect a me", 30),
        ("etcdctl lock a", 10),
        ("etcdctl lock a --ttl 5", 5),
        ("quorate lock a --ttl 45", 45),
        ("quorate lock a --ttl 1m30s true", 90),
        ("quorate elect a me --ttl 1500ms", 2),
    ] {
        let ttl = match ctl(line).command {
            Command::Lock(flags) => flags.ttl,
            Command::Elect(flags) => flags.campaign.ttl,
            _ => panic!("{line} is another command"),
        };
        assert_eq!(ttl, expected, "{line}");
    }
}

#[test]
fn login_flag_overrides_conflicting_environment_variable() {
    let login = |words: &str| {
        let by_variable = |all: clap::Command, flag| all.mut_arg(flag, |flag| flag.env("PATH"));
        let all = ["user", "auth_jwt_token"]
            .into_iter()
            .fold(commands("quorate"), by_variable);
        let global = Ctl::from_matches(&all.try_get_matches_from(words.split(' ')).unwrap())
            .unwrap()
            .global;
        (global.user.is_some(), global.auth_jwt_token.is_some())
    };
    assert_eq!(login("quorate list --user a:b"), (true, false));
    assert_eq!(login("quorate --auth-jwt-token t list"), (false, true));
    assert_eq!(login("quorate get k"), (true, true), "which is an error");
}

#[test]
fn child_exit_codes_are_distinct_from_cli_exit_codes() {
    for (line, passes_on) in [
        ("quorate lock a job", true),
        ("quorate queue take a job", true),
        ("quorate elect a me -- job", true),
        ("quorate elect a me", false),
        ("quorate lock a", false),
        ("quorate list", false),
        ("etcdctl lock a job", false),
    ] {
        assert_eq!(ctl(line).passes_on_exit_code(), passes_on, "{line}");
    }
    let code_of = |status| {
        Exit::from_status(ExitStatus::from_raw(status))
            .map_err(|exit| exit.with_child_process().code)
    };
    assert_eq!(
        [0, 7 << 8, 9].map(code_of),
        [Ok(()), Err(7), Err(137)],
        "of the program"
    );
    let own = [
        Exit::too_late(""),
        Exit::conflict(""),
        Exit::failed(""),
        Exit::bad_args(""),
    ];
    assert_eq!(
        own.map(|exit| exit.with_child_process().code),
        [124, 125, 125, 128]
    );
}
