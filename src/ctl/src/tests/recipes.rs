//! Tests the commands that use the REST API.
//!
//! We use a real member to test edits, releases, rollouts, and operations on other clients' locks.
//! The remaining tests cover value types and output.

use std::io::{BufRead, BufReader, Write, copy, sink};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use client::Method;
use etcd_client::Config;
use futures::future::join_all;
use rest_model::{ClientDocument, FoundResource, ItemDocument, ListedRelease, PatchOperation};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use testkit_member::Member;
use tokio::time::sleep;

use crate::context::Context;
use crate::flags::{ClaimFlags, Ctl, commands};
use crate::namespace::Namespace;
use crate::recipes::config::diff::changes;
use crate::recipes::config::rollout;
use crate::recipes::config::typed_value;
use crate::recipes::config::{client_line, releases};
use crate::recipes::rest::{Document, call, parse};
use crate::recipes::{resource, script, wait_queue};
use crate::run::dispatch;
use crate::show::{Printer, Show};

fn context(config: &Config, namespace: Option<Namespace>) -> Context {
    Context {
        config: config.clone(),
        dial_timeout: None,
        endpoints_in_order: false,
        out: Printer::new("simple", false).unwrap(),
        namespace,
        claim_flags: ClaimFlags::default(),
        began: std::time::Instant::now(),
        is_etcdctl: false,
        snapshot_sink: |_| unreachable!("these tests save no snapshot"),
        client: Default::default(),
        sdk: Default::default(),
    }
}

/// Runs a command line and returns its exit code if it fails.
async fn run(config: &Config, line: &str) -> Result<(), u8> {
    let matches = commands("quorate")
        .try_get_matches_from(line.split(' '))
        .unwrap();
    let Ctl {
        command,
        namespace,
        claim_flags,
        ..
    } = Ctl::from_matches(&matches).unwrap();
    let context = Context {
        claim_flags,
        ..context(config, namespace)
    };
    dispatch(context, command).await.map_err(|exit| exit.code)
}

async fn send_request(config: &Config, method: Method, path: &str, body: Value) -> Value {
    call(
        &context(config, None),
        method,
        path,
        Some(&body).filter(|body| !body.is_null()),
    )
    .await
    .unwrap()
}

/// Reads a document from the `fields` that matter to a test and the `others` that it requires.
fn document<T: DeserializeOwned>(fields: &Value, mut others: Value) -> T {
    let fields = fields.as_object().unwrap().clone();
    others.as_object_mut().unwrap().extend(fields);
    parse(&others).unwrap()
}

fn resources(list: &Value) -> Vec<FoundResource> {
    let found = |fields| document(fields, json!({"resource": "/v1/x"}));
    list.as_array().unwrap().iter().map(found).collect()
}

fn lines(list: &Value) -> String {
    resources(list).iter().map(resource::line).collect()
}

fn value_of(text: &str, item: Option<&Value>) -> Result<Value, String> {
    let item = item.map(|item| parse::<ItemDocument>(item).unwrap());
    typed_value::value_of(text, item.as_ref())
}

async fn newest(config: &Config) -> Value {
    send_request(
        config,
        Method::GET,
        "configs/shop/prod/releases",
        Value::Null,
    )
    .await["items"][0]["version"]
        .take()
}

/// Returns the settings for a proxy that answers every request with `status` and `page`.
fn proxy_page(status: u16, page: &'static str) -> Config {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let config = Config {
        request_timeout: Duration::from_secs(1),
        ..Config::at([listener.local_addr().unwrap().to_string()])
    };
    let answer = move |mut stream: TcpStream| {
        let lines = BufReader::new(&stream).lines().map_while(Result::ok);
        lines.take_while(|line| !line.is_empty()).for_each(drop);
        let head = format!("HTTP/1.1 {status} Proxy\r\nconnection: close");
        let _ = write!(
            stream,
            "{head}\r\ncontent-length: {}\r\n\r\n{page}",
            page.len()
        );
        drop(copy(&mut stream, &mut sink()));
    };
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || answer(stream));
        }
    });
    config
}

