//! The series of one client, as of its last push.

use crate::limits::{CLIENT_SERIES_MAX, NODE_BYTES_MAX, NODE_SERIES_MAX};
use crate::otlp::DataPoint;
use crate::series::SeriesKey;
use base::SortedMap;

/// What series take of the node's limits.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SeriesUsage {
    series: usize,
    bytes: usize,
}

impl SeriesUsage {
    pub fn plus(self, other: SeriesUsage) -> SeriesUsage {
        SeriesUsage { series: self.series + other.series, bytes: self.bytes + other.bytes }
    }

    pub fn minus(self, other: SeriesUsage) -> SeriesUsage {
        SeriesUsage { series: self.series - other.series, bytes: self.bytes - other.bytes }
    }

    pub fn series(self) -> usize {
        self.series
    }

    pub fn fits_node(self) -> bool {
        self.series <= NODE_SERIES_MAX && self.bytes <= NODE_BYTES_MAX
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub value: f64,
    pub is_counter: bool,
}

#[derive(Debug, Default)]
pub(crate) struct ClientValues {
    /// The labels that all series begin with.
    identity: String,
    samples: SortedMap<SeriesKey, Sample>,
    usage: SeriesUsage,
}

impl ClientValues {
    /// The values after another push. A series that the push lacks ends. `others` is the usage of all other clients.
    pub fn after(&self, identity: String, points: &[DataPoint<'_>], others: SeriesUsage) -> ClientValues {
        let mut next = ClientValues { identity, ..ClientValues::default() };
        for point in points.iter().take(CLIENT_SERIES_MAX) {
            let Some(key) = SeriesKey::of(point).filter(|key| !next.samples.contains_key(key)) else { continue };
            let bytes = key.name().len() + next.identity.len() + key.labels().len();
            let usage = next.usage.plus(SeriesUsage { series: 1, bytes });
            if others.plus(usage).fits_node() {
                let sample = Sample { value: self.value_after(&key, point), is_counter: point.is_monotonic };
                next.samples.insert(key, sample);
                next.usage = usage;
            }
        }
        debug_assert_eq!(next.usage.series, next.samples.len());
        next
    }

    fn value_after(&self, key: &SeriesKey, point: &DataPoint<'_>) -> f64 {
        if !point.is_delta {
            return point.value;
        }
        let before = self.samples.get(key).map_or(0.0, |sample| sample.value);
        // NaN would stay for good, and Prometheus takes a falling counter for a restart.
        let is_usable = point.value.is_finite() && (point.value >= 0.0 || !point.is_monotonic);
        if is_usable { before + point.value } else { before }
    }

    pub fn identity(&self) -> &str {
        &self.identity
    }

    pub fn samples(&self) -> &SortedMap<SeriesKey, Sample> {
        &self.samples
    }

    pub fn usage(&self) -> SeriesUsage {
        self.usage
    }
}
