//! Checks the right to an inquiry, and keeps the response that will carry its answer. The caller of the control plane
//! finds the answer, because most facts belong to the process.

pub(crate) mod answering;
pub(crate) mod loggers;

use crate::dataplane::link_end::Caller;
use access::{AclOperation, AclResource, Rights};
use base::SortedMap;
use inquiry::{Inquiry, InquiryAnswer};
use wire::messages::DescribeConfigsResponse;
use wire::{RequestKind, ResponseKind, UnknownTags};

/// Further inquiries are refused until one has its answer.
const OPEN_INQUIRIES_MAX: usize = 64;
/// A request with an inquiry may describe so many resources. This bounds the memory of the responses that wait.
const RESOURCES_MAX: usize = 4;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Asker {
    Client(Caller),
    /// The number of a connection to a controller listener.
    Peer(u64),
}

#[derive(Default)]
pub(crate) struct Inquiries {
    last_id: u64,
    open: SortedMap<u64, (Asker, DescribeConfigsResponse)>,
    /// Not yet taken by `take_new`.
    new: Vec<(u64, Inquiry)>,
}

impl Inquiries {
    /// Returns the response, unless it has to wait for the answer to an inquiry in the request.
    pub fn hold(
        &mut self,
        request: &RequestKind,
        response: ResponseKind,
        rights: &Rights,
        asker: Asker,
    ) -> Option<ResponseKind> {
        let RequestKind::DescribeConfigs(request) = request else { return Some(response) };
        let Some(inquiry) = Inquiry::from_tags(&request.unknown_tags) else { return Some(response) };
        let ResponseKind::DescribeConfigs(response) = response else { unreachable!("it answers the request") };
        match inquiry.and_then(|inquiry| self.admit(inquiry, request.resources.len(), rights)) {
            Ok(inquiry) => {
                self.last_id += 1;
                self.open.insert(self.last_id, (asker, response));
                self.new.push((self.last_id, inquiry));
                None
            }
            Err(refusal) => Some(DescribeConfigsResponse { unknown_tags: refusal.to_tags(), ..response }.into()),
        }
    }

    fn admit(&self, inquiry: Inquiry, resources: usize, rights: &Rights) -> Result<Inquiry, InquiryAnswer> {
        let (is_allowed, right) = match inquiry {
            // Each check of health asks this, and does without the answer.
            Inquiry::Status => (rights.allows_quietly(AclOperation::Describe, AclResource::Cluster), "describe"),
            Inquiry::Clients { .. } | Inquiry::Metrics => {
                (rights.allows(AclOperation::DescribeConfigs, AclResource::Cluster), "describe-configs")
            }
            // The log names topics, groups and users. Those who may change its levels may read it.
            Inquiry::Log => (rights.allows(AclOperation::AlterConfigs, AclResource::Cluster), "alter-configs"),
        };
        if !is_allowed {
            Err(InquiryAnswer::Denied(right.to_owned()))
        } else if resources > RESOURCES_MAX {
            Err(InquiryAnswer::Failed(format!("a request with an inquiry may name {RESOURCES_MAX} resources")))
        } else if self.open.len() >= OPEN_INQUIRIES_MAX {
            Err(InquiryAnswer::Failed(format!("it works on {OPEN_INQUIRIES_MAX} other inquiries; try again")))
        } else {
            Ok(inquiry)
        }
    }

    pub fn take_new(&mut self) -> Vec<(u64, Inquiry)> {
        std::mem::take(&mut self.new)
    }

    /// `None` if nobody waits for the answer any more.
    pub fn on_answer(&mut self, id: u64, answer: UnknownTags) -> Option<(Asker, ResponseKind)> {
        let (asker, response) = self.open.remove(&id)?;
        Some((asker, DescribeConfigsResponse { unknown_tags: answer, ..response }.into()))
    }

    /// The next data plane numbers its requests anew.
    pub fn on_link_lost(&mut self) {
        self.open.retain(|_, (asker, _)| matches!(asker, Asker::Peer(_)));
    }
}
