//! Tests that backups keep working when their storage denies requests or loses replies.

use std::process::Command;

use tempfile::TempDir;
use testkit::{Ca, Poller};
use testkit_process::{Outcome, Server, fresh, quorate};

use super::faulty_bucket::{Fault, FaultyBucket};
use super::{
    SAVED, dir_of, listed, put_noise, start_with_short_retention, wait_for, wait_for_backups,
};
use crate::s3::S3;

const TARGET: &str = "s3://bucket/prod";
const SCHEDULE: &[&str] = &[
    "--backup-to=s3://bucket/prod",
    "--backup-every=1s",
    "--backup-keep=1",
    "--backup-keep-daily=0",
];

/// A bucket, along with a directory for the members that use it.
struct Setup {
    bucket: FaultyBucket,
    dir: TempDir,
}

impl Setup {
    fn new() -> Self {
        Self {
            bucket: FaultyBucket::start(),
            dir: fresh().0,
        }
    }

    fn start(&self, name: &str, flags: &[&str]) -> Server {
        let data = self.dir.path().join(name);
        let mut command = testkit_process::command(&data, flags);
        command.envs(self.bucket.variables());
        Server::start_by(command, &data)
    }

    fn snapshot(&self, line: &str) -> Command {
        let mut command = quorate(self.dir.path(), &format!("snapshot {line}"));
        command.envs(self.bucket.variables());
        command
    }

    fn save(&self, server: &Server, to: &str) -> Command {
        self.snapshot(&format!("save {to} --endpoints {}", server.url))
    }

    /// Adds a manual backup to the target and returns its URL.
    fn add(&self, server: &Server) -> String {
        let output = self.save(server, &format!("{TARGET}/")).succeeds();
        let url = output.trim_end().strip_prefix("Snapshot saved at ");
        url.expect("a URL").to_owned()
    }

    fn list(&self) -> Command {
        self.snapshot(&format!("list {TARGET} -w json"))
    }

    fn status(&self) -> Command {
        self.snapshot(&format!("status {TARGET}"))
    }

    /// Denies `method` on every key that contains `part`.
    fn deny(&self, method: &'static str, part: &str) {
        let part = part.trim_start_matches("s3://bucket/").to_owned();
        self.bucket.fail(move |request| {
            let is_denied = request.method == method && request.key.contains(&part);
            is_denied.then(|| Fault::error(403, "AccessDenied"))
        });
    }
}

fn stderr(command: &mut Command) -> String {
    String::from_utf8_lossy(&command.output().expect("it runs").stderr).into_owned()
}

async fn wait_for_status(server: &Server, text: &str) {
    let poller = Poller::start();
    while !server.status().contains(text) {
        poller.wait(text).await;
    }
}

#[tokio::test]
async fn unreadable_manifest_in_a_directory_affects_only_its_own_backup() {
    let (dir, data) = fresh();
    let run = |line: &str| quorate(dir.path(), line);
    let mut list = run("snapshot list backups -w json");
    let server = Server::start(&data, &[]);
    for _ in 0..2 {
        let mut save = run("snapshot save backups/");
        save.env("QUORATE", &server.url).succeeds();
    }
    server.terminate().await;
    let [good, bad] = <[_; 2]>::try_from(listed(&mut list)).expect("two backups");
    // Permissions don't stop root, but nobody can read a directory as a file.
    let manifest = format!("{}.json", bad.file);
    std::fs::remove_file(dir.path().join(&manifest)).expect("a file");
    std::fs::create_dir(dir.path().join(&manifest)).expect("a directory");

    let reason = format!("failed to read {manifest}");
    assert_eq!(listed(&mut list), [good]);
    assert!(stderr(&mut list).contains(&reason));
    run("snapshot status backups").fails_with(&reason);
    run(&format!("snapshot status {}", bad.file)).fails_with("copy it to another directory");

    let server = start_with_short_retention(dir.path(), "data");
    wait_for(&mut list, |all| all.len() > 1 && all[1].sequence > 3).await;
    server.terminate().await;
    run("snapshot status backups").succeeds();
    assert!(dir.path().join(bad.file).exists());
}

#[tokio::test]
async fn unreadable_manifests_keep_the_schedule_and_pause_pruning() {
    let setup = Setup::new();
    setup.deny("GET", ".json");
    let server = setup.start("data", &SCHEDULE[..1]);
    wait_for_status(&server, "pruning is paused").await;
    assert_eq!(server.output().matches(SAVED).count(), 1);
    setup.list().fails_with("failed to read any of the backups");
    let mut save = setup.save(&server, TARGET);
    save.fails_with("add a trailing / to the URL");
    let key = setup.bucket.keys().remove(0);
    let (dir, _) = key.rsplit_once('/').expect("a directory");
    let mut save = setup.save(&server, &format!("s3://bucket/{dir}/"));
    save.fails_with("specify its parent instead");
}

