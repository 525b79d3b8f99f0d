//! Tests that a recovered cluster only wins over the original once the recovery has been confirmed.
//!
//! The members use the settings from `init`, including TLS and authentication, and the commands
//! come from the operator guides.

use std::time::{Duration, Instant};

use testkit::TIMEOUT;
use testkit_process::{Outcome, Site};

const YIELDED: &str = "this member has yielded";

/// The rejoin instructions that a member logs when it isn't serving.
const HOW_TO_JOIN: &str = "move the data directory aside and restart";

/// Long enough for members to search for rival clusters several times.
const OBSERVED_FOR: Duration = Duration::from_secs(4);

#[test]
fn confirmed_recovery_wins_when_the_old_majority_returns() {
    let mut site = start_site();
    let before = token(&site, "n1");
    lose_majority(&mut site);
    assert!(
        site.command("wal dump prod/n1/data/wal")
            .succeeds()
            .contains(" entry ")
    );
    site.command("snapshot save --data-dir prod/n1/data last")
        .succeeds();
    site.start("n1", &["--force-new-cluster"]);
    run(&site, "n1", "put k recovered");
    let confirmation = advised_confirmation(&site, "n1").expect("a warning");
    assert!(site.running["n1"].output().contains(&confirmation));
    run(&site, "n1", &confirmation);
    site.start("n4", &[]);
    site.start("n5", &[]);
    let recovered = token(&site, "n5");
    assert!(recovered > before);

    thaw_majority(&site);
    wait_until_majority_yields(&site);
    for name in ["n1", "n4", "n5"] {
        assert_eq!(value(&site, name), "recovered");
    }
    assert!(token(&site, "n1") > recovered);

    site.kill("n2");
    site.empty("n2");
    site.start("n2", &[]);
    assert_eq!(value(&site, "n2"), "recovered");
}

#[test]
fn confirmed_recovery_wins_until_the_operator_recovers_the_losing_side() {
    let mut site = start_site();
    lose_majority(&mut site);
    site.empty("n1");
    let advice = restore(&site, "n1");
    site.start("n1", &[]);
    let confirmation = advised_confirmation(&site, "n1").expect("a warning");
    assert!(advice.contains(&confirmation), "{advice}");
    site.client("n1", "confirm-recovery abc")
        .fails_with("not recovered from cluster abc");
    wait_for_log(&site, "n1", &confirmation);
    // One of these endpoints is a paused member.
    let endpoints = ["n2", "n1"].map(|name| site.client_url(name));
    let output = site
        .client("n1", &confirmation)
        .env("QUORATE", endpoints.join(","))
        .succeeds();
    assert_eq!(output.trim(), "recovery confirmed");
    assert_eq!(advised_confirmation(&site, "n1"), None);

    // A process that doesn't have the cluster secret can't stop any other member.
    site.kill("n1");
    thaw_majority(&site);
    site.start("n1", &["--cluster-secret-file=prod/n1/config-secret-key"]);
    assert_eq!(value(&site, "n1"), "before");
    assert_undisturbed(&site);

    // After these kills, the confirmation exists only in the log.
    site.kill("n1");
    site.start("n1", &[]);
    wait_until_majority_yields(&site);
    let restored = token(&site, "n1");

    // The losing side stays out of service even while the winner is down.
    site.kill("n1");
    for name in ["n2", "n3"] {
        site.kill(name);
        site.start(name, &[]);
    }
    wait_until_majority_yields(&site);

    site.command("recover --config-file prod/n2/quorate.yaml")
        .succeeds();
    site.kill("n2");
    site.kill("n3");
    site.empty("n1");
    site.empty("n3");
    for name in ["n1", "n2", "n3"] {
        site.start(name, &[]);
    }
    assert_eq!(value(&site, "n1"), "lost");
    assert!(token(&site, "n2") > restored);
}

#[test]
fn confirmed_recovery_survives_any_start_order() {
    let mut site = start_site();
    lose_majority(&mut site);
    // After these kills, the membership exists only in the members' logs.
    site.kill("n2");
    site.kill("n3");
    site.empty("n1");
    restore(&site, "n1");
    site.start("n1", &[]);
    run(
        &site,
        "n1",
        &advised_confirmation(&site, "n1").expect("a warning"),
    );
    run(&site, "n1", "put k recovered");
    for name in ["n2", "n3"] {
        site.start(name, &[]);
    }
    wait_until_majority_yields(&site);

    site.kill("n1");
    for name in ["n2", "n3"] {
        site.kill(name);
        site.start(name, &[]);
    }
    wait_until_majority_yields(&site);

    // This time, an unconfirmed sibling starts serving first.
    site.kill("n2");
    site.kill("n3");
    site.start("n2", &["--force-new-cluster"]);
    assert_eq!(value(&site, "n2"), "lost");
    site.start("n1", &[]);
    assert_eq!(value(&site, "n1"), "recovered");
    wait_for_log(&site, "n2", YIELDED);
}

