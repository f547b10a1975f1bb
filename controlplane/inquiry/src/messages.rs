//! Inquiries and their answers. They are JSON, so a later release may add questions and fields.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::AddAssign;
use std::time::Duration;
use wire::UnknownTags;

const TAG: u32 = 20_010;
/// A longer inquiry counts as unknown.
const INQUIRY_BYTES_MAX: usize = 1024;

/// A node lists so many clients. It leaves out those with the least traffic.
pub const LISTED_CLIENTS_MAX: usize = 10_000;
/// A node names so many of its damaged or suspect partitions.
pub const LISTED_DEFECTS_MAX: usize = 1_000;
/// The longest time over which a node measures the traffic of its clients.
pub const CLIENT_WATCH_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Inquiry {
    Status,
    /// With a time, the node waits so long, and counts only the traffic within it.
    Clients {
        during_ms: Option<u64>,
    },
    Metrics,
    Log,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InquiryAnswer {
    Status(Box<NodeReport>),
    Clients(ClientList),
    /// The page `/metrics?series=node`.
    Metrics(String),
    Log(Vec<ProcessLog>),
    /// Names the right on the cluster that the sender lacks.
    Denied(String),
    /// The node is too old for this inquiry.
    Unknown,
    Failed(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeReport {
    /// The release, such as `0.3.0`.
    pub version: String,
    /// What `pollux version` prints.
    pub build: String,
    /// Why tiered storage does not work.
    pub store_failure: Option<String>,
    /// Consumers get no records from the object store, although it has some.
    pub has_unreadable_segments: bool,
    /// Of the partitions that the node leads, at most `LISTED_DEFECTS_MAX`.
    pub defects: Vec<LeaderDefect>,
    /// The names of the drives that refuse records.
    pub full_drives: Vec<String>,
    /// The names of the drives for which clients have waited for seconds.
    pub hung_drives: Vec<String>,
    /// What else the node finds wrong with itself, and what to do.
    pub symptom: Option<String>,
    /// The data directory, if its file system is full.
    pub full_directory: Option<String>,
    pub certificates: Vec<ListenerCertificate>,
    /// The ids of all registered controllers, also of those that have stopped or have no vote.
    pub controllers: Vec<i32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderDefect {
    /// Only a user who may describe the topic learns its name.
    pub topic_id: String,
    pub partition: i32,
    /// It may have lost records, and refuses its clients. Otherwise only some of its records cannot be read.
    pub is_suspect: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListenerCertificate {
    pub listener: String,
    /// It is in the trust store, and not in the key store.
    pub trusted: bool,
    pub subject: String,
    /// In seconds since 1970.
    pub expires_at: u64,
}

/// The open connections of a node. Those with the same identity count as one client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientList {
    /// The one with the most bytes comes first.
    pub clients: Vec<(ClientIdentity, ClientTraffic)>,
    /// The number of clients beyond `LISTED_CLIENTS_MAX`.
    pub omitted: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClientIdentity {
    /// A principal, such as `User:alice`.
    pub user: String,
    pub client_id: Option<String>,
    pub software_name: Option<String>,
    pub software_version: Option<String>,
    /// An IP address. `None` for a process of the node's host that has connected to a path.
    pub address: Option<String>,
    pub listener: String,
}

/// The node receives requests, and sends responses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientTraffic {
    pub connections: u64,
    pub requests: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
}

/// The last lines that one process of a node has logged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessLog {
    pub process: String,
    pub lines: Vec<String>,
}

impl ClientTraffic {
    pub fn bytes(&self) -> u64 {
        self.received_bytes.saturating_add(self.sent_bytes)
    }
}

impl AddAssign for ClientTraffic {
    fn add_assign(&mut self, other: ClientTraffic) {
        self.connections = self.connections.saturating_add(other.connections);
        self.requests = self.requests.saturating_add(other.requests);
        self.received_bytes = self.received_bytes.saturating_add(other.received_bytes);
        self.sent_bytes = self.sent_bytes.saturating_add(other.sent_bytes);
    }
}

impl Inquiry {
    pub fn to_tags(self) -> UnknownTags {
        tags_of(&self)
    }

    /// `None` if the request has no inquiry. The error is the answer to one that this release does not know.
    pub fn from_tags(tags: &UnknownTags) -> Option<Result<Inquiry, InquiryAnswer>> {
        let short = Some(field(tags)?).filter(|bytes| bytes.len() <= INQUIRY_BYTES_MAX);
        Some(short.and_then(|bytes| serde_json::from_slice(bytes).ok()).ok_or(InquiryAnswer::Unknown))
    }
}

impl InquiryAnswer {
    pub fn to_tags(&self) -> UnknownTags {
        tags_of(self)
    }

    /// `None` if the node has ignored the inquiry.
    pub fn from_tags(tags: &UnknownTags) -> Option<InquiryAnswer> {
        let unreadable = |error| InquiryAnswer::Failed(format!("its answer cannot be read: {error}"));
        Some(serde_json::from_slice(field(tags)?).unwrap_or_else(unreadable))
    }
}

fn tags_of(message: &impl Serialize) -> UnknownTags {
    let mut tags = UnknownTags::NONE;
    tags.push(TAG, serde_json::to_vec(message).expect("the message has only plain data").into());
    tags
}

fn field(tags: &UnknownTags) -> Option<&Bytes> {
    tags.iter().find(|(tag, _)| *tag == TAG).map(|(_, bytes)| bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tagged(tag: u32, text: &str) -> UnknownTags {
        let mut tags = UnknownTags::NONE;
        tags.push(tag, text.to_owned().into());
        tags
    }

    #[test]
    fn other_releases_may_know_more_or_less() {
        let asked = |text: &str| Inquiry::from_tags(&tagged(TAG, text));
        assert_eq!(asked(r#""status""#), Some(Ok(Inquiry::Status)));
        assert_eq!(asked(r#"{"clients":{"later":1}}"#), Some(Ok(Inquiry::Clients { during_ms: None })));
        for text in [r#""later""#, "", "{", &format!("{:2000}\"status\"", "")] {
            assert_eq!(asked(text), Some(Err(InquiryAnswer::Unknown)), "{text}");
        }
        assert_eq!(Inquiry::from_tags(&tagged(TAG + 1, r#""status""#)), None);
        let answer = InquiryAnswer::from_tags(&tagged(TAG, r#"{"status":{"version":"9.0.0","later":[]}}"#));
        let report = NodeReport { version: "9.0.0".into(), ..Default::default() };
        assert_eq!(answer, Some(InquiryAnswer::Status(Box::new(report))));
    }
}
