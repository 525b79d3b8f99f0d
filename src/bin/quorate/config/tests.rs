//! Tests the settings, warnings, and errors that a member's flags produce.

use std::time::Duration;

use anyhow::Result;
use clap::CommandFactory;
use node::{AutoCompaction, PeerListen};
use server::TraceOptions;

use super::*;
use crate::command_line::Cli;

/// Every flag in etcd 3.6, plus the names that some of them had in 3.5.
const ETCDS: &str = "advertise-client-urls auth-token auth-token-ttl auto-compaction-mode \
    auto-compaction-retention auto-tls backend-batch-interval backend-batch-limit \
    backend-bbolt-freelist-type bcrypt-cost bootstrap-defrag-threshold-megabytes cert-file \
    cipher-suites client-cert-allowed-hostname client-cert-auth client-cert-file client-crl-file \
    client-key-file compact-hash-check-time compaction-batch-limit compaction-sleep-interval \
    config-file corrupt-check-time cors data-dir discovery discovery-cacert discovery-cert \
    discovery-dial-timeout discovery-endpoints discovery-fallback \
    discovery-insecure-skip-tls-verify discovery-insecure-transport discovery-keepalive-time \
    discovery-keepalive-timeout discovery-key discovery-password discovery-proxy \
    discovery-request-timeout discovery-srv discovery-srv-name discovery-token discovery-user \
    distributed-tracing-address distributed-tracing-instance-id distributed-tracing-sampling-rate \
    distributed-tracing-service-name downgrade-check-time election-timeout \
    enable-distributed-tracing enable-grpc-gateway enable-log-rotation enable-pprof enable-v2 \
    feature-gates force-new-cluster grpc-keepalive-interval grpc-keepalive-min-time \
    grpc-keepalive-timeout heartbeat-interval host-whitelist initial-advertise-peer-urls \
    initial-cluster initial-cluster-state initial-cluster-token initial-election-tick-advance \
    key-file listen-client-http-urls listen-client-urls listen-metrics-urls listen-peer-urls \
    log-format log-level log-outputs log-rotation-config-json logger max-concurrent-streams \
    max-learners max-request-bytes max-snapshots max-txn-ops max-wals memory-mlock metrics name \
    peer-auto-tls peer-cert-allowed-cn peer-cert-allowed-hostname peer-cert-file \
    peer-client-cert-auth peer-client-cert-file peer-client-key-file peer-crl-file peer-key-file \
    peer-skip-client-san-verification peer-trusted-ca-file pre-vote proxy quota-backend-bytes \
    raft-read-timeout raft-write-timeout self-signed-cert-validity snapshot-catchup-entries \
    snapshot-count socket-reuse-address socket-reuse-port strict-reconfig-check tls-max-version \
    tls-min-version trusted-ca-file unsafe-no-fsync v2-deprecation wal-dir warning-apply-duration \
    warning-unary-request-duration watch-progress-notify-interval \
    experimental-bootstrap-defrag-threshold-megabytes experimental-compact-hash-check-enabled \
    experimental-compact-hash-check-time experimental-compaction-batch-limit \
    experimental-compaction-sleep-interval experimental-corrupt-check-time \
    experimental-initial-corrupt-check experimental-distributed-tracing-address \
    experimental-enable-distributed-tracing experimental-downgrade-check-time \
    experimental-enable-lease-checkpoint experimental-enable-lease-checkpoint-persist \
    experimental-memory-mlock experimental-peer-skip-client-san-verification \
    experimental-snapshot-catchup-entries experimental-stop-grpc-service-on-defrag \
    experimental-txn-mode-write-with-shared-buffer experimental-warning-apply-duration \
    experimental-watch-progress-notify-interval experimental-max-learners";

fn settings(flags: &[&str]) -> Result<Settings> {
    settings_with(flags, &Variables::new())
}

fn settings_with(flags: &[&str], variables: &Variables) -> Result<Settings> {
    settings_as("quorate", flags, variables)
}

fn settings_as(program: &str, flags: &[&str], variables: &Variables) -> Result<Settings> {
    let words = std::iter::once(program)
        .chain(flags.iter().copied())
        .map(std::ffi::OsString::from);
    let (cli, mut warnings) = crate::config_sources::read(words, variables)?;
    let settings = cli.server.settings()?;
    warnings.extend(settings.warnings);
    Ok(Settings {
        warnings,
        ..settings
    })
}

/// Loads the settings that a real project passes to etcd. See `tests/settings/README.md`.
fn settings_of_project(name: &str) -> Result<Settings> {
    let text = std::fs::read_to_string(format!("tests/settings/{name}.txt"))?;
    let (variables, flags): (Vec<&str>, Vec<&str>) = text
        .lines()
        .partition(|line| line.starts_with(char::is_uppercase));
    let variables = variables.iter().filter_map(|line| line.split_once('='));
    let variables = variables.map(|(name, value)| (name.into(), value.into()));
    settings_as("etcd", &flags, &super::variables(variables)?)
}

