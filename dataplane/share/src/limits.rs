//! Limits of share partitions, apart from those that Kafka has a setting for.

use std::time::Duration;

/// To end with a whole batch, an acquisition takes at most so many records more than the consumer has asked for. This
/// keeps the state of a share partition below 1 MiB in `__share_group_state`, however its records are acknowledged.
pub(crate) const OVERSHOOT_RECORDS_MAX: i64 = 10_000;

/// The memory of a share partition without records in flight, and without the name of its group.
pub(crate) const SHARE_PARTITION_BYTES: usize = 2048;
/// The memory of one run of offsets, with its entries in the indexes.
pub(crate) const RUN_BYTES: usize = 128;

/// A read or write counts as failed after this time. A control plane that runs answers much earlier.
pub(crate) const CALL_TIME_MAX: Duration = Duration::from_secs(10);
/// The pause after a failed call, unless a consumer waits for the next one.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// A share partition leaves the memory when no request has used it for this long.
pub(crate) const IDLE_TIME_MAX: Duration = Duration::from_secs(300);

/// Ranges of records in one call for dead letters.
pub(crate) const DEAD_LETTER_RANGES_MAX: usize = 512;
/// A turn begins no further call when its calls have so many state batches.
pub(crate) const STATE_BATCHES_A_TURN: usize = 4096;
/// Share partitions whose timers one turn handles.
pub(crate) const TIMERS_A_TURN: usize = 64;