#[test]
fn confirming_a_drill_at_another_address_leaves_the_live_cluster_running() {
    let mut site = start_site();
    // An unresponsive member makes the leader search for a successor.
    site.kill("n3");
    restore(&site, "n4");
    let alone = format!("n4={}", site.peer_url("n4"));
    site.start("n4", &["--initial-cluster", &alone]);
    run(
        &site,
        "n4",
        &advised_confirmation(&site, "n4").expect("a warning"),
    );

    // With the full member list, the drill contacts the original members.
    site.kill("n4");
    site.start("n4", &[]);
    run(&site, "n4", "put k drill");
    assert_undisturbed(&site);
    assert_eq!(value(&site, "n1"), "before");
}

#[test]
fn live_cluster_keeps_running_when_confirmed_copy_takes_a_member_address() {
    let mut site = start_site();
    site.kill("n3");
    restore(&site, "n4");
    // Act as if n3's DNS name had been removed and the copy had inherited its IP address.
    let listen = ["n4", "n3"].map(|name| site.peer_url(name)).join(",");
    let alone = format!("n4={}", site.peer_url("n4"));
    site.start(
        "n4",
        &["--initial-cluster", &alone, "--listen-peer-urls", &listen],
    );
    run(
        &site,
        "n4",
        &advised_confirmation(&site, "n4").expect("a warning"),
    );
    assert_undisturbed(&site);
}

#[test]
fn drill_started_at_a_member_url_stays_unconfirmed_and_harmless_as_it_grows() {
    let mut site = start_site();
    site.kill("n3");
    site.empty("n3");
    restore(&site, "n3");
    let drill = ["n3", "n4", "n5"];
    let list = drill.map(|name| format!("{name}={}", site.peer_url(name)));
    for name in drill {
        site.start(name, &["--initial-cluster", &list.join(",")]);
    }
    until("three voters", || {
        let members = run(&site, "n3", "member list");
        let voters = members.lines().filter(|line| line.ends_with("false"));
        (voters.count() == 3).then_some(())
    });
    assert_undisturbed(&site);
    assert!(advised_confirmation(&site, "n3").is_some());
}

#[test]
fn member_restored_beside_live_cluster_does_not_serve_in_later_outage() {
    let mut site = start_site();
    restore_beside_majority(&mut site);
    site.start("n1", &[]);
    wait_for_log(&site, "n1", HOW_TO_JOIN);
    assert_out_during_outage(&mut site);

    site.kill("n1");
    site.empty("n1");
    site.start("n1", &[]);
    assert_eq!(value(&site, "n1"), "after");
}

#[test]
fn intact_majority_overrides_unconfirmed_restore() {
    let mut site = start_site();
    serve_backup_alone(&mut site);
    let confirmation = advised_confirmation(&site, "n1").expect("a warning");
    site.start("n2", &[]);
    site.start("n3", &[]);
    assert_eq!(value(&site, "n2"), "after");
    wait_for_log(&site, "n1", YIELDED);
    assert!(
        !site.running["n1"]
            .output()
            .contains("fatal error in the consensus layer")
    );
    site.client("n2", &confirmation)
        .fails_with("is this cluster's own ID");
    until("advice for the silent member", || {
        let status = run(&site, "n2", "status");
        status.contains("yielded-*").then_some(())
    });
}

#[test]
fn unconfirmed_restore_that_has_seen_the_majority_does_not_serve_in_an_outage() {
    let mut site = start_site();
    serve_backup_alone(&mut site);
    site.kill("n1");
    site.start("n2", &[]);
    site.start("n3", &[]);
    assert_eq!(value(&site, "n2"), "after");
    site.start("n1", &[]);
    wait_for_log(&site, "n1", HOW_TO_JOIN);
    assert_out_during_outage(&mut site);
}

#[test]
fn member_with_quorum_cancels_a_pending_recovery_request() {
    let mut site = start_site();
    let advice = site
        .command("recover --config-file prod/n1/quorate.yaml")
        .succeeds();
    assert!(advice.contains("quorate confirm-recovery"), "{advice}");
    wait_for_log(
        &site,
        "n1",
        "canceled the pending `quorate recover` request",
    );

    for name in ["n1", "n2", "n3"] {
        site.kill(name);
    }
    site.start("n1", &[]);
    run(&site, "n1", "get k --consistency=s");
    site.start("n2", &[]);
    assert_undisturbed(&site);
}

