//! Reads a voter in the notation of Kafka's `kafka-storage.sh format`.

use base::{NodeId, Uuid};
use settings::HostAndPort;
use std::str::FromStr;

/// An entry of `--initial-controllers`.
#[derive(Clone, Debug)]
pub struct InitialController {
    pub node: NodeId,
    pub address: HostAndPort,
    pub directory_id: Uuid,
}

impl FromStr for InitialController {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<InitialController, &'static str> {
        let parse = || {
            let (node, rest) = text.trim().split_once('@')?;
            let (address, directory_id) = rest.rsplit_once(':')?;
            Some(InitialController {
                node: NodeId(node.parse().ok().filter(|id| *id >= 0)?),
                address: HostAndPort::parse(address).filter(|address| address.port != 0)?,
                directory_id: directory_id.parse().ok().filter(|id| *id != Uuid::ZERO)?,
            })
        };
        parse().ok_or("write ID@HOST:PORT:DIRECTORY-ID; `pollux random-uuid` prints a new directory id")
    }
}