#[test]
fn configs_from_ten_real_projects_are_accepted() {
    // Each row lists a project, its number of sockets, and whether it requires client certificates.
    for (project, sockets, is_certified) in [
        ("apisix", 1, false),
        ("cilium", 3, true),
        ("debian", 2, false),
        ("etcd-druid", 1, true),
        ("k0s", 1, true),
        ("kubeadm", 3, true),
        ("kubespray", 2, true),
        ("milvus", 1, false),
        ("openshift", 3, true),
        ("patroni", 2, false),
    ] {
        let settings =
            settings_of_project(project).unwrap_or_else(|error| panic!("{project}: {error:#}"));
        assert_eq!(
            settings.listen.len(),
            sockets,
            "{project}: {:?}",
            settings.listen
        );
        let callers = settings.client_tls.map(|tls| tls.callers);
        assert_eq!(
            matches!(callers, Some(::tls::Callers::Certified { .. })),
            is_certified,
            "{project}: {callers:?}"
        );
        let peers = settings
            .node
            .peer_tls
            .is_none_or(|tls| tls.checks_callers());
        assert!(
            peers,
            "{project}: all that have certificates for members want to see them"
        );
    }
}

#[test]
#[ignore = "slow: parses the command line once for each flag"]
fn empty_env_vars_keep_defaults() {
    let names = ETCDS
        .split_whitespace()
        .map(|name| format!("ETCD_{}", name.to_ascii_uppercase().replace('-', "_")));
    let empty: Variables = names.map(|name| (name, String::new())).collect();
    let [with, without] =
        [&empty, &Variables::new()].map(|variables| settings_with(&[], variables).unwrap());
    assert_eq!(format!("{with:?}"), format!("{without:?}"));
    let empty: Vec<String> = ETCDS
        .split_whitespace()
        .map(|name| format!("--{name}="))
        .collect();
    let texts: Vec<&str> = empty
        .iter()
        .map(String::as_str)
        .filter(|flag| settings(&[flag]).is_ok())
        .collect();
    assert!(
        texts.len() > 60 && texts.contains(&"--trusted-ca-file="),
        "{texts:?}"
    );
}

#[test]
fn ignored_settings_produce_warnings_in_etcd_mode() {
    let https = "--listen-client-urls=https://127.0.0.1:1";
    let files = ["--cert-file=a", "--key-file=b", "--trusted-ca-file=c"];
    for (flags, warning) in [
        (
            &[files[0], files[1]][..],
            "--cert-file, --key-file have no effect: none of the client URLs use TLS",
        ),
        (
            &[files[2]],
            "--trusted-ca-file has no effect: none of the client URLs use TLS",
        ),
        (
            &["--auto-tls"],
            "--auto-tls has no effect: none of the client URLs use TLS",
        ),
        (
            &[files[0], files[1], "--auto-tls", https],
            "--auto-tls has no effect: --cert-file",
        ),
        (
            &["--peer-cert-file=a", "--peer-key-file=b", "--peer-auto-tls"],
            "--peer-auto-tls has no effect",
        ),
        (
            &["--client-crl-file=a"],
            "--client-crl-file has no effect: none of the client URLs use TLS",
        ),
        (
            &["--peer-client-cert-auth"],
            "--peer-client-cert-auth has no effect: none of the peer URLs use TLS",
        ),
        (
            &[
                "--peer-cert-file=a",
                "--peer-key-file=b",
                "--peer-client-cert-auth",
            ],
            "--peer-cert-file, --peer-key-file have no effect",
        ),
        (
            &[
                "--peer-cert-file=a",
                "--peer-key-file=b",
                "--peer-crl-file=c",
            ],
            "--peer-crl-file have no effect",
        ),
        (
            &["--cipher-suites=TLS_AES_128_GCM_SHA256"],
            "ignoring TLS_AES_128_GCM_SHA256",
        ),
        (
            &["--socket-reuse-port=true"],
            "--socket-reuse-port has no effect",
        ),
    ] {
        let settings = settings_as("etcd", flags, &Variables::new());
        let warnings = settings.unwrap().warnings;
        assert!(
            warnings.iter().any(|text| text.contains(warning)),
            "{flags:?}: {warnings:?}"
        );
    }
}

fn addresses(settings: &Settings) -> Vec<String> {
    settings
        .listen
        .iter()
        .map(|listen| listen.address.to_string())
        .collect()
}

fn rejection(flags: &[&str]) -> String {
    format!("{:#}", settings(flags).expect_err("flags to refuse"))
}

#[test]
fn default_config_is_single_member_on_loopback() {
    let settings = settings(&[]).unwrap();
    assert_eq!(addresses(&settings), ["127.0.0.1:2379"]);
    assert_eq!(settings.client_tls, None);
    assert_eq!(settings.node.data_dir, PathBuf::from("default.quorate"));
    assert_eq!(
        settings.node.initial_cluster.members["default"],
        ["http://localhost:2380"]
    );
    assert_eq!(
        settings.node.peer_listen,
        PeerListen::IfFree(vec!["http://localhost:2380".to_owned()])
    );
    assert_eq!(settings.node.auto_compaction, AutoCompaction::BySize);
    assert_eq!(settings.node.client_urls, ["http://localhost:2379"]);
}

