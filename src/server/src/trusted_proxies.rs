//! Determines a client's address from the `X-Forwarded-For` header of a trusted proxy.
//!
//! Each proxy appends the address that it received the request from. A client can send the header
//! with anything in it, though, so only the end of the list is reliable. We take the client to be
//! the last address that isn't a trusted proxy, and ignore everything before it.

use std::convert::identity;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use http::{HeaderMap, HeaderName};
use ipnet::IpNet;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// The length of `::ffff:0:0/96`, the prefix of IPv4-mapped IPv6 addresses.
const MAPPED_PREFIX_BITS: u8 = 96;

/// The networks whose proxies we trust. The list is empty by default, and it's cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrustedProxies(Arc<[IpNet]>);

impl TrustedProxies {
    /// Parses a list of IP addresses and CIDR ranges, ignoring empty entries.
    ///
    /// # Errors
    ///
    /// Fails if an entry is neither an address nor a range, or if it covers all addresses. The
    /// message should be shown to the operator.
    pub fn parse(entries: &[String]) -> Result<Self, String> {
        entries
            .iter()
            .map(|entry| entry.trim())
            .filter(|entry| !entry.is_empty())
            .map(parse_network)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.0.iter().any(|network| network.contains(&address))
    }

    /// Returns the client's address for a request that came from a trusted proxy, or `None` if the
    /// proxy didn't name a client (for example, in its own health checks).
    ///
    /// The scan stops at any entry that isn't an address, such as `unknown`, since the entries
    /// before it may have come from the client. The request is then attributed to the proxy that
    /// wrote that entry.
    pub(crate) fn client_in(&self, headers: &HeaderMap) -> Option<IpAddr> {
        let mut client = None;
        for hop in hops(headers).map_while(identity) {
            client = Some(hop);
            if !self.contains(hop) {
                break;
            }
        }
        client
    }

    /// Returns whether a request from the trusted proxy at `proxy` began on a loopback address.
    /// Unlike in [`Self::client_in`], a client that the proxy couldn't name doesn't pass for the
    /// proxy itself.
    pub(crate) fn is_from_loopback(&self, proxy: IpAddr, headers: &HeaderMap) -> bool {
        let mut client = Some(proxy.to_canonical());
        for hop in hops(headers) {
            client = hop;
            if !hop.is_some_and(|hop| self.contains(hop)) {
                break;
            }
        }
        client.is_some_and(|client| client.is_loopback())
    }
}

/// Returns the header's entries from last to first, with `None` for any that isn't an address.
fn hops(headers: &HeaderMap) -> impl Iterator<Item = Option<IpAddr>> {
    // Split the header as bytes. Otherwise, a single invalid byte from the client would also
    // invalidate the address that the proxy appended.
    headers
        .get_all(FORWARDED_FOR)
        .into_iter()
        .rev()
        .flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','))
        .map(parse_hop)
}

fn parse_network(text: &str) -> Result<IpNet, String> {
    let network = text
        .parse::<IpAddr>()
        .map(IpNet::from)
        .or_else(|_| text.parse::<IpNet>())
        .map_err(|_| {
            format!(
                "invalid address {text:?}: expected an IP address or a CIDR range such as \
                 10.0.1.0/24"
            )
        })?;
    let network = as_ipv4(network).unwrap_or(network);
    if network.prefix_len() == 0 {
        return Err(format!(
            "trusting {text:?} would let any client spoof its address; list only your proxies"
        ));
    }
    Ok(network)
}

/// Converts an IPv4-mapped network, such as `::ffff:10.0.1.0/120`, to plain IPv4.
fn as_ipv4(network: IpNet) -> Option<IpNet> {
    let IpAddr::V6(address) = network.addr() else {
        return None;
    };
    let bits = network.prefix_len().checked_sub(MAPPED_PREFIX_BITS)?;
    IpNet::new(address.to_ipv4_mapped()?.into(), bits).ok()
}

/// Parses one entry of the header. Some proxies add a port or put IPv6 addresses in brackets.
fn parse_hop(entry: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(entry.trim_ascii()).ok()?;
    let address: IpAddr = match text.parse::<SocketAddr>() {
        Ok(with_port) => with_port.ip(),
        Err(_) => text.trim_matches(['[', ']']).parse().ok()?,
    };
    Some(address.to_canonical())
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn parse(list: &str) -> Result<TrustedProxies, String> {
        TrustedProxies::parse(&list.split(',').map(str::to_owned).collect::<Vec<_>>())
    }

    fn client(lines: &[&str]) -> Option<String> {
        let mut headers = HeaderMap::new();
        for line in lines {
            let line = HeaderValue::from_bytes(line.as_bytes()).unwrap();
            headers.append(FORWARDED_FOR, line);
        }
        let proxies = parse("10.0.1.0/24,fd00::1").unwrap();
        proxies.client_in(&headers).map(|client| client.to_string())
    }

    #[test]
    fn client_address_is_the_last_forwarded_one_that_is_not_a_trusted_proxy() {
        for lines in [
            &["203.0.113.9"][..],
            &["203.0.113.9:40112"],
            &["::ffff:203.0.113.9"],
            &["203.0.113.9, 10.0.1.7,fd00::1"],
            &["203.0.113.9", "::ffff:10.0.1.7"],
            // In these cases, the client sent a header of its own.
            &["192.0.2.1, 203.0.113.9"],
            &["192.0.2.1", "203.0.113.9"],
            &["192.0.2.1, 10.0.1.7, 203.0.113.9"],
            &["\u{e4},, 203.0.113.9"],
        ] {
            assert_eq!(client(lines).as_deref(), Some("203.0.113.9"), "{lines:?}");
        }
        for line in ["2001:db8::1", "[2001:db8::1]", "[2001:db8::1]:443"] {
            assert_eq!(client(&[line]).as_deref(), Some("2001:db8::1"), "{line}");
        }
    }

    #[test]
    fn request_without_forwarded_client_is_attributed_to_proxy() {
        for lines in [&[][..], &[""], &["192.0.2.1, unknown"]] {
            assert_eq!(client(lines), None, "{lines:?}");
        }
        for line in ["10.0.1.7, 10.0.1.8", "192.0.2.1, unknown, 10.0.1.7"] {
            assert_eq!(client(&[line]).as_deref(), Some("10.0.1.7"), "{line}");
        }
    }

    #[test]
    fn ipv4_address_matches_in_plain_and_mapped_form() {
        for list in ["10.0.1.7", "::ffff:10.0.1.7", " ::ffff:10.0.1.0/120 ,"] {
            let contains = |address: &str| parse(list).unwrap().contains(address.parse().unwrap());
            assert!(
                contains("10.0.1.7") && contains("::ffff:10.0.1.7"),
                "{list}"
            );
            assert!(!contains("10.0.2.7"), "{list}");
        }
    }

    #[test]
    fn parse_rejects_hostnames_and_catch_all_networks() {
        for entry in ["proxy", "*", "10.0.1.7:80", "10.0.1.0/33"] {
            assert!(
                parse(entry).unwrap_err().contains("invalid address"),
                "{entry}"
            );
        }
        for entry in ["0.0.0.0/0", "::/0", "::ffff:0:0/96"] {
            assert!(parse(entry).unwrap_err().contains("any client"), "{entry}");
        }
    }
}
