//! Lets a later setting replace an earlier one. Pollux itself refuses two values for a setting on its command line.

use settings::POLLUX_SETTINGS;

/// Keeps the last `KEY=VALUE` of each setting.
pub(super) fn last_of_each(settings: &[String]) -> Vec<String> {
    let mut kept: Vec<String> = Vec::new();
    for setting in settings {
        kept.retain(|earlier| key_of(earlier) != key_of(setting));
        kept.push(setting.clone());
    }
    kept
}

/// A setting of Pollux has one key, with and without its table.
fn key_of(setting: &str) -> &str {
    let name = setting.split_once('=').map_or(setting, |(name, _)| name).trim();
    let own = POLLUX_SETTINGS.iter().find(|own| name.split_once('.') == Some((own.table, own.key)));
    own.map_or(name, |own| own.key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use settings::NodeConfig;

    #[test]
    fn a_later_value_replaces_an_earlier_one_in_either_spelling() {
        let given = ["cores=1", "data.size=2GiB", "num.partitions=3", "size=4GiB", "cores=2"].map(str::to_owned);
        assert!(NodeConfig::laptop(&given).is_err());
        let kept = last_of_each(&given);
        assert_eq!(kept, ["num.partitions=3", "size=4GiB", "cores=2"]);
        assert_eq!(NodeConfig::laptop(&kept).unwrap().data.size, Some(4 << 30));
    }

    #[test]
    fn settings_that_only_end_alike_both_stay() {
        let given = ["port.a.mtu=1500", "port.b.mtu=9000", "log.retention.ms=1", "retention.ms=2"].map(str::to_owned);
        assert_eq!(last_of_each(&given), given);
    }
}
