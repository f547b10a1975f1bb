//! Pollux's own settings, from `table/pollux.txt`. They are four tables of the configuration file, and one more for
//! each port. The defaults fit a server. The built-in laptop.toml sets smaller values.

use std::sync::LazyLock;

/// One of Pollux's settings, as the documentation lists it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PolluxSetting {
    pub table: &'static str,
    /// Unique among the tables that occur once.
    pub key: &'static str,
    /// The accepted values. A size is a number of bytes, or a text like "512MiB".
    pub form: &'static str,
    /// The default, as TOML. For a port or the store it may be a word of the documentation instead, such as "none".
    pub default: &'static str,
    pub meaning: &'static str,
}

/// The settings of `[node]`, `[data]` and `[network]`.
pub static POLLUX_SETTINGS: LazyLock<Vec<PolluxSetting>> =
    LazyLock::new(|| all_settings().filter(|own| !matches!(own.table, "port" | "tier")).collect());

/// The settings of `[tier]`. Outside of that table, their names begin with `tier.`.
pub static TIER_SETTINGS: LazyLock<Vec<PolluxSetting>> =
    LazyLock::new(|| all_settings().filter(|own| own.table == "tier").collect());

/// The settings of a `[[port]]` table.
pub static PORT_SETTINGS: LazyLock<Vec<PolluxSetting>> =
    LazyLock::new(|| all_settings().filter(|own| own.table == "port").collect());

fn all_settings() -> impl Iterator<Item = PolluxSetting> {
    let table = include_str!("../table/pollux.txt");
    let decode = |line: &'static str| match line.split('|').collect::<Vec<_>>()[..] {
        [table, key, form, default, meaning] => PolluxSetting { table, key, form, default, meaning },
        _ => panic!("bad line in the table of Pollux's settings: {line}"),
    };
    table.lines().filter(|line| !line.starts_with('#')).map(decode)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_alone_names_one_setting() {
        for own in POLLUX_SETTINGS.iter() {
            assert_eq!(POLLUX_SETTINGS.iter().filter(|other| other.key == own.key).count(), 1, "{}", own.key);
        }
    }
}