#[test]
fn unix_socket_urls_parse_as_in_etcd() {
    let flags = [
        "--listen-client-urls=unix://localhost:2,unixs:///run/q.sock",
        "--advertise-client-urls=unix:///run/q",
    ];
    let settings = settings(&[&flags[..], &["--cert-file=a", "--key-file=b"]].concat()).unwrap();
    assert_eq!(addresses(&settings), ["localhost:2", "/run/q.sock"]);
    assert_eq!(
        settings
            .listen
            .iter()
            .map(|listen| listen.is_tls)
            .collect::<Vec<_>>(),
        [false, true]
    );
    assert_eq!(settings.node.client_urls, ["unix:///run/q"]);
    assert!(rejection(&["--listen-client-urls=unix://"]).contains("missing socket path"));
}

#[test]
fn advertised_urls_may_differ_from_listen_urls() {
    let flags = [
        "--listen-client-urls=http://127.0.0.1:1,http://[::1]:2",
        "--advertise-client-urls",
        "http://host:1",
    ];
    let settings = settings(&flags).unwrap();
    assert_eq!(addresses(&settings), ["127.0.0.1:1", "[::1]:2"]);
    assert_eq!(settings.node.client_urls, ["http://host:1"]);
}

#[test]
fn repeated_flag_uses_last_value() {
    let first = [
        "--name=a",
        "--listen-client-urls=http://127.0.0.1:1,http://127.0.0.1:2",
        "--strict-reconfig-check=false",
    ];
    let last = [
        "--name=b",
        "--listen-client-urls=http://127.0.0.1:3,http://127.0.0.1:4",
        "--strict-reconfig-check",
    ];
    let settings = settings(&[first, last].concat()).unwrap();
    assert_eq!(addresses(&settings), ["127.0.0.1:3", "127.0.0.1:4"]);
    assert_eq!(
        (
            settings.node.name.as_str(),
            settings.node.strict_reconfig_check
        ),
        ("b", true)
    );
}

#[test]
fn repeated_feature_gates_accumulate_as_in_etcd() {
    let flags = [
        "--feature-gates=InitialCorruptCheck=true",
        "--feature-gates=CompactHashCheck=true",
    ];
    let maintenance = settings(&flags).unwrap().node.maintenance;
    assert!(maintenance.checks_at_start && maintenance.corrupt_check_interval.is_some());
}

#[test]
fn etcd_auth_flags_configure_authentication() {
    assert_eq!(
        settings(&[]).unwrap().node.auth,
        node::AuthConfig::default()
    );
    let flags = [
        "--auth-token=jwt,sign-method=HS256,priv-key=/secret",
        "--auth-token-ttl=60",
        "--bcrypt-cost=12",
    ];
    let auth = settings(&flags).unwrap().node.auth;
    assert!(matches!(auth.tokens, node::TokenKind::Jwt(_)));
    assert_eq!(
        (auth.simple_ttl, auth.bcrypt_cost),
        (Duration::from_secs(60), "12".parse().unwrap())
    );
    assert!(rejection(&["--auth-token=jwt"]).contains("sign-method"));
    assert!(rejection(&["--auth-token=magic"]).contains("unknown token type"));
    assert!(rejection(&["--auth-token=jwt,sign-method=none"]).contains("unknown sign-method"));
    assert!(rejection(&["--bcrypt-cost=3"]).contains("between 4 and 31"));
}

#[test]
fn etcd_mode_auto_compacts_only_when_retention_is_set() {
    let mode = |flag: &str| {
        let words = ["/usr/bin/etcd", flag].map(std::ffi::OsString::from);
        let (cli, _) = crate::config_sources::read(words, &Variables::new()).unwrap();
        cli.server.settings().unwrap().node.auto_compaction
    };
    let hourly = AutoCompaction::Periodic(Duration::from_secs(3600));
    assert_eq!(mode("--name=a"), AutoCompaction::Off);
    assert_eq!(mode("--auto-compaction-retention=1"), hourly);
    let file = tempfile::NamedTempFile::new().unwrap();
    let flag = format!("--config-file={}", file.path().display());
    std::fs::write(&file, "name: a").unwrap();
    assert_eq!(mode(&flag), AutoCompaction::Off);
    std::fs::write(&file, "auto-compaction-retention: 1h").unwrap();
    assert_eq!(mode(&flag), hourly);
}

#[test]
fn retention_can_be_given_in_hours_or_revisions_or_as_a_duration() {
    let mode = |flags: &[&str]| settings(flags).unwrap().node.auto_compaction;
    let hour = Duration::from_secs(3600);
    assert_eq!(
        mode(&["--auto-compaction-retention=2"]),
        AutoCompaction::Periodic(2 * hour)
    );
    assert_eq!(
        mode(&["--auto-compaction-retention=1h30m"]),
        AutoCompaction::Periodic(hour + hour / 2)
    );
    assert_eq!(
        mode(&["--auto-compaction-retention=1.5h"]),
        AutoCompaction::Periodic(hour + hour / 2)
    );
    assert_eq!(
        mode(&["--auto-compaction-retention=0s"]),
        AutoCompaction::Off
    );
    let revisions = [
        "--auto-compaction-mode=revision",
        "--auto-compaction-retention=1000",
    ];
    assert_eq!(mode(&revisions), AutoCompaction::Revisions(1000));
}

