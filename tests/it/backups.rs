//! Tests scheduled and manual backups to a directory and to a real S3 server, and restoring from
//! those backups.

mod faulty_bucket;
mod storage_faults;

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use backup::Manifest;
use etcd_client::request::{get, put};
use etcd_client::{Client, Config};
use testkit::Poller;
use testkit_process::{Cluster, LONG_ELECTION_TIMEOUT, Outcome, Server, fresh, http, quorate};

use crate::s3::S3;
use crate::small_disk::SmallDisk;

const SAVED: &str = "backup saved and verified";
const BEGAN_EMPTY: &str = "This cluster started out empty";

fn client(url: &str) -> Client {
    let config = Config {
        request_timeout: testkit::TIMEOUT,
        ..Config::at([url])
    };
    Client::new(config).expect("a client")
}

/// Writes 1 MiB of incompressible data and returns the revision.
async fn put_noise(url: &str, key: &str) -> i64 {
    let mut value = vec![0; 1 << 20];
    let mut source = std::fs::File::open("/dev/urandom").expect("random bytes");
    std::io::Read::read_exact(&mut source, &mut value).expect("random bytes");
    let poller = Poller::start();
    loop {
        match client(url).put(put(key.to_owned(), value.clone())).await {
            Ok(response) => return response.header.expect("a header").revision,
            Err(error) => poller.wait(&error.to_string()).await,
        }
    }
}

fn listed(list: &mut Command) -> Vec<Manifest> {
    serde_json::from_str(&list.succeeds()).expect("a list of manifests")
}

fn dir_of(backup: &Manifest) -> &str {
    backup.file.rsplit_once('/').expect("a folder").0
}

/// Polls `snapshot list` until `condition` holds.
async fn wait_for(list: &mut Command, condition: impl Fn(&[Manifest]) -> bool) {
    let poller = Poller::start();
    loop {
        let backups = listed(list);
        if condition(&backups) {
            return;
        }
        poller.wait(&format!("{backups:?}")).await;
    }
}

async fn wait_for_metric(url: &str, line: &str) {
    let poller = Poller::start();
    loop {
        let page = http::exchange(url, "GET", "/metrics", "", "").await;
        if String::from_utf8_lossy(page.expect("a page").as_ref()).contains(line) {
            return;
        }
        poller.wait(line).await;
    }
}

#[tokio::test]
async fn retention_deletes_only_old_scheduled_backups() {
    let (dir, data) = fresh();
    let target = dir.path().join("backups");
    let run = |line: &str| quorate(dir.path(), line);
    let server = Server::start(&data, &[]);
    run(&format!(
        "snapshot save backups/ --endpoints {}",
        server.url
    ))
    .succeeds();
    server.terminate().await;
    std::fs::write(target.join("notes"), "").expect("a file");

    let to = format!("--backup-to={}", target.display());
    let server = Server::start(
        &data,
        &[
            &to,
            "--backup-every=1s",
            "--backup-keep=1",
            "--backup-keep-daily=0",
        ],
    );
    let mut list = run("snapshot list backups -w json");
    wait_for(&mut list, |backups| {
        backups.last().is_some_and(|newest| newest.sequence > 2)
            && backups.iter().all(|backup| backup.sequence != 2)
    })
    .await;
    server.terminate().await;
    let manual = &listed(&mut list)[0];
    assert_eq!((manual.sequence, manual.scheduled), (1, false));
    assert!(target.join("notes").exists());
    let file = dir.path().join(&manual.file).metadata().expect("a file");
    assert_eq!(file.permissions().mode() & 0o777, 0o600);
}

/// Starts a member that takes a backup every second and keeps only the newest one.
fn start_with_short_retention(dir: &Path, name: &str) -> Server {
    let to = format!("--backup-to={}", dir.join("backups").display());
    let flags = [
        &to,
        "--backup-every=1s",
        "--backup-keep=1",
        "--backup-keep-daily=0",
    ];
    Server::start(&dir.join(name), &flags)
}

/// Waits until the member has saved `count` backups. By then, it has deleted all but the last two.
async fn wait_for_backups(server: &Server, count: usize) {
    let poller = Poller::start();
    while server.output().matches(SAVED).count() < count {
        poller.wait(&server.output()).await;
    }
}

