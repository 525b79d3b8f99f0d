//! Picks a member for each request in round-robin order. Members that have failed recently are
//! tried last.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use dial::Dial;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout};
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;

use crate::{Config, Error};

/// How long we avoid a member after it fails. During this time, we only use it if all of the others
/// have failed too.
const AVOIDED_FOR: Duration = Duration::from_secs(1);

/// The members and our position in the round-robin order.
#[derive(Debug)]
pub(crate) struct Balance {
    members: Vec<Target>,
    next: AtomicUsize,
    /// Why the latest login attempt failed, for requests that time out while logging in. This is a
    /// leaf lock.
    pub(crate) login_failure: Mutex<Option<String>>,
}

#[derive(Debug)]
struct Target {
    channel: Channel,
    /// This is a leaf lock, which we only hold long enough to copy the value.
    avoided_until: Mutex<Option<Instant>>,
}

/// The member picked for an attempt.
#[derive(Clone, Debug)]
pub(crate) struct Chosen {
    /// The member's index in the configured endpoints.
    pub(crate) number: usize,
    pub(crate) channel: Channel,
}

impl Balance {
    /// Sets up a channel to each endpoint, without connecting until the first request. This must be
    /// called from within a tokio runtime.
    pub(crate) fn new(config: &Config) -> Result<Self, Error> {
        if config.endpoints.is_empty() {
            return Err(Error::Config("no endpoints specified".to_owned()));
        }
        let members = config
            .endpoints
            .iter()
            .map(|endpoint| target(endpoint, config))
            .collect::<Result<_, _>>()?;
        Ok(Self {
            members,
            next: AtomicUsize::new(0),
            login_failure: Mutex::new(None),
        })
    }

    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    /// Picks the next member that hasn't failed recently. If they all have, picks the one that
    /// failed longest ago.
    pub(crate) fn choose(&self) -> Chosen {
        let first = self.next.fetch_add(1, Ordering::Relaxed);
        let now = Instant::now();
        let order =
            (0..self.members.len()).map(|step| (first.wrapping_add(step)) % self.members.len());
        let avoided = |number: &usize| {
            self.members[*number]
                .avoided_until
                .lock()
                .filter(|until| *until > now)
        };
        let number = order.min_by_key(avoided).unwrap_or(0);
        Chosen {
            number,
            channel: self.members[number].channel.clone(),
        }
    }

    /// Returns all of the members, starting with the one we'd pick next.
    pub(crate) fn ranked(&self) -> Vec<Chosen> {
        let first = self.choose().number;
        let chosen = |number: usize| Chosen {
            number,
            channel: self.members[number].channel.clone(),
        };
        (first..self.len()).chain(0..first).map(chosen).collect()
    }

    /// Makes this member the next one we pick.
    pub(crate) fn prefer(&self, chosen: &Chosen) {
        *self.members[chosen.number].avoided_until.lock() = None;
        self.next.store(chosen.number, Ordering::Relaxed);
    }

    /// Records that a member failed, so that later requests go elsewhere.
    pub(crate) fn avoid(&self, chosen: &Chosen) {
        *self.members[chosen.number].avoided_until.lock() = Some(Instant::now() + AVOIDED_FOR);
        self.next.store(chosen.number + 1, Ordering::Relaxed);
    }
}

/// Returns a random number, using the random keys of the standard library's hash maps as the source
/// of entropy.
pub(crate) fn random() -> u64 {
    RandomState::new().hash_one(0)
}

fn target(endpoint: &str, config: &Config) -> Result<Target, Error> {
    let dial = config.dial(endpoint, &["h2"])?;
    let url = dial.url();
    if !url.prefix.is_empty() {
        return Err(Error::Config(format!(
            "endpoint {endpoint} has a path prefix, but this request uses the etcd API (gRPC), \
             which doesn't support one; use an endpoint without {}",
            url.prefix
        )));
    }
    // A TLS handshake already proves that the member is running, and with only one endpoint,
    // there's nowhere else to go.
    let needs_probe = config.endpoints.len() > 1 && !url.is_tls;
    let probe_timeout = needs_probe.then_some(config.connect_timeout);
    let uri = |text: String| {
        http::Uri::try_from(text).map_err(|error| Error::Config(format!("{endpoint:?}: {error}")))
    };
    let mut endpoint = Endpoint::from(uri(format!("http://{}", url.address()))?)
        .origin(uri(url.origin())?)
        .keep_alive_timeout(config.keep_alive_timeout);
    if let Some(interval) = config.keep_alive_time {
        endpoint = endpoint.http2_keep_alive_interval(interval);
    }
    // We set the connect timeout on the dialer, because the error from tonic's own timeout looks
    // the same as losing an established connection.
    let connector = service_fn(move |_: http::Uri| {
        let dial = dial.clone();
        async move {
            if let Some(limit) = probe_timeout {
                timeout(limit, probe(dial.clone())).await??;
            }
            dial.connect().await.map(TokioIo::new)
        }
    });
    Ok(Target {
        channel: endpoint.connect_with_connector_lazy(connector),
        avoided_until: Mutex::new(None),
    })
}

/// Waits for a member to respond on a throwaway connection.
///
/// The kernel accepts connections even if the process is frozen. If we sent a request on one of
/// those, we'd wait out the whole timeout, and couldn't safely retry a write on another member.
async fn probe(dial: Dial) -> io::Result<()> {
    // The HTTP/2 connection preface and an empty SETTINGS frame (RFC 9113, section 3.4).
    const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    let mut stream = dial.connect().await?;
    stream.write_all(PREFACE).await?;
    stream.read_u8().await.map(drop)
}
