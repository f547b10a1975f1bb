//! The `[[port]]` tables: network devices on which the node runs its own TCP.

use crate::input::findings::{Finding, Findings};
use crate::input::item::Item;
use crate::input::keys::Key;
use crate::input::written::Written;
use crate::node::port_device::PortDeviceName;
use base::{CongestionControl, IpNetwork};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::str::FromStr;

/// IEEE 802.1Q reserves the ids 0 and 4095.
const VLAN_IDS: RangeInclusive<u16> = 1..=4094;
/// From the smallest MTU of IPv6 (RFC 8200, section 5) to the usual jumbo frame.
const MTUS: RangeInclusive<u16> = 1280..=9000;
const ETHERNET_MTU: u16 = 1500;

/// How the devices of a port form one link.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bonding {
    /// One device carries all frames, and the other takes over when it fails.
    ActiveBackup,
    /// Link aggregation with the switch (IEEE 802.1AX).
    Lacp,
}

/// One `[[port]]` table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PortSettings {
    pub name: String,
    pub device: PortDeviceName,
    /// Only with a `bond`. It is of the same kind as `device`.
    pub second_device: Option<PortDeviceName>,
    pub bond: Option<Bonding>,
    /// `lacp_rate` is `fast`.
    pub has_fast_lacp: bool,
    /// At least one.
    pub addresses: Vec<IpNetwork>,
    /// At most one for each IP version.
    pub gateways: Vec<IpAddr>,
    pub vlan: Option<u16>,
    pub mtu: u16,
    /// The networks that may connect. None means all.
    pub allow: Option<Vec<IpNetwork>>,
    pub congestion_control: CongestionControl,
    pub large_receive_offload: bool,
}

impl PortSettings {
    /// `device`, and then `second_device` if the port has one.
    pub fn devices(&self) -> impl Iterator<Item = &PortDeviceName> {
        std::iter::once(&self.device).chain(&self.second_device)
    }
}

/// The ports in the order in which the configuration first names them. None if one of them has an error.
pub(crate) fn read_ports(items: &[Item], findings: &mut Findings) -> Option<Vec<PortSettings>> {
    let mut names: Vec<&str> = Vec::new();
    let mut ports: Vec<PortSettings> = Vec::new();
    for first in items {
        let Key::Port(name, _) = &first.key else { continue };
        if names.contains(&name.as_str()) {
            continue;
        }
        names.push(name);
        let table = PortTable { name, first, items };
        if let Some(port) = table.read(findings)
            && findings.keep(table.ensure_distinct(&port, &ports)).is_some()
        {
            ports.push(port);
        }
    }
    (ports.len() == names.len()).then_some(ports)
}

/// The items of one port.
struct PortTable<'a> {
    name: &'a str,
    /// An error about a missing key points at this item.
    first: &'a Item,
    items: &'a [Item],
}

