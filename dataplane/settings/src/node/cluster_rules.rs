//! The rules for the settings of a node that has peers, and the settings that a lone node ignores.

use crate::broker::BrokerSettings;
use crate::input::findings::{Finding, Findings, Place};
use crate::input::item::Item;
use crate::node::cluster::{BOOTSTRAP_SERVERS, ClusterSettings, ROLES, VOTERS, is_loopback, is_wildcard};
use crate::node::listener_list::Listener;
use crate::security::protocol::{PROTOCOL_MAP, SecurityProtocol};
use crate::value::SettingTexts;
use base::NodeId;
use std::path::Path;

const INTER_BROKER_LISTENER: &str = "inter.broker.listener.name";

/// A finding at the place of a setting, if the user has set it.
fn about(items: &[Item], setting: &str, text: impl Into<String>) -> Finding {
    items.iter().find(|item| item.key.identity() == setting).map_or(&Place::Whole, |item| &item.place).says(text)
}

/// Removes the peers from the settings of a node whose directory was formatted for a cluster of its own.
pub(crate) fn ignore_peers(items: &[Item], texts: &mut SettingTexts, directory: &Path, findings: &mut Findings) {
    for name in [VOTERS, BOOTSTRAP_SERVERS] {
        if texts.remove(name).is_some() {
            let text = format!(
                "{name} is ignored until another node joins this one, because {} was formatted for a cluster of its \
                 own; a member of another cluster needs a new data directory",
                directory.display()
            );
            findings.warn(about(items, name, text));
        }
    }
}

/// Gives a static voter its address in `controller.quorum.voters` as its controller listener. For a node whose
/// `listeners` come from `listen`.
pub(crate) fn listen_as_voter(texts: &mut SettingTexts, cluster: &ClusterSettings, node: NodeId) {
    if let Some(address) = cluster.voter(node).filter(|_| cluster.is_controller) {
        let own = format!("{}://{address}", cluster.controller_listener_name);
        let listeners = texts.entry("listeners".to_owned()).or_default();
        *listeners = if cluster.is_broker { format!("{listeners},{own}") } else { own };
    }
}

/// The configuration of a node that has peers.
pub(crate) struct Member<'a> {
    pub items: &'a [Item],
    pub broker: &'a BrokerSettings,
    pub cluster: &'a ClusterSettings,
    pub open: &'a [Listener],
    pub advertised: &'a [Listener],
}

impl Member<'_> {
    pub(crate) fn check(&self, findings: &mut Findings) {
        findings.keep(self.ensure_valid_voters());
        findings.keep(self.ensure_role_fits_voters().and_then(|()| self.ensure_role_fits_listeners()));
        if self.cluster.is_broker {
            findings.keep(self.ensure_inter_broker_listener());
            self.warn_of_loopback(findings);
        }
    }

    fn refuse(&self, setting: &str, text: String) -> Result<(), Finding> {
        Err(about(self.items, setting, text))
    }

    fn ensure_valid_voters(&self) -> Result<(), Finding> {
        let voters = &self.cluster.voters;
        for (at, (NodeId(id), address)) in voters.iter().enumerate() {
            let mistake = if *id < 0 {
                format!("the id {id}; an id is at least 0")
            } else if voters[..at].iter().any(|(earlier, _)| earlier.0 == *id) {
                format!("the id {id} twice; give each voter its own")
            } else if voters[..at].iter().any(|(_, earlier)| earlier == address) {
                format!("the address {address} twice; give each voter its own")
            } else if address.port == 0 || is_wildcard(&address.host) {
                format!("the address {address}; name one to which the other nodes can connect")
            } else {
                continue;
            };
            return self.refuse(VOTERS, format!("{VOTERS} has {mistake}"));
        }
        Ok(())
    }

    fn ensure_role_fits_voters(&self) -> Result<(), Finding> {
        let id = self.broker.typed().node_id;
        let text = match (self.cluster.is_controller, self.cluster.voter(NodeId(id))) {
            (true, None) if !self.cluster.voters.is_empty() => {
                format!("{VOTERS} lacks node {id}, which is a controller; correct node.id, or set {ROLES} to broker")
            }
            (false, Some(_)) => {
                format!("{VOTERS} has node {id}, which is only a broker; correct node.id, or add controller to {ROLES}")
            }
            _ => return Ok(()),
        };
        self.refuse(VOTERS, text)
    }

    fn ensure_role_fits_listeners(&self) -> Result<(), Finding> {
        let cluster = self.cluster;
        for listener in self.open {
            let role = match listener.controller {
                true if !cluster.is_controller => "controller",
                false if !cluster.is_broker => "broker",
                _ => continue,
            };
            let name = &listener.name;
            let text = format!("listeners has {name}, which only a {role} opens; remove it, or add {role} to {ROLES}");
            return self.refuse("listeners", text);
        }
        let name = &cluster.controller_listener_name;
        let is_reachable = self.open.iter().any(|listener| listener.name == *name && listener.port != 0);
        if cluster.is_controller && !is_reachable {
            let text = format!(
                "a controller needs the listener {name} with a fixed port; add {name}://HOST:PORT to listeners, or set \
                 {ROLES} to broker"
            );
            return self.refuse("listeners", text);
        }
        // A node that is only a broker does not open this listener, but connects to it.
        SecurityProtocol::of_listener(self.broker.file(), name)
            .map(drop)
            .or_else(|text| self.refuse(PROTOCOL_MAP, text))
    }

    fn ensure_inter_broker_listener(&self) -> Result<(), Finding> {
        let name = &self.cluster.inter_broker_listener;
        let is_set = |setting: &str| self.broker.file().contains_key(setting);
        let text = if is_set(INTER_BROKER_LISTENER) && is_set("security.inter.broker.protocol") {
            format!("set only one of {INTER_BROKER_LISTENER} and security.inter.broker.protocol")
        } else if self.advertised.iter().all(|listener| listener.name != *name) {
            let names: Vec<&str> = self.advertised.iter().map(|listener| listener.name.as_str()).collect();
            format!(
                "brokers reach each other on the listener {name}, which this broker does not advertise; set \
                 {INTER_BROKER_LISTENER} to one of: {}",
                names.join(", ")
            )
        } else {
            return Ok(());
        };
        self.refuse(INTER_BROKER_LISTENER, text)
    }

    /// The default address of a node is a loopback address, and is easily left in place.
    fn warn_of_loopback(&self, findings: &mut Findings) {
        let cluster = self.cluster;
        let own = self.advertised.iter().find(|listener| listener.name == cluster.inter_broker_listener);
        let mut peers = cluster.voters.iter().map(|(_, address)| address).chain(&cluster.bootstrap_servers);
        if let Some(Listener { host, .. }) = own.filter(|own| is_loopback(&own.host))
            && peers.any(|peer| !is_loopback(&peer.host))
        {
            let text =
                format!("brokers on other hosts cannot reach this one at {host}; set --listen or advertised.listeners");
            findings.warn(about(self.items, "advertised.listeners", text));
        }
    }
}
