//! What has been decided about one connection: where it may write, and which quotas it has. So the usual Produce costs
//! a few comparisons, however many ACLs and quotas there are. All of it is forgotten when one of them changes.

use crate::context::NodeContext;
use crate::guard::meters::Meters;
use crate::guard::requester::ClientQuotas;
use crate::limits::{REMEMBERED_TEXT_BYTES_MAX, REMEMBERED_TOPICS_MAX};
use crate::produce::ordinary_produce::OrdinaryProduce;
use access::{AclOperation, AclResource, Caller, QuotaKind, Rights};
use base::TopicId;
use wire::ApiKey;

#[derive(Debug)]
pub struct Decisions {
    rules_version: u64,
    caller: Caller,
    /// Sorted. The id of a topic never gets another name.
    writable_topics: Vec<TopicId>,
    /// The one of them that was asked about last.
    last_topic: Option<TopicId>,
    writable_transactional_id: Option<Box<[u8]>>,
    /// The client id for which `quotas` were found.
    client_id: Option<Box<str>>,
    quotas: ClientQuotas,
    /// The API of the newest request.
    api: Option<ApiKey>,
    /// The time of the newest request does not count.
    is_exempt: bool,
}

impl Decisions {
    #[cold]
    pub fn boxed(node: &NodeContext, caller: Caller) -> Box<Decisions> {
        Box::new(Decisions {
            rules_version: node.rules_version,
            caller,
            writable_topics: Vec::new(),
            last_topic: None,
            writable_transactional_id: None,
            client_id: None,
            quotas: ClientQuotas::default(),
            api: None,
            is_exempt: false,
        })
    }

    pub fn is_current(&self, node: &NodeContext) -> bool {
        self.rules_version == node.rules_version
    }

    /// Whether the client may write all batches. If not, the general path answers and records the denial.
    #[inline]
    pub fn may_produce(&mut self, node: &NodeContext, produce: &OrdinaryProduce, frame: &[u8]) -> bool {
        let transactional_id = produce.transactional_id().map(|at| &frame[at.start as usize..at.end as usize]);
        transactional_id.is_none_or(|id| self.may_write_with(node, id))
            && produce.batches().iter().all(|batch| self.may_write(node, batch.partition.topic))
    }

    #[inline]
    pub fn may_write(&mut self, node: &NodeContext, topic: TopicId) -> bool {
        self.last_topic == Some(topic) || self.may_write_other(node, topic)
    }

    #[inline(never)]
    fn may_write_other(&mut self, node: &NodeContext, id: TopicId) -> bool {
        if let Err(at) = self.writable_topics.binary_search(&id) {
            let Some(topic) = node.view.topic_by_id(id) else { return false };
            if !self.rights(node).allows_quietly(AclOperation::Write, AclResource::Topic(&topic.name)) {
                return false;
            }
            if self.writable_topics.len() < REMEMBERED_TOPICS_MAX {
                self.writable_topics.insert(at, id);
            }
        }
        self.last_topic = Some(id);
        true
    }

    #[inline(never)]
    fn may_write_with(&mut self, node: &NodeContext, transactional_id: &[u8]) -> bool {
        if self.writable_transactional_id.as_deref() == Some(transactional_id) {
            return true;
        }
        let Ok(id) = std::str::from_utf8(transactional_id) else { return false };
        let is_allowed = self.rights(node).allows_quietly(AclOperation::Write, AclResource::TransactionalId(id));
        if is_allowed && id.len() <= REMEMBERED_TEXT_BYTES_MAX {
            self.writable_transactional_id = Some(transactional_id.into());
        }
        is_allowed
    }

    fn rights(&self, node: &NodeContext) -> Rights {
        node.authorizer.rights(ApiKey::Produce, self.caller.clone())
    }

    /// Returns the quotas of a request. Each request of a connection may have another client id.
    pub fn begin_request(&mut self, node: &NodeContext, api: ApiKey, client_id: &str, is_exempt: bool) -> ClientQuotas {
        if self.client_id.as_deref() != Some(client_id) {
            let find = |kind| node.view.quotas().find(kind, self.caller.principal.name(), client_id);
            self.quotas = ClientQuotas {
                produce: find(QuotaKind::Produce),
                fetch: find(QuotaKind::Fetch),
                request: find(QuotaKind::Request),
            };
            self.client_id = (client_id.len() <= REMEMBERED_TEXT_BYTES_MAX).then(|| client_id.into());
        }
        self.api = Some(api);
        self.is_exempt = is_exempt;
        self.quotas()
    }

    /// The quotas of the newest request.
    pub fn quotas(&self) -> ClientQuotas {
        ClientQuotas { request: self.quotas.request.filter(|_| !self.is_exempt), ..self.quotas }
    }

    /// A request is answered in this turn. A Fetch notes that itself.
    #[inline]
    pub fn note_answer(&self, meters: &mut Meters) {
        if self.api.is_some_and(|api| api != ApiKey::Fetch) {
            meters.note_work(self.quotas().request, 0);
        }
    }
}
