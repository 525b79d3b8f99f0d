//! The initial password of root, and service tokens, across members, restarts and a restore.

use std::path::Path;
use std::process::{Command, Output};

use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest};
use serde_json::Value;
use testkit::TIMEOUT;
use testkit_process::http::request;
use testkit_process::{Cluster, LONG_ELECTION_TIMEOUT, Outcome, Server, fresh, refused};
use tokio::time::timeout;

const QUICK_HASHES: &str = "--bcrypt-cost=4";

/// Writes the password `first` to a file, and returns the flag for it.
fn password_flag(file: &Path) -> String {
    std::fs::write(file, "first\n").expect("a file");
    format!("--initial-root-password-file={}", file.display())
}

/// Runs `quorate` with these words, which must succeed.
async fn quorate(words: String) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(words.split(' '));
    command.env("ETCDCTL_COMMAND_TIMEOUT", "60s");
    command.env("ETCDCTL_DIAL_TIMEOUT", "60s");
    let output = tokio::task::spawn_blocking(move || command.output()).await;
    let output = output.expect("no panic").expect("the binary runs");
    assert!(output.status.success(), "{words}: {output:?}");
    output
}

/// Creates a token for the namespace `pay`. Returns its id and the token.
async fn create_token(url: &str) -> [String; 2] {
    let words = "token create billing --namespace pay -w json --user root:first";
    let output = quorate(format!("{words} --endpoints {url}")).await;
    let created: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    ["id", "token"].map(|field| created[field].as_str().expect("text").to_owned())
}

/// The status of a member's first response that is not a temporary failure.
async fn status(cluster: &Cluster, number: usize, path: &str, headers: &str) -> u16 {
    let url = &cluster.members[number].client_url;
    let respond = async || {
        let reply = request(url, "GET", path, headers, "").await.ok()?;
        (reply.status < 500).then_some(reply.status)
    };
    cluster.until("a response", respond).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_member_begins_with_authentication_and_follows_the_tokens() {
    const LOCK: &str = "/v1/locks/l";
    let folder = tempfile::tempdir().expect("a folder");
    let flag = password_flag(&folder.path().join("password"));
    let mut cluster = Cluster::prepare(3, 0, &[&flag, QUICK_HASHES, LONG_ELECTION_TIMEOUT]).await;
    (0..3).for_each(|number| cluster.start_member(number));
    let first = (0..3).map(|number| status(&cluster, number, "/v1/me", ""));
    assert_eq!(futures::future::join_all(first).await, [401; 3]);

    let url = cluster.members[0].client_url.clone();
    let [id, token] = create_token(&url).await;
    let bearer = format!("Authorization: Bearer {token}\r\n");
    for number in 0..3 {
        assert_eq!(status(&cluster, number, LOCK, &bearer).await, 200);
    }

    // The password of a member that joins has no effect.
    std::fs::write(folder.path().join("password"), "second").expect("a file");
    cluster.members[2].stop().await;
    std::fs::remove_dir_all(&cluster.members[2].data).expect("a folder");
    cluster.start_member(2);
    assert_eq!(status(&cluster, 2, "/v1/me", "").await, 401);
    assert_eq!(status(&cluster, 2, LOCK, &bearer).await, 200);

    let create = RequestUnion::CreateRequest(WatchCreateRequest {
        key: "/pay/kv/a".into(),
        ..WatchCreateRequest::default()
    });
    let mut watch = tonic::Request::new(futures::stream::iter([WatchRequest {
        request_union: Some(create),
    }]));
    watch
        .metadata_mut()
        .insert("token", token.parse().expect("ASCII"));
    let watch = WatchClient::new(cluster.channel(1)).watch(watch).await;
    let mut watch = watch.expect("a stream").into_inner();
    let mut is_cancelled = async || {
        let next = timeout(TIMEOUT, watch.message()).await.expect("in time");
        next.expect("no error").expect("a response").canceled
    };
    assert!(!is_cancelled().await);

    quorate(format!(
        "token revoke {id} --user root:first --endpoints {url}"
    ))
    .await;
    for number in 0..3 {
        // A follower may apply the revocation a moment later.
        let is_refused =
            async || (status(&cluster, number, LOCK, &bearer).await == 401).then_some(());
        cluster.until("a refused token", is_refused).await;
    }
    assert!(is_cancelled().await);
}

#[tokio::test]
async fn a_restore_lists_its_tokens_and_keeps_the_password() {
    let (folder, data) = fresh();
    let file = folder.path().join("password");
    let flag = password_flag(&file);
    let server = Server::start(&data, &[&flag, QUICK_HASHES]);
    let [id, token] = create_token(&server.url).await;
    let backup = folder.path().join("backup").display().to_string();
    let url = &server.url;
    quorate(format!(
        "snapshot save {backup} --user root:first --endpoints {url}"
    ))
    .await;
    drop(server);

    let data = folder.path().join("restored");
    let output = quorate(format!(
        "snapshot restore {backup} --data-dir {}",
        data.display()
    ))
    .await;
    let output = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
    assert!(output.contains(&format!("{id}  billing (pay)")), "{output}");

    std::fs::remove_file(file).expect("a file");
    let server = Server::start(&data, &[&flag]);
    let url = &server.url;
    quorate(format!(
        "lock --auth-jwt-token {token} --endpoints {url} l true"
    ))
    .await;
    let list = quorate(format!("token list --user root:first --endpoints {url}")).await;
    assert!(list.stdout.starts_with(id.as_bytes()), "{list:?}");
}

#[test]
fn a_new_member_does_not_start_without_its_password() {
    let (_folder, data) = fresh();
    for file in ["/dev/null", "/no/such/file"] {
        let (code, output) = refused(&data, &["--initial-root-password-file", file]);
        assert_eq!(code, Some(1), "{output}");
        assert!(
            output.contains(&format!("password-file {file}")),
            "{output}"
        );
    }
}

#[tokio::test]
async fn the_command_quota_limits_the_grpc_writes_of_a_token() {
    let (folder, data) = fresh();
    let flag = password_flag(&folder.path().join("password"));
    let server = Server::start(&data, &[&flag, QUICK_HASHES]);
    let [_, token] = create_token(&server.url).await;
    let command = |line: &str, variable: &str, value: &str| {
        let mut command = testkit_process::quorate(folder.path(), line);
        command.env("QUORATE", &server.url).env(variable, value);
        command
    };
    let as_root = |line: &str| command(line, "QUORATE_USER", "root:first");
    let put = || command("put /pay/kv/a 1", "QUORATE_TOKEN", &token);

    as_root("quota set pay").fails_with("missing: <--keys");
    as_root("quota set pay --keys many").fails_with("a whole number");
    as_root("quota set pay --bytes 1KiB").succeeds();
    as_root("quota set pay --writes-per-second 0").succeeds();
    put().fails_with("etcdserver: too many requests");
    let table = as_root("quota get pay").succeeds().replace(' ', "");
    assert!(table.contains("|bytes|1024|all|0||"), "{table}");
    assert!(
        table.contains("|writes-per-second|0|default|0|1|"),
        "{table}"
    );

    as_root("quota set pay --writes-per-second none").succeeds();
    put().succeeds();
    as_root("quota delete pay").succeeds();
    assert_eq!(as_root("quota get pay").succeeds(), "pay has no quotas\n");
}