#[tokio::test]
async fn drill_does_not_disturb_production_backups_in_a_shared_target() {
    let (dir, _) = fresh();
    let run = |line: &str| quorate(dir.path(), line);
    let ask = |server: &Server, line: &str| run(line).env("QUORATE", &server.url).succeeds();
    let mut list = run("snapshot list backups -w json");
    let production = start_with_short_retention(dir.path(), "production");
    ask(&production, "put owner production");
    wait_for_backups(&production, production.output().matches(SAVED).count() + 2).await;
    production.terminate().await;
    let before = listed(&mut list);

    run("snapshot restore backups --data-dir drill").succeeds();
    let drill = start_with_short_retention(dir.path(), "drill");
    ask(&drill, &format!("confirm-recovery {}", before[0].cluster));
    ask(&drill, "put owner drill");
    wait_for_backups(&drill, drill.output().matches(SAVED).count() + 3).await;
    assert!(!drill.status().contains(BEGAN_EMPTY));
    drill.terminate().await;
    let after = listed(&mut list);
    let of_drill = after.strip_prefix(&before[..]).expect("all of production");

    let production = start_with_short_retention(dir.path(), "production");
    wait_for_backups(&production, 3).await;
    // All of production's backups are now newer than the drill's.
    assert!(!production.status().contains(BEGAN_EMPTY));
    let [ours, theirs] = [&before[0], &of_drill[0]].map(dir_of);
    run(&format!(
        "snapshot save {theirs}/ --endpoints {}",
        production.url
    ))
    .fails_with("is a single cluster's backup directory");
    production.terminate().await;
    assert!(listed(&mut list).starts_with(of_drill));

    for choice in [ours, theirs] {
        run("snapshot restore backups --data-dir restored").fails_with(&format!("{choice}: 20"));
    }
    run(&format!("snapshot restore {ours} --data-dir restored")).succeeds();
    let restored = Server::start(&dir.path().join("restored"), &[]);
    assert_eq!(ask(&restored, "get owner"), "owner\nproduction\n");

    // If the chosen cluster's backups are corrupt, we must not decide for the operator by falling
    // back to another cluster.
    for backup in listed(&mut run(&format!("snapshot list {ours} -w json"))) {
        std::fs::write(dir.path().join(backup.file + ".json"), "{").expect("a file");
    }
    run("snapshot status backups").fails_with(&format!("{ours}: no valid backups"));
}

#[tokio::test]
async fn empty_cluster_keeps_earlier_backups_and_warns_about_them() {
    let (dir, _) = fresh();
    let mut list = quorate(dir.path(), "snapshot list backups -w json");
    let lost = start_with_short_retention(dir.path(), "data");
    lost.logged(SAVED).await;
    client(&lost.url).put(put("k", "v")).await.expect("a write");
    wait_for(&mut list, |all| all.iter().any(|backup| backup.keys > 0)).await;
    lost.terminate().await;
    let before = listed(&mut list);
    let earlier = dir_of(&before[0]);
    std::fs::remove_dir_all(dir.path().join("data")).expect("its data");

    // The warning persists despite higher revisions, a restart, and the member's own retention
    // policy.
    for _ in 0..2 {
        let empty = start_with_short_retention(dir.path(), "data");
        client(&empty.url)
            .put(put("k", "v"))
            .await
            .expect("a write");
        wait_for_backups(&empty, 3).await;
        let status = empty.status();
        assert!(
            status.contains(BEGAN_EMPTY) && status.contains(earlier),
            "{status}"
        );
        assert!(status.contains("data is missing"), "{status}");
        empty.terminate().await;
    }
    assert!(listed(&mut list).starts_with(&before));

    let empty = start_with_short_retention(dir.path(), "data");
    wait_for_backups(&empty, 2).await;
    std::fs::rename(dir.path().join(earlier), dir.path().join("archive")).expect("a folder");
    let poller = Poller::start();
    while empty.status().contains(BEGAN_EMPTY) {
        poller.wait("the end of the warning").await;
    }
}