#[test]
fn initial_cluster_parses_names_and_urls() {
    let flags = [
        "--name=a",
        "--initial-cluster=a=http://a:1,b=http://b:1,a=http://a:2",
        "--initial-cluster-state=existing",
    ];
    let node = settings(&flags).unwrap().node;
    assert_eq!(
        node.initial_cluster.members["a"],
        ["http://a:1", "http://a:2"]
    );
    assert_eq!(node.initial_cluster.members["b"], ["http://b:1"]);
    assert_eq!(node.initial_cluster.state, node::ClusterState::Existing);
    assert_eq!(
        node.peer_listen,
        PeerListen::At(vec!["http://localhost:2380".to_owned()])
    );
    assert!(node.strict_reconfig_check);
    assert!(
        !settings(&["--strict-reconfig-check=false"])
            .unwrap()
            .node
            .strict_reconfig_check
    );
    assert!(
        settings(&["--strict-reconfig-check"])
            .unwrap()
            .node
            .strict_reconfig_check
    );
}

#[test]
fn advertised_peer_url_defaults_to_custom_listen_url() {
    let advertised = |flags: &[&str]| settings(flags).unwrap().node.peer_urls;
    assert_eq!(
        advertised(&["--listen-peer-urls=http://127.0.0.1:4380"]),
        ["http://127.0.0.1:4380"]
    );
    assert_eq!(
        advertised(&[
            "--listen-peer-urls=http://0.0.0.0:4380",
            "--allow-unauthenticated"
        ]),
        ["http://localhost:2380"]
    );
    let listed = [
        "--listen-peer-urls=http://127.0.0.1:2380",
        "--initial-cluster=default=http://localhost:2380",
    ];
    assert_eq!(
        advertised(&listed),
        ["http://localhost:2380"],
        "as the list has it"
    );
}

#[test]
fn explicit_single_member_cluster_is_accepted() {
    let flags = [
        "--name=a",
        "--initial-cluster=a=http://h:1",
        "--initial-advertise-peer-urls=http://h:1",
    ];
    assert!(settings(&flags).is_ok());
}

#[test]
fn http_access_is_unrestricted_by_default_as_in_etcd() {
    let api = |flags: &[&str]| settings(flags).unwrap().api;
    let open = api(&[]);
    assert!(open.serves_gateway);
    assert_eq!(
        (open.hosts, open.origins),
        (server::Names::Any, server::Names::Any)
    );
    let closed = api(&[
        "--enable-grpc-gateway=false",
        "--cors=https://a,https://b",
        "--host-whitelist",
        "a",
    ]);
    assert!(!closed.serves_gateway);
    assert_eq!(closed.hosts, server::Names::new(&["a".to_owned()]));
    assert_eq!(
        closed.origins,
        server::Names::new(&["https://b".to_owned(), "https://a".to_owned()])
    );
}

#[test]
fn wildcard_in_cors_list_is_ignored_with_warning() {
    let warns = |settings: &Settings| settings.warnings.iter().any(|text| text.contains("--cors"));
    assert!(!warns(&settings(&[]).unwrap()));
    let mixed = settings(&["--cors=*,https://a"]).unwrap();
    assert!(warns(&mixed));
    assert_eq!(
        mixed.api.origins,
        server::Names::new(&["https://a".to_owned()])
    );
}

#[test]
fn dedicated_listeners_serve_only_their_apis() {
    use server::ServedApis;
    let offers = |flags: &[&str]| -> Vec<_> {
        settings(flags)
            .unwrap()
            .listen
            .iter()
            .map(|listen| (listen.address.to_string(), listen.apis))
            .collect()
    };
    assert_eq!(
        offers(&["--listen-metrics-urls=http://127.0.0.1:1"]),
        [
            ("127.0.0.1:2379".to_owned(), ServedApis::Everything),
            ("127.0.0.1:1".to_owned(), ServedApis::Monitoring)
        ]
    );
    assert_eq!(
        offers(&["--listen-client-http-urls=http://127.0.0.1:2"]),
        [
            ("127.0.0.1:2379".to_owned(), ServedApis::Grpc),
            ("127.0.0.1:2".to_owned(), ServedApis::Http)
        ]
    );
}

#[test]
fn corruption_checks_are_enabled_by_flag_or_feature_gate() {
    let maintenance = |flags: &[&str]| {
        let maintenance = settings(flags).unwrap().node.maintenance;
        (
            maintenance
                .corrupt_check_interval
                .map(|every| every.as_secs()),
            maintenance.checks_at_start,
        )
    };
    assert_eq!(maintenance(&[]), (None, false));
    assert_eq!(
        maintenance(&[
            "--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true,Other=false"
        ]),
        (Some(3600), true)
    );
    assert_eq!(
        maintenance(&[
            "--experimental-compact-hash-check-enabled",
            "--corrupt-check-time=9s"
        ]),
        (Some(9), false)
    );
    assert!(settings(&["--feature-gates=InitialCorruptCheck"]).is_err());
}