#[tokio::test]
async fn proxy_page_is_neither_success_nor_a_missing_resource() {
    let mut runs = Vec::new();
    for line in [
        "quorate barrier wait b --wait 0s",
        "quorate barrier arrive b --party p --count 1 --no-wait",
        "quorate barrier abort b --reason r",
        "quorate queue send q m",
        "quorate schedule delete s",
        "quorate session end 1f",
        "quorate endpoint health",
    ] {
        for (status, page) in [
            (200, "<html>"),
            (200, "{}"),
            (204, ""),
            (404, "{}"),
            (409, ""),
        ] {
            runs.push(async move {
                let result = run(&proxy_page(status, page), line).await;
                // A wait keeps trying until it times out, as it does when no member is reachable.
                let times_out = line.contains("barrier wait") && status < 300;
                let expected = if times_out { 124 } else { 1 };
                assert_eq!(result, Err(expected), "{line}: {status} {page}");
            });
        }
    }
    join_all(runs).await;
}

#[tokio::test]
async fn schedule_set_keeps_the_settings_that_it_omits() {
    let member = Member::start().await;
    let config = Config::at([member.address.to_string()]);
    for (line, expected) in [
        (
            "set s 0\t3\t*\t*\t* --time-zone Asia/Tokyo --queue jobs",
            json!(["Asia/Tokyo", "jobs", false]),
        ),
        ("pause s", json!(["Asia/Tokyo", "jobs", true])),
        ("set s 0\t4\t*\t*\t*", json!(["Asia/Tokyo", "jobs", true])),
        (
            "set s 0\t5\t*\t*\t* --time-zone UTC",
            json!(["UTC", "jobs", true]),
        ),
    ] {
        let line = format!("quorate schedule {line}");
        assert_eq!(run(&config, &line).await, Ok(()), "{line}");
        let found = send_request(&config, Method::GET, "schedules/s", Value::Null).await;
        let settings = json!([found["time_zone"], found["queue"], found["paused"]]);
        assert_eq!(settings, expected, "{line}");
    }
}

#[test]
fn list_tells_a_name_from_a_second_kind() {
    for (line, expected) in [
        ("locks job", Some(("locks", "job"))),
        ("rw-locks a/b", Some(("rw-locks", "a/b"))),
        ("elections/a/b", Some(("elections", "a/b"))),
        ("locks/sessions", Some(("locks", "sessions"))),
        ("locks", None),
        ("locks sessions", None),
        ("locks queues,kv", None),
        ("locks a b", None),
        ("queues jobs", None),
    ] {
        let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
        assert_eq!(wait_queue::named(&words), expected, "{line}");
    }
}

#[tokio::test]
async fn list_knows_the_same_kinds_as_a_member() {
    let member = Member::start().await;
    let context = context(&Config::at([member.address.to_string()]), None);
    let exit = resource::list(&context, &["x".into()]).await.unwrap_err();
    let text = exit.text.unwrap();
    let kinds = wait_queue::KINDS.replace(' ', ", ");
    assert!(text.ends_with(&format!("one of: {kinds}")), "{text}");
}

#[tokio::test]
async fn operator_can_break_locks_and_follow_rollouts() {
    let member = Member::start().await;
    let config = Config::at([member.address.to_string()]);

    let listed = json!([{"kind": "locks", "name": "a", "state": {"holder": {"name": "b", "meta": null}, "waiting": 1}}]);
    assert_eq!(lines(&listed), "locks, a, holder (name b), waiting 1\n");

    let claim = || {
        send_request(
            &config,
            Method::POST,
            "locks/a%2Fb/claims",
            json!({"ttl": "10m"}),
        )
    };
    claim().await;
    assert_eq!(run(&config, "quorate list locks sessions").await, Ok(()));
    assert_eq!(run(&config, "quorate lock --wait 0s a/b").await, Err(124));
    assert_eq!(
        run(&config, "quorate unlock a/b --reason test").await,
        Ok(())
    );
    assert_eq!(
        run(&config, "quorate unlock a/b").await,
        Err(7),
        "it is free"
    );
    claim().await;

    for line in [
        "set shop/prod a=1 db/port=6432 --string",
        "set shop/prod a=1 b=null",
        "set shop/prod a=9 --dry-run",
        "rollback shop/prod 1",
        "releases shop/prod",
        "clients shop/prod",
    ] {
        assert_eq!(
            run(&config, &format!("quorate config {line}")).await,
            Ok(()),
            "{line}"
        );
    }
    assert_eq!(
        newest(&config).await,
        1,
        "nothing has changed since the first release"
    );
    assert_eq!(
        run(&config, "quorate config set shop/prodd a=null").await,
        Err(7),
        "the name is misspelt"
    );
    let live = send_request(
        &config,
        Method::GET,
        "configs/shop/prod/values",
        Value::Null,
    )
    .await;
    assert_eq!(
        live,
        json!({"a": "1", "db/port": "6432"}),
        "strings stay strings"
    );

    let session = send_request(&config, Method::POST, "sessions", json!({"ttl": "10m"})).await;
    let session = session["id"].as_str().expect("an id");
    tokio::select! {
        () = Box::pin(roll_out(&config, session)) => {}
        () = Box::pin(keep_alive(&config, session)) => {}
    }
    member.stop().await;
}

