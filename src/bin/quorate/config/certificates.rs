//! Flags of TLS, for clients and for peers. `cluster_secret.rs` has TLS between members without
//! certificate files.

mod cluster_secret;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use clap::{ArgAction, Args};
use node::{PeerTls, unix_path};
use tls::{Callers, CertifiedName, Policy, SelfSigned, Server, Trust, self_signed};

use super::Url;

/// Application protocols for clients, the preferred one first.
const CLIENT_PROTOCOLS: &[&str] = &["h2", "http/1.1"];

/// Folders in the data directory for certificates that the member has made itself. The paths are
/// etcd's.
const MADE_FOR_CLIENTS: &str = "fixtures/client";
const MADE_FOR_PEERS: &str = "fixtures/peer";

/// Flags of TLS.
#[derive(Clone, Debug, Args)]
pub(crate) struct TlsFlags {
    /// Certificate of this member for client URLs with https://, PEM
    #[arg(long, env = "ETCD_CERT_FILE")]
    cert_file: Option<PathBuf>,
    /// Private key of --cert-file, PEM
    #[arg(long, env = "ETCD_KEY_FILE")]
    key_file: Option<PathBuf>,
    /// CA certificates for the certificates of clients, PEM; clients must then present one
    #[arg(long, env = "ETCD_TRUSTED_CA_FILE")]
    trusted_ca_file: Option<PathBuf>,
    /// Requires client certificates from --trusted-ca-file; the common name of a certificate is the
    /// user
    #[arg(long, env = "ETCD_CLIENT_CERT_AUTH")]
    client_cert_auth: bool,
    /// Revocation list of client certificates, PEM or DER
    #[arg(long, env = "ETCD_CLIENT_CRL_FILE")]
    client_crl_file: Option<PathBuf>,
    /// Host name that client certificates must contain
    #[arg(long, env = "ETCD_CLIENT_CERT_ALLOWED_HOSTNAME")]
    client_cert_allowed_hostname: Option<String>,
    /// Creates a self-signed certificate for client URLs with https:// at the first start; clients
    /// cannot verify it
    #[arg(long, env = "ETCD_AUTO_TLS")]
    auto_tls: bool,
    /// Certificate of this member for peer URLs with https://, PEM
    #[arg(long, env = "ETCD_PEER_CERT_FILE")]
    peer_cert_file: Option<PathBuf>,
    /// Private key of --peer-cert-file, PEM
    #[arg(long, env = "ETCD_PEER_KEY_FILE")]
    peer_key_file: Option<PathBuf>,
    /// Certificate with which this member connects to its peers, PEM [default: --peer-cert-file]
    #[arg(long, env = "ETCD_PEER_CLIENT_CERT_FILE")]
    peer_client_cert_file: Option<PathBuf>,
    /// Private key of --peer-client-cert-file, PEM
    #[arg(long, env = "ETCD_PEER_CLIENT_KEY_FILE")]
    peer_client_key_file: Option<PathBuf>,
    /// CA certificates for peers, PEM. Without this flag, the member accepts every incoming peer,
    /// and verifies outgoing connections with this machine's CAs
    #[arg(long, env = "ETCD_PEER_TRUSTED_CA_FILE")]
    peer_trusted_ca_file: Option<PathBuf>,
    /// Makes --peer-trusted-ca-file mandatory. That flag makes the member require a certificate
    /// from each peer
    #[arg(long, env = "ETCD_PEER_CLIENT_CERT_AUTH")]
    peer_client_cert_auth: bool,
    /// Revocation list of the members' certificates, PEM or DER
    #[arg(long, env = "ETCD_PEER_CRL_FILE")]
    peer_crl_file: Option<PathBuf>,
    /// Host name that the certificate of a connecting member must contain
    #[arg(long, env = "ETCD_PEER_CERT_ALLOWED_HOSTNAME")]
    peer_cert_allowed_hostname: Option<String>,
    /// Common names that the certificate of a connecting member may have
    #[arg(long, env = "ETCD_PEER_CERT_ALLOWED_CN", value_delimiter = ',', action = ArgAction::Set)]
    peer_cert_allowed_cn: Vec<String>,
    /// Creates a self-signed certificate for peer URLs with https:// at the first start; members
    /// then do not verify each other
    #[arg(long, env = "ETCD_PEER_AUTO_TLS")]
    peer_auto_tls: bool,
    /// Validity of the certificates from --auto-tls and --peer-auto-tls, in years
    #[arg(long, env = "ETCD_SELF_SIGNED_CERT_VALIDITY", default_value_t = 1)]
    self_signed_cert_validity: u32,
    /// Oldest TLS version to accept: TLS1.2 or TLS1.3
    #[arg(long, env = "ETCD_TLS_MIN_VERSION", default_value = "TLS1.2")]
    tls_min_version: String,
    /// Newest TLS version to accept [default: TLS1.3]
    #[arg(long, env = "ETCD_TLS_MAX_VERSION")]
    tls_max_version: Option<String>,
    /// Cipher suites of TLS 1.2, by their standard names [default: the six secure ones]
    #[arg(long, env = "ETCD_CIPHER_SUITES", value_delimiter = ',', action = ArgAction::Set)]
    cipher_suites: Vec<String>,
}