#[test]
fn tls_certificates_are_provided_or_generated() {
    let https = "--listen-client-urls=https://127.0.0.1:1";
    let given = [
        "--cert-file=a",
        "--key-file=b",
        "--trusted-ca-file=c",
        "--client-cert-auth",
        https,
    ];
    let given = settings(&given).unwrap().client_tls.expect("TLS");
    assert_eq!((given.cert, given.key), ("a".into(), "b".into()));
    let callers = ::tls::Callers::Certified {
        trusted_ca: "c".into(),
        crl: None,
        allowed: Vec::new(),
        names_user: true,
    };
    assert_eq!(given.callers, callers);
    let unnamed = settings(&[
        "--cert-file=a",
        "--key-file=b",
        "--trusted-ca-file=c",
        https,
    ])
    .unwrap()
    .client_tls;
    assert!(matches!(
        unnamed.expect("TLS").callers,
        ::tls::Callers::Certified {
            names_user: false,
            ..
        }
    ));
    let dir = tempfile::tempdir().unwrap();
    let data_dir = format!("--data-dir={}", dir.path().display());
    let peer = "--initial-advertise-peer-urls=https://127.0.0.1:2";
    let listen = "--listen-peer-urls=https://127.0.0.1:2";
    let made = [
        &data_dir,
        "--auto-tls",
        https,
        "--peer-auto-tls",
        peer,
        listen,
    ];
    let made = settings(&made).unwrap();
    assert_eq!(
        made.client_tls.expect("TLS").cert,
        dir.path().join("fixtures/client/cert.pem")
    );
    let of_peers = made.node.peer_tls.expect("TLS");
    assert_eq!(of_peers.cert, dir.path().join("fixtures/peer/cert.pem"));
    assert_eq!(
        (of_peers.checks_callers(), of_peers.trust),
        (false, ::tls::Trust::AnyServer)
    );
    let machine = settings(&["--peer-cert-file=a", "--peer-key-file=b", listen])
        .unwrap()
        .node
        .peer_tls
        .expect("TLS");
    assert_eq!(machine.trust, ::tls::Trust::Machine);
}

#[test]
fn cluster_secret_replaces_certificate_files() {
    let urls = [
        "--listen-peer-urls=https://0.0.0.0:1,https://[::1]:1",
        "--initial-advertise-peer-urls=https://n1:1",
    ];
    let settings = settings(
        &[
            &urls[..],
            &["--cluster-secret-file=secret", "--data-dir=data"],
        ]
        .concat(),
    )
    .unwrap();
    let certificate = settings
        .cluster_certificate
        .expect("a certificate to issue");
    assert_eq!(certificate.secret, PathBuf::from("secret"));
    assert_eq!(certificate.hosts, ["0.0.0.0", "::1", "n1"]);
    let of_peers = settings.node.peer_tls.expect("TLS");
    assert_eq!(of_peers.cert, PathBuf::from("data/fixtures/peer/cert.pem"));
    assert_eq!(
        of_peers.trust,
        ::tls::Trust::CaCertificates("data/fixtures/peer/ca.pem".into())
    );
    assert!(of_peers.checks_callers());
}

/// Each etcd flag has to be used, ignored, or explicitly rejected, so that none is reported as
/// unknown.
#[test]
fn every_etcd_flag_is_recognized() {
    let ours = Cli::command();
    for name in ETCDS.split_whitespace() {
        let is_ours = ours.get_arguments().any(|flag| {
            flag.get_long() == Some(name)
                || flag
                    .get_all_aliases()
                    .is_some_and(|aliases| aliases.contains(&name))
        });
        assert!(
            is_ours || crate::config::ignored_flags::is_known(name),
            "--{name}"
        );
    }
}

#[test]
fn flags_and_env_vars_override_config_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("settings.yaml");
    std::fs::write(&file, "name: from-file\nmax-txn-ops: 7\nmax-learners: 8\n").unwrap();
    let file = [
        ("ETCD_CONFIG_FILE", file.to_str().unwrap()),
        ("ETCD_MAX_LEARNERS", "3"),
    ];
    let variables = file
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();
    let settings = settings_with(&["--name=from-flag"], &variables).unwrap();
    assert_eq!(
        (
            settings.node.name.as_str(),
            settings.node.limits.txn_ops_max
        ),
        ("from-flag", 7)
    );
    assert_eq!(settings.node.learners_max, 3);
    for (warning, name) in settings.warnings.iter().zip(["max-learners", "name"]) {
        assert!(
            warning.contains(&format!("{name} has no effect")),
            "{:?}",
            settings.warnings
        );
    }
    assert_eq!(settings.warnings.len(), 2, "{:?}", settings.warnings);
}