#[test]
fn fencing_tokens_increase_after_runbook_undoes_recovery() {
    let mut site = start_site();
    serve_backup_alone(&mut site);
    let mut highest = token(&site, "n1");
    site.kill("n1");
    site.empty("n1");
    for name in ["n1", "n2", "n3"] {
        site.start(name, &[]);
    }
    site.client("n2", "raise-revision")
        .fails_with("pass --yes to continue");
    assert!(token(&site, "n2") > highest, "a cold start raises them too");

    // Two of these members will have to forward the command.
    for name in ["n2", "n3", "n1"] {
        let output = run(&site, name, "raise-revision --yes");
        let revision = output.strip_prefix("raised the revision to ").unwrap();
        let (revision, next) = revision.split_once('\n').unwrap();
        assert_eq!(next, format!("Next, run: quorate compaction {revision}"));
        let revision: u64 = revision.parse().unwrap();
        assert!(revision > highest);
        highest = token(&site, name);
        assert!(highest > revision);
    }
    assert_eq!(value(&site, "n1"), "after");

    // The backup predates these revisions.
    for name in ["n1", "n2", "n3"] {
        site.kill(name);
        site.empty(name);
    }
    restore(&site, "n1");
    site.start("n1", &[]);
    assert!(token(&site, "n1") > highest);
}

/// Starts n1, n2, and n3, and saves a snapshot in the file `backup`. The site also has directories
/// for n4 and n5.
fn start_site() -> Site {
    let mut site = Site::init(&["n1", "n2", "n3"], &["n4", "n5"]);
    for name in ["n1", "n2", "n3"] {
        site.start(name, &[]);
    }
    for name in ["n3", "n2", "n1"] {
        run(&site, name, "put k before");
    }
    run(&site, "n1", "snapshot save backup");
    site
}

/// Restores a member from the backup and returns the command's output.
fn restore(site: &Site, name: &str) -> String {
    site.command(&format!(
        "snapshot restore backup --config-file prod/{name}/quorate.yaml"
    ))
    .succeeds()
}

/// Makes a write that isn't in the backup, and then restores n1 from that backup.
fn restore_beside_majority(site: &mut Site) {
    site.kill("n1");
    run(site, "n2", "put k after");
    site.empty("n1");
    restore(site, "n1");
}

/// Stops the majority and has n1 serve the backup on its own.
fn serve_backup_alone(site: &mut Site) {
    restore_beside_majority(site);
    site.kill("n2");
    site.kill("n3");
    site.start("n1", &[]);
    assert_eq!(value(site, "n1"), "before");
}

/// Restarts n1 while the other members have no quorum, and asserts that n1 stays out of service.
fn assert_out_during_outage(site: &mut Site) {
    site.kill("n3");
    site.kill("n1");
    site.start("n1", &[]);
    wait_for_log(site, "n1", HOW_TO_JOIN);
    site.start("n3", &[]);
    assert_eq!(value(site, "n3"), "after");
}

/// Kills n1, makes a write that n1 doesn't have, and then pauses the other members.
fn lose_majority(site: &mut Site) {
    site.kill("n1");
    run(site, "n2", "put k lost");
    site.running["n2"].freeze();
    site.running["n3"].freeze();
}

fn thaw_majority(site: &Site) {
    site.running["n2"].thaw();
    site.running["n3"].thaw();
}

/// Runs a command as root, retrying until it succeeds.
fn run(site: &Site, name: &str, line: &str) -> String {
    until(line, || {
        let output = site.client(name, line).output().expect("the program runs");
        eprint!("{}", String::from_utf8_lossy(&output.stderr));
        let text = String::from_utf8_lossy(&output.stdout);
        output.status.success().then(|| text.trim().to_owned())
    })
}

fn value(site: &Site, name: &str) -> String {
    run(site, name, "get k --print-value-only")
}

fn token(site: &Site, name: &str) -> u64 {
    let token = run(site, name, "lock job -- printenv LOCK_TOKEN");
    token.parse().expect("a number")
}

/// Returns the command that `status` suggests while a recovery is unconfirmed.
fn advised_confirmation(site: &Site, name: &str) -> Option<String> {
    let status = run(site, name, "status");
    let advice = &status[status.find("confirm-recovery")?..];
    advice.split('"').next().map(str::to_owned)
}

fn has_yielded(site: &Site, name: &str) -> bool {
    site.running[name].output().contains(YIELDED)
}

fn wait_for_log(site: &Site, name: &str, text: &str) {
    let member = &site.running[name];
    until(text, || member.output().contains(text).then_some(()));
}

fn wait_until_majority_yields(site: &Site) {
    for name in ["n2", "n3"] {
        wait_for_log(site, name, YIELDED);
    }
}

/// Asserts that the original cluster keeps running with its own revisions.
fn assert_undisturbed(site: &Site) {
    // A restore or recovery compacts the history.
    run(site, "n2", "get k --rev=1");
    let first = token(site, "n2");
    let start = Instant::now();
    until("the end of the observation", || {
        assert!(!site.running.keys().any(|name| has_yielded(site, name)));
        (start.elapsed() > OBSERVED_FOR).then_some(())
    });
    assert!(token(site, "n2") - first < 100);
}

fn until<T>(what: &str, attempt: impl Fn() -> Option<T>) -> T {
    // We double the timeout because a member searches for the others before it continues alone.
    let deadline = Instant::now() + 2 * TIMEOUT;
    loop {
        if let Some(result) = attempt() {
            return result;
        }
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(200));
    }
}