impl TlsFlags {
    /// Makes the settings of TLS for clients at `urls`.
    ///
    /// # Errors
    ///
    /// Flags that contradict each other, or a certificate that cannot be made.
    pub(super) fn client<'a>(
        &self,
        data_dir: &Path,
        urls: impl Iterator<Item = &'a String>,
    ) -> Result<Server> {
        let (cert, key) = match (&self.cert_file, &self.key_file, self.auto_tls) {
            (Some(cert), Some(key), _) => (cert.clone(), key.clone()),
            (None, None, true) => {
                let made = self
                    .make(&data_dir.join(MADE_FOR_CLIENTS), urls)
                    .context("--auto-tls")?;
                (made.cert, made.key)
            }
            (None, None, false) => {
                bail!("client URLs with https:// need --cert-file and --key-file, or --auto-tls")
            }
            (Some(_), None, _) | (None, Some(_), _) => {
                bail!("--cert-file and --key-file need each other")
            }
        };
        Ok(Server {
            cert,
            key,
            callers: self.callers()?,
            policy: self.policy()?,
            protocols: CLIENT_PROTOCOLS,
        })
    }

    /// Refuses flags that require client certificates if no URL for clients has TLS.
    ///
    /// # Errors
    ///
    /// `--client-cert-auth` is set.
    pub(super) fn check_without_tls(&self) -> Result<()> {
        ensure!(
            !self.client_cert_auth,
            "--client-cert-auth needs client URLs with https://"
        );
        Ok(())
    }

    /// Returns a warning for each flag that has no effect. That depends on whether clients and
    /// peers are served with TLS.
    pub(super) fn warnings(&self, serves_clients: bool, serves_peers: bool) -> Result<Vec<String>> {
        let mut warnings = Vec::new();
        let mut warn = |flags: &[(&str, bool)], reason: &str| {
            let given = flags.iter().filter(|(_, is_given)| *is_given);
            warnings.extend(given.map(|(flag, _)| format!("{flag} has no effect: {reason}")));
        };
        let [client, peer] = [&self.cert_file, &self.peer_cert_file].map(Option::is_some);
        if !serves_clients {
            let flags = [
                ("--cert-file", client),
                ("--auto-tls", self.auto_tls),
                ("--trusted-ca-file", self.trusted_ca_file.is_some()),
                ("--client-crl-file", self.client_crl_file.is_some()),
                (
                    "--client-cert-allowed-hostname",
                    self.client_cert_allowed_hostname.is_some(),
                ),
            ];
            warn(&flags, "clients are served without TLS");
        }
        if !serves_peers {
            let reason = "peers are served without TLS";
            warn(
                &[("--peer-client-cert-auth", self.peer_client_cert_auth)],
                reason,
            );
            warn(&self.certificates_of_peers(), reason);
        }
        warn(
            &[("--auto-tls", client && self.auto_tls)],
            "--cert-file names a certificate",
        );
        warn(
            &[("--peer-auto-tls", peer && self.peer_auto_tls)],
            "--peer-cert-file names a certificate",
        );
        for suite in self.policy()?.ignored_suites() {
            warnings.push(format!("--cipher-suites: {suite} has no effect"));
        }
        Ok(warnings)
    }

    /// Lists the flags about certificates of peers, each with whether it is set.
    fn certificates_of_peers(&self) -> [(&'static str, bool); 9] {
        [
            ("--peer-cert-file", self.peer_cert_file.is_some()),
            ("--peer-key-file", self.peer_key_file.is_some()),
            (
                "--peer-client-cert-file",
                self.peer_client_cert_file.is_some(),
            ),
            (
                "--peer-client-key-file",
                self.peer_client_key_file.is_some(),
            ),
            (
                "--peer-trusted-ca-file",
                self.peer_trusted_ca_file.is_some(),
            ),
            ("--peer-crl-file", self.peer_crl_file.is_some()),
            (
                "--peer-cert-allowed-hostname",
                self.peer_cert_allowed_hostname.is_some(),
            ),
            (
                "--peer-cert-allowed-cn",
                !self.peer_cert_allowed_cn.is_empty(),
            ),
            ("--peer-auto-tls", self.peer_auto_tls),
        ]
    }

    fn callers(&self) -> Result<Callers> {
        let crl = self.client_crl_file.clone();
        let allowed: Vec<_> = self
            .client_cert_allowed_hostname
            .clone()
            .map(CertifiedName::Host)
            .into_iter()
            .collect();
        match &self.trusted_ca_file {
            Some(trusted_ca) => Ok(Callers::Certified {
                trusted_ca: trusted_ca.clone(),
                crl,
                allowed,
                names_user: self.client_cert_auth,
            }),
            None => {
                ensure!(
                    !self.client_cert_auth,
                    "--client-cert-auth needs --trusted-ca-file"
                );
                ensure!(crl.is_none(), "--client-crl-file needs --trusted-ca-file");
                ensure!(
                    allowed.is_empty(),
                    "--client-cert-allowed-hostname needs --trusted-ca-file"
                );
                Ok(Callers::Anyone)
            }
        }
    }

    /// Makes the settings of TLS between members. None without a certificate. `urls` are the peer
    /// URLs of this member, and `is_served` is whether it serves its peers with TLS.
    ///
    /// # Errors
    ///
    /// Flags that contradict each other, or a certificate that cannot be made.
    pub(super) fn peer<'a>(
        &self,
        data_dir: &Path,
        urls: impl Iterator<Item = &'a String>,
        is_served: bool,
    ) -> Result<Option<PeerTls>> {
        let (cert, key, trust) = match (
            &self.peer_cert_file,
            &self.peer_key_file,
            self.peer_auto_tls,
        ) {
            (Some(cert), Some(key), _) => {
                let trust = self
                    .peer_trusted_ca_file
                    .clone()
                    .map_or(Trust::Machine, Trust::CaCertificates);
                (cert.clone(), key.clone(), trust)
            }
            (None, None, true) => {
                let made = self
                    .make(&data_dir.join(MADE_FOR_PEERS), urls)
                    .context("--peer-auto-tls")?;
                (made.cert, made.key, Trust::AnyServer)
            }
            (None, None, false) => return Ok(None),
            (Some(_), None, _) | (None, Some(_), _) => {
                bail!("--peer-cert-file and --peer-key-file need each other")
            }
        };
        let client_identity = match (&self.peer_client_cert_file, &self.peer_client_key_file) {
            (Some(cert), Some(key)) => Some((cert.clone(), key.clone())),
            (None, None) => None,
            _ => bail!("--peer-client-cert-file and --peer-client-key-file need each other"),
        };
        let crl = None;
        let allowed = Vec::new();
        let policy = self.policy()?;
        let tls = PeerTls {
            cert,
            key,
            client_identity,
            trust,
            crl,
            allowed,
            policy,
        };
        Ok(Some(if is_served {
            self.checking_callers(tls)?
        } else {
            tls
        }))
    }

    /// Adds the checks of connecting peers that the flags require.
    fn checking_callers(&self, tls: PeerTls) -> Result<PeerTls> {
        let crl = self.peer_crl_file.clone();
        let allowed = self.allowed_peers()?;
        if !tls.checks_callers() {
            ensure!(
                !self.peer_client_cert_auth,
                "--peer-client-cert-auth needs --peer-trusted-ca-file"
            );
            ensure!(
                crl.is_none(),
                "--peer-crl-file needs --peer-trusted-ca-file"
            );
            let needed = "--peer-cert-allowed-hostname and --peer-cert-allowed-cn need \
                --peer-trusted-ca-file";
            ensure!(allowed.is_empty(), "{needed}");
        }
        Ok(PeerTls {
            crl,
            allowed,
            ..tls
        })
    }

    /// Returns the names that certificates of peers may have. As in etcd, all are host names, or
    /// all are common names.
    fn allowed_peers(&self) -> Result<Vec<CertifiedName>> {
        let names = self.peer_cert_allowed_cn.clone();
        match &self.peer_cert_allowed_hostname {
            Some(host) => {
                ensure!(
                    names.is_empty(),
                    "--peer-cert-allowed-hostname and --peer-cert-allowed-cn exclude each other"
                );
                Ok(vec![CertifiedName::Host(host.clone())])
            }
            None => Ok(names.into_iter().map(CertifiedName::Common).collect()),
        }
    }

    fn policy(&self) -> Result<Policy> {
        let min = self.tls_min_version.parse().context("--tls-min-version")?;
        let max = self.tls_max_version.as_deref().unwrap_or("TLS1.3");
        let max = max.parse().context("--tls-max-version")?;
        Policy::new(min, max, &self.cipher_suites)
            .context("--tls-min-version, --tls-max-version, --cipher-suites")
    }

    fn make<'a>(
        &self,
        folder: &Path,
        urls: impl Iterator<Item = &'a String>,
    ) -> Result<SelfSigned> {
        ensure!(
            self.self_signed_cert_validity > 0,
            "--self-signed-cert-validity must be above 0"
        );
        let named = urls.filter(|url| unix_path(url).is_none());
        let mut hosts = named
            .map(|url| Url::parse(url).map(|url| url.bare_host().to_owned()))
            .collect::<Result<Vec<_>>>()?;
        hosts.sort();
        hosts.dedup();
        Ok(self_signed(folder, &hosts, self.self_signed_cert_validity)?)
    }
}
