//! A host and a TCP port, as users type them and brokers advertise them.

use crate::error::{ClientError, Result};
use std::fmt;
use std::net::Ipv6Addr;

const DEFAULT_PORT: u16 = 9092;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// A name or an IP address, without brackets.
    pub host: String,
    pub port: u16,
}

impl Address {
    pub fn advertised(host: &str, port: i32) -> Address {
        Address { host: host.trim_matches(['[', ']']).to_owned(), port: port.try_into().unwrap_or(0) }
    }

    /// Reads a list such as `one:9092,[::1]:9093,three`.
    pub fn parse_list(list: &str) -> Result<Vec<Address>> {
        let entries = list.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        let addresses: Option<Vec<Address>> = entries.map(Address::parse).collect();
        addresses.filter(|addresses| !addresses.is_empty()).ok_or_else(|| {
            ClientError::usage("write the bootstrap servers as HOST:PORT with commas, such as one:9092,[::1]:9092")
        })
    }

    pub fn parse(text: &str) -> Option<Address> {
        // Kafka's clients ignore the name of a listener too.
        let text = text.split_once("://").map_or(text, |(_, rest)| rest);
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if !text.ends_with(']') => (host, port.parse().ok()?),
            _ => (text, DEFAULT_PORT),
        };
        let host = host.trim_matches(['[', ']']);
        let is_name = !host.is_empty() && host.chars().all(|c| c.is_alphanumeric() || "-._".contains(c));
        let is_ipv6 = host.split('%').next()?.parse::<Ipv6Addr>().is_ok();
        (port != 0 && (is_name || is_ipv6)).then(|| Address { host: host.to_owned(), port })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Address { host, port } = self;
        if host.contains(':') { write!(out, "[{host}]:{port}") } else { write!(out, "{host}:{port}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_both_kinds_of_ip_addresses_are_read() {
        let list = Address::parse_list("a:1, b,[::1]:2,[::1],SSL://127.0.0.1:3,").expect("valid");
        let texts: Vec<String> = list.iter().map(Address::to_string).collect();
        assert_eq!(texts, ["a:1", "b:9092", "[::1]:2", "[::1]:9092", "127.0.0.1:3"]);
        for wrong in ["", ",", ":1", "a:", "a:0", "a:65536", "a:1 b:2", "::1", "me:secret@a:1"] {
            assert!(Address::parse_list(wrong).is_err(), "{wrong}");
        }
    }
}
