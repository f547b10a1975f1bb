//! The settings of a node's log cleaner as plain data. Kafka checks few of them, so values with which the cleaner would
//! spin or make no progress are replaced here.

use crate::broker::BrokerSettings;
use crate::value::Value;
use std::time::Duration;

/// The limits of `log.cleaner.backoff.ms`. With a shorter pause, an idle node would do little else than look for work.
/// A longer one would overflow a deadline.
const BACKOFF_MIN: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
/// The limits of `log.cleaner.io.buffer.load.factor`. An empty map holds no key, and a full one is slow to search.
const LOAD_FACTOR_MIN: f64 = 0.1;
const LOAD_FACTOR_MAX: f64 = 0.95;
/// As in Kafka, one pass uses at most 2 GiB for its map.
const MAP_BYTES_MAX: i64 = i32::MAX as i64;

#[derive(Clone, Copy, PartialEq, Debug)]
pub struct CleanerSettings {
    pub enabled: bool,
    /// The pause after a search that has found no log to clean.
    pub backoff: Duration,
    /// The most passes that run at the same time. At least 1.
    pub threads: usize,
    /// The memory for the keys of one pass: its share of `log.cleaner.dedupe.buffer.size`.
    pub map_bytes: usize,
    pub load_factor: f64,
    /// What all passes together may read and write. At least 1, or `None` for no limit.
    pub bytes_per_second: Option<u64>,
}

impl CleanerSettings {
    pub fn of(broker: &BrokerSettings) -> CleanerSettings {
        const HAS_DEFAULT: &str = "the table gives this setting its type and a default";
        let integer = |name| broker.value(name).and_then(Value::as_integer).expect(HAS_DEFAULT);
        let double = |name| broker.value(name).and_then(Value::as_double).expect(HAS_DEFAULT);
        let backoff = Duration::from_millis(integer("log.cleaner.backoff.ms").max(0).unsigned_abs());
        let threads = integer("log.cleaner.threads").max(1);
        let load_factor = double("log.cleaner.io.buffer.load.factor");
        let rate = double("log.cleaner.io.max.bytes.per.second");
        CleanerSettings {
            enabled: broker.value("log.cleaner.enable").and_then(Value::as_boolean).expect(HAS_DEFAULT),
            backoff: backoff.clamp(BACKOFF_MIN, BACKOFF_MAX),
            threads: threads as usize,
            map_bytes: (integer("log.cleaner.dedupe.buffer.size") / threads).clamp(1, MAP_BYTES_MAX) as usize,
            load_factor: if load_factor < LOAD_FACTOR_MAX { load_factor.max(LOAD_FACTOR_MIN) } else { LOAD_FACTOR_MAX },
            // Kafka never pauses for a negative rate or for NaN, and pauses for ever for a rate of 0.
            bytes_per_second: (0.0..u64::MAX as f64).contains(&rate).then(|| (rate as u64).max(1)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn under(more: &[(&str, &str)]) -> CleanerSettings {
        let minimal = [("node.id", "1"), ("process.roles", "broker"), ("controller.listener.names", "C")];
        let texts = minimal.iter().chain(more).map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        CleanerSettings::of(&BrokerSettings::from_file(&texts.collect()).unwrap())
    }

    #[test]
    fn the_defaults_are_those_of_kafka() {
        let expected = CleanerSettings {
            enabled: true,
            backoff: Duration::from_secs(15),
            threads: 1,
            map_bytes: 128 << 20,
            load_factor: 0.9,
            bytes_per_second: None,
        };
        assert_eq!(under(&[]), expected);
    }

    #[test]
    fn absurd_values_are_replaced() {
        let backoff = |text| under(&[("log.cleaner.backoff.ms", text)]).backoff;
        assert_eq!(["0", "9223372036854775807"].map(backoff), [BACKOFF_MIN, BACKOFF_MAX]);
        let map_bytes = under(&[("log.cleaner.dedupe.buffer.size", "9223372036854775807")]).map_bytes;
        assert_eq!(map_bytes, MAP_BYTES_MAX as usize);
        let load_factor = |text| under(&[("log.cleaner.io.buffer.load.factor", text)]).load_factor;
        assert_eq!(["-1", "0", "0.5", "1", "Infinity", "NaN"].map(load_factor), [0.1, 0.1, 0.5, 0.95, 0.95, 0.95]);
        let rate = |text| under(&[("log.cleaner.io.max.bytes.per.second", text)]).bytes_per_second;
        assert_eq!(["0", "0.5", "1e6"].map(rate), [Some(1), Some(1), Some(1_000_000)]);
        assert_eq!(["-1", "NaN", "Infinity", "1e30"].map(rate), [None; 4]);
    }
}
