//! A ShareFetch or ShareAcknowledge that is being answered. Its acknowledgements are stored before it acquires records,
//! so it holds neither locks nor memory of the log while it waits for the share coordinator.

use crate::cluster::client_view::ClientView;
use crate::context::Context;
use crate::fetch::read_rights::ReadRights;
use crate::outputs::{Effects, drop_if_long};
use crate::share::acquiring::{Acquiring, FetchedShare};
use crate::share::notes::ToRegistry;
use crate::share::request::{CLOSING_EPOCH, OPENING_EPOCH, ShareRequest};
use crate::share::response::{ShareAnswers, error_of_share};
use crate::share::sending::tell_registry;
use crate::share::session_partitions::SessionPartitions;
use base::{CoreId, PartitionId, SortedMap};
use handoff::{
    AcknowledgedRange, Command, Isolation, ReaderKind, ShareCommand, ShareConsumer, ShareOutcome, ShareSupply,
};
use std::sync::Arc;
use wire::ErrorCode;

#[derive(Debug)]
pub(super) struct PendingShare {
    consumer: Arc<ShareConsumer>,
    /// A ShareFetch has borrowed them from its session. They are empty for a request that only acknowledges.
    partitions: SessionPartitions,
    /// The response names all partitions, and not only those with news.
    is_full: bool,
    answers: ShareAnswers,
    unsent: Vec<(CoreId, Command)>,
    /// Partitions whose acknowledgements have no outcome yet.
    unconfirmed: usize,
    /// Partitions of the session that cannot be fetched.
    refused: Vec<(PartitionId, ErrorCode)>,
    acquiring: Option<Acquiring>,
}

impl PendingShare {
    /// Updates the session, and finds the cores of all partitions. The rights are checked with each request.
    pub(super) fn new(
        cluster: ClientView<'_>,
        consumer: Arc<ShareConsumer>,
        request: ShareRequest,
        mut partitions: SessionPartitions,
    ) -> PendingShare {
        let ShareRequest { requester, epoch, named, has_acknowledgements, fetch, .. } = request;
        let reader = ReaderKind::Consumer(Isolation::ReadUncommitted);
        let mut rights = ReadRights::new(&requester, reader, partitions.readable().take());
        let is_full = epoch == OPENING_EPOCH;
        let fetch = fetch.filter(|_| epoch != CLOSING_EPOCH);
        if let Some(fetch) = &fetch {
            for partition in named.keys() {
                partitions.add(*partition, !is_full, cluster.view.topic_by_id(partition.topic).is_some());
            }
            fetch.forgotten.iter().filter(|_| !is_full).for_each(|partition| partitions.forget(*partition));
        }
        let mut pending = PendingShare {
            consumer: Arc::clone(&consumer),
            partitions,
            is_full,
            answers: ShareAnswers::default(),
            unsent: Vec::new(),
            unconfirmed: 0,
            refused: Vec::new(),
            acquiring: None,
        };
        if has_acknowledgements {
            pending.plan_acknowledgements(cluster, &mut rights, named);
        }
        if let Some(fetch) = fetch.filter(|fetch| !fetch.only_renews) {
            let mut entries = Vec::new();
            for partition in pending.partitions.in_turn() {
                match locate(cluster, &mut rights, partition) {
                    Ok(core) => {
                        entries.push(FetchedShare { partition, core, supply: ShareSupply::Blocked, records: None })
                    }
                    Err(error) => pending.refused.push((partition, pending.partitions.error_of(partition, error))),
                }
            }
            pending.acquiring =
                Some(Acquiring::new(consumer, requester.quotas, entries, fetch.bytes_min, fetch.limits));
        }
        *pending.partitions.readable() = rights.into_remembered();
        pending
    }

