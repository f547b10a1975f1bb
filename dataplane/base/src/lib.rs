//! Types that all other crates use: ids and units, time, random numbers, timers, checksums, and errors of file
//! operations.
//!
//! This crate knows no messages, and of devices only their names. Invariant: each kind of id and unit has one type
//! here. No value of it means "none" or "unlimited": that is `Option`, and code that reads Kafka's -1 translates it.
//! Tests: beside the code.
#![forbid(unsafe_code)]

mod collections;
pub mod crc32c;
mod files;
pub mod health;
pub mod ip_network;
mod kafka;
pub mod limits;
pub mod random;
mod secret;
mod time;
pub mod units;

pub use collections::cold_sort::ColdSort;
pub use collections::core_set::{CORES_MAX, CoreSet, SharedCoreSet, serving_cores};
pub use collections::maps::{IdHasher, IdMap, IdSet};
pub use collections::slots::{SlotToken, Slots};
pub use collections::sorted_map::{self, SortedMap};
pub use collections::sorted_set::SortedSet;
pub use files::device_name::{DeviceName, DmaAddresses, TransportId};
pub use files::directory_lock::{DirectoryLock, LockError};
pub use files::file_error::{FileError, is_full};
pub use files::{file_error, private_files};
pub use ip_network::IpNetwork;
pub use kafka::ids::*;
pub use kafka::internal_topics::{GROUP_TOPIC, SHARE_TOPIC, TRANSACTION_TOPIC, is_internal_topic};
pub use kafka::java_hash::{coordinator_partition, java_hash_bucket};
pub use kafka::principal::Principal;
pub use kafka::producer_id_stock::ProducerIdStock;
pub use kafka::setting_values::{CongestionControl, Durability, TimestampType};
pub use kafka::topic_name::is_valid_topic_name;
pub use kafka::uuid::Uuid;
pub use random::Random;
pub use secret::Secret;
pub use time::clock::{DeletionClock, Monotonic, Now, WallMillis};
pub use time::repeated_events::{RepeatedEvent, RepeatedEvents};
pub use time::sleeper::Sleeper;
pub use time::timer_wheel::{TimerToken, TimerWheel};
pub use time::work::{Call, Work, give_way, give_way_on_this_thread};
pub use units::*;
