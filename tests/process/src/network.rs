//! The network between members: one proxy in front of each member. Tests can cut, delay or slow
//! each direction separately.
//!
//! All peers dial the same address of a member, so the proxy has to find the dialing member.
//! `/proc/net/tcp` has the inode of the dialing socket, and one of the members has this socket
//! open. The condition of a direction then applies to all bytes between the two members, over
//! connections of either side. A cut holds bytes back and keeps connections open, like a network
//! that loses packets.
//!
//! The network has its own thread, so that the tests do not delay heartbeats.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};

/// Largest number of members in a network, including those that join later.
const MEMBERS_MAX: usize = 7;

/// Largest number of bytes that a proxy holds for one direction of one connection.
const CHUNK_BYTES: usize = 32 * 1024;

/// Time for which the proxy keeps a connection to a stopped member open.
const REDIAL: Duration = Duration::from_millis(50);

/// Effect on the bytes from one member to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The bytes pass.
    Open,
    /// The bytes wait until the end of the cut.
    Cut,
    /// The connection ends with its next bytes.
    Reset,
    /// The bytes arrive after this delay.
    Late(Duration),
    /// The bytes arrive in small pieces, at about this many per second.
    Thin(u32),
    /// A write of more bytes waits, with all behind it, as if large packets were dropped.
    Mtu(usize),
}

impl Condition {
    /// Whether a write of this many bytes gets through.
    fn passes(self, bytes: usize) -> bool {
        match self {
            Self::Open | Self::Reset | Self::Late(_) | Self::Thin(_) => true,
            Self::Cut => false,
            Self::Mtu(most) => bytes <= most,
        }
    }
}

/// All directions between all members.
#[derive(Clone)]
pub struct Network {
    shared: Arc<Shared>,
    runtime: tokio::runtime::Handle,
    /// The thread ends when the last of these is dropped.
    _alive: Arc<oneshot::Sender<()>>,
}

/// Conditions by sender and receiver.
type Conditions = [[watch::Sender<Condition>; MEMBERS_MAX]; MEMBERS_MAX];

struct Shared {
    /// Conditions of connections that the sender has dialed.
    dialed: Conditions,
    /// Conditions of connections that the receiver has dialed.
    accepted: Conditions,
    /// Process ids of the members. 0: the member does not run.
    pids: [AtomicU32; MEMBERS_MAX],
}

impl Network {
    /// Starts the thread of a network without faults.
    pub fn start() -> Self {
        let open = |_| std::array::from_fn(|_| watch::Sender::new(Condition::Open));
        let dialed = std::array::from_fn(open);
        let accepted = std::array::from_fn(open);
        let shared = Shared {
            dialed,
            accepted,
            pids: std::array::from_fn(|_| AtomicU32::new(0)),
        };
        let (give, take) = std::sync::mpsc::sync_channel(1);
        let (alive, over) = oneshot::channel();
        std::thread::Builder::new()
            .name("network".into())
            .spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread()
                    .enable_all()
                    .build()
                    .expect("a runtime");
                give.send(runtime.handle().clone())
                    .expect("the creator waits for it");
                let _ = runtime.block_on(over);
            })
            .expect("a thread");
        Self {
            shared: Arc::new(shared),
            runtime: take.recv().expect("the thread sends it"),
            _alive: Arc::new(alive),
        }
    }

    /// Opens the proxy in front of a member that listens on `port`. Returns the port of the proxy.
    pub fn open(&self, member: usize, port: u16) -> u16 {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let proxy_port = listener.local_addr().expect("an address").port();
        listener.set_nonblocking(true).expect("a socket of our own");
        let shared = self.shared.clone();
        self.runtime.spawn(async move {
            let listener = TcpListener::from_std(listener).expect("a socket of our own");
            while let Ok((inbound, from)) = listener.accept().await {
                tokio::spawn(carry(
                    shared.clone(),
                    inbound,
                    (from.port(), proxy_port),
                    member,
                    port,
                ));
            }
        });
        proxy_port
    }

    /// Sets the process id of a member.
    pub fn is(&self, member: usize, pid: u32) {
        self.shared.pids[member].store(pid, Ordering::Relaxed);
    }

    /// Sets the condition of one direction.
    pub fn set(&self, from: usize, to: usize, condition: Condition) {
        self.shared.dialed[from][to].send_replace(condition);
        self.shared.accepted[from][to].send_replace(condition);
    }

    /// Closes the port of member `of` for member `to`, as a firewall does: holds back the bytes
    /// that `to` sends over connections that it dials. Connections that `of` dials still work.
    pub fn close_port(&self, of: usize, to: usize) {
        self.shared.dialed[to][of].send_replace(Condition::Cut);
    }

    /// Sets the condition of all directions to and from a member.
    pub fn around(&self, member: usize, condition: Condition) {
        for other in 0..MEMBERS_MAX {
            self.set(member, other, condition);
            self.set(other, member, condition);
        }
    }

    /// Removes all faults.
    pub fn heal(&self) {
        for member in 0..MEMBERS_MAX {
            self.around(member, Condition::Open);
        }
    }
}

