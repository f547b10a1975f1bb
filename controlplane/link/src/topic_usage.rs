//! The traffic and the size of topics, for the metrics. The control plane reads them from each core in short pages:
//! first the sizes, then the traffic. A topic may occur many times, and the reader adds up its entries. The list of a
//! core's connections is a reading of its own, in the same pages.

use base::{ConnectionId, CoreId, TopicId};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::ops::AddAssign;

/// The partitions or topics that a core looks at for one page, and so in one turn of its loop.
pub const USAGE_PAGE_ITEMS: usize = 128;

/// The same for connections.
pub const CONNECTION_PAGE_ITEMS: usize = 64;

/// A text in a `ConnectionUsage` is cut to so many bytes.
pub const CONNECTION_TEXT_BYTES_MAX: usize = 255;

/// Where a page begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UsageCursor {
    /// At this slot in the core's table of partitions.
    Sizes(usize),
    Traffic(TopicId),
    /// At this slot among the core's connections.
    Connections(usize),
}

impl UsageCursor {
    pub const FIRST: UsageCursor = UsageCursor::Sizes(0);
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsagePage {
    pub core: CoreId,
    pub from: UsageCursor,
    pub topics: Vec<(TopicId, TopicUsage)>,
    pub connections: Vec<ConnectionUsage>,
    /// `None` on the last page of the core.
    pub next: Option<UsageCursor>,
}

/// An open connection of a client, with its traffic since its login. Empty texts are unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectionUsage {
    /// It stays the same when the connection moves to another core.
    pub id: ConnectionId,
    pub listener: String,
    /// `None` for a process of this host that connected to a path.
    pub address: Option<IpAddr>,
    pub principal: String,
    /// That of its first request.
    pub client_id: String,
    pub software_name: String,
    pub software_version: String,
    pub requests: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
}

/// The traffic is that of clients since the data plane started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicUsage {
    pub produced_bytes: u64,
    pub produced_records: u64,
    pub fetched_bytes: u64,
    pub stored_bytes: u64,
    /// A producer counts once in each partition that remembers it.
    pub producer_ids: u64,
}

impl AddAssign for TopicUsage {
    fn add_assign(&mut self, other: TopicUsage) {
        self.produced_bytes += other.produced_bytes;
        self.produced_records += other.produced_records;
        self.fetched_bytes += other.fetched_bytes;
        self.stored_bytes += other.stored_bytes;
        self.producer_ids += other.producer_ids;
    }
}