impl PortTable<'_> {
    fn item(&self, key: &str) -> Option<&Item> {
        self.items.iter().find(|item| matches!(&item.key, Key::Port(name, own) if name == self.name && own.key == key))
    }

    fn refuse<T>(&self, key: &str, reason: impl AsRef<str>) -> Result<T, Finding> {
        self.item(key).unwrap_or(self.first).refuse(format!("port {}: {}", self.name, reason.as_ref()))
    }

    fn text(&self, key: &str) -> Result<Option<&str>, Finding> {
        match self.item(key).map(|item| &item.value) {
            None => Ok(None),
            Some(Written::Text(text)) => Ok(Some(text)),
            Some(_) => self.refuse(key, format!("{key} has to be a text")),
        }
    }

    fn number(&self, key: &str, range: RangeInclusive<u16>) -> Result<Option<u16>, Finding> {
        let Some(item) = self.item(key) else { return Ok(None) };
        let number = item.value.integer().and_then(|number| u16::try_from(number).ok());
        match number.filter(|number| range.contains(number)) {
            Some(number) => Ok(Some(number)),
            None => self.refuse(key, format!("{key} has to be a number from {} to {}", range.start(), range.end())),
        }
    }

    /// A setting that is off by default.
    fn switch(&self, key: &str) -> Result<bool, Finding> {
        let value = self.item(key).map_or(Some(false), |item| item.value.boolean());
        value.map_or_else(|| self.refuse(key, format!("{key} has to be true or false")), Ok)
    }

    /// A list of texts. A single text is a list of one, which is easier to write after `--set`.
    fn list<T: FromStr>(&self, key: &str, example: &str) -> Result<Option<Vec<T>>, Finding> {
        let values = match self.item(key).map(|item| &item.value) {
            None => return Ok(None),
            Some(Written::List(values)) => values.as_slice(),
            Some(value) => std::slice::from_ref(value),
        };
        let parse = |value: &Written| if let Written::Text(text) = value { text.parse().ok() } else { None };
        match values.iter().map(parse).collect() {
            Some(list) => Ok(Some(list)),
            None => self.refuse(key, format!("{key} has to be a list such as {example}")),
        }
    }

    fn read(&self, findings: &mut Findings) -> Option<PortSettings> {
        let name = findings.keep(self.checked_name());
        let device = findings.keep(self.device());
        let second_device = findings.keep(self.second_device(device.as_ref()));
        let bond = findings.keep(self.bond());
        let has_fast_lacp = findings.keep(self.has_fast_lacp());
        let addresses = findings.keep(self.addresses());
        let gateways = addresses.as_ref().and_then(|addresses| findings.keep(self.gateways(addresses)));
        let vlan = findings.keep(self.number("vlan", VLAN_IDS));
        let mtu = findings.keep(self.number("mtu", MTUS));
        let allow = findings.keep(self.allow());
        let congestion_control = findings.keep(self.congestion_control());
        let large_receive_offload = findings.keep(self.switch("large_receive_offload"));
        Some(PortSettings {
            name: name?,
            device: device?,
            second_device: second_device?,
            bond: bond?,
            has_fast_lacp: has_fast_lacp?,
            addresses: addresses?,
            gateways: gateways?,
            vlan: vlan?,
            mtu: mtu?.unwrap_or(ETHERNET_MTU),
            allow: allow?,
            congestion_control: congestion_control?,
            large_receive_offload: large_receive_offload?,
        })
    }

    fn checked_name(&self) -> Result<String, Finding> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if self.name.is_empty() || !self.name.bytes().all(is_allowed) {
            return self.refuse("name", "a name consists of letters, digits, dashes and underscores");
        }
        Ok(self.name.to_owned())
    }

    fn device(&self) -> Result<PortDeviceName, Finding> {
        match self.text("device")? {
            Some(device) => device.parse().or_else(|reason: String| self.refuse("device", reason)),
            None => self.refuse("device", "add a device, such as \"0000:3b:00.0\" or \"af_packet:veth0\""),
        }
    }

    /// `first` is None if `device` has an error.
    fn second_device(&self, first: Option<&PortDeviceName>) -> Result<Option<PortDeviceName>, Finding> {
        let key = "second_device";
        let Some(text) = self.text(key)? else { return Ok(None) };
        let second: PortDeviceName = text.parse().or_else(|reason: String| self.refuse(key, reason))?;
        match first {
            Some(first) if first.is_same_device(&second) => {
                self.refuse(key, "second_device is the same device as device; name another one, or remove it")
            }
            Some(first) if !first.is_same_kind(&second) => self.refuse(
                key,
                format!("{first} and {second} are of different kinds; bond two cards, or two interfaces of one kind"),
            ),
            _ => Ok(Some(second)),
        }
    }

    fn bond(&self) -> Result<Option<Bonding>, Finding> {
        let has_second = self.item("second_device").is_some();
        match self.item("bond").map(|item| &item.value) {
            None if has_second => self.refuse(
                "second_device",
                r#"two devices need a bond; add bond = "lacp" if the switch aggregates them, or else bond = "active-backup""#,
            ),
            None => Ok(None),
            Some(value) if value.is_word("lacp") => Ok(Some(Bonding::Lacp)),
            Some(value) if !value.is_word("active-backup") => {
                self.refuse("bond", "bond has to be one of active-backup, lacp")
            }
            Some(_) if has_second => Ok(Some(Bonding::ActiveBackup)),
            Some(_) => self.refuse("bond", "active-backup needs a backup; add second_device, or remove bond"),
        }
    }

    fn has_fast_lacp(&self) -> Result<bool, Finding> {
        let has_lacp = self.item("bond").is_some_and(|item| item.value.is_word("lacp"));
        match self.item("lacp_rate").map(|item| &item.value) {
            None => Ok(false),
            Some(value) if value.is_word("slow") => Ok(false),
            Some(value) if !value.is_word("fast") => self.refuse("lacp_rate", "lacp_rate has to be one of slow, fast"),
            Some(_) if has_lacp => Ok(true),
            Some(_) => self.refuse("lacp_rate", r#"lacp_rate has no effect without bond = "lacp"; remove it"#),
        }
    }

    fn allow(&self) -> Result<Option<Vec<IpNetwork>>, Finding> {
        let allow = self.list("allow", r#"["10.0.0.0/8"], with prefix lengths"#)?;
        if allow.as_ref().is_some_and(Vec::is_empty) {
            return self.refuse("allow", "an empty list lets nobody connect; name networks, or remove allow");
        }
        Ok(allow)
    }

    fn congestion_control(&self) -> Result<CongestionControl, Finding> {
        match self.item("congestion_control").map(|item| &item.value) {
            None => Ok(CongestionControl::Cubic),
            Some(value) if value.is_word("cubic") => Ok(CongestionControl::Cubic),
            Some(value) if value.is_word("newreno") => Ok(CongestionControl::NewReno),
            Some(_) => self.refuse("congestion_control", "congestion_control has to be one of cubic, newreno"),
        }
    }

    fn addresses(&self) -> Result<Vec<IpNetwork>, Finding> {
        let example = r#"["10.0.0.2/24", "fd00::2/64"], with prefix lengths"#;
        let networks: Vec<IpNetwork> = self.list("addresses", example)?.unwrap_or_default();
        if networks.is_empty() {
            return self.refuse("addresses", format!("add addresses, such as {example}"));
        }
        for (at, network) in networks.iter().enumerate() {
            let address = network.address();
            if !is_of_a_host(address, &networks) {
                return self.refuse("addresses", format!("no host can have the address {address}; choose another"));
            }
            if networks[..at].iter().any(|earlier| earlier.address() == address) {
                return self.refuse("addresses", format!("addresses has {address} twice; remove one"));
            }
        }
        Ok(networks)
    }

    fn gateways(&self, networks: &[IpNetwork]) -> Result<Vec<IpAddr>, Finding> {
        let gateways: Vec<IpAddr> =
            self.list("gateways", r#"["10.0.0.1"], without prefix lengths"#)?.unwrap_or_default();
        for (at, &gateway) in gateways.iter().enumerate() {
            // An IPv6 router is usually known by its link-local address (RFC 4861, section 8).
            let is_link_local = matches!(gateway, IpAddr::V6(address) if address.is_unicast_link_local());
            let reaches =
                |network: &IpNetwork| network.contains(gateway) || (is_link_local && network.address().is_ipv6());
            let problem = if !networks.iter().any(reaches) {
                "lies outside the networks of the port; correct it, or the prefix lengths in addresses"
            } else if !is_of_a_host(gateway, networks) || networks.iter().any(|own| own.address() == gateway) {
                "is not the address of another host; name the router of the network"
            } else if gateways[..at].iter().any(|earlier| earlier.is_ipv4() == gateway.is_ipv4()) {
                "is the second one of its IP version; remove one"
            } else {
                continue;
            };
            return self.refuse("gateways", format!("the gateway {gateway} {problem}"));
        }
        Ok(gateways)
    }

    fn ensure_distinct(&self, port: &PortSettings, earlier: &[PortSettings]) -> Result<(), Finding> {
        for other in earlier {
            let name = &other.name;
            for (key, device) in ["device", "second_device"].into_iter().zip(port.devices()) {
                if other.devices().any(|taken| taken.is_same_device(device)) {
                    return self
                        .refuse(key, format!("port {name} has the same device; put the addresses in one table"));
                }
            }
            let mut addresses = port.addresses.iter().map(|network| network.address());
            if let Some(both) = addresses.find(|own| other.addresses.iter().any(|network| network.address() == *own)) {
                return self.refuse("addresses", format!("port {name} has the address {both} too; choose another"));
            }
        }
        Ok(())
    }
}

fn is_of_a_host(address: IpAddr, networks: &[IpNetwork]) -> bool {
    let is_broadcast = matches!(address, IpAddr::V4(address) if address.is_broadcast())
        || networks.iter().any(|network| network.has_broadcast(address));
    !(is_broadcast || address.is_unspecified() || address.is_multicast() || address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::NodeConfig;

    const FILE: &str = "[network]\nlistener_ports = \"PLAINTEXT:data\"\nlisten = \":9092\"\n\
                        [[port]]\nname = \"data\"\ndevice = \"af_packet:veth0\"\naddresses = [\"10.0.0.2/24\", \"fd00::2/64\"]\n";

    fn read(more: &str, overrides: &[&str]) -> Result<NodeConfig, String> {
        let overrides: Vec<String> = overrides.iter().map(|text| (*text).to_owned()).collect();
        NodeConfig::read("f.toml", &format!("{FILE}{more}"), &overrides).map_err(|error| error.to_string())
    }

    #[test]
    fn a_port_has_defaults_and_the_command_line_changes_it() {
        let port = read("", &[]).unwrap().ports.remove(0);
        assert_eq!(
            (port.mtu, port.vlan, port.allow, port.congestion_control),
            (1500, None, None, CongestionControl::Cubic)
        );
        let more = "mtu = 1400\nvlan = 100\ngateways = [\"10.0.0.1\", \"fe80::1\"]\ncongestion_control = \"newreno\"\n";
        let port = read(more, &["port.data.mtu=9000", "port.data.allow=10.0.0.0/8"]).unwrap().ports.remove(0);
        assert_eq!((port.mtu, port.vlan, port.gateways.len()), (9000, Some(100), 2));
        assert_eq!(port.allow, Some(vec!["10.0.0.0/8".parse().unwrap()]));
        assert_eq!(port.congestion_control, CongestionControl::NewReno);
        assert!(!port.large_receive_offload);
        assert!(read("large_receive_offload = true\n", &[]).unwrap().ports[0].large_receive_offload);
    }

    #[test]
    fn a_bond_has_two_devices_and_lacp_may_have_one() {
        let bond_of = |more: &str| {
            let port = read(more, &[]).unwrap().ports.remove(0);
            (port.bond, port.devices().map(ToString::to_string).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(bond_of(""), (None, "af_packet:veth0".to_owned()));
        assert_eq!(bond_of("bond = 'lacp'"), (Some(Bonding::Lacp), "af_packet:veth0".to_owned()));
        for (word, bond) in [("lacp", Bonding::Lacp), ("active-backup", Bonding::ActiveBackup)] {
            let more = format!("second_device = 'af_packet:veth1'\nbond = '{word}'");
            assert_eq!(bond_of(&more), (Some(bond), "af_packet:veth0 af_packet:veth1".to_owned()));
        }
    }

    #[test]
    fn lacp_is_slow_unless_the_port_asks_for_the_fast_rate() {
        let is_fast = |more: &str| read(more, &[]).ok().map(|config| config.ports[0].has_fast_lacp);
        assert_eq!(is_fast("bond = 'lacp'"), Some(false));
        assert_eq!(is_fast("bond = 'lacp'\nlacp_rate = 'slow'"), Some(false));
        assert_eq!(is_fast("bond = 'lacp'\nlacp_rate = 'fast'"), Some(true));
        assert_eq!(is_fast("bond = 'lacp'\nlacp_rate = 'quick'"), None);
        assert_eq!(is_fast("lacp_rate = 'fast'"), None);
    }

    #[test]
    fn the_command_line_alone_makes_a_port() {
        let set = [
            "port.a.device=tap:tap0",
            "port.a.addresses=10.0.0.2/24",
            "listen=10.0.0.2:1",
            "listener_ports=plaintext:a",
        ];
        let config = NodeConfig::laptop(&set.map(str::to_owned)).unwrap();
        assert_eq!(config.ports[0].device, PortDeviceName::Tap("tap0".to_owned()));
    }

    #[test]
    fn a_wildcard_listener_opens_and_advertises_the_addresses_of_its_port() {
        for (listen, open, advertised) in [
            (":1", &["10.0.0.2:1", "[fd00::2]:1"][..], "10.0.0.2"),
            ("0.0.0.0:1", &["10.0.0.2:1"], "10.0.0.2"),
            ("[::]:1", &["[fd00::2]:1"], "fd00::2"),
            ("[fd00::2]:1", &["[fd00::2]:1"], "fd00::2"),
        ] {
            let config = read("", &[&format!("listen=\"{listen}\"")]).unwrap();
            let on_port = config.listeners[0].on_port.as_ref().unwrap();
            assert_eq!(on_port.addresses.iter().map(ToString::to_string).collect::<Vec<_>>(), open);
            assert_eq!(config.advertised[0].host, advertised);
        }
        for (given, advertised) in [("", "10.0.0.2"), ("broker.example", "broker.example")] {
            let config = read("", &[&format!("advertised.listeners=PLAINTEXT://{given}:2")]).unwrap();
            assert_eq!((config.advertised[0].host.as_str(), config.advertised[0].port), (advertised, 2));
        }
    }

    #[test]
    fn mistakes_in_the_file_name_their_line() {
        let second = |device: &str, address: &str| {
            format!("[[port]]\nname = \"b\"\ndevice = \"{device}\"\naddresses = [\"{address}\"]\n")
        };
        for (more, start) in [
            ("mtuu = 1\n", "f.toml:8: unknown setting mtuu; did you mean mtu?"),
            ("vlan = 4095\n", "f.toml:8: port data: vlan has to be a number from 1 to 4094"),
            ("second_device = 'af_packet:veth1'\n", "f.toml:8: port data: two devices need a bond; add bond ="),
            ("bond = 'active-backup'\n", "f.toml:8: port data: active-backup needs a backup; add second_device"),
            ("bond = '802.3ad'\n", "f.toml:8: port data: bond has to be one of active-backup, lacp"),
            ("bond = 'lacp'\nsecond_device = 'eth1'\n", "f.toml:9: port data: \"eth1\" is not a device"),
            ("bond = 'lacp'\nsecond_device = 'af_xdp:veth0'\n", "f.toml:9: port data: second_device is the same"),
            ("bond = 'lacp'\nsecond_device = 'tap:a'\n", "f.toml:9: port data: af_packet:veth0 and tap:a are of diff"),
            (
                &(second("af_packet:veth1", "10.0.1.2/24") + "bond = 'lacp'\nsecond_device = 'af_packet:veth0'\n"),
                "f.toml:13: port b: port data has the same device",
            ),
            ("[[port]]\nmtu = 1500\n", "f.toml:8: give each [[port]] a name"),
            ("[[port]]\nname = \"data\"\n", "f.toml:8: another [[port]] has the name data"),
            ("[[port]]\nname = \"b\"\n", "f.toml:9: port b: add a device"),
            (&second("af_xdp:veth0", "10.0.1.2/24"), "f.toml:10: port b: port data has the same device"),
            (&second("tap:tap0", "10.0.0.2/8"), "f.toml:11: port b: port data has the address 10.0.0.2 too"),
            (&second("tap:tap0", "10.0.1.2/24"), "f.toml:2: no listener uses port b"),
        ] {
            let reason = read(more, &[]).unwrap_err();
            assert!(reason.lines().any(|line| line.starts_with(start)), "{reason}");
        }
        assert!(NodeConfig::read("f.toml", "[port]\n", &[]).unwrap_err().reason.contains("[[port]]"));
    }

    #[test]
    fn what_cannot_work_is_refused() {
        let two = "listeners=PLAINTEXT://:1,CONTROLLER://[::]:1";
        let clients =
            ["controller.listener.names=C", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"];
        let both = "listener_ports=PLAINTEXT:data,CONTROLLER:data";
        for (overrides, part) in [
            (&["port.data.mtu=9001"][..], "from 1280 to 9000"),
            (&["port.data.name=x"], "unknown setting"),
            (&["port.data.device=eth0"], "is not a device"),
            (&["port.data.addresses=10.0.0.2"], "with prefix lengths"),
            (&["port.data.addresses=[]"], "add addresses"),
            (&["port.data.addresses=10.0.0.255/24"], "no host can have"),
            (&["port.data.addresses=['10.0.0.2/24', '10.0.0.2/8']"], "twice"),
            (&["port.data.gateways=10.0.1.1"], "outside the networks"),
            (&["port.data.gateways=10.0.0.2"], "not the address of another host"),
            (&["port.data.gateways=['10.0.0.1', '10.0.0.3']"], "second one"),
            (&["port.data.allow=[]"], "lets nobody connect"),
            (&["port.data.congestion_control=bbr"], "cubic, newreno"),
            (&["port.data.large_receive_offload=1"], "true or false"),
            (&["port.data.device=000d3a1c-7f2e-000d-3a1c-7f2e000d3a1c"], "netvsc) is not supported"),
            (&["physical_addresses=auto"], "true or false"),
            (&["device=trtype:PCIe traddr:01:00.0 ns:1 iova:pa"], "set physical_addresses"),
            (&["listen=10.0.0.3:1"], "10.0.0.3 is not an address of port data"),
            (&["listen=broker.example:1"], "advertised.listeners"),
            (&["advertised.listeners=PLAINTEXT://0.0.0.0:1"], "nonroutable"),
            (&["listen=10.0.0.2:0"], "TCP port 0"),
            (&["listener_ports=PLAINTEXT"], "LISTENER:PORT"),
            (&["listener_ports=PLAINTEXT:other"], "no [[port]] has that name"),
            (&["listener_ports=OTHER:data"], "missing in listeners"),
            (&["listener_ports=PLAINTEXT:data,PLAINTEXT:data"], "twice"),
            (&[two, both], "controller"),
            (&[two, both, clients[0], clients[1]], "both use [fd00::2]:1"),
        ] {
            let reason = read("", overrides).unwrap_err();
            assert!(reason.contains(part), "{overrides:?}: {reason}");
        }
    }
}
