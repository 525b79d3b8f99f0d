//! Tests that `config exec` and `config follow` never succeed after losing or substituting a value.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use testkit_process::{Outcome, quorate};

use super::Site;
use crate::background::{Background, wait_until};

#[test]
fn exec_fails_if_the_program_needs_a_hidden_secret() {
    let site = Site::start();
    site.publish_secret();
    site.config("exec --only DB_PASSWORD true")
        .fails_with("add --secrets to pass DB_PASSWORD");
    for (options, name) in [
        ("--only DB_*", "DB_PASSWORD"),
        ("--prefix S_", "S_DB_PASSWORD"),
    ] {
        let mut exec = site.config(&format!("exec {options} true"));
        exec.env_remove(name).succeeds();
        exec.env(name, "inherited")
            .fails_with(&format!("the inherited {name}"));
        let mut exec = site.config(&format!("exec {options} --secrets printenv {name}"));
        assert_eq!(exec.env(name, "inherited").succeeds(), "swordfish\n");
    }
}

#[test]
fn exec_never_passes_another_key_in_place_of_a_hidden_secret() {
    let site = Site::start();
    site.publish_secret();
    site.config("set db.password=other").succeeds();
    site.config("exec --only DB_* true")
        .fails_with("db.password and db/password both map");
}

#[test]
fn exec_keeps_the_program_running_if_a_variable_cannot_hold_a_value() {
    let site = Site::start();
    site.config("set a=1").succeeds();
    let _exec = Background::start(
        site.config("exec --only A --restart --spread 0s -- sh -c")
            .arg("printf $A >> starts; exec sleep 600"),
    );
    wait_until("the start", || site.read("starts") == "1");
    let mut files = vec![(vec![0xff], "a is a binary file"), (vec![0], "a NUL byte")];
    if cfg!(target_os = "linux") {
        files.push((vec![b'x'; 128 * 1024 - 2], "a exceeds the 128 KiB limit"));
    }
    for (bytes, reason) in files {
        site.write("a", bytes);
        site.config("apply --file a").succeeds();
        site.wait_for_report(reason);
    }
    assert_eq!(site.read("starts"), "1");
}

#[test]
fn rollout_fails_if_exec_cannot_start_the_program_again() {
    let site = Site::start();
    site.config("set a=1").succeeds();
    symlink("/bin/sleep", site.path("sleep")).expect("a link");
    let _exec =
        Background::start(&mut site.config("exec --only A --restart --spread 0s ./sleep 600"));
    site.wait_for_report("release 1 applied");
    fs::remove_file(site.path("sleep")).expect("a link");
    site.config("set a=2 --bake 0s").succeeds();
    site.wait_for_rollout("rolled-back");
}

#[test]
fn restarted_follow_keeps_the_file_of_a_key_that_became_secret() {
    let site = Site::start();
    site.config("set db/password=old a=1").succeeds();
    let mut once = site.config("follow --to out --once");
    once.succeeds();
    site.publish_secret();
    once.fails_with("db/password is now a secret");
    let restarted = Background::start(&mut site.config("follow --to out --apply-timeout 1s"));
    site.wait_for_report("release 2 failed");
    drop(restarted);
    assert_eq!(site.read("out/db/password"), "old");
    fs::remove_file(site.path("out/db/password")).expect("a file");
    once.succeeds();
}

#[test]
fn follow_preserves_modes_across_restarts() {
    let site = Site::start();
    site.config("set db/password=old a=1").succeeds();
    let mut once = site.config("follow --to out --once --secrets");
    once.succeeds();
    fs::set_permissions(site.path("out/a"), fs::Permissions::from_mode(0o440)).expect("a file");
    site.publish_secret();
    once.succeeds();
    let mode = |name| fs::metadata(site.path(name)).expect("a file").permissions();
    let modes = ["out/a", "out/db/password"].map(|name| mode(name).mode() & 0o777);
    assert_eq!(modes, [0o440, 0o600]);
}

#[test]
fn existing_files_only_cover_an_outage_if_they_hold_what_was_requested() {
    let site = Site::start();
    site.publish_secret();
    site.config("set a=1").succeeds();
    site.config("follow --to out --once").succeeds();
    let url = site.server.url.clone();
    site.server.kill();
    let once = |words: &str| {
        let mut command = quorate(site.dir.path(), "config follow --to out --once");
        command
            .args(words.split(' '))
            .env("QUORATE", &url)
            .env("ETCDCTL_COMMAND_TIMEOUT", "100ms");
        command
    };
    once("shop/prod").succeeds();
    for words in ["shop/test", "shop/prod --secrets"] {
        once(words).fails_with("cluster unavailable");
    }
}
