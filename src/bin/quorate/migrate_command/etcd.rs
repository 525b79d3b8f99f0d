//! Talks to the etcd cluster that's being migrated.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use clap::Args;
use etcd_client::pb::alarm_request::AlarmAction;
use etcd_client::pb::{AlarmRequest, AlarmType, MemberListRequest, RangeRequest};
use etcd_client::{Client, Config, Credentials, Tls, for_credentials, request};
use node::EtcdImport;
use tokio::net::{TcpStream, UnixStream};
use tokio::time::{sleep, timeout};

/// The member ID we put in the fence alarm, so that we can tell the fence apart from a real alarm.
const FENCE_MEMBER: u64 = u64::from_be_bytes(*b"\0quorate");

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// A member is considered stopped if it doesn't accept a connection within this time.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How often to check whether etcd has stopped.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The lowest possible key. When used as a range end, it means the range has no upper bound.
const UNBOUNDED: Bytes = Bytes::from_static(b"\0");

// The flags for connecting to etcd. They don't read environment variables, since those might be
// meant for Quorate.
#[derive(Debug, Args)]
pub(super) struct EtcdFlags {
    /// Client URLs of the etcd members. These must point directly at the members, not at a proxy
    #[arg(required = true, value_delimiter = ',')]
    endpoints: Vec<String>,
    /// Path to the CA bundle (PEM) used to verify etcd's certificates
    #[arg(long)]
    cacert: Option<PathBuf>,
    /// Path to the client certificate (PEM) to present to etcd
    #[arg(long, requires = "key")]
    cert: Option<PathBuf>,
    /// Path to the private key (PEM) for --cert
    #[arg(long, requires = "cert")]
    key: Option<PathBuf>,
    /// etcd user with the root role, as USER or USER:PASSWORD. Prompts for the password if it's
    /// omitted
    #[arg(long)]
    user: Option<String>,
}

impl EtcdFlags {
    fn config(&self) -> Result<Config> {
        let tls = Tls {
            trusted_ca: self.cacert.clone(),
            identity: self.cert.clone().zip(self.key.clone()),
            ..Tls::default()
        };
        let endpoints = self.endpoints.iter().map(|endpoint| match self.user {
            Some(_) => for_credentials(endpoint),
            None => endpoint.clone(),
        });
        Ok(Config {
            user: self.user.as_deref().map(credentials).transpose()?,
            tls: (self.cacert.is_some() || self.cert.is_some()).then_some(tls),
            request_timeout: REQUEST_TIMEOUT,
            ..Config::at(endpoints)
        })
    }
}

fn credentials(user: &str) -> Result<Credentials> {
    let (name, password) = match user.split_once(':') {
        Some((name, password)) => (name, password.to_owned()),
        None => (user, rpassword::prompt_password("Password: ")?),
    };
    Ok(Credentials::new(name, &password))
}

/// An etcd cluster whose members have all responded to us.
pub(super) struct Etcd {
    any_member: Client,
    /// The member that receives the fence request and sends the snapshot. Using the same member for
    /// both ensures that the member has applied every write by the time it takes the snapshot.
    source: Client,
    /// One client URL for each member.
    urls: Vec<String>,
}

impl Etcd {
    /// Connects to the cluster and discovers all of its members.
    ///
    /// Fails if any member doesn't respond, because we could later mistake that member for one that
    /// has stopped.
    pub(super) async fn connect(flags: &EtcdFlags) -> Result<Self> {
        let config = flags.config()?;
        let client = Client::new(config.clone())?;
        let listed = client.member_list(MemberListRequest::default()).await;
        let members = listed.context("failed to list etcd members")?.members;
        let mut responding = BTreeMap::new();
        let advertised = members.iter().flat_map(|member| &member.client_ur_ls);
        for url in config.endpoints.iter().chain(advertised) {
            if members
                .iter()
                .any(|member| !responding.contains_key(&member.id))
                && accepts_connections(url).await
                && let Ok(status) = client.only(url)?.status().await
            {
                let id = status.header.unwrap_or_default().member_id;
                responding.entry(id).or_insert(url);
            }
        }
        let mut urls = Vec::new();
        let mut voters = Vec::new();
        for member in &members {
            let Some(&url) = responding.get(&member.id) else {
                bail!(
                    "etcd member {:x} ({}) is unreachable; add its URL to the endpoints, or \
                     remove it from the etcd cluster",
                    member.id,
                    member.name
                );
            };
            urls.push(url.clone());
            voters.extend((!member.is_learner).then_some(url));
        }
        let etcd = Self {
            source: client.only(
                voters
                    .first()
                    .context("the etcd cluster has no voting members")?,
            )?,
            any_member: Client::new(Config {
                endpoints: voters.into_iter().cloned().collect(),
                ..config
            })?,
            urls,
        };
        let listed = etcd.source.alarm(fence(AlarmAction::Get)).await;
        let alarms = listed.context("failed to list etcd alarms")?.alarms;
        ensure!(
            alarms.iter().all(|alarm| alarm.member_id == FENCE_MEMBER),
            "etcd has an active CORRUPT alarm; repair the cluster before migrating"
        );
        Ok(etcd)
    }

