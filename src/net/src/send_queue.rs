//! Inspects the kernel's send queue for a TCP connection.
//!
//! When a write blocks, we can't tell whether the receiver or the network is slow, but the kernel
//! can. We ask it over netlink, as described in `sock_diag(7)`. The `TCP_INFO` socket option has
//! the same data, but reading it would require unsafe code.

use std::io::Read;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use crate::socket::canonical;

const AF_NETLINK: i32 = 16;
const NETLINK_SOCK_DIAG: i32 = 4;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const IPPROTO_TCP: u8 = 6;
const TCP_LISTEN: u8 = 10;

/// The type of the attribute that carries `tcp_info`.
const INET_DIAG_INFO: u16 = 2;

/// The combined size of `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;

/// These are offsets into the response, which consists of an `nlmsghdr`, an `inet_diag_msg`, and
/// the attributes.
const NLMSG_TYPE: usize = 4;
const IDIAG_STATE: usize = 17;
const IDIAG_WQUEUE: usize = 76;
const ATTRIBUTES: usize = 88;

/// These are offsets into `tcp_info`.
const TCPI_SND_MSS: usize = 16;
const TCPI_LAST_DATA_SENT: usize = 44;
const TCPI_LAST_ACK_RECV: usize = 56;
const TCPI_SND_WND: usize = 228;

/// The state of the sending side of a TCP connection.
#[derive(Clone, Copy, Debug)]
pub struct SendQueue {
    /// The number of bytes that have been written but not yet acknowledged.
    pub bytes: u32,
    /// Whether the peer's receive window has room for a full segment.
    pub is_window_open: bool,
    /// The time since the kernel last sent data.
    pub since_send: Duration,
    /// The time since the peer's last acknowledgment.
    pub since_ack: Duration,
}

impl SendQueue {
    /// Queries the kernel about the connection between `local` and `peer`, without blocking.
    ///
    /// Returns `None` if the connection is closed, if we aren't permitted to use netlink, or if we
    /// aren't running on Linux 5.4 or later.
    #[must_use]
    pub fn new(local: SocketAddr, peer: SocketAddr) -> Option<Self> {
        if !cfg!(target_os = "linux") {
            return None;
        }
        let protocol = Some(NETLINK_SOCK_DIAG.into());
        let mut kernel = Socket::new(AF_NETLINK.into(), Type::DGRAM, protocol).ok()?;
        // The kernel queues its reply before `send` returns, so we never have to wait for it.
        kernel.set_nonblocking(true).ok()?;
        kernel
            .send(&request(canonical(local), canonical(peer))?)
            .ok()?;
        let mut response = [0; 2048];
        let length = kernel.read(&mut response).ok()?;
        Self::parse(&response[..length])
    }

    fn parse(response: &[u8]) -> Option<Self> {
        // If the connection is closed, the kernel returns the listener instead.
        if u16_at(response, NLMSG_TYPE)? != SOCK_DIAG_BY_FAMILY
            || *response.get(IDIAG_STATE)? == TCP_LISTEN
        {
            return None;
        }
        let info = tcp_info(response.get(ATTRIBUTES..)?)?;
        let duration_at = |offset| Some(Duration::from_millis(u32_at(info, offset)?.into()));
        Some(Self {
            bytes: u32_at(response, IDIAG_WQUEUE)?,
            is_window_open: u32_at(info, TCPI_SND_WND)? >= u32_at(info, TCPI_SND_MSS)?,
            since_send: duration_at(TCPI_LAST_DATA_SENT)?,
            since_ack: duration_at(TCPI_LAST_ACK_RECV)?,
        })
    }
}

fn request(local: SocketAddr, peer: SocketAddr) -> Option<Vec<u8>> {
    let family = u8::try_from(i32::from(Domain::for_address(local))).ok()?;
    let sequence_and_sender = [0; 8];
    let wanted_attributes = 1 << (INET_DIAG_INFO - 1);
    let any_state = [0xff; 4];
    let any_interface = [0; 4];
    let any_cookie = [0xff; 8];
    let fields: &[&[u8]] = &[
        &REQUEST_BYTES.to_ne_bytes(),
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &sequence_and_sender,
        &[family, IPPROTO_TCP, wanted_attributes, 0],
        &any_state,
        &local.port().to_be_bytes(),
        &peer.port().to_be_bytes(),
        &padded(local.ip()),
        &padded(peer.ip()),
        &any_interface,
        &any_cookie,
    ];
    Some(fields.concat())
}

fn padded(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => (u128::from(address.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(address) => address.octets(),
    }
}

/// Finds `tcp_info` among the attributes. Each attribute starts with its length and type, and is
/// aligned to 4 bytes.
fn tcp_info(mut attributes: &[u8]) -> Option<&[u8]> {
    loop {
        let length = usize::from(u16_at(attributes, 0)?);
        let value = attributes.get(4..length)?;
        if u16_at(attributes, 2)? == INET_DIAG_INFO {
            return Some(value);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

fn u16_at(bytes: &[u8], offset: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(*bytes.get(offset..)?.first_chunk()?))
}

fn u32_at(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*bytes.get(offset..)?.first_chunk()?))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};

    use testkit::Poller;

    use super::*;

    #[test]
    fn send_window_closes_when_peer_stops_reading() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let local = listener.local_addr().unwrap();
        let _client = TcpStream::connect(local).unwrap();
        let (mut server, peer) = listener.accept().unwrap();
        let queue = || SendQueue::new(local, peer).unwrap();
        assert!(queue().is_window_open && queue().bytes == 0);
        assert!(SendQueue::new(local, local).is_none());

        server.set_nonblocking(true).unwrap();
        while server.write(&[7; 4096]).is_ok() {}
        let poller = Poller::start();
        // The peer keeps acknowledging window probes, which don't carry any data.
        while queue().since_send < queue().since_ack + Duration::from_millis(150) {
            poller.wait_blocking("the kernel still sends");
        }
        assert!(!queue().is_window_open && queue().bytes > 0);
    }
}
