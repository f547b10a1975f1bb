//! An IP address with a prefix length, such as `10.0.0.2/24` (RFC 4632, RFC 4291 section 2.3).

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// An address, and the network that it lies in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IpNetwork {
    address: IpAddr,
    prefix: u8,
}

impl IpNetwork {
    pub fn address(self) -> IpAddr {
        self.address
    }

    /// Whether the address lies in this network. An address of the other IP version never does.
    pub fn contains(self, other: IpAddr) -> bool {
        let same_bits = match (self.address, other) {
            (IpAddr::V4(own), IpAddr::V4(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            _ => return false,
        };
        same_bits >= u32::from(self.prefix)
    }

    /// Whether the address is the broadcast address of this network. IPv6 has none, and neither has an IPv4 network of
    /// two addresses (RFC 3021).
    pub fn has_broadcast(self, other: IpAddr) -> bool {
        let IpAddr::V4(bits) = other else { return false };
        self.prefix < 31 && self.contains(other) && bits.to_bits().trailing_ones() >= 32 - u32::from(self.prefix)
    }
}

impl FromStr for IpNetwork {
    type Err = String;

    fn from_str(text: &str) -> Result<IpNetwork, String> {
        let parts = text.split_once('/').and_then(|(address, prefix)| address.parse().ok().zip(prefix.parse().ok()));
        match parts {
            Some((address @ IpAddr::V4(_), prefix @ ..=32) | (address @ IpAddr::V6(_), prefix @ ..=128)) => {
                Ok(IpNetwork { address, prefix })
            }
            _ => Err(format!("{text:?} is not an address with a prefix length, such as 10.0.0.2/24 or fd00::2/64")),
        }
    }
}

impl fmt::Display for IpNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix)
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
        for text in ["10.0.0.2", "10.0.0.2/33", "::/129", "host/8", "10.0.0.2/-1"] {
            assert!(text.parse::<IpNetwork>().is_err(), "{text}");
        }
    }
}