/// Renews the session forever. A rollout stage can only pass after a keepalive.
async fn keep_alive(config: &Config, session: &str) {
    let path = format!("sessions/{session}/keepalive");
    loop {
        send_request(config, Method::POST, &path, json!({})).await;
        sleep(Duration::from_millis(100)).await;
    }
}

/// Runs several rollouts. The first release must have an item `a` with the value 1.
async fn roll_out(config: &Config, session: &str) {
    let report = async |version: u64, status: &str| {
        let report = json!({"session": session, "version": version, "status": status});
        send_request(
            config,
            Method::PUT,
            "configs/shop/prod/clients/web-1",
            report,
        )
        .await;
    };
    report(1, "applied").await;
    for (version, status, expected) in [(2, "applied", Ok(())), (3, "failed", Err(1))] {
        let publish = &format!(
            "quorate config set shop/prod a={version} --bake 100ms --allow-restarts \
            --stage-timeout 5m --max-failures 0% --wait"
        );
        let reported = async {
            while newest(config).await != version {
                sleep(Duration::from_millis(20)).await;
            }
            report(version, status).await;
        };
        assert_eq!(
            tokio::join!(run(config, publish), reported).0,
            expected,
            "{status}"
        );
    }
    assert_eq!(
        run(config, "quorate config rollout shop/prod").await,
        Ok(())
    );
    assert_eq!(
        run(config, "quorate config rollout shop/prod --wait").await,
        Err(1),
        "it was rolled back"
    );
    assert_eq!(
        run(config, "quorate config rollout shop/prod abort").await,
        Err(8),
        "it has ended"
    );
    assert_eq!(
        run(
            config,
            "quorate config set shop/prod a=4 --canary web-1,\tweb-* --bake 1h"
        )
        .await,
        Ok(())
    );
    report(4, "applied").await;
    assert_eq!(
        run(config, "quorate config set shop/prod a=5").await,
        Err(8),
        "the rollout is active"
    );
    assert_eq!(
        run(config, "quorate config rollout shop/prod promote").await,
        Ok(())
    );
    let value = async || {
        send_request(config, Method::GET, "configs/shop/prod/values", Value::Null).await["a"].take()
    };
    assert_eq!(value().await, "4");
    assert_eq!(
        run(config, "quorate config rollback shop/prod").await,
        Ok(())
    );
    assert_eq!(value().await, "2", "version 3 was rolled back");
    assert_eq!(
        run(config, "quorate config rollback shop/prod").await,
        Err(8),
        "it would undo the first one"
    );
}

#[test]
fn resource_table_splits_holder_details_into_separate_columns() {
    let table = |json| resource::table(&resources(&json));
    let noon = "2026-12-22T12:00:00.000Z";
    let holder = json!({"id": "1f.a", "session": "1f", "name": "web", "token": 7, "since": noon});
    let state = json!({"state": "held", "holder": holder, "waiting": 2});
    let lock = json!({"kind": "locks", "name": "job", "state": state});
    let locks = table(json!([lock]));
    assert_eq!(
        locks.head,
        ["kind", "name", "holder", "token", "since", "waiting"]
    );
    assert_eq!(locks.rows, [["locks", "job", "web", "7", noon, "2"]]);

    let leader = json!({"id": "2f.a", "session": "2f", "value": "east", "token": 9});
    let mixed = table(json!([
        {"kind": "elections", "name": "db", "state": {"leader": leader, "waiting": 0}},
        {"kind": "counters", "name": "hits", "state": {"value": 3}},
    ]));
    assert_eq!(
        mixed.head,
        [
            "kind", "name", "holder", "value", "token", "waiting", "state"
        ]
    );
    assert_eq!(
        mixed.rows,
        [
            ["elections", "db", "2f", "east", "9", "0", ""],
            ["counters", "hits", "", "", "", "", "value 3"],
        ]
    );
    assert_eq!(table(json!([])).render(), "");
}

