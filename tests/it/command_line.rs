//! Tests of the command line with a running member: its variables, and its advice after mistakes.

use std::process::Command;

use crate::server::{Server, command, fresh};

/// Runs the program with only these variables. Returns stderr, followed by stdout.
fn output(arguments: &[&str], variables: &[(&str, &str)]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(arguments)
        .env_clear()
        .env("QUORATE_DIAL_TIMEOUT", "60s")
        .env("QUORATE_COMMAND_TIMEOUT", "60s")
        .envs(variables.iter().copied())
        .output()
        .expect("the binary runs");
    String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned()
}

#[tokio::test]
async fn members_and_clients_read_their_variables_and_report_misspelt_ones() {
    let (_folder, data) = fresh();
    let misspelt = ("QUORATE_DATADIR", "elsewhere");
    let warning = "QUORATE_DATADIR has no effect: did you mean QUORATE_DATA_DIR?";
    let mut member = command(&data, &[]);
    member.envs([("QUORATE_NAME", "from-variable"), misspelt]);
    let server = Server::start_by(member, &data);
    server.logged(warning).await;
    let url = server.url.as_str();
    for [one, other] in [
        [("QUORATE", url), ("ETCDCTL_ENDPOINTS", "127.0.0.1:1")],
        [("QUORATE", ""), ("ETCDCTL_ENDPOINTS", url)],
        [("QUORATE_ENDPOINTS", url), ("QUORATE_WRITE_OUT", "")],
    ] {
        let members = output(&["member", "list"], &[one, other, misspelt]);
        assert!(
            members.contains("from-variable") && members.contains(warning),
            "{members}"
        );
    }
}

#[test]
fn the_help_shows_no_password() {
    let help = output(&["get", "--help"], &[("QUORATE_USER", "root:swordfish")]);
    assert!(
        help.contains("QUORATE_USER") && !help.contains("swordfish"),
        "{help}"
    );
}

#[test]
fn a_client_with_the_wrong_tls_settings_is_told_so() {
    let (_folder, data) = fresh();
    let server = Server::start(
        &data,
        &["--listen-client-urls=https://127.0.0.1:0", "--auto-tls"],
    );
    let plain = server.url.replace("https://", "");
    let other_ca = data.with_extension("pem");
    std::fs::write(&other_ca, testkit::self_signed("other").0).expect("written");
    let other_ca = format!("--cacert={}", other_ca.display());
    for (arguments, advice) in [
        (&["put", "k", "v"][..], "requires TLS"),
        (&["status", "--user=a:b"], "requires TLS"),
        (&["endpoint", "health"], "requires TLS"),
        (
            &["status", "--user=a:b", &other_ca],
            "failed the TLS handshake",
        ),
    ] {
        let variables = [("QUORATE", &*plain), ("QUORATE_COMMAND_TIMEOUT", "200ms")];
        let error = output(arguments, &variables);
        assert!(error.contains(advice), "{arguments:?}: {error}");
    }
}
