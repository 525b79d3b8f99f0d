//! Builds the client configuration from the CLI's flags.

use std::future::ready;
use std::path::Path;
use std::time::Duration;

use clap::ArgMatches;
use clap::parser::ValueSource;
use dial::{BoxError, Url};
use etcd_client::{Config, Credentials, Tls, Token};

use crate::exit::Exit;
use crate::flags::{Command, EndpointTask, Global, MakeMirror, Member, Recipe};

/// The shortest ping interval that servers accept.
const KEEPALIVE_TIME_MIN: Duration = Duration::from_secs(10);

/// The ping timeout to use when the flag is zero. This is the same default as in Go's gRPC.
const KEEPALIVE_TIMEOUT_DEFAULT: Duration = Duration::from_secs(20);

/// HTTP/2 adds its keepalive durations to the current time, which panics if they're much longer.
const CENTURY: Duration = Duration::from_hours(100 * 365 * 24);

/// The request timeout for snapshots, which can take a long time.
const UNHURRIED: Duration = Duration::from_secs(3600);

/// Rejects an empty path in a TLS flag, as etcdctl does. Without the file, we might send
/// credentials in cleartext.
pub(crate) fn check_tls_flags(matches: &ArgMatches) -> Result<(), Exit> {
    for flag in ["cert", "key", "cacert"] {
        if matches.value_source(flag) == Some(ValueSource::CommandLine)
            && matches
                .get_one::<String>(flag)
                .is_some_and(String::is_empty)
        {
            return Err(Exit::bad_args(format!(
                "empty string is passed to --{flag} option"
            )));
        }
    }
    Ok(())
}

/// Checks that the endpoints are valid. etcdctl accepts fewer forms than `quorate`.
///
/// Like our SDKs, `quorate` rejects an `http://` endpoint if any TLS setting is present. etcdctl
/// would send the credentials in cleartext.
pub(crate) fn check_endpoints(config: &Config, is_etcdctl: bool) -> Result<(), Exit> {
    if config.endpoints.is_empty() {
        return Err(Exit::bad_connection("no endpoints specified"));
    }
    let parse = if is_etcdctl {
        Url::parse_as_etcd
    } else {
        Url::parse
    };
    for endpoint in &config.endpoints {
        let url = parse(endpoint, config.tls.as_ref())
            .map_err(|error| Exit::bad_connection(error.to_string()))?;
        if !is_etcdctl && config.tls.is_some() && !url.is_tls && url.socket.is_none() {
            return Err(Exit::bad_args(format!(
                "TLS is configured, but endpoint {endpoint} is unencrypted; use https://, or \
                 remove TLS settings such as --cacert and QUORATE_CA_FILE"
            )));
        }
    }
    Ok(())
}

/// Reads the SDKs' `QUORATE_ENDPOINTS_IN_ORDER` variable.
pub(crate) fn endpoints_in_order() -> Result<bool, Exit> {
    let value = std::env::var_os("QUORATE_ENDPOINTS_IN_ORDER").unwrap_or_default();
    match value.to_str() {
        Some("true") => Ok(true),
        Some("false" | "") => Ok(false),
        _ => Err(Exit::bad_args(format!(
            "QUORATE_ENDPOINTS_IN_ORDER must be true or false, but it's {value:?}"
        ))),
    }
}

/// Returns whether the user gave a username or an access token.
pub(crate) fn has_credentials(global: &Global, matches: &ArgMatches) -> bool {
    global.user.is_some() || global.auth_jwt_token.is_some() || has_token_file(matches)
}

/// Uses HTTPS for remote endpoints that have no scheme if there are credentials to send, as our
/// SDKs do. etcdctl would send the credentials in cleartext.
pub(crate) fn default_to_https(global: &mut Global, matches: &ArgMatches) {
    if has_credentials(global, matches) {
        use_https(&mut global.endpoints);
    }
}

pub(crate) fn use_https(endpoints: &mut [String]) {
    for endpoint in endpoints {
        *endpoint = dial::for_credentials(endpoint);
    }
}

pub(crate) fn config(global: &Global, command: &Command) -> Result<Config, Exit> {
    for endpoint in &global.endpoints {
        dial::reject_credentials(endpoint).map_err(|error| Exit::bad_args(error.to_string()))?;
    }
    let unhurried = matches!(command, Command::Snapshot(_));
    let default = Config::at(global.endpoints.iter().cloned());
    let token = global.auth_jwt_token.clone().map(Token::from);
    if let Some(Err(reason)) = token.as_ref().map(Token::check) {
        return Err(Exit::bad_args(format!(
            "{reason}; check --auth-jwt-token or the environment variable that sets it, such as \
             QUORATE_TOKEN"
        )));
    }
    if token.is_some() && global.user.is_some() {
        return Err(Exit::bad_args(
            "--auth-jwt-token and --user can't be used together",
        ));
    }
    Ok(Config {
        user: credentials(global.user.as_deref(), global.password.as_deref())?,
        token,
        allow_local_login: responds_without_leader(command),
        tls: tls(global)?,
        connect_timeout: global.dial_timeout.unwrap_or(default.connect_timeout),
        request_timeout: if unhurried {
            UNHURRIED
        } else {
            global.command_timeout
        },
        keep_alive_time: match global.keepalive_time {
            Duration::ZERO => None,
            time => Some(time.clamp(KEEPALIVE_TIME_MIN, CENTURY)),
        },
        keep_alive_timeout: match global.keepalive_timeout {
            Duration::ZERO => KEEPALIVE_TIMEOUT_DEFAULT,
            timeout => timeout.min(CENTURY),
        },
        request_bytes_max: or(global.max_request_bytes, default.request_bytes_max),
        response_bytes_max: or(global.max_recv_bytes, default.response_bytes_max),
        ..default
    })
}

