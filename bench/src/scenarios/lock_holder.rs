//! Measures the time from killing a lock holder's process with `kill -9` until the next client
//! holds the lock.
//!
//! Each server is used in the usual way: Quorate and etcd through this project's client, and Redis
//! through `SET … NX PX`. The TTL is the same on all of them. The holder is this binary running as
//! a separate process, so the OS closes its connections when it's killed.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use client::{Builder, Held, Quorate};
use etcd_client::{Client, Config, Credentials, Session, Tls};
use testkit_process::PASSWORD;
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, Command};
use tokio::time::sleep;

use super::plan::Plan;
use crate::load::Latencies;
use crate::redis::Redis;
use crate::sample::{Failure, Metric, Sample};
use crate::servers::{Server, ServerKind};
use crate::users::USER;

const TTL: Duration = Duration::from_secs(10);
const NAME: &str = "nightly";
/// How long we give the next client to join the queue.
const REST: Duration = Duration::from_secs(1);

/// Command-line arguments for the child process that holds the lock.
#[derive(Debug, clap::Args)]
pub(crate) struct HolderArguments {
    /// Name of the server under test
    server: String,
    /// The server's client address
    address: SocketAddr,
    /// Path to the CA certificate to trust
    ca_file: PathBuf,
}

/// Acquires the lock, prints `held`, and holds the lock until the process is killed.
///
/// # Errors
///
/// Returns an error if the server name is unknown or the server fails.
pub(crate) fn run(arguments: &HolderArguments) -> anyhow::Result<()> {
    let kind =
        ServerKind::named(&arguments.server).ok_or_else(|| anyhow::anyhow!("no such server"))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut held = Lock::take(kind, arguments.address, arguments.ca_file.clone()).await?;
        println!("held");
        Err(held.keep().await.into())
    })
}

/// Kills one holder after another, and measures how long it takes the next client to get the lock
/// each time.
pub(super) async fn killed(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    let kind = server.kind();
    let address = server.endpoint().address;
    let times = Latencies::new();
    for _ in 0..plan.outages {
        let mut holder = start_holder(kind, address, server.ca_file()).await?;
        let next = tokio::spawn(Lock::take(kind, address, server.ca_file().to_owned()));
        sleep(REST).await;
        let killed = Instant::now();
        holder.start_kill()?;
        let lock = next
            .await
            .map_err(|error| Failure::broken(error.to_string()))??;
        times.record(killed.elapsed());
        holder.wait().await?;
        lock.release().await?;
    }
    let mut sample = Sample::default();
    sample.set(Metric::P50, times.micros_at(0.5));
    sample.set(Metric::P99, times.micros_at(0.99));
    sample.note = Some(format!(
        "{} handoffs with a TTL of {} s",
        plan.outages,
        TTL.as_secs()
    ));
    Ok(sample)
}

/// Spawns a holder process and waits until it holds the lock.
async fn start_holder(
    kind: ServerKind,
    address: SocketAddr,
    ca_file: &Path,
) -> Result<Child, Failure> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["hold", &kind.to_string(), &address.to_string()]);
    let mut child = command
        .arg(ca_file)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let output = child
        .stdout
        .as_mut()
        .ok_or_else(|| Failure::broken("failed to capture the lock holder's output"))?;
    output.read_u8().await.map_err(|error| {
        Failure::broken(format!("the holder failed to acquire the lock: {error}"))
    })?;
    Ok(child)
}

/// A held lock, along with the client for its server.
enum Lock {
    Quorate(Quorate, Held),
    Etcd(Session),
    Redis(Redis),
}

impl Lock {
    async fn take(
        kind: ServerKind,
        address: SocketAddr,
        ca_file: PathBuf,
    ) -> Result<Self, Failure> {
        let url = format!("https://{address}");
        match kind {
            ServerKind::Quorate => {
                let client = Builder::default()
                    .endpoints([url])
                    .ca_file(ca_file)
                    .user(USER, PASSWORD)
                    .ttl(TTL)
                    .build()?;
                let held = client.lock(NAME).await?;
                Ok(Self::Quorate(client, held))
            }
            ServerKind::Etcd => {
                let client = Client::new(Config {
                    user: Some(Credentials {
                        name: USER.to_owned(),
                        password: PASSWORD.to_owned(),
                    }),
                    tls: Some(Tls {
                        trusted_ca: Some(ca_file),
                        ..Tls::default()
                    }),
                    ..Config::at([url])
                })?;
                let session = Session::new(&client, TTL.as_secs().cast_signed()).await?;
                let claim = session.claim(NAME.as_bytes(), "").await?;
                claim.wait().await?;
                Ok(Self::Etcd(session))
            }
            ServerKind::Redis => {
                let mut redis = Redis::connect(address).await?;
                redis.lock(NAME, TTL).await?;
                Ok(Self::Redis(redis))
            }
            ServerKind::Baseline(..) => Err(Failure::NotOffered(
                "the baseline doesn't support locks".to_owned(),
            )),
        }
    }

    /// Holds the lock until it's lost, and returns the reason.
    async fn keep(&mut self) -> Failure {
        match self {
            Self::Quorate(_, held) => {
                held.lost().await;
                Failure::broken("the holder lost its lock")
            }
            Self::Etcd(session) => session.lost().await.into(),
            Self::Redis(redis) => redis.keep(NAME, TTL).await,
        }
    }

    async fn release(self) -> Result<(), Failure> {
        match self {
            Self::Quorate(client, held) => {
                held.release().await?;
                client.close().await;
            }
            Self::Etcd(session) => session.end().await?,
            Self::Redis(mut redis) => drop(redis.command(&["DEL", NAME]).await?),
        }
        Ok(())
    }
}
