//! Tests that the record of lost locks survives when members are stopped, killed, or lose the file.

use serde_json::Value;
use testkit_process::http::{claim_id, exchange, request};
use testkit_process::{Cluster, Outcome, Program, quorate};

const LOGGED: &str = "claim was lost without being released";

#[tokio::test(flavor = "multi_thread")]
async fn losses_survive_restarts_of_every_member() {
    if Program::chosen() != Program::Quorate {
        return;
    }
    let mut cluster = Cluster::start(3, 0, &[]).await;
    let leader = cluster.leader().await;
    let absent = (leader + 1) % 3;
    assert!(cluster.members[absent].stop().await.success());
    lose(&cluster, leader, "billing-7", 40).await;
    lose(&cluster, leader, "billing-3", 1).await;
    let before = losses(&cluster, leader).await;
    assert_eq!(before["items"].as_array().map(Vec::len), Some(41));
    check_reports(&cluster, leader).await;

    cluster.start_member(absent);
    for number in 0..3 {
        assert_eq!(losses(&cluster, number).await["items"], before["items"]);
    }
    for number in 0..3 {
        assert!(cluster.members[number].stop().await.success());
        cluster.start_member(number);
        losses(&cluster, number).await;
    }
    let after = losses(&cluster, absent).await;
    assert_eq!(after["items"], before["items"]);
    let last_loss = before["items"][0]["hold"]["until"].as_str();
    assert!(after["complete_since"].as_str() < last_loss, "{after}");

    lose(&cluster, leader, "billing-9", 1).await;
    let before = losses(&cluster, leader).await;
    cluster.members.iter_mut().for_each(|member| member.kill());
    (0..3).for_each(|number| cluster.start_member(number));
    for number in 0..3 {
        assert_eq!(losses(&cluster, number).await["items"], before["items"]);
    }
    let members = cluster.members.iter();
    let lines: usize = members.map(|member| member.has_logged(LOGGED)).sum();
    assert_eq!(lines, 3, "one line for each session");
    check_commands(&cluster, absent);
}

#[tokio::test(flavor = "multi_thread")]
async fn unusable_file_never_stops_a_member_or_mixes_up_histories() {
    if Program::chosen() != Program::Quorate {
        return;
    }
    let mut cluster = Cluster::start(1, 0, &[]).await;
    let file = cluster.members[0].data.join("losses");
    let restart = async |cluster: &mut Cluster, change: &dyn Fn()| {
        assert!(cluster.members[0].stop().await.success());
        change();
        cluster.start_member(0);
        losses(cluster, 0).await
    };
    lose(&cluster, 0, "first", 1).await;
    let before = losses(&cluster, 0).await;
    let after = restart(&mut cluster, &|| {}).await;
    assert_eq!(after["items"], before["items"]);
    assert_eq!(after["complete_since"], before["complete_since"]);

    let after = restart(&mut cluster, &|| std::fs::write(&file, "junk").unwrap()).await;
    assert_eq!(after["items"], Value::Array(vec![]));
    let lost_at = before["items"][0]["hold"]["until"].as_str();
    assert!(after["complete_since"].as_str() > lost_at, "{after}");
    assert_eq!(cluster.members[0].has_logged("corrupt or truncated"), 1);

    // A directory in the way makes every rewrite fail, as a full disk would.
    let obstacle = file.with_added_extension("new");
    restart(&mut cluster, &|| std::fs::create_dir(&obstacle).unwrap()).await;
    cluster.members[0].logged("failed to save the record").await;
    lose(&cluster, 0, "second", 1).await;
    std::fs::remove_dir(&obstacle).unwrap();
    let after = restart(&mut cluster, &|| {}).await;
    assert_eq!(after["items"][0]["hold"]["name"], "second");

    cluster.flags.push("--force-new-cluster".to_owned());
    let after = restart(&mut cluster, &|| {}).await;
    assert_eq!(after["items"], Value::Array(vec![]));
}

/// Acquires `count` locks in one session, and then closes it the way a dead process's successor
/// would.
async fn lose(cluster: &Cluster, number: usize, holder: &str, count: usize) {
    let body = format!(r#"{{"name":"{holder}","ttl":"10m"}}"#);
    let session = send(cluster, number, "POST", "/v1/sessions", &body).await;
    let session = session["id"].as_str().expect("an ID");
    for order in 0..count {
        let claim = format!("/v1/locks/order-{order}/claims/{}", claim_id(session));
        send(cluster, number, "PUT", &claim, "").await;
    }
    let path = format!("/v1/sessions/{session}?lost=true");
    send(cluster, number, "DELETE", &path, "").await;
}

async fn losses(cluster: &Cluster, number: usize) -> Value {
    send(cluster, number, "GET", "/v1/losses", "").await
}

/// Sends a request until the member is available, and returns the response.
async fn send(cluster: &Cluster, number: usize, method: &str, path: &str, body: &str) -> Value {
    let url = &cluster.client_urls()[number];
    let attempt = async || {
        let reply = request(url, method, path, "", body).await.ok();
        reply.filter(|reply| reply.status < 500)
    };
    let reply = cluster.until(path, attempt).await;
    assert!(reply.status < 300, "{path}: {reply:?}");
    reply.body
}

async fn check_reports(cluster: &Cluster, leader: usize) {
    let member = &cluster.members[leader];
    member.logged("billing-3").await;
    let output = member.output();
    let line = output.lines().find(|line| line.contains(LOGGED));
    assert_eq!(
        line.expect("a line").matches("/v1/locks/order-").count(),
        40
    );

    let url = &cluster.client_urls()[leader];
    let page = exchange(url, "GET", "/metrics", "", "").await.unwrap();
    let sample = r#"quorate_claims_lost_total{namespace="default",cause="abandoned"} 41"#;
    assert!(page.contains(sample), "{page}");
}

fn check_commands(cluster: &Cluster, number: usize) {
    let run = |arguments: &str| {
        let line = format!(
            "--endpoints {} history{arguments}",
            cluster.client_urls()[number]
        );
        quorate(&std::env::temp_dir(), &line)
    };
    let count = |arguments| run(arguments).succeeds().matches("cause abandoned").count();
    assert_eq!(count(""), 42);
    assert_eq!(count(" lock --holder billing-7"), 40);
    assert_eq!(count(" election"), 0);
    assert_eq!(count(" lock order-0"), 3);
    let newest = run(" --holder billing-9").succeeds();
    assert!(newest.starts_with("lock order-0, token "), "{newest}");
    assert!(newest.contains("\nlosses are complete since "), "{newest}");
    run(" lock order-0 --holder billing-7").fails_with("--holder");
    run(" --at 2026-12-18T03:00:00Z").fails_with("<NAME>");
}
