//! The setting `reading`: whether a node reads variables and binds listeners as Kafka does, or as the older release
//! that formatted it. An upgrade thus changes neither a password, nor the directory, nor who can reach the node.

use crate::input::findings::Finding;
use crate::input::item::Item;

/// The end of each warning about the legacy reading.
pub(crate) const LEGACY_ADVICE: &str =
    "because this node has reading=legacy; controlplane/pollux/docs/upgrades.md says how to change to reading=kafka";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConfigReading {
    Kafka,
    /// A backslash in a variable is an ordinary character, and `KAFKA_CFG_*` are ignored. A listener binds one family.
    Legacy,
}

impl ConfigReading {
    /// None means `auto`.
    pub(crate) fn set_in(items: &[Item]) -> Result<Option<ConfigReading>, Finding> {
        match items.iter().find(|item| item.key.is_own("reading")) {
            Some(item) if item.value.is_word("kafka") => Ok(Some(ConfigReading::Kafka)),
            Some(item) if item.value.is_word("legacy") => Ok(Some(ConfigReading::Legacy)),
            Some(item) if !item.value.is_word("auto") => item.refuse("reading has to be one of auto, kafka, legacy"),
            _ => Ok(None),
        }
    }
}
