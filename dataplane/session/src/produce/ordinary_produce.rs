//! An ordinary Produce request: this node leads all its partitions, and nothing in it has to be refused before an append.
//! It takes `direct_path.rs` or `spread_path.rs`. Its response is written when the request begins, with gaps for
//! the offsets.

use crate::cluster::client_view::ClientView;
use crate::cluster::recent_topics::RecentTopics;
use crate::limits::{BATCHES_AT_ONCE, ORDINARY_BATCHES_MAX};
use crate::produce::transactional_batches::TransactionalBatches;
use crate::request::{PRODUCE_TOPIC_IDS_SINCE, Request, RequestInfo};
use base::{CoreId, ListenerId, Monotonic, PartitionId, TopicId};
use handoff::{Acks, Produced};
use std::ops::Range;
use std::time::Duration;
use wire::messages::{ProduceRequest, ProduceResponse};
use wire::{ApiKey, Message, ProduceResponseDraft};

/// A batch of a request, and the core of its partition.
#[derive(Clone, Debug)]
pub struct PlacedBatch {
    pub partition: PartitionId,
    pub core: CoreId,
    /// Where the batch is in the frame of the request.
    pub records: Range<usize>,
}

/// A request, from its beginning until its response is sent.
#[derive(Debug, Default)]
pub struct OrdinaryProduce {
    listener: ListenerId,
    /// The client did not send acks=0.
    wants_response: bool,
    began: Monotonic,
    sample_weight: u16,
    /// `None` once the deadline has passed.
    deadline: Option<Monotonic>,
    response: ProduceResponseDraft,
    batches: Vec<PlacedBatch>,
    /// The core that received the request leads all its partitions.
    is_local: bool,
    /// Where the transactional id is in the frame, if the request has transactional batches.
    transactional_id: Option<Range<u32>>,
    unanswered: usize,
    refused: Vec<Produced>,
}

/// Why requests stop waiting for replicas.
#[derive(Clone, Copy, Debug)]
pub enum Expiry {
    At(Monotonic),
    /// Their deadlines end with the timer of the connection.
    ConnectionClosed,
}

impl OrdinaryProduce {
    /// Begins a request: finds its batches, and writes its response. Returns `None` if the request is
    /// unusual in any way. `core` has received it.
    pub fn begin(
        &mut self,
        now: Monotonic,
        cluster: ClientView<'_>,
        core: CoreId,
        topics: &mut RecentTopics,
        request: &Request,
    ) -> Option<Acks> {
        let RequestInfo { listener, version, correlation_id, .. } = request.info;
        let (flexible, by_id) =
            (ProduceRequest::message_version(version)?.flexible, version >= PRODUCE_TOPIC_IDS_SINCE);
        let d = &mut request.body();
        let (transactional_id, id_end) = (d.nullable_text_bytes(flexible).ok()?, d.position());
        let acks = Acks::from_number(d.i16().ok()?)?;
        let timeout = Duration::from_millis(u64::try_from(d.i32().ok()?).ok()?);
        let topic_count =
            d.nullable_count(flexible).ok()?.filter(|count| (1..=ORDINARY_BATCHES_MAX).contains(count))?;
        let mut transactional = TransactionalBatches::default();
        self.batches.clear();
        self.is_local = true;
        self.response.begin(version, correlation_id, topic_count);
        for _ in 0..topic_count {
            let topic = match by_id {
                true => topics.by_id(cluster.view, TopicId(d.uuid().ok()?)),
                false => topics.by_name(cluster.view, d.nullable_text_bytes(flexible).ok()??),
            };
            let topic = topic.filter(|recent| !recent.topic().is_internal())?;
            let partition_count = d.nullable_count(flexible).ok()??;
            self.response.begin_topic(&topic.topic().name, topic.topic().id.0, partition_count);
            for _ in 0..partition_count {
                let index = d.i32().ok()?;
                let (partition, owner) = topic.locate(&cluster, index)?;
                let records = d.nullable_slice(flexible).ok()??;
                transactional.note(records, true);
                if self.batches.len() == ORDINARY_BATCHES_MAX {
                    return None;
                }
                self.is_local &= owner == core;
                let records = d.position() - records.len()..d.position();
                self.batches.push(PlacedBatch { partition, core: owner, records });
                self.response.partition(index);
                // A tagged field may make it a restoring append.
                d.end_untagged_struct(flexible)?;
            }
            self.response.end_topic();
            d.end_struct(flexible).ok()?;
        }
        d.end_struct(flexible).ok()?;
        self.transactional_id = None;
        if !transactional.is_empty() {
            let id = std::str::from_utf8(transactional_id?).ok().filter(|_| transactional.refusal().is_none())?;
            self.transactional_id = Some((id_end - id.len()) as u32..id_end as u32);
        }
        self.response.end();
        self.unanswered = self.batches.len();
        self.sample_weight = request.info.sample_weight;
        (self.listener, self.wants_response) = (listener, acks != Acks::None);
        (self.began, self.deadline) = (now, Some(now + timeout));
        (self.unanswered > 0).then_some(acks)
    }