#[tokio::test]
async fn backups_that_are_ahead_of_cluster_stop_new_ones_and_are_never_pruned() {
    let (dir, data) = fresh();
    let run = |line: &str| quorate(dir.path(), line);
    let mut list = run("snapshot list backups -w json");
    Server::start(&data, &[]).terminate().await;
    let mut copy = Command::new("cp");
    copy.arg("-a").arg(&data).arg(dir.path().join("emptied"));
    copy.succeeds();
    let to = format!("--backup-to={}", dir.path().join("backups").display());
    let server = Server::start(&data, &[&to, "--backup-every=1s"]);
    server.logged(SAVED).await;
    let revision = put_noise(&server.url, "k").await;
    wait_for(&mut list, |all| {
        all.iter().any(|backup| backup.revision >= revision) && all.len() > 1
    })
    .await;
    server.terminate().await;
    let before = listed(&mut list);

    let emptied = start_with_short_retention(dir.path(), "emptied");
    let reason = "but this cluster is only at revision";
    emptied.logged(reason).await;
    run(&format!(
        "snapshot save backups/ --endpoints {}",
        emptied.url
    ))
    .fails_with(reason);
    let files = |all: &[Manifest]| all.iter().map(|one| one.file.clone()).collect::<Vec<_>>();
    assert_eq!(files(&listed(&mut list)), files(&before));

    // The first claim raises the revision above that of every backup.
    let claim = http::request(
        &emptied.url,
        "POST",
        "/v1/locks/a/claims",
        "",
        r#"{"ttl": "9s"}"#,
    )
    .await;
    assert_eq!(claim.expect("a response").status, 201);
    wait_for_backups(&emptied, 4).await;
    let mut ahead = before;
    ahead.retain(|backup| backup.revision >= revision);
    let kept = files(&listed(&mut list));
    assert!(
        files(&ahead).iter().all(|file| kept.contains(file)),
        "{kept:?}"
    );
    let status = run(&format!("status --endpoints {}", emptied.url)).output();
    let status = String::from_utf8(status.expect("it runs").stdout).expect("text");
    let newest = &ahead.last().expect("a backup").file;
    assert!(
        status.contains("has lost writes") && status.contains(newest),
        "{status}"
    );
    run("snapshot restore backups --data-dir restored").fails_with(newest);
}

#[tokio::test]
async fn manual_backup_after_a_jump_does_not_hide_lost_writes() {
    let (dir, data) = fresh();
    let run = |line: &str| quorate(dir.path(), line);
    Server::start(&data, &[]).terminate().await;
    let mut copy = Command::new("cp");
    copy.arg("-a").arg(&data).arg(dir.path().join("emptied"));
    copy.succeeds();
    let server = Server::start(&data, &[]);
    // The lock's session takes one revision before the jump.
    for key in ["a", "b"] {
        put_noise(&server.url, key).await;
    }
    run(&format!(
        "snapshot save backups/ --endpoints {}",
        server.url
    ))
    .succeeds();
    server.terminate().await;
    let ahead = listed(&mut run("snapshot list backups -w json")).remove(0);

    let emptied = Server::start(&dir.path().join("emptied"), &[]);
    run(&format!("lock a --endpoints {} -- true", emptied.url)).succeeds();
    run(&format!(
        "snapshot save backups/ --endpoints {}",
        emptied.url
    ))
    .succeeds();
    run("snapshot restore backups --data-dir restored").fails_with(&ahead.file);
}

