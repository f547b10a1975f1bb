//! An IP address with a prefix length, such as `10.0.0.2/24` (RFC 4632, RFC 4291 section 2.3).

use ipnet::IpNet;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// An address, and the network that it lies in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IpNetwork(IpNet);

impl IpNetwork {
    pub fn address(self) -> IpAddr {
        self.0.addr()
    }

    /// Whether the address lies in this network. An address of the other IP version never does.
    pub fn contains(self, other: IpAddr) -> bool {
        self.0.contains(&other)
    }

    /// Whether the address is the broadcast address of this network. IPv6 has none, and neither has an IPv4 network of
    /// two addresses (RFC 3021).
    pub fn has_broadcast(self, other: IpAddr) -> bool {
        other.is_ipv4() && self.0.prefix_len() < 31 && self.0.broadcast() == other
    }
}

/// The standard library reads the address. The parser of ipnet also takes `010.0.0.1`, which other programs read as octal.
impl FromStr for IpNetwork {
    type Err = String;

    fn from_str(text: &str) -> Result<IpNetwork, String> {
        text.split_once('/')
            .and_then(|(address, prefix)| IpNet::new(address.parse().ok()?, prefix.parse().ok()?).ok())
            .map(IpNetwork)
            .ok_or_else(|| {
                format!("{text:?} is not an address with a prefix length, such as 10.0.0.2/24 or fd00::2/64")
            })
    }
}

impl fmt::Display for IpNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// As text, so that decoding checks the prefix length.
impl Serialize for IpNetwork {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for IpNetwork {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<IpNetwork, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_contains_the_addresses_with_its_prefix() {
        for (network, address, contains, is_broadcast) in [
            ("10.0.0.2/24", "10.0.0.255", true, true),
            ("10.0.0.2/24", "10.0.1.255", false, false),
            ("10.0.0.2/23", "10.0.0.255", true, false),
            ("10.0.0.2/31", "10.0.0.3", true, false),
            ("0.0.0.0/0", "192.0.2.1", true, false),
            ("0.0.0.0/0", "::1", false, false),
            ("fd00::2/64", "fd00::ffff:ffff", true, false),
            ("fd00::2/128", "fd00::3", false, false),
        ] {
            let (network, address) = (network.parse::<IpNetwork>().unwrap(), address.parse().unwrap());
            assert_eq!((network.contains(address), network.has_broadcast(address)), (contains, is_broadcast));
        }
        for text in ["10.0.0.2", "10.0.0.2/33", "::/129", "host/8", "10.0.0.2/-1", "010.0.0.1/8"] {
            assert!(text.parse::<IpNetwork>().is_err(), "{text}");
        }
    }
}