#[tokio::test]
async fn nothing_is_pruned_while_the_newest_manifest_is_unreadable() {
    let setup = Setup::new();
    setup.deny("DELETE", "");
    let server = setup.start("data", SCHEDULE);
    wait_for_backups(&server, 2).await;
    setup.add(&server);
    server.terminate().await;
    let last = listed(&mut setup.list()).pop().expect("a backup");
    let before = setup.bucket.keys();
    let hidden = format!("quorate-{:08}-", last.sequence);
    setup.bucket.fail(move |request| {
        let is_denied = request.method == "PUT" || request.key.contains(&hidden);
        is_denied.then(|| Fault::error(403, "AccessDenied"))
    });
    let server = setup.start("data", SCHEDULE);
    server.logged("failed to write").await;
    assert_eq!(setup.bucket.keys(), before);
}

#[tokio::test]
async fn revision_check_covers_a_backup_that_was_unreadable_for_a_while() {
    let setup = Setup::new();
    setup.start("data", &[]).terminate().await;
    let mut copy = Command::new("cp");
    copy.args(["-a", "data", "emptied"]).current_dir(&setup.dir);
    copy.succeeds();
    let server = setup.start("data", &[]);
    let mut put = quorate(setup.dir.path(), "put k v");
    put.env("QUORATE", &server.url).succeeds();
    let valuable = setup.add(&server);
    server.terminate().await;

    setup.deny("GET", &valuable);
    let emptied = setup.start("emptied", SCHEDULE);
    emptied.logged(SAVED).await;
    setup.bucket.fail(|_| None);
    let reason = format!("backup {valuable} is at revision 2");
    wait_for_status(&emptied, &reason).await;
    let mut save = setup.save(&emptied, &format!("{TARGET}/"));
    save.fails_with(&reason);
    setup.status().fails_with(&reason);
    setup.snapshot(&format!("status {valuable}")).succeeds();
}

#[test]
fn unlistable_cluster_neither_hides_another_nor_is_passed_over() {
    let setup = Setup::new();
    let [open, closed] = ["open", "closed"].map(|name| setup.add(&setup.start(name, &[])));
    let (closed_dir, _) = closed.rsplit_once('/').expect("a directory");
    setup.deny("GET", closed_dir);
    let backups = listed(&mut setup.list());
    assert_eq!(Vec::from_iter(backups.iter().map(|one| &one.file)), [&open]);
    let reason = format!("failed to list {closed_dir}");
    assert!(stderr(&mut setup.list()).contains(&reason));
    setup.status().fails_with(&reason);
    let mut status = setup.snapshot(&format!("status {}", dir_of(&backups[0])));
    status.succeeds();

    // A denied request doesn't mean that the file is missing.
    setup.deny("HEAD", &open);
    let mut status = setup.snapshot(&format!("status {open}"));
    status.fails_with("403 Forbidden");
}

#[tokio::test]
async fn undeletable_backup_does_not_stop_the_pruning_of_others() {
    let setup = Setup::new();
    setup.deny("DELETE", "");
    let server = setup.start("data", SCHEDULE);
    let mut list = setup.list();
    wait_for(&mut list, |all| all.len() > 2).await;
    // Pruning starts with the newest expired backup, so it reaches backup 2 before backup 1.
    setup.deny("DELETE", "quorate-00000002-");
    wait_for(&mut list, |all| all[0].sequence == 2).await;
    wait_for_status(&server, "failed to delete").await;
}

#[tokio::test]
async fn backups_are_saved_and_pruned_although_every_reply_is_lost() {
    let setup = Setup::new();
    setup.bucket.fail(|request| {
        matches!(request.method.as_str(), "PUT" | "DELETE").then_some(Fault::LoseReply)
    });
    let server = setup.start("data", SCHEDULE);
    wait_for_backups(&server, 3).await;
    assert!(!server.output().contains("scheduled backup failed"));
    assert!(!setup.bucket.keys().concat().contains("quorate-00000001-"));
}

#[tokio::test]
#[ignore = "takes several seconds"]
async fn multipart_upload_succeeds_although_its_last_reply_is_lost() {
    let setup = Setup::new();
    let server = setup.start("data", &[]);
    for key in 0..9 {
        put_noise(&server.url, &key.to_string()).await;
    }
    let (lost, losses) = std::sync::mpsc::channel();
    setup.bucket.fail(move |request| {
        let is_last = request.method == "POST" && request.query.contains_key("uploadId");
        (is_last && lost.send(()).is_ok()).then_some(Fault::LoseReply)
    });
    setup.add(&server);
    assert_eq!(losses.try_iter().count(), 1);
    setup.status().succeeds();
}

#[test]
fn write_with_unknown_outcome_keeps_only_a_verified_backup() {
    let setup = Setup::new();
    let server = setup.start("data", &[]);
    let mut save = setup.save(&server, &format!("{TARGET}/"));
    let fail_for = |suffix: &'static str| {
        setup.bucket.fail(move |request| {
            let is_affected = request.key.ends_with(suffix) && request.method != "DELETE";
            is_affected.then_some(Fault::LoseReply)
        });
    };
    fail_for(".snapshot");
    save.fails_with("LostReply");
    assert!(setup.bucket.keys().is_empty());

    fail_for(".json");
    save.fails_with("saved and verified");
    setup.bucket.fail(|_| None);
    setup.status().succeeds();

    // The old object mustn't be mistaken for the new one.
    let mut save = setup.save(&server, "s3://bucket/one --overwrite");
    save.succeeds();
    let mut put = quorate(setup.dir.path(), "put k v");
    put.env("QUORATE", &server.url).succeeds();
    setup.deny("PUT", "");
    save.fails_with("AccessDenied");
}

