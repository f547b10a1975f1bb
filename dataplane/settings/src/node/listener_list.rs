//! Reads the entries of `listeners` and `advertised.listeners`.

use crate::check::host_and_port;
use crate::values_by_name::ValuesByName;
use std::net::SocketAddr;

/// One address and the name of its listener. Kafka writes the name in capitals.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listener {
    pub name: String,
    /// Empty means all addresses of the machine. In the addresses for clients, it means the name of the machine.
    pub host: String,
    pub port: u16,
    /// True if controller.listener.names contains the listener. It is for the quorum, and clients do not get its
    /// address.
    pub controller: bool,
    /// None if the listener uses a socket of the kernel. The addresses for clients do not have this part.
    pub on_port: Option<ListenerOnPort>,
    /// If true, a wildcard takes IPv4 and IPv6, and a name prefers IPv4.
    pub binds_as_kafka: bool,
}

/// Where a listener accepts clients without the kernel.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListenerOnPort {
    /// The index in `NodeConfig::ports`.
    pub port_index: usize,
    /// At least one. A wildcard is replaced by the addresses of the port.
    pub addresses: Vec<SocketAddr>,
}

/// Returns the valid entries of a setting, and adds an error for each other one.
pub(crate) fn parse_list(settings: ValuesByName<'_>, setting: &str, errors: &mut Vec<String>) -> Vec<Listener> {
    let controllers: Vec<String> =
        settings.list("controller.listener.names").iter().map(|name| name.to_uppercase()).collect();
    let parsed = settings.list(setting).iter().map(|text| parse_listener(setting, text, &controllers));
    parsed.filter_map(|listener| listener.map_err(|error| errors.push(error)).ok()).collect()
}

fn parse_listener(setting: &str, text: &str, controllers: &[String]) -> Result<Listener, String> {
    let malformed = || format!("{setting} has the invalid entry '{text}'; write NAME://HOST:PORT");
    let (name, address) = text.split_once("://").ok_or_else(malformed)?;
    let name = name.trim().to_uppercase();
    let port_only = address.strip_prefix(':').and_then(|port| port.parse::<u16>().ok());
    let (host, port) = match (port_only, host_and_port(address)) {
        (Some(port), _) => (String::new(), port),
        (None, (Some(host), Some(port))) => (host.to_owned(), port),
        _ => return Err(malformed()),
    };
    if name.is_empty() {
        return Err(malformed());
    }
    let controller = controllers.contains(&name);
    Ok(Listener { name, host, port, controller, on_port: None, binds_as_kafka: false })
}