    /// Makes etcd reject writes to keys and leases. The fence stays in place even if etcd restarts.
    pub(super) async fn fence(&self) -> Result<()> {
        let raised = self.source.alarm(fence(AlarmAction::Activate)).await;
        raised
            .map(drop)
            .context("failed to raise etcd's CORRUPT alarm")
    }

    pub(super) async fn lift_fence(&self) -> Result<()> {
        self.any_member
            .alarm(fence(AlarmAction::Deactivate))
            .await?;
        Ok(())
    }

    /// Returns the revision of the last acknowledged write.
    pub(super) async fn revision(&self) -> Result<i64> {
        let response = self.any_member.range(request::get(UNBOUNDED)).await?;
        Ok(response.header.unwrap_or_default().revision)
    }

    pub(super) async fn save_snapshot(&self, file: &mut File) -> Result<()> {
        const FAILED: &str = "failed to save an etcd snapshot";
        let mut output = ctl::byte_counter("receiving").wrap_write(file);
        let mut snapshot = self.source.snapshot().await.context(FAILED)?;
        while let Some(part) = snapshot.next().await.context(FAILED)? {
            output.write_all(&part.blob).context(FAILED)?;
        }
        Ok(())
    }

    /// Compares the imported keys with etcd's keys at the import's revision. Each key's value,
    /// revisions, and lease must match.
    pub(super) async fn compare(&self, import: &EtcdImport) -> Result<()> {
        let counter = ctl::byte_counter("comparing");
        let mut next = Some(UNBOUNDED);
        while let Some(key) = next {
            let (imported, end) = import.page(key.clone())?;
            // Without a range end, etcd would recount all of the remaining keys on every page.
            let request = RangeRequest {
                key: key.clone(),
                range_end: end.clone().unwrap_or(UNBOUNDED),
                limit: i64::try_from(imported.len())? + 1,
                revision: import.summary().revision.get(),
                ..RangeRequest::default()
            };
            let original = self
                .source
                .range(request)
                .await
                .context("failed to read keys from etcd")?;
            ensure!(
                original.kvs == imported,
                "imported keys don't match etcd; the first difference is at or after \"{}\"",
                key.escape_ascii()
            );
            counter.inc(imported.iter().map(|kv| kv.value.len() as u64).sum());
            next = end;
        }
        Ok(())
    }

    /// Waits until no member accepts connections, calling `report` whenever the set of running
    /// members changes.
    ///
    /// Fails if etcd moves past `revision` in the meantime, which means someone has disarmed the
    /// alarm.
    pub(super) async fn stopped(&self, revision: i64, report: impl Fn(&[&str])) -> Result<()> {
        let stopped = async {
            let mut reported = Vec::new();
            loop {
                let running = self.running().await;
                if running.is_empty() {
                    return;
                }
                if running != reported {
                    report(&running);
                    reported = running;
                }
                sleep(CHECK_INTERVAL).await;
            }
        };
        let written = async {
            while !self.revision().await.is_ok_and(|newest| newest != revision) {
                sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            () = stopped => Ok(()),
            () = Box::pin(written) => bail!("etcd accepted writes after the snapshot was taken"),
        }
    }

    async fn running(&self) -> Vec<&str> {
        let mut running = Vec::new();
        for url in &self.urls {
            if accepts_connections(url).await {
                running.push(url.as_str());
            }
        }
        running
    }
}

fn fence(action: AlarmAction) -> AlarmRequest {
    AlarmRequest {
        action: action.into(),
        member_id: FENCE_MEMBER,
        alarm: AlarmType::Corrupt.into(),
    }
}

/// Returns `true` if the member at `url` accepts connections. We don't send a request, because a
/// request would also fail on a member that's merely paused or has lost quorum.
async fn accepts_connections(url: &str) -> bool {
    if let Some((path, _is_tls)) = node::unix_path(url) {
        return UnixStream::connect(path).await.is_ok();
    }
    let address = url.split_once("://").map_or(url, |(_, address)| address);
    let connection = TcpStream::connect(address.trim_end_matches('/'));
    matches!(timeout(CONNECT_TIMEOUT, connection).await, Ok(Ok(_)))
}