    fn plan_acknowledgements(
        &mut self,
        cluster: ClientView<'_>,
        rights: &mut ReadRights<'_>,
        named: SortedMap<PartitionId, Option<Vec<AcknowledgedRange>>>,
    ) {
        let mut without_ranges = Vec::new();
        for (partition, ranges) in named {
            match (locate(cluster, rights, partition), ranges) {
                (Ok(_) | Err(ErrorCode::NotLeaderOrFollower), Some(ranges)) if ranges.is_empty() => {
                    without_ranges.push(partition)
                }
                (Ok(core), Some(ranges)) => {
                    let command = ShareCommand::Acknowledge { consumer: Arc::clone(&self.consumer), partition, ranges };
                    self.unsent.push((core, Command::Share(command)));
                }
                (Err(error @ ErrorCode::UnknownTopicId), None) | (Err(error), Some(_)) => {
                    self.answers.acknowledged(partition, error, None)
                }
                (_, None) => self.answers.acknowledged(partition, ErrorCode::InvalidRequest, None),
            }
        }
        self.unconfirmed = self.unsent.len();
        // As in Kafka, the response names these only if the request acknowledges some other partition.
        for partition in without_ranges.into_iter().filter(|_| self.unconfirmed > 0) {
            self.answers.acknowledged(partition, ErrorCode::None, None);
        }
    }

    pub(super) fn consumer(&self) -> &Arc<ShareConsumer> {
        &self.consumer
    }

    pub(super) fn session_len(&self) -> usize {
        self.partitions.len()
    }

    /// The request gets no response.
    pub(super) fn cancel(mut self, effects: &mut Effects) {
        let items = self.item_count();
        self.acquiring().into_iter().for_each(|acquiring| acquiring.unwatch(effects));
        tell_registry(effects, self.consumer.connection, ToRegistry::GiveBack(std::mem::take(&mut self.partitions)));
        drop_if_long(effects, items, self);
    }

    /// Tells how long the response takes to make.
    pub(super) fn item_count(&self) -> usize {
        self.answers.len() + if self.acquiring.is_some() { self.partitions.len() } else { 0 }
    }

    pub(super) fn acquiring(&mut self) -> Option<&mut Acquiring> {
        self.acquiring.as_mut()
    }

    pub(super) fn on_outcome(&mut self, outcome: ShareOutcome) {
        match outcome {
            ShareOutcome::Acknowledged(partition, result) => {
                let (error, message) = result.err().map_or((ErrorCode::None, None), |error| error_of_share(&error));
                self.answers.acknowledged(partition, error, message);
                self.unconfirmed -= 1;
            }
            outcome => self.acquiring().expect("only a request that fetches has such outcomes").on_outcome(outcome),
        }
    }

    /// Sends the next commands. Returns whether the response can be made.
    pub(super) fn advance<S>(&mut self, context: &mut Context<'_, S>) -> bool {
        context.effects.outputs.commands.append(&mut self.unsent);
        self.unconfirmed == 0 && self.acquiring().is_none_or(|acquiring| acquiring.advance(context))
    }

    /// What the response says, and the partitions for the session.
    pub(super) fn finish(self) -> (ShareAnswers, SessionPartitions) {
        let PendingShare { mut partitions, is_full, mut answers, refused, acquiring, .. } = self;
        let mut answer = |partition, error: ErrorCode, records: Option<_>| {
            // As in Kafka, the session does not remember the errors of its first response.
            if partitions.on_answered(partition, records.is_some(), error.is_error() && !is_full) || is_full {
                answers.fetched(partition, error, records);
            }
        };
        refused.into_iter().for_each(|(partition, error)| answer(partition, error, None));
        for FetchedShare { partition, supply, records, .. } in acquiring.into_iter().flat_map(Acquiring::into_entries) {
            match supply {
                ShareSupply::Blocked => {}
                ShareSupply::Bytes(_) => answer(partition, ErrorCode::None, records),
                ShareSupply::Failed(error) => answer(partition, error_of_share(&error).0, None),
            }
        }
        (answers, partitions)
    }
}

fn locate(cluster: ClientView<'_>, rights: &mut ReadRights<'_>, partition: PartitionId) -> Result<CoreId, ErrorCode> {
    let topic = cluster.view.topic_by_id(partition.topic).map(|topic| &**topic);
    if !rights.allow(topic.map(|topic| &*topic.name), topic.map(|topic| topic.id)) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    cluster.locate(topic, partition.index.0, true).map(|(_, core)| core)
}