#[tokio::test]
#[ignore = "needs user namespaces"]
async fn backup_target_is_reported_as_full_until_space_is_freed() {
    if !SmallDisk::is_supported() {
        return;
    }
    let (dir, data) = fresh();
    let target = dir.path().join("backups");
    let disk = SmallDisk::mount(&target, 4);
    disk.fill();
    let server = Server::start(&data, &[&format!("--backup-to={}", target.display())]);
    let mut status = quorate(dir.path(), &format!("status --endpoints {}", server.url));
    let mut wait_for_status = async |text: &str| {
        let poller = Poller::start();
        while !String::from_utf8_lossy(&status.output().expect("it runs").stdout).contains(text) {
            poller.wait(text).await;
        }
    };
    server.logged("scheduled backup failed").await;
    wait_for_metric(&server.url, "quorate_backup_failed 1").await;
    wait_for_status("the disk is almost full").await;
    client(&server.url)
        .put(put("k", "v"))
        .await
        .expect("a write");

    disk.empty();
    wait_for_metric(&server.url, "quorate_backup_failed 0").await;
    wait_for_status("Last backup: ").await;
    let backups = listed(&mut quorate(dir.path(), "snapshot list backups -w json"));
    let files = std::fs::read_dir(dir.path().join(dir_of(&backups[0]))).expect("a folder");
    assert_eq!(files.count(), 2, "a backup and its manifest");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_reports_missing_or_hung_backup_target() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let endpoint = format!("http://{}", silent.local_addr().expect("an address"));
    let variables = [
        ("QUORATE_BACKUP_TO", "s3://backups"),
        ("AWS_ENDPOINT_URL", &endpoint),
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "key"),
    ];
    let mut cluster = Cluster::prepare(2, 0, &["--backup-every=1s", LONG_ELECTION_TIMEOUT]).await;
    let variables = variables.map(|(name, value)| (name, value.to_owned()));
    cluster.members[0].variables.extend(variables);
    (0..2).for_each(|number| cluster.start_member(number));
    let finding = async |text: &str| {
        let health = cluster.known(1).await?["health"].to_string();
        health.contains(text).then_some(())
    };

    cluster.hand_over(1).await;
    let missing = format!("isn't configured on {}", cluster.members[1].name);
    cluster
        .until(&missing, async || finding(&missing).await)
        .await;
    // These values trigger the `QuorateBackupOverdue` alert.
    for line in [
        "quorate_backup_interval_seconds 1",
        "quorate_backup_last_success_timestamp_seconds 0",
    ] {
        wait_for_metric(&cluster.members[0].client_url, line).await;
    }

    cluster.hand_over(0).await;
    let late = "taking longer than the --backup-every";
    cluster.until(late, async || finding(late).await).await;
}

#[test]
fn backup_that_does_not_match_its_manifest_is_rejected() {
    let (dir, data) = fresh();
    let run = |line: &str| quorate(dir.path(), line);
    let path = |name: &str| dir.path().join(name);
    let server = Server::start(&data, &[]);
    for line in ["snapshot save b/", "put k v", "snapshot save b/"] {
        run(line).env("QUORATE", &server.url).succeeds();
    }
    let backups = listed(&mut run("snapshot list b -w json"));
    let [old, new] = [0, 1].map(|at| backups[at].file.clone());
    let rejects = |source: &str, reason| {
        run(&format!("snapshot restore {source} --data-dir restored")).fails_with(reason);
        run(&format!("snapshot status {source}")).fails_with(reason);
        run(&format!("export etcd-snapshot {source} exported")).fails_with(reason);
        assert!(!path("restored").exists());
    };

    std::fs::remove_file(path(&new)).expect("a file");
    rejects("b", "its backup is missing");
    std::fs::copy(path(&old), path(&new)).expect("a copy");
    rejects("b", "doesn't match its manifest");
    rejects(&new, "doesn't match its manifest");
    std::fs::write(path(&format!("{new}.json")), "{").expect("a file");
    rejects("b", "is corrupt");
    rejects(&new, "is corrupt");
    run(&format!("snapshot restore {old} --data-dir restored")).succeeds();
}

