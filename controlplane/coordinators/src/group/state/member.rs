//! A member of a classic group.

use crate::response::WaitingClient;
use bytes::Bytes;
use std::time::Duration;
use wire::KafkaString;
use wire::messages::describe_groups_response::DescribedGroupMember;
use wire::messages::group_metadata_value::MemberMetadata;
use wire::messages::join_group_request::JoinGroupRequestProtocol;

/// A partition assignor that a member supports, with the metadata that the group's leader gets if this assignor is
/// chosen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Protocol {
    pub name: KafkaString,
    pub metadata: Bytes,
}

#[derive(Debug)]
pub(crate) struct Member {
    pub id: KafkaString,
    /// The group.instance.id of a static member (KIP-345).
    pub instance: Option<KafkaString>,
    pub client_id: KafkaString,
    pub client_host: KafkaString,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// The member prefers the first one.
    pub protocols: Vec<Protocol>,
    pub assignment: Bytes,
    /// Set while the member waits for its JoinGroup response.
    pub awaiting_join: Option<WaitingClient>,
    /// Set while the member waits for its SyncGroup response.
    pub awaiting_sync: Option<WaitingClient>,
    /// The member waits for its first JoinGroup response.
    pub is_new: bool,
}

/// The estimated memory of a member without its strings, protocols and assignment.
const MEMBER_BYTES: usize = 768;
/// The estimated memory of a protocol without its name and metadata.
const PROTOCOL_BYTES: usize = 192;
/// The estimated memory of a member id that was given out, without the id itself.
pub(crate) const PENDING_BYTES: usize = 384;

/// The estimated memory of a member that joins with these protocols and with strings of this total length.
pub(crate) fn joining_bytes(strings: usize, offered: &[JoinGroupRequestProtocol]) -> usize {
    let protocols = offered.iter().map(|offer| PROTOCOL_BYTES + offer.name.len() + offer.metadata.len());
    MEMBER_BYTES + strings + protocols.sum::<usize>()
}

/// The protocols of a request. They are copied, because otherwise a member would keep the whole request in memory.
pub(crate) fn protocols_of(offered: &[JoinGroupRequestProtocol]) -> Vec<Protocol> {
    let own = |offer: &JoinGroupRequestProtocol| Protocol {
        name: offer.name.detached(),
        metadata: Bytes::copy_from_slice(&offer.metadata),
    };
    offered.iter().map(own).collect()
}

/// A timeout from a request. At least one millisecond, so that its timer is not due at once.
pub(crate) fn timeout(milliseconds: i32) -> Duration {
    Duration::from_millis(u64::try_from(milliseconds).unwrap_or(0).max(1))
}

impl Member {
    pub fn is_static(&self) -> bool {
        self.instance.is_some()
    }

    pub fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols.iter().find(|own| own.name == *protocol).map(|own| &own.metadata)
    }

    /// The estimated memory of the member.
    pub fn bytes(&self) -> usize {
        let instance = self.instance.as_ref().map_or(0, |instance| instance.len());
        let strings = self.id.len() + instance + self.client_id.len() + self.client_host.len();
        MEMBER_BYTES + strings + self.protocols_bytes() + self.assignment.len()
    }

    pub fn protocols_bytes(&self) -> usize {
        self.protocols.iter().map(|own| PROTOCOL_BYTES + own.name.len() + own.metadata.len()).sum()
    }

    /// The group's record will contain the metadata of one protocol. This is the smallest one.
    pub fn least_metadata(&self) -> usize {
        self.protocols.iter().map(|own| own.metadata.len()).min().unwrap_or(0)
    }

    /// Whether the member has joined with these protocols.
    pub fn has_protocols(&self, offered: &[JoinGroupRequestProtocol]) -> bool {
        self.protocols.len() == offered.len()
            && self.protocols.iter().zip(offered).all(|(own, new)| own.name == new.name && own.metadata == new.metadata)
    }

    /// A client cannot send heartbeats while it waits for a response, so its session does not expire. The session of a
    /// new member does, because its client may have given up.
    pub fn may_skip_heartbeats(&self) -> bool {
        !self.is_new && (self.awaiting_join.is_some() || self.awaiting_sync.is_some())
    }

    pub fn describe(&self, protocol: Option<&str>) -> DescribedGroupMember {
        DescribedGroupMember {
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            member_metadata: protocol.and_then(|name| self.metadata(name)).cloned().unwrap_or_default(),
            member_assignment: self.assignment.clone(),
            ..Default::default()
        }
    }

    pub fn to_record(&self, protocol: &str, assignment: Bytes) -> MemberMetadata {
        MemberMetadata {
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout: self.rebalance_timeout_ms,
            session_timeout: self.session_timeout_ms,
            subscription: self.metadata(protocol).cloned().unwrap_or_default(),
            assignment,
            ..Default::default()
        }
    }

    pub fn from_record(record: MemberMetadata, protocol: Option<&KafkaString>) -> Member {
        let name = protocol.cloned().unwrap_or_default();
        Member {
            id: record.member_id,
            instance: record.group_instance_id,
            client_id: record.client_id,
            client_host: record.client_host,
            // Records of version 0 have no rebalance timeout.
            rebalance_timeout_ms: if record.rebalance_timeout == -1 {
                record.session_timeout
            } else {
                record.rebalance_timeout
            },
            session_timeout_ms: record.session_timeout,
            protocols: vec![Protocol { name, metadata: record.subscription }],
            assignment: record.assignment,
            awaiting_join: None,
            awaiting_sync: None,
            is_new: false,
        }
    }
}
