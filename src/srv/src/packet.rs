//! DNS packets: questions for SRV records, and the answers of name servers.

use std::io;

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};

/// Host and port of a service, from one record. Targets with a lower priority come first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Target {
    pub(crate) priority: u16,
    /// Empty if the domain has no such service.
    pub(crate) host: String,
    pub(crate) port: u16,
}

/// Answer of a name server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    /// Targets of the service, or `None` if there are no such records.
    Targets(Option<Vec<Target>>),
    /// The answer is too long for a datagram, and must be requested over TCP.
    Truncated,
    /// The packet does not answer the question.
    Unrelated,
}

/// Returns a question for the SRV records with this name.
pub(crate) fn question(id: u16, name: &str) -> io::Result<Vec<u8>> {
    let mut packet = Packet::new_query(id);
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    let name =
        Name::new(name).map_err(|_| io::Error::other("it is not a name that DNS could know"))?;
    packet.questions.push(Question::new(
        name,
        TYPE::SRV.into(),
        CLASS::IN.into(),
        false,
    ));
    packet.build_bytes_vec().map_err(io::Error::other)
}

/// Reads a packet that arrived after question `id`.
pub(crate) fn read(answer: &[u8], id: u16) -> io::Result<Answer> {
    let packet = Packet::parse(answer).map_err(io::Error::other)?;
    if packet.id() != id || !packet.has_flags(PacketFlag::RESPONSE) {
        return Ok(Answer::Unrelated);
    }
    if packet.has_flags(PacketFlag::TRUNCATION) {
        return Ok(Answer::Truncated);
    }
    match packet.rcode() {
        RCODE::NoError => {}
        RCODE::NameError => return Ok(Answer::Targets(None)),
        refusal => return Err(io::Error::other(format!("it answers with {refusal:?}"))),
    }
    let target = |data: &RData<'_>| match data {
        RData::SRV(srv) => {
            let host = srv.target.to_string().to_ascii_lowercase();
            Some(Target {
                priority: srv.priority,
                host,
                port: srv.port,
            })
        }
        _ => None,
    };
    let targets: Vec<_> = packet
        .answers
        .iter()
        .filter_map(|record| target(&record.rdata))
        .collect();
    Ok(Answer::Targets((!targets.is_empty()).then_some(targets)))
}
