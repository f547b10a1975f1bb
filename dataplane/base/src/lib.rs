//! Types that all other crates use: ids and units, time, random numbers, timers, checksums, and errors of file
//! operations.
//!
//! This crate knows no messages, and of devices only their names. Invariant: each kind of id and unit has one type
//! here. No value of it means "none" or "unlimited": that is `Option`, and code that reads Kafka's -1 translates it.
//! Tests: beside the code.
#![forbid(unsafe_code)]

pub mod clock;
pub mod crc32c;
pub mod device_name;
pub mod directory_lock;
pub mod file_error;
pub mod ids;
pub mod internal_topics;
pub mod ip_network;
mod java_hash;
pub mod limits;
pub mod maps;
mod principal;
pub mod private_files;
pub mod producer_id_stock;
pub mod random;
pub mod repeated_events;
mod secret;
pub mod setting_values;
pub mod sleeper;
pub mod slots;
pub mod timer_wheel;
pub mod topic_name;
pub mod units;
pub mod uuid;
pub mod work;

pub use clock::{DeletionClock, Monotonic, Now, WallMillis};
pub use device_name::{DeviceName, DmaAddresses, TransportId};
pub use directory_lock::{DirectoryLock, LockError};
pub use file_error::{FileError, is_full};
pub use ids::*;
pub use internal_topics::{GROUP_TOPIC, SHARE_TOPIC, TRANSACTION_TOPIC, is_internal_topic};
pub use ip_network::IpNetwork;
pub use java_hash::{coordinator_partition, java_hash_bucket};
pub use maps::{IdHasher, IdMap};
pub use principal::Principal;
pub use producer_id_stock::ProducerIdStock;
pub use random::Random;
pub use repeated_events::{RepeatedEvent, RepeatedEvents};
pub use secret::Secret;
pub use setting_values::{CongestionControl, Durability, TimestampType};
pub use sleeper::Sleeper;
pub use slots::{SlotToken, Slots};
pub use timer_wheel::{TimerToken, TimerWheel};
pub use topic_name::is_valid_topic_name;
pub use units::*;
pub use uuid::Uuid;
pub use work::{Call, Work, give_way, give_way_on_this_thread};