impl Shared {
    /// Returns the member whose socket is bound to `port` and connected to `proxy_port`.
    fn dialer(&self, port: u16, proxy_port: u16) -> Option<usize> {
        let inode = inode(port, proxy_port)?;
        let link = format!("socket:[{inode}]");
        self.pids.iter().position(|pid| {
            let pid = pid.load(Ordering::Relaxed);
            let files = (pid != 0)
                .then(|| fs::read_dir(format!("/proc/{pid}/fd")).ok())
                .flatten();
            let mut links = files
                .into_iter()
                .flatten()
                .flatten()
                .filter_map(|file| fs::read_link(file.path()).ok());
            links.any(|target| target.as_os_str() == link.as_str())
        })
    }
}

/// Returns the inode of the socket that is bound to `port` and connected to `peer`, both on this
/// machine.
fn inode(port: u16, peer: u16) -> Option<u64> {
    // The kernel takes long to render all sockets, so the read ends at the match.
    let table = BufReader::new(fs::File::open("/proc/net/tcp").ok()?);
    let local = format!(":{port:04X}");
    let remote = format!(":{peer:04X}");
    table.lines().map_while(Result::ok).find_map(|line| {
        let mut fields = line.split_whitespace();
        let here = fields.nth(1)?;
        let there = fields.next()?;
        (here.ends_with(&local) && there.ends_with(&remote))
            .then(|| fields.nth(6)?.parse().ok())
            .flatten()
    })
}

/// Carries one connection until one side ends it.
async fn carry(
    shared: Arc<Shared>,
    inbound: TcpStream,
    ports: (u16, u16),
    member: usize,
    port: u16,
) {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let Ok(outbound) = TcpStream::connect(address).await else {
        // The dialer has a connection. When it ends, the dialer may dial again at once.
        return tokio::time::sleep(REDIAL).await;
    };
    // A blocking thread does this, because it takes long enough to delay heartbeats.
    let looked_up = tokio::task::spawn_blocking({
        let shared = shared.clone();
        move || shared.dialer(ports.0, ports.1)
    });
    let Ok(Some(dialer)) = looked_up.await else {
        return;
    };
    let _ = (inbound.set_nodelay(true), outbound.set_nodelay(true));
    let (from_dialer, to_dialer) = inbound.into_split();
    let (from_member, to_member) = outbound.into_split();
    let there = shared.dialed[dialer][member].subscribe();
    let back = shared.accepted[member][dialer].subscribe();
    tokio::join!(
        pump(from_dialer, to_member, there),
        pump(from_member, to_dialer, back)
    );
}

/// Carries bytes in one direction. During a cut it reads nothing, so the receiver does not learn of
/// the end of the connection either.
async fn pump(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    mut condition: watch::Receiver<Condition>,
) {
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        if condition
            .wait_for(|condition| *condition != Condition::Cut)
            .await
            .is_err()
        {
            return;
        }
        let Ok(length) = from.read(&mut chunk).await else {
            return;
        };
        let now = condition
            .wait_for(|condition| condition.passes(length))
            .await
            .map(|condition| *condition);
        let sent = match now {
            Err(_) | Ok(Condition::Reset) => return,
            Ok(Condition::Open | Condition::Cut | Condition::Mtu(_)) => {
                to.write_all(&chunk[..length]).await
            }
            Ok(Condition::Late(delay)) => {
                tokio::time::sleep(delay).await;
                to.write_all(&chunk[..length]).await
            }
            Ok(Condition::Thin(bytes_per_second)) => {
                thinly(&mut to, &chunk[..length], bytes_per_second).await
            }
        };
        if sent.is_err() || length == 0 {
            let _ = to.shutdown().await;
            return;
        }
    }
}

/// Writes the bytes of a hundredth of a second at a time.
async fn thinly(
    to: &mut OwnedWriteHalf,
    bytes: &[u8],
    bytes_per_second: u32,
) -> std::io::Result<()> {
    let portion = usize::try_from(bytes_per_second / 100).unwrap_or(1).max(1);
    for bytes in bytes.chunks(portion) {
        to.write_all(bytes).await?;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}
