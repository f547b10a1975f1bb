//! The host of an ACL: `*`, one address, or a network in CIDR notation.

use base::IpNetwork;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Host {
    Any,
    Address(IpAddr),
    Network(IpNetwork),
    /// Kafka compares texts. So a host name matches no client, and neither does `::1`.
    Nobody,
}

impl Host {
    pub(crate) fn parse(text: &str) -> Host {
        if text == "*" {
            return Host::Any;
        }
        if text.contains('/') {
            return network(text).map_or(Host::Nobody, Host::Network);
        }
        let text = without_zone(text);
        text.parse().ok().filter(|address| java_host_address(*address) == text).map_or(Host::Nobody, Host::Address)
    }

    pub(crate) fn matches(self, client: IpAddr) -> bool {
        match self {
            Host::Any => true,
            Host::Address(address) => address == client.to_canonical(),
            Host::Network(network) => network.contains(client.to_canonical()),
            Host::Nobody => false,
        }
    }
}

/// An address as Java's `InetAddress.getHostAddress` spells it. IPv6 has all eight groups: `0:0:0:0:0:0:0:1`.
pub fn java_host_address(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|group| format!("{group:x}")).join(":"),
    }
}

/// Checks the host of a new ACL. Like Kafka, this accepts any text that does not look like a network.
pub fn check_acl_host(host: &str) -> Result<(), String> {
    if host.is_empty() {
        return Err("The host of an ACL must not be empty. Use * for all hosts.".into());
    }
    if host.contains('/') && network(host).is_none() {
        return Err(format!("The host '{host}' is no network in CIDR notation, such as 10.0.0.0/8 or fd00::/64."));
    }
    Ok(())
}

/// Reads a network as leniently as Java does, so that no ACL of a Kafka cluster loses its effect.
fn network(text: &str) -> Option<IpNetwork> {
    let (address, prefix) = text.split_once('/')?;
    if address.contains(':') {
        return format!("{}/{}", ipv6(address)?, prefix.parse::<i32>().ok()?).parse().ok();
    }
    format!("{}/{}", ipv4(address)?, decimal(prefix, 2)?).parse().ok()
}

fn ipv4(text: &str) -> Option<Ipv4Addr> {
    let octets: Vec<u8> = text.split('.').map(|octet| decimal(octet, 3)).collect::<Option<_>>()?;
    <[u8; 4]>::try_from(octets).ok().map(Ipv4Addr::from)
}

fn ipv6(text: &str) -> Option<Ipv6Addr> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    without_zone(bare).parse().ok().filter(|address: &Ipv6Addr| address.to_ipv4_mapped().is_none())
}

fn decimal(text: &str, digits_max: usize) -> Option<u8> {
    text.parse().ok().filter(|_| text.len() <= digits_max && text.bytes().all(|byte| byte.is_ascii_digit()))
}

/// The zone of an IPv6 address names an interface of one host. The address of a caller has none.
fn without_zone(text: &str) -> &str {
    text.split_once('%').filter(|(address, _)| address.contains(':')).map_or(text, |(address, _)| address)
}