#[tokio::test]
async fn rejected_manifest_is_retried_without_saving_another_backup() {
    let setup = Setup::new();
    setup.deny("PUT", ".json");
    let server = setup.start("data", SCHEDULE);
    let poller = Poller::start();
    while server.output().matches("without a manifest").count() < 2 {
        poller.wait("two failed rounds").await;
    }
    let [key] = <[_; 1]>::try_from(setup.bucket.keys()).expect("one backup");
    setup.status().fails_with(&key);

    setup.deny("DELETE", "");
    wait_for_backups(&server, 1).await;
    assert!(listed(&mut setup.list())[0].file.ends_with(&key));
}

#[test]
fn backup_with_deleted_manifest_is_not_passed_over() {
    let (dir, _) = fresh();
    let run = |line: &str| quorate(dir.path(), line);
    let files = ["one", "other"].map(|name| {
        let server = Server::start(&dir.path().join(name), &[]);
        let mut save = run("snapshot save backups/");
        let output = save.env("QUORATE", &server.url).succeeds();
        let file = output.trim_end().strip_prefix("Snapshot saved at ");
        file.expect("a path").to_owned()
    });
    let (cluster_dir, name) = files[0].rsplit_once('/').expect("a directory");
    let mut status = run(&format!("snapshot status {cluster_dir}"));
    let copy = |name: &str| {
        let to = dir.path().join(cluster_dir).join(name);
        std::fs::copy(dir.path().join(&files[0]), to).expect("a copy");
    };

    copy(&name.replace("-00000001-", "-00000002-"));
    status.succeeds();
    let abandoned = "quorate-00000003-20200101T000000Z-00000000.snapshot";
    copy(abandoned);
    status.fails_with(abandoned);

    std::fs::remove_file(dir.path().join(format!("{}.json", files[0]))).expect("a manifest");
    run("snapshot status backups").fails_with("contains backups from 2 clusters");
}

#[test]
fn errors_name_the_variable_to_set() {
    let setup = Setup::new();
    let server = setup.start("data", &[]);
    let mut save = setup.save(&server, &format!("{TARGET}/"));
    setup.bucket.fail(|request| {
        let body = "<Error><Code>InvalidRequest</Code><Message>Content-MD5 OR x-amz-checksum- \
                    HTTP header is required</Message></Error>";
        let is_rejected =
            request.method == "PUT" && !request.headers.contains_key("x-amz-checksum-sha256");
        is_rejected.then(|| Fault::Reject(400, body.to_owned()))
    });
    save.fails_with("set AWS_CHECKSUM_ALGORITHM=SHA256");
    save.env("AWS_CHECKSUM_ALGORITHM", "SHA256").succeeds();

    for (status, code) in [
        (301, "PermanentRedirect"),
        (400, "AuthorizationHeaderMalformed"),
    ] {
        setup.bucket.fail(move |_| Some(Fault::error(status, code)));
        setup.list().fails_with("set AWS_REGION");
    }
    let mut list = setup.list();
    list.env("AWS_ALLOW_HTTP", "false");
    list.fails_with("set AWS_ALLOW_HTTP=true");
    for file in ["missing.pem", "/dev/null"] {
        list.env("AWS_CA_BUNDLE", file);
        list.fails_with(&format!("failed to load AWS_CA_BUNDLE ({file})"));
    }
}

#[test]
fn errors_leave_out_credentials_that_the_server_echoes() {
    let setup = Setup::new();
    setup.bucket.fail(|request| {
        let echo = format!("bad headers: {:?}", request.headers);
        Some(Fault::Reject(403, echo))
    });
    let endpoint = setup.bucket.url.replace("://", "://user:hunter2@");
    let mut list = setup.list();
    list.env("AWS_SESSION_TOKEN", "hunter2");
    let error = stderr(list.env("AWS_ENDPOINT_URL", endpoint));
    assert!(error.contains("403 Forbidden"), "{error}");
    assert!(!error.contains("hunter2"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs minio"]
async fn bucket_with_private_ca_is_trusted_through_aws_ca_bundle() {
    let ca = Ca::generate();
    let s3 = S3::start_with_tls(&ca).await;
    let (dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let mut save = quorate(dir.path(), "snapshot save s3://backups/prod/");
    save.envs(s3.variables()).env("QUORATE", &server.url);
    save.env_remove("AWS_CA_BUNDLE");
    save.fails_with("set AWS_CA_BUNDLE");
    save.env("AWS_CA_BUNDLE", ca.path("ca.pem")).succeeds();
}
