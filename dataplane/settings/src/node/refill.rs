//! When and how fast the replicas of a failed drive are filled again on the node's other drives.

use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Refill {
    /// None means never.
    pub after: Option<Duration>,
    /// Bytes in a second, for the whole node.
    pub rate: u64,
}

impl Default for Refill {
    fn default() -> Refill {
        Refill { after: Some(Duration::from_secs(600)), rate: 100 << 20 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeConfig;

    fn refill(set: &[&str]) -> Result<Refill, String> {
        let overrides: Vec<String> = set.iter().map(|text| (*text).to_owned()).collect();
        let broker = NodeConfig::laptop(&overrides).map_err(|error| error.reason)?.broker;
        Ok(Refill { after: broker.refill_after(), rate: broker.refill_rate() })
    }

    #[test]
    fn the_settings_reach_the_broker() {
        assert_eq!(refill(&[]), Ok(Refill::default()));
        assert_eq!(refill(&["refill_after_s=-1", "refill_rate=2MiB"]), Ok(Refill { after: None, rate: 2 << 20 }));
        assert_eq!(refill(&["refill_after_s=0"]).unwrap().after, Some(Duration::ZERO));
        assert!(refill(&["refill_after_s=-2"]).unwrap_err().contains("or -1 for never"));
        assert!(refill(&["refill_rate=1"]).unwrap_err().contains("at least 1MiB"));
    }
}