/// Returns `true` if a token file was given and the username was only set in the environment. In
/// that case the token wins, just as `QUORATE_TOKEN` would.
pub(crate) fn token_file_overrides_user(matches: &ArgMatches) -> bool {
    has_token_file(matches) && matches.value_source("user") == Some(ValueSource::EnvVariable)
}

fn has_token_file(matches: &ArgMatches) -> bool {
    let mut command = matches;
    while let Some((_, subcommand)) = command.subcommand() {
        command = subcommand;
    }
    command.ids().any(|id| id.as_str() == "token_file")
}

/// Applies `--token-file` to `config`. The file is read again whenever a member rejects the last
/// token.
pub(crate) fn with_token_file(mut config: Config, file: Option<&Path>) -> Result<Config, Exit> {
    let Some(file) = file.map(Path::to_owned) else {
        return Ok(config);
    };
    if config.user.is_some() {
        return Err(Exit::bad_args(
            "--token-file and --user can't be used together",
        ));
    }
    let read = move || {
        // We leave the path out of the error in case the user passed the token itself by mistake.
        text::read(&file)
            .map_err(|error| BoxError::from(format!("failed to read --token-file: {error}")))
    };
    config.token = Some(Token::new(move || ready(read())));
    Ok(config)
}

/// Returns `true` if a member can give a useful response to `command` even when it has no leader.
fn responds_without_leader(command: &Command) -> bool {
    match command {
        // Snapshots count because if a linearizable snapshot fails, the error tells the user which
        // flag to pass to save a stale snapshot instead.
        Command::Recipe(Recipe::Status) | Command::Snapshot(_) => true,
        Command::Endpoint(flags) => !matches!(flags.task, EndpointTask::Health),
        Command::Get(flags) => flags.consistency == "s",
        Command::Member(Member::List(flags)) => flags.consistency == "s",
        _ => false,
    }
}

/// Returns the client configuration for a mirror's destination.
pub(crate) fn destination(source: &Config, flags: &MakeMirror) -> Result<Config, Exit> {
    let [endpoint] = &flags.words[..] else {
        return Err(Exit::bad_args("make-mirror takes one destination argument"));
    };
    let files = [&flags.dest_cert, &flags.dest_key, &flags.dest_cacert].map(|file| file.as_deref());
    Ok(Config {
        endpoints: endpoint.split(',').map(str::to_owned).collect(),
        user: credentials(flags.dest_user.as_deref(), flags.dest_password.as_deref())?,
        token: None,
        tls: tls_of(files, Tls::default())?,
        ..source.clone()
    })
}

const fn or(value: usize, default: usize) -> usize {
    if value == 0 { default } else { value }
}

fn credentials(user: Option<&str>, password: Option<&str>) -> Result<Option<Credentials>, Exit> {
    let Some(user) = user else { return Ok(None) };
    let (name, password) = match (user.split_once(':'), password) {
        (_, Some(password)) => (user, password.to_owned()),
        (Some((name, password)), None) => (name, password.to_owned()),
        (None, None) if user.is_empty() => (user, String::new()),
        (None, None) => (user, prompt_password("Password: ")?),
    };
    if name.is_empty() {
        return Err(Exit::bad_args("user name is empty"));
    }
    Ok(Some(Credentials::new(name, &password)))
}

pub(crate) fn prompt_password(prompt: &str) -> Result<String, Exit> {
    rpassword::prompt_password(prompt).map_err(|error| {
        Exit::bad_args(format!(
            "failed to ask password: {error}; if there's no terminal, specify the user as \
             NAME:PASSWORD, or use --interactive=false to read a new password from stdin"
        ))
    })
}

fn tls(global: &Global) -> Result<Option<Tls>, Exit> {
    let files = [&global.cert, &global.key, &global.cacert].map(|file| file.as_deref());
    let is_named = global
        .endpoints
        .iter()
        .any(|endpoint| endpoint.starts_with("https://") || endpoint.starts_with("unixs://"));
    // The certificate has to be valid for the discovery domain. An attacker who spoofs DNS won't
    // have such a certificate.
    let is_of_domain = !global.insecure_discovery && !global.discovery_srv.is_empty();
    let server_name = is_of_domain.then(|| global.discovery_srv.clone());
    let checks = Tls {
        skip_verify: global.insecure_skip_tls_verify,
        server_name,
        ..Tls::default()
    };
    let is_special = is_named && (checks.skip_verify || checks.server_name.is_some());
    Ok(tls_of(files, checks.clone())?.or(is_special.then_some(checks)))
}

fn tls_of(files: [Option<&str>; 3], tls: Tls) -> Result<Option<Tls>, Exit> {
    let [cert, key, cacert] = files.map(|file| file.filter(|file| !file.is_empty()));
    let identity = match (cert, key) {
        (Some(cert), Some(key)) => Some((cert.into(), key.into())),
        (None, None) => None,
        (Some(_), None) | (None, Some(_)) => {
            return Err(Exit::bad_args(
                "--cert and --key must be specified together",
            ));
        }
    };
    let is_wanted = identity.is_some() || cacert.is_some();
    Ok(is_wanted.then(|| Tls {
        trusted_ca: cacert.map(Into::into),
        identity,
        ..tls
    }))
}
