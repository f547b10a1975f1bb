//! Kafka's listeners: the addresses that the node opens, the addresses that clients get, and their protocols.

use crate::broker::BrokerSettings;
use crate::node::listener_list::{Listener, ListenerOnPort, parse_list};
use crate::node::ports::PortSettings;
use crate::security::protocol::SecurityProtocol;
use std::net::{IpAddr, SocketAddr};

/// The setting `listener_ports`: which listener uses which port.
pub(crate) struct ListenerPorts<'a> {
    ports: &'a [PortSettings],
    /// The name of a listener, and the index of its port.
    entries: Vec<(String, usize)>,
}

impl<'a> ListenerPorts<'a> {
    pub(crate) fn parse(text: &str, ports: &'a [PortSettings]) -> Result<ListenerPorts<'a>, String> {
        let mut entries: Vec<(String, usize)> = Vec::new();
        for entry in text.split(',').filter(|entry| !entry.trim().is_empty()) {
            let Some((listener, name)) = entry.split_once(':') else {
                return Err(format!("listener_ports has the invalid entry '{entry}'; write LISTENER:PORT"));
            };
            let (listener, name) = (listener.trim().to_uppercase(), name.trim());
            let Some(index) = ports.iter().position(|port| port.name == name) else {
                return Err(format!("listener_ports names the port {name}, but no [[port]] has that name"));
            };
            if entries.iter().any(|(earlier, _)| *earlier == listener) {
                return Err(format!("listener_ports has {listener} twice; a listener has one port"));
            }
            entries.push((listener, index));
        }
        match (0..ports.len()).find(|index| entries.iter().all(|(_, used)| used != index)) {
            Some(unused) => Err(format!(
                "no listener uses port {0}; add LISTENER:{0} to listener_ports in [network], or remove the port",
                ports[unused].name
            )),
            None => Ok(ListenerPorts { ports, entries }),
        }
    }

    /// Sets `on_port` of the listeners that use a port.
    fn assign(&self, open: &mut [Listener]) -> Result<(), String> {
        for (name, port_index) in &self.entries {
            let Some(at) = open.iter().position(|listener| listener.name == *name) else {
                return Err(format!("listener_ports has {name}, which is missing in listeners"));
            };
            let addresses = addresses_on_port(&open[at], &self.ports[*port_index])?;
            for other in open.iter() {
                let mut taken = other.on_port.iter().flat_map(|on_port| &on_port.addresses);
                if let Some(address) = taken.find(|address| addresses.contains(address)) {
                    return Err(format!("the listeners {} and {name} both use {address}; change one", other.name));
                }
            }
            open[at].on_port = Some(ListenerOnPort { port_index: *port_index, addresses });
        }
        Ok(())
    }
}

fn addresses_on_port(listener: &Listener, port: &PortSettings) -> Result<Vec<SocketAddr>, String> {
    let Listener { name, host, .. } = listener;
    if listener.controller {
        return Err(format!("the controller's listener {name} needs the kernel; remove it from listener_ports"));
    }
    if listener.port == 0 {
        return Err(format!("listeners gives {name} the TCP port 0, but only the kernel chooses a free one; name one"));
    }
    let is_meant = |own: &IpAddr| match host.parse::<IpAddr>() {
        Ok(wildcard) if wildcard.is_unspecified() => wildcard.is_ipv4() == own.is_ipv4(),
        Ok(address) => address == *own,
        Err(_) => host.is_empty(),
    };
    let own = port.addresses.iter().map(|network| network.address());
    let addresses: Vec<SocketAddr> = own.filter(is_meant).map(|own| SocketAddr::new(own, listener.port)).collect();
    if addresses.is_empty() {
        return Err(format!(
            "listener {name}: {host} is not an address of port {}; give listeners (or --listen) one of its addresses, or \
             an empty host for all of them. A name for clients belongs in advertised.listeners",
            port.name
        ));
    }
    Ok(addresses)
}

/// The listeners to open, and those that clients get. Otherwise the errors, without those that may only follow from
/// another.
pub(crate) fn listeners(
    broker: &BrokerSettings,
    ports: &ListenerPorts,
) -> Result<(Vec<Listener>, Vec<Listener>), Vec<String>> {
    let mut errors = Vec::new();
    let mut open = parse_list(broker.by_name(), "listeners", &mut errors);
    let has_all = errors.is_empty();
    errors.extend(repetitions(&open));
    errors
        .extend(open.iter().filter_map(|listener| SecurityProtocol::of_listener(broker.file(), &listener.name).err()));
    let mut advertised = parse_list(broker.by_name(), "advertised.listeners", &mut errors);
    let is_derived = broker.list("advertised.listeners").is_empty();
    let has_all_advertised = advertised.len() == broker.list("advertised.listeners").len();
    // Without all listeners, an invalid one would count as missing.
    let is_assigned = has_all && ports.assign(&mut open).map_err(|error| errors.push(error)).is_ok();
    if is_derived && is_assigned {
        advertised = open.iter().map(|listener| Listener { on_port: None, ..listener.clone() }).collect();
    }
    advertised.retain(|listener| !listener.controller);
    for listener in &mut advertised {
        let known = open.iter().find(|known| known.name == listener.name);
        // The name of the machine leads to an address of the kernel, where nobody listens.
        let on_port = known.and_then(|known| known.on_port.as_ref());
        if let Some(on_port) = on_port.filter(|_| is_derived || listener.host.is_empty()) {
            listener.host = on_port.addresses[0].ip().to_string();
        }
        if matches!(listener.host.as_str(), "0.0.0.0" | "::") {
            errors.push(format!(
                "advertised.listeners cannot use the nonroutable meta-address {}. Use a routable IP address. \
                 (Without advertised.listeners, what listeners says is advertised.)",
                listener.host
            ));
        }
        if has_all && known.is_none() {
            errors.push(format!("advertised.listeners has {}, which is missing in listeners", listener.name));
        }
    }
    let is_broker = broker.cluster().is_broker;
    if is_broker && has_all && open.iter().all(|listener| listener.controller) {
        errors.push("listeners has no listener for clients".to_owned());
    } else if is_broker && !is_derived && has_all_advertised && advertised.is_empty() {
        errors.push("advertised.listeners has no listener for clients".to_owned());
    }
    errors.dedup();
    if errors.is_empty() { Ok((open, advertised)) } else { Err(errors) }
}

/// An error for each listener that has the name or the port of an earlier one.
fn repetitions(open: &[Listener]) -> impl Iterator<Item = String> {
    let conflict = |earlier: &Listener, listener: &Listener| {
        if earlier.name == listener.name {
            return Some(format!("listeners has {} twice", listener.name));
        }
        // Listeners for IPv4 and IPv6 may share a port. Port 0 is a different port each time.
        let families = earlier.host.contains(':') != listener.host.contains(':');
        let shares_port = earlier.port == listener.port && listener.port != 0 && !families;
        shares_port.then(|| format!("listeners has port {} twice", listener.port))
    };
    (0..open.len()).filter_map(move |at| open[..at].iter().find_map(|earlier| conflict(earlier, &open[at])))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::SettingTexts;

    fn parse(pairs: &[(&str, &str)]) -> Result<(Vec<Listener>, Vec<Listener>), String> {
        let fixed =
            [("node.id", "1"), ("process.roles", "broker,controller"), ("controller.listener.names", "CONTROLLER")];
        let texts: SettingTexts =
            fixed.iter().chain(pairs).map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let found = listeners(&BrokerSettings::from_file(&texts).unwrap(), &ListenerPorts::parse("", &[])?);
        found.map_err(|errors| errors.join("\n"))
    }

    #[test]
    fn listeners_are_parsed_and_told() {
        let (open, told) = parse(&[("listeners", "plaintext://:9092,CONTROLLER://h:9093")]).unwrap();
        assert_eq!(open.len(), 2);
        assert!(open[1].controller);
        assert_eq!(told, open[..1]);
        assert_eq!((told[0].name.as_str(), told[0].host.as_str()), ("PLAINTEXT", ""));
        let (_, told) =
            parse(&[("listeners", "PLAINTEXT://0.0.0.0:1"), ("advertised.listeners", "PLAINTEXT://a.example:2")])
                .unwrap();
        assert_eq!((told[0].host.as_str(), told[0].port), ("a.example", 2));
    }

    #[test]
    fn bad_listeners_are_refused() {
        let reason = |pairs: &[(&str, &str)]| parse(pairs).unwrap_err();
        assert!(reason(&[("listeners", "PLAINTEXT://0.0.0.0:9092")]).contains("0.0.0.0"));
        assert!(reason(&[("listener.security.protocol.map", "PLAINTEXT:TLS")]).contains("TLS is no security protocol"));
        assert!(reason(&[("listeners", "X://:9092")]).contains("no protocol for the listener X"));
        assert!(reason(&[("listeners", "PLAINTEXT://a:b")]).contains("NAME://HOST:PORT"));
        assert!(reason(&[("listeners", "PLAINTEXT://:1,CONTROLLER://:1")]).contains("port 1 twice"));
        assert!(reason(&[("listeners", "CONTROLLER://:1")]).contains("no listener for clients"));
        assert!(
            reason(&[("listeners", "PLAINTEXT://:1"), ("advertised.listeners", "SSL://a:1")])
                .contains("is missing in listeners")
        );
    }
}
