//! Name servers for tests. They listen on the loopback interface until the runtime shuts down.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use hickory_resolver::proto::op::{Message, Query, ResponseCode};
use hickory_resolver::proto::rr::rdata::SRV;
use hickory_resolver::proto::rr::{self, Name, RData, RecordType};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::watch;

/// The maximum size of a UDP response (RFC 1035).
const DATAGRAM_BYTES_MAX: usize = 512;

const TTL_SECS: u32 = 60;

/// An SRV record's name, priority, target host, and target port.
pub type Record<'a> = (&'a str, u16, &'a str, u16);

/// Starts a name server that serves a fixed set of SRV records on a free port, and returns its
/// address.
///
/// # Panics
///
/// Panics if there's no free port.
pub async fn name_server(records: &[Record<'_>]) -> SocketAddr {
    name_server_with(records, Quirk::None).await
}

/// A way in which a name server departs from the usual behavior.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quirk {
    /// The server behaves as usual.
    None,
    /// The server answers SERVFAIL for names that it doesn't know.
    FailsUnknownNames,
    /// The server answers REFUSED for names that it doesn't know.
    RefusesUnknownNames,
    /// The server cuts a long UDP response at the size limit, even in the middle of a record.
    TruncatesMidRecord,
}

/// Like [`name_server`], but the server has a quirk.
///
/// # Panics
///
/// Panics if there's no free port.
pub async fn name_server_with(records: &[Record<'_>], quirk: Quirk) -> SocketAddr {
    let record = |&(name, priority, host, port): &Record<'_>| {
        let [name, host] =
            [name, host].map(|name| Name::from_ascii(format!("{name}.")).expect("a valid name"));
        let data = RData::SRV(SRV::new(priority, 0, port, host));
        rr::Record::from_rdata(name, TTL_SECS, data)
    };
    let records: Arc<[_]> = records.iter().map(record).collect();
    let (listener, socket) = loop {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
            .await
            .expect("a free port");
        // Another process may be using the same port for UDP.
        if let Ok(socket) = UdpSocket::bind(listener.local_addr().expect("an address")).await {
            break (listener, socket);
        }
    };
    let address = socket.local_addr().expect("an address");
    let known = Arc::clone(&records);
    tokio::spawn(async move {
        let mut question = [0; DATAGRAM_BYTES_MAX];
        while let Ok((length, from)) = socket.recv_from(&mut question).await {
            let response = response_to(&question[..length], &known, quirk);
            if let Some(datagram) = response.and_then(|response| datagram(response, quirk)) {
                // The client may have gone away.
                let _ = socket.send_to(&datagram, from).await;
            }
        }
    });
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut question = vec![0; stream.read_u16().await.unwrap_or_default().into()];
            let _ = stream.read_exact(&mut question).await;
            let response = response_to(&question, &records, quirk);
            let Some(response) = response.and_then(|response| response.to_vec().ok()) else {
                continue;
            };
            let length = u16::try_from(response.len()).expect("few records");
            let _ = stream
                .write_all(&[&length.to_be_bytes()[..], &response].concat())
                .await;
        }
    });
    address
}

/// Starts a name server on port 53 that resolves every name to 127.0.0.1. Each response is held
/// back for the current value of `delay`.
///
/// # Panics
///
/// Panics if it can't bind the port, so call this inside a network namespace.
pub async fn loopback_name_server(delay: watch::Receiver<Duration>) {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 53)).await;
    let socket = Arc::new(socket.expect("port 53 is free"));
    tokio::spawn(async move {
        let mut question = [0; DATAGRAM_BYTES_MAX];
        while let Ok((length, from)) = socket.recv_from(&mut question).await {
            let response = loopback_response(&question[..length]).unwrap_or_default();
            let delay = *delay.borrow();
            let socket = Arc::clone(&socket);
            tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                socket.send_to(&response, from).await
            });
        }
    });
}

fn loopback_response(question: &[u8]) -> Option<Vec<u8>> {
    let (query, mut response) = empty_response(question)?;
    if query.query_type() == RecordType::A {
        let address = RData::A(Ipv4Addr::LOCALHOST.into());
        let record = rr::Record::from_rdata(query.name().clone(), TTL_SECS, address);
        response.add_answer(record);
    }
    response.to_vec().ok()
}

fn response_to(question: &[u8], records: &[rr::Record], quirk: Quirk) -> Option<Message> {
    let (query, mut response) = empty_response(question)?;
    let named = records.iter().filter(|record| record.name == *query.name());
    response.add_answers(named.cloned());
    if response.answers.is_empty() {
        response.metadata.response_code = match quirk {
            Quirk::FailsUnknownNames => ResponseCode::ServFail,
            Quirk::RefusesUnknownNames => ResponseCode::Refused,
            Quirk::None | Quirk::TruncatesMidRecord => ResponseCode::NXDomain,
        };
    }
    Some(response)
}

fn empty_response(question: &[u8]) -> Option<(Query, Message)> {
    let mut response = Message::from_vec(question).ok()?.into_response();
    response.metadata.authoritative = true;
    response.edns = None;
    Some((response.queries.first()?.clone(), response))
}

/// Encodes a response for UDP, truncating it if it's too long.
fn datagram(mut response: Message, quirk: Quirk) -> Option<Vec<u8>> {
    if response.to_vec().ok()?.len() > DATAGRAM_BYTES_MAX {
        response.metadata.truncation = true;
        if quirk != Quirk::TruncatesMidRecord {
            response.answers.clear();
        }
    }
    let mut bytes = response.to_vec().ok()?;
    bytes.truncate(DATAGRAM_BYTES_MAX);
    Some(bytes)
}
