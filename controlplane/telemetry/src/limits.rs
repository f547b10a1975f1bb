//! The limits of client telemetry. `controlplane/pollux/docs/telemetry.md` lists them.

use std::time::Duration;

/// Client instances of a node, as in Kafka. A new one replaces the one that would expire first.
pub(crate) const INSTANCES_MAX: usize = 16_384;
/// Keeps one connection from replacing the instances of all others. A client needs one.
pub(crate) const CONNECTION_INSTANCES_MAX: usize = 64;
/// As in Kafka, an instance expires after this many push intervals without a request.
pub(crate) const SILENT_INTERVALS_MAX: u32 = 3;
pub(crate) const EXPIRY_MIN: Duration = Duration::from_secs(60);
/// The interval of a client that matches no subscription. As in Kafka, no client gets a longer one.
pub(crate) const INTERVAL_MAX: Duration = Duration::from_secs(300);

/// Protobuf fields in one push, on all levels.
pub(crate) const FIELDS_MAX: usize = 100_000;
pub(crate) const CLIENT_SERIES_MAX: usize = 2_000;
pub(crate) const NODE_SERIES_MAX: usize = 50_000;
/// Names and labels of all series of a node.
pub(crate) const NODE_BYTES_MAX: usize = 16 << 20;
/// Attributes of a data point and of its resource together.
pub(crate) const ATTRIBUTES_MAX: usize = 16;
/// The name and the attributes of one data point.
pub(crate) const POINT_BYTES_MAX: usize = 1024;
/// In labels, a client's id and the name and version of its software are cut to this length.
pub(crate) const IDENTITY_BYTES_MAX: usize = 128;
