//! The name of the device of a network port.

use std::fmt;
use std::str::FromStr;

/// Linux's IFNAMSIZ without the final zero.
const INTERFACE_NAME_MAX: usize = 15;

/// A device that sends and receives frames. All but `Tap` need DPDK.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PortDeviceName {
    /// A network card by its full PCI address, in small letters.
    Pci(String),
    /// An interface of the kernel, through DPDK's af_packet driver.
    AfPacket(String),
    /// An interface of the kernel, through DPDK's af_xdp driver.
    AfXdp(String),
    /// A TAP device by the name of its interface.
    Tap(String),
}

impl PortDeviceName {
    /// The kernel's name of the interface. A PCI device has none.
    pub fn interface(&self) -> Option<&str> {
        match self {
            PortDeviceName::Pci(_) => None,
            PortDeviceName::AfPacket(name) | PortDeviceName::AfXdp(name) | PortDeviceName::Tap(name) => Some(name),
        }
    }

    pub fn pci_address(&self) -> Option<&str> {
        if let PortDeviceName::Pci(address) = self { Some(address) } else { None }
    }

    pub(crate) fn is_same_kind(&self, other: &PortDeviceName) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }

    /// Whether both names mean one device, perhaps through different drivers.
    pub(crate) fn is_same_device(&self, other: &PortDeviceName) -> bool {
        self == other || (self.interface().is_some() && self.interface() == other.interface())
    }
}

fn is_pci_address(text: &str) -> bool {
    let parts: Vec<&str> = text.split([':', '.']).collect();
    let [domain, bus, device, function] = parts[..] else { return false };
    let is_hex = |part: &str| part.bytes().all(|byte| byte.is_ascii_hexdigit());
    text == format!("{domain}:{bus}:{device}.{function}")
        && matches!((domain.len(), bus.len(), device.len(), function.len()), (4..=8, 2, 2, 1))
        && parts.into_iter().all(is_hex)
}

/// Hyper-V and Azure name a device by a UUID.
fn is_vmbus_address(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
}

/// Commas and equals signs are excluded too, because they separate the arguments of a DPDK driver.
fn is_interface_name(name: &str) -> bool {
    (1..=INTERFACE_NAME_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        && !matches!(name, "." | "..")
}

impl FromStr for PortDeviceName {
    type Err = String;

    fn from_str(text: &str) -> Result<PortDeviceName, String> {
        let device = match text.split_once(':') {
            Some(("af_packet", name)) => PortDeviceName::AfPacket(name.to_owned()),
            Some(("af_xdp", name)) => PortDeviceName::AfXdp(name.to_owned()),
            Some(("tap", name)) => PortDeviceName::Tap(name.to_owned()),
            _ if is_pci_address(text) => PortDeviceName::Pci(text.to_ascii_lowercase()),
            _ if is_vmbus_address(text) => {
                return Err("a device of Hyper-V or Azure (netvsc) is not supported; remove this port, so that the \
                            listener uses the kernel"
                    .to_owned());
            }
            _ => {
                return Err(format!(
                    "{text:?} is not a device; write a full PCI address such as 0000:3b:00.0 (see `lspci -D`), \
                     af_packet:INTERFACE, af_xdp:INTERFACE or tap:INTERFACE"
                ));
            }
        };
        match device.interface().filter(|name| !is_interface_name(name)) {
            Some(name) => Err(format!(
                "{name:?} is not the name of an interface; use 1 to {INTERFACE_NAME_MAX} letters, digits, dots, dashes \
                 and underscores"
            )),
            None => Ok(device),
        }
    }
}

impl fmt::Display for PortDeviceName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PortDeviceName::Pci(address) => out.write_str(address),
            PortDeviceName::AfPacket(name) => write!(out, "af_packet:{name}"),
            PortDeviceName::AfXdp(name) => write!(out, "af_xdp:{name}"),
            PortDeviceName::Tap(name) => write!(out, "tap:{name}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_and_printed() {
        for text in ["0000:3b:00.0", "10000:01:00.1", "af_packet:veth0", "af_xdp:eth0.5", "tap:tap0"] {
            assert_eq!(text.parse::<PortDeviceName>().unwrap().to_string(), text);
        }
        assert_eq!("0000:3B:00.0".parse(), Ok(PortDeviceName::Pci("0000:3b:00.0".to_owned())));
        for text in ["eth0", "3b:00.0", "0000.3b:00:0", "000g:3b:00.0", "tap:", "tap:..", "af_packet:a,qpairs=9"] {
            assert!(text.parse::<PortDeviceName>().is_err(), "{text}");
        }
    }
}
