//! What the operator says about the new nodes.

use base::SortedSet;
use settings::SettingTexts;
use std::str::FromStr;

/// It has no `Debug`, because the values may be passwords.
#[derive(Default)]
pub struct Wishes {
    /// Without `controllers`, the first of them also take over the votes.
    pub brokers: Vec<NewNode>,
    /// Nodes that are only controllers.
    pub controllers: Vec<NewNode>,
    /// The file of a broker of Kafka. It gives the values that the cluster hides.
    pub template: SettingTexts,
    /// The same of a node that is only a controller. It gives all its settings if no controller tells them.
    pub controller_template: Option<SettingTexts>,
    pub settings: Vec<NodeSetting>,
}

/// `ID=HOST`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewNode {
    pub id: i32,
    /// An IPv6 address has its brackets.
    pub host: String,
}

/// `NAME=VALUE` for all new nodes, or `ID:NAME=VALUE` for one.
#[derive(Clone, PartialEq, Eq)]
pub struct NodeSetting {
    pub node: Option<i32>,
    pub name: String,
    pub value: String,
}

impl Wishes {
    /// The error says what to change.
    pub fn ensure_consistent(&self) -> Result<(), String> {
        let mut ids = SortedSet::new();
        if let Some(node) = self.nodes().find(|node| !ids.insert(node.id)) {
            return Err(format!("two new nodes have the id {}; give each its own", node.id));
        }
        if self.brokers.is_empty() && !self.controllers.is_empty() {
            return Err("--controller names nodes that are only controllers; name the brokers with --node".to_owned());
        }
        match self.settings.iter().filter_map(|setting| setting.node).find(|id| !ids.contains(id)) {
            Some(id) => Err(format!("--set names node {id}, which is no new node; add it with --node {id}=HOST")),
            None => Ok(()),
        }
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &NewNode> {
        self.brokers.iter().chain(&self.controllers)
    }

    /// The settings for this node come last, so that they win.
    pub(super) fn settings_of(&self, id: i32) -> impl Iterator<Item = &NodeSetting> {
        let given_for = move |node: Option<i32>| self.settings.iter().filter(move |setting| setting.node == node);
        given_for(None).chain(given_for(Some(id)))
    }
}

impl FromStr for NewNode {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<NewNode, &'static str> {
        let (id, host) = text.split_once('=').ok_or("write ID=HOST, such as 4=pollux-4")?;
        let id = id.trim().parse().ok().filter(|id| *id >= 0).ok_or("the id is a number from 0 on; write ID=HOST")?;
        let host = host.trim();
        if let Ok(address) = host.trim_start_matches('[').trim_end_matches(']').parse::<std::net::Ipv6Addr>() {
            return Ok(NewNode { id, host: format!("[{address}]") });
        }
        match !host.is_empty() && host.chars().all(|letter| letter.is_ascii_alphanumeric() || ".-_".contains(letter)) {
            true => Ok(NewNode { id, host: host.to_owned() }),
            false => Err("write a host name or an address without a port; --set ID:listeners=... chooses other ports"),
        }
    }
}

impl FromStr for NodeSetting {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<NodeSetting, &'static str> {
        const FORM: &str = "write each --set as NAME=VALUE, or as ID:NAME=VALUE for one node";
        let (key, value) = text.split_once('=').ok_or(FORM)?;
        let (node, name) = match key.split_once(':') {
            Some((id, name)) => (Some(id.trim().parse().map_err(|_| FORM)?), name.trim()),
            None => (None, key.trim()),
        };
        if name.is_empty() { Err(FORM) } else { Ok(NodeSetting { node, name: name.into(), value: value.into() }) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_an_id_and_a_host() {
        for (text, host) in
            [("4=pollux-4.example", "pollux-4.example"), ("4=fd00::4", "[fd00::4]"), ("4=[::1]", "[::1]")]
        {
            assert_eq!(text.parse(), Ok(NewNode { id: 4, host: host.to_owned() }));
        }
        for text in ["4", "=a", "-1=a", "4=", "4=a:9092", "4=a,b", "4=a\nb"] {
            assert!(text.parse::<NewNode>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_setting_for_one_node_wins() {
        let settings = ["4:log.dirs=/b", "log.dirs=/a", "5:listeners=A://h:1=2"].map(|text| text.parse().unwrap());
        let mut wishes =
            Wishes { settings: settings.into(), brokers: vec!["4=a".parse().unwrap()], ..Wishes::default() };
        assert_eq!(Vec::from_iter(wishes.settings_of(4).map(|it| &it.value)), ["/a", "/b"]);
        assert!(wishes.ensure_consistent().unwrap_err().contains("node 5"));
        wishes.controllers.push("4=b".parse().unwrap());
        assert!(wishes.ensure_consistent().unwrap_err().contains("two new nodes"));
    }
}