#[test]
fn per_address_and_per_user_limits_are_disabled_by_default() {
    let api = |flags: &[&str]| settings(flags).unwrap().api;
    let open = api(&[]);
    assert_eq!(
        (open.connections_per_address_max, open.requests_per_second),
        (usize::MAX, None)
    );
    let bounded = api(&[
        "--max-connections-per-address=3",
        "--max-requests-per-second=7",
    ]);
    assert_eq!(open.requests_per_second_per_user, None);
    let of_user = api(&["--max-requests-per-second-per-user=5"]).requests_per_second_per_user;
    assert_eq!(of_user, std::num::NonZeroU32::new(5));
    assert_eq!(
        (
            bounded.connections_per_address_max,
            bounded.requests_per_second.unwrap().get()
        ),
        (3, 7)
    );
}

#[test]
fn trusted_proxies_default_to_none() {
    let proxies = |flags: &[&str]| settings(flags).map(|settings| settings.api.trusted_proxies);
    assert_eq!(proxies(&[]).unwrap(), server::TrustedProxies::default());
    assert_eq!(
        proxies(&["--trusted-proxies=10.0.1.0/24,fd00::1"]).unwrap(),
        server::TrustedProxies::parse(&["10.0.1.0/24", "fd00::1"].map(str::to_owned)).unwrap()
    );
    let error = proxies(&["--trusted-proxies=nginx"]).unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("--trusted-proxies: invalid address \"nginx\"")
    );
}

#[test]
fn config_errors_include_flag_and_reason() {
    const HTTPS: &str = "--listen-client-urls=https://127.0.0.1:1";
    const PEERS: &str = "--listen-peer-urls=https://127.0.0.1:1";
    let dir = tempfile::tempdir().unwrap();
    let data_dir = format!("--data-dir={}", dir.path().display());
    let cases: &[(&[&str], &str)] = &[
        (
            &["--election-timeout=400"],
            "--election-timeout (400 ms) must be at least five times",
        ),
        (
            &["--listen-client-urls=https://127.0.0.1:1"],
            "require either --cert-file and --key-file",
        ),
        (
            &["--cert-file=a", HTTPS],
            "--cert-file and --key-file must be specified together",
        ),
        (
            &["--cert-file=a", "--key-file=b", "--client-cert-auth"],
            "--client-cert-auth requires an https:// client URL",
        ),
        (
            &["--cert-file=a", "--key-file=b", "--client-cert-auth", HTTPS],
            "--client-cert-auth requires --trusted-ca-file",
        ),
        (
            &[
                "--cert-file=a",
                "--key-file=b",
                "--client-crl-file=c",
                HTTPS,
            ],
            "--client-crl-file requires",
        ),
        (
            &[
                "--cert-file=a",
                "--key-file=b",
                "--tls-min-version=TLS1.1",
                HTTPS,
            ],
            "unsupported TLS version",
        ),
        (
            &[
                "--cert-file=a",
                "--key-file=b",
                "--cipher-suites=RC4",
                HTTPS,
            ],
            "unsupported cipher suite",
        ),
        (
            &[
                "--peer-auto-tls",
                "--peer-client-cert-auth",
                PEERS,
                &data_dir,
            ],
            "--peer-client-cert-auth requires",
        ),
        (
            &["--listen-metrics-urls=127.0.0.1:1"],
            "must start with http:// or https://",
        ),
        (
            &["--max-connections=0"],
            "--max-connections must be greater than 0",
        ),
        (
            &["--grpc-keepalive-interval=soon"],
            "--grpc-keepalive-interval",
        ),
        (
            &["--listen-client-urls=http://example.org:1"],
            "must be an IP address or localhost",
        ),
        (&["--listen-client-urls=http://127.0.0.1"], "missing port"),
        (
            &["--listen-client-urls=http://127.0.0.1:70000"],
            "port must be a number",
        ),
        (&["--initial-cluster=default=a:1"], "invalid peer URL"),
        (
            &["--initial-cluster=default=https://a:1"],
            "uses TLS, which requires",
        ),
        (
            &["--peer-cert-file=a"],
            "--peer-cert-file and --peer-key-file must be specified together",
        ),
        (
            &[
                "--peer-cert-file=a",
                "--peer-key-file=b",
                "--peer-client-cert-auth",
                PEERS,
            ],
            "requires --peer-trusted-ca",
        ),
        (
            &["--peer-client-cert-auth", PEERS],
            "uses TLS, which requires",
        ),
        (&["--listen-peer-urls=unix://"], "missing socket path"),
        (
            &["--cluster-secret-file=a"],
            "--listen-peer-urls: \"http://localhost:2380\" must start with https:// when \
             --cluster-secret-file is set",
        ),
        (
            &["--cluster-secret-file=a", "--peer-cert-file=b"],
            "--peer-cert-file can't be used together",
        ),
        (
            &["--cluster-secret-file=a", "--peer-auto-tls"],
            "--peer-auto-tls can't be used together",
        ),
        (
            &[
                "--initial-cluster=default=http://a:1",
                "--discovery-srv=example.test",
            ],
            "--discovery-srv can't be used together",
        ),
        (&["--initial-cluster=nonsense"], "expected NAME=URL"),
        (&["--auto-compaction-retention=soon"], "invalid duration"),
        (&["--auto-compaction-retention=1d"], "units are h, m, s"),
        (
            &[
                "--auto-compaction-mode=revision",
                "--auto-compaction-retention=1h",
            ],
            "must be a number of revisions",
        ),
        (&["--name=a=b"], "--name must not be empty or contain"),
        (&["--client-cert-auth="], "--client-cert-auth"),
        (&["--max-txn-ops="], "--max-txn-ops"),
        (&["--audit-log-scope=all"], "no effect without --audit-log"),
        (&["--no-such-flag"], "unexpected argument"),
    ];
    for (flags, reason) in cases {
        let rejection = rejection(flags);
        assert!(rejection.contains(reason), "{flags:?}: {rejection}");
    }
}