#[test]
fn barrier_list_shows_latest_round_in_which_a_party_arrived() {
    for (state, expected) in [
        (
            json!({"count": 3, "round": 2, "arrived": 0}),
            "round 1 open: 3 of 3 arrived",
        ),
        (
            json!({"count": 3, "round": 2, "arrived": 1}),
            "round 2 closed: 1 of 3 arrived",
        ),
        (
            json!({"round": 1, "arrived": 0, "abort_reason": "x"}),
            "no party has arrived, aborted: x",
        ),
    ] {
        let list = json!([{"kind": "barriers", "name": "b", "state": state}]);
        assert_eq!(lines(&list), format!("barriers, b, {expected}\n"));
    }
}

#[test]
fn documents_render_in_all_human_readable_formats() {
    let show = |json: Value| Document {
        json,
        text: String::new(),
    };
    let listed = show(
        json!([{"kind": "locks", "name": "a", "state": {"holder": {"name": "b"}}}, {"kind": "barriers"}]),
    );
    let rows = [["locks", "a", "holder (name b)"], ["barriers", "", ""]]
        .map(|row| row.map(str::to_owned).to_vec());
    let table = listed.table().unwrap();
    assert_eq!(
        (table.head, table.rows),
        (vec!["kind", "name", "state"], rows.to_vec())
    );
    let fields = "\"kind\" : \"barriers\"\n\n";
    assert!(listed.fields().unwrap().ends_with(fields));
    assert_eq!(
        show(json!({"kind": "barriers"})).fields().as_deref(),
        Some(fields)
    );
    assert_eq!(show(json!({"on": 1})).table().unwrap().rows, [["on", "1"]]);
    assert_eq!(show(json!([])).table().unwrap().render(), "");
}

#[test]
fn command_line_values_keep_their_types() {
    let text = json!({"value": "5432"});
    let number = json!({"value": 1.1});
    let (secret, secret_json) = (
        json!({"secret": true}),
        json!({"secret": true, "content_type": "application/json"}),
    );
    for (given, item, expected) in [
        ("6432", Some(&text), json!("6432")),
        ("{}", Some(&text), json!("{}")),
        ("\"6432\"", Some(&text), json!("6432")),
        ("null", Some(&text), Value::Null),
        ("1.10", Some(&number), json!(1.1)),
        ("null", Some(&number), Value::Null),
        ("1234", Some(&secret), json!("1234")),
        ("1234", Some(&secret_json), json!(1234)),
        ("6432", None, json!(6432)),
        ("-0.5", None, json!(-0.5)),
        ("1.10", None, json!("1.10")),
        (
            "12345678901234567890123",
            None,
            json!("12345678901234567890123"),
        ),
        ("[1]", None, json!([1])),
        ("red", None, json!("red")),
    ] {
        assert_eq!(value_of(given, item), Ok(expected), "{given} for {item:?}");
    }
}

#[test]
fn set_command_rejects_value_of_different_type() {
    for (current, valid, typos) in [
        (json!(true), "false", ["False", "0", "\"false\""]),
        (json!(5), "0.5", ["5O", "true", ""]),
        (json!([1]), "[]", ["[1,", "1", "{}"]),
        (json!({"a": 1}), "{}", ["{a:2}", "false", "[]"]),
    ] {
        let item = json!({"value": current});
        assert_eq!(value_of(valid, Some(&item)).unwrap().to_string(), valid);
        for typo in typos {
            assert!(value_of(typo, Some(&item)).is_err(), "{typo} for {current}");
        }
    }
    let mut secret = json!({"secret": true, "content_type": "application/json"});
    assert!(
        !value_of("12E4x", Some(&secret))
            .unwrap_err()
            .contains("12E4x")
    );
    secret["secret_type"] = "boolean".into();
    assert_eq!(value_of("true", Some(&secret)), Ok(json!(true)));
    assert_eq!(
        value_of("4711", Some(&secret)).unwrap_err(),
        "expected true or false, got a JSON number"
    );
}

#[test]
fn set_command_never_rounds_a_number() {
    for number in ["12345678901234567890123", "3.14159265358979323846"] {
        let list = format!("[{number}]");
        for (given, item) in [
            (number, Some(json!({"value": 1}))),
            (&list, Some(json!({"value": []}))),
            (&list, None),
        ] {
            let error = value_of(given, item.as_ref()).unwrap_err();
            assert!(error.contains("too many digits"), "{given}: {error}");
        }
        let text = json!({"value": "a"});
        assert_eq!(value_of(number, None), Ok(json!(number)));
        assert_eq!(value_of(&list, Some(&text)), Ok(json!(list)));
    }
}

