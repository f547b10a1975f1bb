//! Which address a listener binds in the kernel.

use crate::node::listener_list::Listener;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};

/// The addresses that a listener tries in turn, at least one. The wildcard of IPv6 stands for both families.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BindAddresses(Vec<SocketAddr>);

impl BindAddresses {
    /// Looks the host up, so this may block.
    pub fn of(listener: &Listener) -> io::Result<BindAddresses> {
        BindAddresses::with_lookup(listener, |host| Ok((host, listener.port).to_socket_addrs()?.collect()))
    }

    fn with_lookup(
        listener: &Listener,
        look_up: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>>,
    ) -> io::Result<BindAddresses> {
        let all_of_ipv4 = SocketAddr::from((Ipv4Addr::UNSPECIFIED, listener.port));
        if has_only_ipv4_wildcard(listener) {
            return Ok(BindAddresses(vec![all_of_ipv4]));
        }
        if has_general_wildcard(listener) {
            // A kernel without IPv6 refuses the first.
            return Ok(BindAddresses(vec![(Ipv6Addr::UNSPECIFIED, listener.port).into(), all_of_ipv4]));
        }
        let mut found = look_up(&listener.host)?;
        if listener.binds_as_kafka {
            // Java prefers IPv4.
            found.sort_by_key(SocketAddr::is_ipv6);
        }
        if found.is_empty() { Err(ErrorKind::AddrNotAvailable.into()) } else { Ok(BindAddresses(found)) }
    }

    /// Returns the first socket that `bind` makes, or the last failure. An address that another program uses ends the
    /// attempts, because a part of the clients would reach that program.
    pub fn bind<T>(&self, mut bind: impl FnMut(SocketAddr) -> io::Result<T>) -> Result<T, (SocketAddr, io::Error)> {
        let (last, earlier) = self.0.split_last().expect("there is at least one address");
        for address in earlier {
            match bind(*address) {
                Err(error) if error.kind() != ErrorKind::AddrInUse => {}
                result => return result.map_err(|error| (*address, error)),
            }
        }
        bind(*last).map_err(|error| (*last, error))
    }

    /// A bound address for the log.
    pub fn describe(listener: &Listener, bound: SocketAddr) -> String {
        let families = if bound.ip() == Ipv6Addr::UNSPECIFIED { " (IPv4 and IPv6)" } else { "" };
        format!("{}://{bound}{families}", listener.name)
    }
}

/// Whether the host is one that Kafka widens to both families.
fn has_general_wildcard(listener: &Listener) -> bool {
    matches!(listener.host.as_str(), "" | "0.0.0.0")
}

/// A controller's listener without a host always has both families.
fn has_only_ipv4_wildcard(listener: &Listener) -> bool {
    let has_both = listener.binds_as_kafka || (listener.controller && listener.host.is_empty());
    has_general_wildcard(listener) && !has_both
}

/// Sets `binds_as_kafka`. With `has_listen`, the address for clients comes from Pollux's own `listen`.
pub(crate) fn choose_families(listeners: &mut [Listener], has_listen: bool) {
    let ports: Vec<u16> = listeners.iter().map(|listener| listener.port).filter(|port| *port != 0).collect();
    for listener in listeners {
        // Two listeners share a port only if each has its own family.
        let shares_port = ports.iter().filter(|port| **port == listener.port).count() > 1;
        let is_one_address = listener.host.parse::<IpAddr>().is_ok() && !has_general_wildcard(listener);
        let is_own_address = listener.on_port.is_some() || (has_listen && !listener.controller);
        listener.binds_as_kafka = !(is_one_address || shares_port || is_own_address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(host: &str, binds_as_kafka: bool) -> BindAddresses {
        let listener =
            Listener { name: "A".into(), host: host.into(), port: 1, controller: false, on_port: None, binds_as_kafka };
        let found = vec![(Ipv6Addr::LOCALHOST, 1).into(), (Ipv4Addr::LOCALHOST, 1).into()];
        BindAddresses::with_lookup(&listener, |_| Ok(found)).unwrap()
    }

    #[test]
    fn a_name_with_both_families_binds_ipv4_as_in_java() {
        assert!(addresses("both", true).bind(Ok).unwrap().is_ipv4());
        assert!(addresses("both", false).bind(Ok).unwrap().is_ipv6());
    }

    #[test]
    fn a_wildcard_falls_back_to_ipv4_unless_its_port_is_taken() {
        let failing =
            |kind: ErrorKind| addresses("", true).bind(|at| if at.is_ipv6() { Err(kind.into()) } else { Ok(at) });
        assert_eq!(failing(ErrorKind::Unsupported).unwrap().to_string(), "0.0.0.0:1");
        assert_eq!(failing(ErrorKind::AddrInUse).unwrap_err().0.to_string(), "[::]:1");
    }
}
