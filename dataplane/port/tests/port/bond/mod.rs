//! Bonds: against a scripted switch, against themselves, on a bridge of Linux, and against Linux's bonding driver.

mod echo;
mod guest;
mod kernel;
mod scripted;
mod seeds;

use crate::conversation::options;
use crate::namespace::shell;
use packet::Mac;
use pollux_port::{BondMode, BondOptions, MemberState, Port, PortOptions};
use std::process::Command;

pub(crate) const BRIDGE_PROBE: &str = "ip link add type bridge && ip tuntap add tap0 mode tap && bridge mdb show";

/// `devices` has one or two names.
pub(crate) fn bond_options(mode: BondMode, devices: &[&str], mtu: u16) -> PortOptions {
    let second_device = devices.get(1).map(ToString::to_string);
    PortOptions { bond: Some(BondOptions { mode, second_device, vlan: None }), ..options(devices[0], mtu) }
}

/// `port` is the bond's first queue.
pub(crate) fn states(port: &dyn Port) -> Vec<MemberState> {
    port.counts().members.into_iter().flatten().collect()
}

/// Joins the interfaces `wire0` and `wire1` in the bridge `kernel`.
pub(crate) fn add_bridge() {
    shell(
        "ip link add kernel type bridge
         for wire in wire0 wire1; do
             echo 1 >/proc/sys/net/ipv6/conf/$wire/disable_ipv6; ip link set $wire master kernel up
         done
         ip link set kernel up",
    );
}

/// `fdb` has the MAC addresses that the bridge has learned, and `mdb` the multicast groups.
fn bridge_table(name: &str) -> String {
    let table = Command::new("bridge").args([name, "show"]).env_remove("LD_PRELOAD").output().unwrap();
    String::from_utf8(table.stdout).unwrap()
}

/// The interface on which the bridge has last seen the address.
pub(crate) fn place_of(mac: Mac) -> Option<String> {
    let table = bridge_table("fdb");
    let entry = table.lines().find(|line| line.starts_with(&mac.to_string()) && !line.contains("permanent"))?;
    entry.split(' ').nth(2).map(str::to_owned)
}