#[test]
fn change_list_shows_old_values_and_notes_type_changes() {
    let patch: Vec<PatchOperation> = parse(&json!([
        {"op": "replace", "path": "/db~1port", "old": "5432", "value": 6432},
        {"op": "replace", "path": "/a~0b", "old": 1, "value": 2},
        {"op": "add", "path": "/new", "value": [1]},
        {"op": "remove", "path": "/gone", "old": true},
        {"op": "replace", "path": "/password", "old": null, "value": null},
    ]))
    .unwrap();
    let lines = "db/port: \"5432\" -> 6432 (type changed from string to number)\na~b: 1 -> 2\n\
        new: none -> [1]\ngone: true -> none\npassword: secret -> secret\n";
    assert_eq!(changes(&patch, None), lines);
}

#[test]
fn output_describes_config_releases_and_client_failures() {
    let listed = json!([{"version": 2, "message": "back", "author": "ann", "released_at": "2026-12-22T09:30:00.000Z",
        "base": 1, "rollback_to": 1, "live": true}, {"version": 1, "message": "", "live": false}]);
    let release = |fields| document(fields, json!({"has_schema": false, "item_count": 1}));
    let listed: Vec<ListedRelease> = listed.as_array().unwrap().iter().map(release).collect();
    assert_eq!(
        releases(&listed),
        "release 2, 2026-12-22T09:30:00.000Z, ann, live, rollback to release 1, back\nrelease 1\n"
    );
    let failure = json!({"version": 2, "error": "no memory"});
    let listed = json!([
        {"name": "web-1", "version": 1, "status": "applied", "last_failure": failure, "expected": 3},
        {"name": "web-2", "version": 2, "status": "failed", "error": "no memory", "last_failure": failure, "expected": 2},
    ]);
    let lines = "web-1, release 1 applied, should be running release 3, \
        release 2 failed: no memory\n\
        web-2, release 2 failed: no memory\n";
    let others = json!({"resource": "/v1/x", "session": "1f", "mod_revision": 1});
    let line = |fields| client_line(&document::<ClientDocument>(fields, others.clone()));
    assert_eq!(
        listed
            .as_array()
            .unwrap()
            .iter()
            .map(line)
            .collect::<String>(),
        lines
    );
    let state = json!({"version": 2, "state": "rolled-back", "stage": "all", "applied": 2,
        "failed": 2, "detail": "The reason.", "lost_clients": ["web-3"],
        "failures": [{"name": "web-2", "error": "no memory"}]});
    let lines = "release 2, rolled-back, stage all, 2 applied, 2 failed\nThe reason.\n\
        web-2 failed: no memory\nweb-3 was lost: its session wasn't closed cleanly\n";
    let others =
        json!({"lost": 1, "canaries": [], "bake": "1s", "timeout": "9s", "max_failures": "0"});
    assert_eq!(rollout::lines(&document(&state, others)), lines);
}

#[test]
fn rollout_options_require_canary_or_bake() {
    let parses = |flags: String| {
        let line = format!("quorate config set shop/prod {flags}");
        commands("quorate")
            .try_get_matches_from(line.split(' '))
            .is_ok()
    };
    for option in [
        "--wait",
        "--allow-restarts",
        "--max-failures=1",
        "--stage-timeout=1m",
    ] {
        assert!(!parses(option.to_owned()), "{option}");
        assert!(parses(format!("{option} --canary=web-1")), "{option}");
        assert!(parses(format!("{option} --bake=1m")), "{option}");
    }
}

#[tokio::test]
async fn failed_command_reports_last_output_lines() {
    let give = async |script: &str| {
        let mut command = tokio::process::Command::new("sh");
        command.args(["-c", script]);
        let deadline = tokio::time::Instant::now() + Duration::from_secs(600);
        script::run(command, "{}", deadline)
            .await
            .map_err(|error| error.to_string())
    };
    assert_eq!(give("cat >/dev/null; echo fine >&2").await, Ok(()));
    let failed = give("for i in 1 2 3 4 5 6; do echo line $i >&2; done; exit 3").await;
    assert_eq!(
        failed,
        Err("sh: exit status: 3: line 2; line 3; line 4; line 5; line 6".to_owned())
    );
    assert_eq!(give("exit 1").await, Err("sh: exit status: 1".to_owned()));
    let failed = give("sleep 60 & echo $! broken >&2; exit 1")
        .await
        .unwrap_err();
    let pid = failed.split(' ').nth(4).unwrap();
    assert_eq!(
        failed,
        format!("sh: exit status: 1: {pid} broken"),
        "a background process does not delay the report"
    );
    let pid = rustix::process::Pid::from_raw(pid.parse().unwrap()).unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
}