#[tokio::test]
async fn snapshot_save_supports_pipes_and_overwrites_only_with_a_flag() {
    let (dir, data) = fresh();
    let run = |line: &str| quorate(dir.path(), line);
    let server = Server::start(&data, &[]);
    let save = |to| {
        run(&format!(
            "snapshot save --endpoints {0},{0} {to}",
            server.url
        ))
    };
    let settings = "name: n1\ndata-dir: restored\ninitial-advertise-peer-urls: http://a:1\n\
                    initial-cluster: n1=http://a:1,n2=http://b:1\n";
    std::fs::write(dir.path().join("n1.yaml"), settings).expect("a file");
    for (line, end) in [
        ("snapshot status -", env!("CARGO_PKG_VERSION")),
        (
            "snapshot restore - --config-file n1.yaml",
            "restored; new cluster members: n1",
        ),
    ] {
        let mut saving = save("-").stdout(Stdio::piped()).spawn().expect("it runs");
        let output = run(line)
            .stdin(saving.stdout.take().expect("a pipe"))
            .succeeds();
        assert!(saving.wait().expect("it ends").success());
        assert!(output.lines().any(|line| line.ends_with(end)), "{output}");
    }
    save("n1.yaml").fails_with("use --overwrite to replace it");
    save("n1.yaml --overwrite").succeeds();
    run("snapshot status n1.yaml").succeeds();
    run("snapshot restore .").fails_with("no verified backups found");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs minio"]
async fn clusters_sharing_bucket_use_separate_prefixes() {
    let s3 = S3::start().await;
    let (dir, _) = fresh();
    let run = |line: &str| {
        let mut command = quorate(dir.path(), line);
        command.envs(s3.variables());
        command
    };
    let start = |name: &str, variables: &[(&str, &str)]| {
        let data = dir.path().join(name);
        let mut command =
            testkit_process::command(&data, &["--backup-to=s3://backups/prod", "--backup-keep=1"]);
        command.envs(s3.variables()).envs(variables.iter().copied());
        Server::start_by(command, &data)
    };
    let save =
        |server: &Server, url| run(&format!("snapshot save {url} --endpoints {}", server.url));
    let mut list = run("snapshot list s3://backups/prod -w json");

    let rejected = start("first", &[("AWS_SECRET_ACCESS_KEY", "wrong")]);
    rejected.logged("SignatureDoesNotMatch").await;
    rejected.terminate().await;
    let first = start("first", &[]);
    first.logged(SAVED).await;
    // Write enough data that uploading and downloading it each take several requests.
    for key in ["a", "b", "c", "d", "e"] {
        put_noise(&first.url, key).await;
    }
    save(&first, "s3://backups/prod").fails_with("add a trailing / to the URL");
    save(&first, "s3://backups/prod/").succeeds();
    let expected = client(&first.url).range(get("e")).await.expect("a read");
    first.kill();
    let backups = listed(&mut list);

    let empty = start("empty", &[]);
    empty.logged(SAVED).await;
    save(&empty, "s3://backups/single").succeeds();
    save(&empty, "s3://backups/single").fails_with("use --overwrite to replace it");
    run("snapshot status s3://backups/single").succeeds();
    empty.kill();

    let prefix = dir_of(&backups[0]);
    run("snapshot restore s3://backups/prod --data-dir second").fails_with(prefix);
    run(&format!("snapshot restore {prefix} --data-dir second")).succeeds();
    let second = Server::start(&dir.path().join("second"), &[]);
    let found = client(&second.url).range(get("e")).await.expect("a read");
    assert!(found.kvs == expected.kvs);
    second.kill();

    // Scheduled backups run at a low priority, so on a busy machine, only small ones finish in
    // time.
    let small = &backups[0].file;
    run(&format!("snapshot restore {small} --data-dir drill")).succeeds();
    let variables = [
        ("QUORATE_BACKUP_KEEP_DAILY", "0"),
        ("QUORATE_BACKUP_EVERY", "1s"),
    ];
    let drill = start("drill", &variables);
    // If a directory's first backup has a later sequence number, the restored cluster's retention
    // policy must have deleted the earlier ones.
    wait_for(&mut list, |all| {
        let mut dirs = all.chunk_by(|one, next| one.cluster == next.cluster);
        dirs.any(|dir| dir[0].sequence > 1)
    })
    .await;
    drill.kill();
    assert!(listed(&mut list).starts_with(&backups));

    let newest = &backups[1].file;
    s3.overwrite(newest, "quorsnap");
    run(&format!("snapshot restore {prefix} --data-dir third"))
        .fails_with(&format!("{newest} doesn't match its manifest"));
    assert!(!dir.path().join("third").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs minio"]
async fn new_leader_retries_interrupted_backup_upload() {
    let flags = [
        "--backup-to=s3://backups",
        "--backup-every=1s",
        "--backup-keep=2",
    ];
    let mut cluster = Cluster::prepare(3, 0, &flags).await;
    let s3 = S3::start().await;
    s3.break_uploads(true);
    for number in 0..3 {
        cluster.members[number].variables.extend(s3.variables());
        cluster.start_member(number);
    }
    let revision = put_noise(&cluster.members[0].client_url, "k").await;
    let failure_at_follower = async || {
        let known = cluster.known((cluster.leader().await + 1) % 3).await?;
        known["health"]
            .to_string()
            .contains("failed to write s3://")
            .then_some(())
    };
    cluster.until("a failed upload", failure_at_follower).await;
    let mut list = quorate(&std::env::temp_dir(), "snapshot list s3://backups -w json");
    list.envs(s3.variables());
    let has_write = |backups: &[Manifest]| backups.iter().any(|backup| backup.revision >= revision);
    assert!(!has_write(&listed(&mut list)));

    let leader = cluster.leader().await;
    cluster.members[leader].kill();
    s3.break_uploads(false);
    wait_for(&mut list, has_write).await;
}