#[test]
fn store_quota_defaults_to_2_gib() {
    let quota = |flags: &[&str]| settings(flags).unwrap().node.maintenance;
    assert_eq!(quota(&[]), node::MaintenanceConfig::default());
    assert_eq!(
        quota(&["--quota-backend-bytes=0"]).quota_bytes,
        Some(2 << 30)
    );
    assert_eq!(
        quota(&["--quota-backend-bytes", "1000"]).quota_bytes,
        Some(1000)
    );
    assert_eq!(quota(&["--quota-backend-bytes=-1"]).quota_bytes, None);
    assert!(!quota(&["--quota-auto-disarm=false"]).frees_quota_alarm);
}

#[test]
fn corruption_check_interval_and_startup_check_are_set_by_flags() {
    let maintenance = |flags: &[&str]| settings(flags).unwrap().node.maintenance;
    assert_eq!(
        maintenance(&["--corrupt-check-time=0s"]).corrupt_check_interval,
        None
    );
    let set = maintenance(&[
        "--experimental-corrupt-check-time=10m",
        "--initial-corrupt-check",
    ]);
    assert_eq!(
        (set.corrupt_check_interval, set.checks_at_start),
        (Some(Duration::from_secs(600)), true)
    );
    assert!(rejection(&["--corrupt-check-time=soon"]).contains("--corrupt-check-time"));
}

#[test]
fn tracing_accepts_both_etcd_flag_names() {
    let traces = |flags: &[&str]| settings(flags).unwrap().traces;
    assert_eq!(traces(&[]), None);
    let expected = TraceOptions {
        address: "collector:4317".to_owned(),
        service_name: "locks".to_owned(),
        instance_id: Some("a".to_owned()),
        samples_per_million: 100,
    };
    for prefix in ["--", "--experimental-"] {
        let flags = [
            "enable-distributed-tracing",
            "distributed-tracing-address=collector:4317",
            "distributed-tracing-service-name=locks",
            "distributed-tracing-instance-id=a",
            "distributed-tracing-sampling-rate=100",
        ];
        let flags = flags.map(|flag| format!("{prefix}{flag}"));
        assert_eq!(
            traces(&flags.each_ref().map(String::as_str)),
            Some(expected.clone())
        );
    }
    for address in ["collector", "http://collector:4317", ":1", "a:b"] {
        assert!(
            rejection(&["--distributed-tracing-address", address]).contains("must be HOST:PORT"),
            "{address}"
        );
    }
    assert!(
        rejection(&["--distributed-tracing-sampling-rate=1000001"]).contains("at most 1000000")
    );
}

#[test]
fn peer_allowlist_accepts_either_hostnames_or_common_names() {
    let files = [
        "--peer-cert-file=a",
        "--peer-key-file=b",
        "--peer-trusted-ca-file=c",
    ];
    let url = "--listen-peer-urls=https://127.0.0.1:1";
    let with = |flags: &[&'static str]| [&files[..], &[url], flags].concat();
    let flags = with(&["--peer-client-cert-auth", "--peer-cert-allowed-cn=a,b"]);
    let allowed = settings(&flags).unwrap().node.peer_tls.unwrap().allowed;
    assert_eq!(
        allowed,
        ["a", "b"].map(|name| ::tls::CertifiedName::Common(name.to_owned()))
    );
    assert!(
        settings(&with(&[]))
            .unwrap()
            .node
            .peer_tls
            .unwrap()
            .checks_callers(),
        "etcd 3.6 requires a certificate"
    );
    assert!(
        rejection(&[files[0], files[1], url, "--peer-cert-allowed-cn=a"])
            .contains("require --peer-trusted-ca-file")
    );
    let both = [
        "--peer-client-cert-auth",
        "--peer-cert-allowed-cn=a",
        "--peer-cert-allowed-hostname=b",
    ];
    assert!(rejection(&with(&both)).contains("can't be used together"));
}

#[test]
fn flag_set_to_zero_uses_its_default_as_in_etcd() {
    let described = |flags: &[&str]| format!("{:?}", settings(flags).expect("valid flags"));
    for flag in [
        "--auth-token-ttl=0",
        "--bcrypt-cost=0",
        "--grpc-keepalive-interval=0",
        "--grpc-keepalive-timeout=0",
        "--max-concurrent-streams=0",
        "--snapshot-catchup-entries=0",
        "--snapshot-count=0",
        "--warning-unary-request-duration=0s",
        "--watch-progress-notify-interval=0",
    ] {
        assert_eq!(described(&[flag]), described(&[]), "{flag}");
    }
}

#[test]
fn max_txn_ops_of_zero_is_taken_literally_as_in_etcd() {
    let node = settings(&["--max-txn-ops=0"]).expect("a valid flag").node;
    assert_eq!(node.limits.txn_ops_max, 0);
}

#[test]
fn size_flags_accept_units() {
    let node = settings(&["--quota-backend-bytes", "8GiB", "--max-request-bytes=2MB"])
        .unwrap()
        .node;
    assert_eq!(node.maintenance.quota_bytes, Some(8 << 30));
    assert_eq!(node.request_bytes_max, 2_000_000);
}

#[test]
fn etcd_mode_resolves_config_paths_from_working_directory() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "data-dir: data").unwrap();
    let words = ["etcd".into(), "--config-file".into(), file.path().into()];
    let (cli, _) = crate::config_sources::read(words, &Variables::new()).unwrap();
    assert_eq!(cli.server.data_dir, Some("data".into()));
}

