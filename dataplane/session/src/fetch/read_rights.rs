//! Which topics a fetch may read. A session remembers them until an ACL changes, because a decision takes about 3,000
//! instructions.

use crate::guard::requester::Requester;
use crate::limits::REMEMBERED_TOPICS_MAX;
use access::{AclOperation, AclResource, Caller, Rights};
use base::TopicId;
use handoff::ReaderKind;

/// The topics that one caller may read under one version of the rules.
#[derive(Debug)]
pub struct ReadableTopics {
    rules_version: u64,
    /// A session may go on from another address.
    caller: Caller,
    /// Sorted. The id of a topic never gets another name.
    ids: Vec<TopicId>,
}

pub(crate) enum ReadRights<'a> {
    /// The same for all topics.
    Fixed(bool),
    /// `last` is the last new decision, since the partitions of a topic mostly follow one another.
    ByTopic { rights: &'a Rights, readable: Box<ReadableTopics>, last: Option<(String, bool)> },
}

impl ReadRights<'_> {
    /// `remembered` is what `into_remembered` has returned for the last request of the session.
    pub(crate) fn new(
        requester: &Requester,
        reader: ReaderKind,
        remembered: Option<Box<ReadableTopics>>,
    ) -> ReadRights<'_> {
        let Requester { ref rights, rules_version, .. } = *requester;
        if rights.are_unlimited() {
            return ReadRights::Fixed(true);
        }
        if let ReaderKind::Follower(_) = reader {
            return ReadRights::Fixed(rights.allows_quietly(AclOperation::ClusterAction, AclResource::Cluster));
        }
        let readable = remembered
            .filter(|topics| topics.rules_version == rules_version && topics.caller == *rights.caller())
            .unwrap_or_else(|| {
                Box::new(ReadableTopics { rules_version, caller: rights.caller().clone(), ids: Vec::new() })
            });
        ReadRights::ByTopic { rights, readable, last: None }
    }

    /// `id` is that of a topic that exists. An unknown id has no `name` to which a right could apply.
    pub(crate) fn allow(&mut self, name: Option<&str>, id: Option<TopicId>) -> bool {
        match (self, name) {
            (ReadRights::Fixed(is_allowed), _) => *is_allowed,
            (ReadRights::ByTopic { .. }, None) => true,
            (ReadRights::ByTopic { last: Some((last, is_allowed)), .. }, Some(name)) if last == name => *is_allowed,
            (ReadRights::ByTopic { rights, readable, last }, Some(name)) => {
                let place = id.map(|id| readable.ids.binary_search(&id));
                if let Some(Ok(_)) = place {
                    return true;
                }
                let is_allowed = rights.allows(AclOperation::Read, AclResource::Topic(name));
                *last = Some((name.to_owned(), is_allowed));
                if let Some((id, Err(at))) = id.zip(place)
                    && is_allowed
                    && readable.ids.len() < REMEMBERED_TOPICS_MAX
                {
                    readable.ids.insert(at, id);
                }
                is_allowed
            }
        }
    }

    pub(crate) fn into_remembered(self) -> Option<Box<ReadableTopics>> {
        match self {
            ReadRights::Fixed(_) => None,
            ReadRights::ByTopic { readable, .. } => Some(readable),
        }
    }
}