    /// A batch is acknowledged or refused. Returns whether it was the last one.
    #[inline]
    pub fn on_answer(&mut self, produced: Produced) -> bool {
        match &produced.result {
            Ok(appended) => {
                let append_time = appended.append_time.unwrap_or(-1);
                let (base_offset, log_start) = (appended.base_offset.0, appended.log_start.0);
                self.response.set_appended(produced.index.0 as usize, base_offset, append_time, log_start);
            }
            Err(_) => self.refused.push(produced),
        }
        self.unanswered -= 1;
        self.unanswered == 0
    }

    pub fn batches(&self) -> &[PlacedBatch] {
        &self.batches
    }

    /// Whether the core that received the request can append all its batches at once.
    pub fn suits_direct_path(&self) -> bool {
        self.is_local && self.batches.len() <= BATCHES_AT_ONCE
    }

    /// The core that leads all partitions of the request, if there is one.
    pub fn only_core(&self) -> Option<CoreId> {
        let first = self.batches.first()?.core;
        self.batches.iter().all(|batch| batch.core == first).then_some(first)
    }

    pub fn is_answered(&self) -> bool {
        self.unanswered == 0
    }

    #[inline]
    pub fn transactional_id(&self) -> Option<Range<u32>> {
        self.transactional_id.clone()
    }

    pub fn began(&self) -> Monotonic {
        self.began
    }

    pub fn sample_weight(&self) -> u16 {
        self.sample_weight
    }

    pub fn wants_response(&self) -> bool {
        self.wants_response
    }

    /// Takes the answers of the batches that were refused.
    pub fn take_refused(&mut self) -> Vec<Produced> {
        std::mem::take(&mut self.refused)
    }

    /// The response as if no batch was refused.
    pub fn to_response(&self) -> (RequestInfo, ProduceResponse) {
        let (version, correlation_id) = (self.response.version(), self.response.correlation_id());
        (RequestInfo::new(self.listener, ApiKey::Produce, version, correlation_id), self.response.to_response())
    }

    /// The whole response.
    pub fn frame(&self) -> &[u8] {
        self.response.frame()
    }

    /// When the request stops waiting for replicas. `None` if it has done so.
    pub fn deadline(&self) -> Option<Monotonic> {
        self.deadline
    }

    /// Returns the partitions of the request if it stops waiting now.
    pub fn expire(&mut self, expiry: Expiry) -> impl Iterator<Item = PartitionId> {
        let is_due = |deadline: &mut Monotonic| match expiry {
            Expiry::At(now) => *deadline <= now,
            // With acks=0, a client may close at once. Its batches go on waiting for room.
            Expiry::ConnectionClosed => self.wants_response,
        };
        let is_due = self.deadline.take_if(is_due).is_some();
        self.batches.iter().filter(move |_| is_due).map(|batch| batch.partition)
    }
}
