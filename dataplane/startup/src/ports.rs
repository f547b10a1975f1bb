//! Opens the ports at the start of the data plane.

use crate::options::{DataplaneError, DataplaneOptions};
use base::DeviceName;
use port::{BondMode, BondOptions, LacpRate, OpenPorts, PortOptions};
use settings::{Bonding, PortSettings};

/// Opens the devices of all ports. DPDK starts only once in a process, so it has to learn of SPDK's drives here, too.
pub(crate) fn open_ports(options: &DataplaneOptions, cores: usize) -> Result<OpenPorts, DataplaneError> {
    let of_settings = |port: &PortSettings| PortOptions {
        device: port.device.to_string(),
        mtu: port.mtu,
        addresses: port.addresses.iter().map(|network| network.address()).collect(),
        large_receive_offload: port.large_receive_offload,
        bond: port.bond.map(|bond| BondOptions {
            mode: match bond {
                Bonding::ActiveBackup => BondMode::ActiveBackup,
                Bonding::Lacp if port.has_fast_lacp => BondMode::Lacp(LacpRate::Fast),
                Bonding::Lacp => BondMode::Lacp(LacpRate::Slow),
            },
            second_device: port.second_device.as_ref().map(ToString::to_string),
            vlan: port.vlan,
        }),
    };
    let ports: Vec<PortOptions> = options.config.ports.iter().map(of_settings).collect();
    let drives = options.drives.iter().filter_map(|drive| match &drive.device {
        DeviceName::Nvme(transport) if !options.ephemeral => transport.pci_address(),
        _ => None,
    });
    Ok(OpenPorts::open(&ports, cores, &Vec::from_iter(drives), options.config.node.dma_addresses)?)
}