#[test]
fn non_loopback_port_without_client_certs_counts_as_open() {
    let tls = "--listen-client-urls=https://10.0.0.1:1 --cert-file=c --key-file=k";
    let mtls = format!("{tls} --trusted-ca-file=ca");
    let mixed = format!("{mtls} --listen-client-http-urls=http://10.0.0.1:2");
    for (flags, is_open) in [
        ("--listen-client-urls=http://[::1]:1,unix://socket", false),
        ("--listen-metrics-urls=http://0.0.0.0:1", false),
        ("--listen-client-urls=http://0.0.0.0:1", true),
        ("--listen-client-urls=http://[::ffff:127.0.0.1]:1", false),
        ("--trusted-proxies=127.0.0.1", true),
        (tls, true),
        (&mtls, false),
        (&mixed, true),
    ] {
        let settings = settings(&flags.split(' ').collect::<Vec<_>>()).unwrap();
        assert_eq!(settings.node.is_client_port_open, is_open, "{flags}");
    }
}

#[test]
fn peer_port_on_the_network_must_verify_members() {
    let https = "--listen-peer-urls=https://10.0.0.1:1 --peer-cert-file=c --peer-key-file=k";
    let verified = format!("{https} --peer-trusted-ca-file=ca");
    let mixed = format!("{verified} --listen-peer-urls=https://10.0.0.1:1,http://10.0.0.1:2");
    assert!(settings(&Vec::from_iter(verified.split(' '))).is_ok());
    let allow = Variables::from([("QUORATE_ALLOW_UNAUTHENTICATED".into(), "true".into())]);
    for flags in ["--listen-peer-urls=http://0.0.0.0:1", https, &mixed] {
        let flags = Vec::from_iter(flags.split(' '));
        assert!(rejection(&flags).contains("act as a member"), "{flags:?}");
        assert!(settings_with(&flags, &allow).is_ok(), "{flags:?}");
        assert!(settings_as("etcd", &flags, &Variables::new()).is_ok());
    }
}

#[test]
fn tls_flags_that_nothing_uses_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = format!("--data-dir={}", dir.path().display());
    let files = "--peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=ca";
    let dials = format!("{files} --initial-cluster=default=http://localhost:2380,b=https://b:1");
    assert!(settings(&Vec::from_iter(dials.split(' '))).is_ok());
    for flags in [
        "--trusted-ca-file=ca",
        "--client-crl-file=crl",
        "--client-cert-allowed-hostname=a",
        "--cert-file=c --key-file=k",
        "--peer-client-cert-auth",
        files,
        &format!("{dials} --peer-cert-allowed-cn=a"),
        "--listen-peer-urls=https://127.0.0.1:1 --peer-auto-tls --peer-trusted-ca-file=ca",
    ] {
        let always = ["--allow-unauthenticated", &data_dir];
        let flags = Vec::from_iter(flags.split(' ').chain(always));
        assert!(rejection(&flags).contains("no effect"), "{flags:?}");
    }
}

#[test]
fn unknown_config_key_is_an_error_except_in_etcd_mode() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let flag = format!("--config-file={}", file.path().display());
    for (text, reason) in [
        (
            "initial_root_password_file: a",
            "did you mean initial-root-password-file?",
        ),
        (
            "client-transport-security: {trusted-ca-fil: a}",
            "did you mean client-transport-security.trusted-ca-file?",
        ),
        ("vendor: {a: 1}", "unknown setting vendor;"),
        ("empty:", "unknown setting empty;"),
    ] {
        std::fs::write(&file, text).unwrap();
        assert!(rejection(&[&flag]).contains(reason), "{text}");
        let as_etcd = settings_as("etcd", &[&flag], &Variables::new()).unwrap();
        assert!(as_etcd.warnings[0].contains("unknown setting"), "{text}");
    }
    std::fs::write(&file, "allow-unauthenticated: true").unwrap();
    let protection = settings(&[&flag]).unwrap().node.protection;
    assert_eq!(protection, node::Protection::Off);
}
