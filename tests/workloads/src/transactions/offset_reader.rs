//! Fetches the committed offsets of all inputs again and again, with and without `require_stable`.

use crate::client::{ClientAction, ClientProgress, ModelClient};
use crate::history::History;
use crate::transactions::layout::{GROUPS, INPUT_TOPIC, group_of, inputs_of};
use crate::transactions::ledger::OffsetFloors;
use crate::vocabulary::{Checked, VersionedRequest, Violation, all_succeed, some_time, some_version};
use base::Random;
use std::time::Duration;
use wire::messages::OffsetFetchRequest;
use wire::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use wire::{ErrorCode, ResponseKind};

#[derive(Debug)]
pub(crate) struct OffsetReader {
    pause_max: Duration,
    random: Random,
    has_waited: bool,
    requires_stable: bool,
    /// What was known when the last request was sent.
    floors: Vec<OffsetFloors>,
}

impl OffsetReader {
    pub fn new(pause_max: Duration, random: Random) -> OffsetReader {
        OffsetReader { pause_max, random, has_waited: false, requires_stable: false, floors: Vec::new() }
    }

    pub fn fetch(&mut self, requires_stable: bool, history: &History) -> VersionedRequest {
        (self.requires_stable, self.floors) = (requires_stable, history.transactions.floors().to_vec());
        let group = |group: &str| {
            let inputs = (0..history.transactions.ids()).filter(|id| group_of(*id) == group).flat_map(inputs_of);
            let partition_indexes = inputs.map(|input| input as i32).collect();
            let topic = OffsetFetchRequestTopics { name: INPUT_TOPIC.into(), partition_indexes, ..Default::default() };
            OffsetFetchRequestGroup { group_id: group.into(), topics: Some(vec![topic]), ..Default::default() }
        };
        let groups = GROUPS.map(group).into();
        let request = OffsetFetchRequest { groups, require_stable: requires_stable, ..Default::default() };
        VersionedRequest::new(some_version(&mut self.random, 8..=9), request)
    }
}

impl ModelClient for OffsetReader {
    fn next_action(&mut self, history: &mut History) -> ClientAction {
        self.has_waited = !self.has_waited;
        match self.has_waited {
            _ if history.is_ending() => ClientAction::Done,
            true => ClientAction::Wait(some_time(&mut self.random, self.pause_max)),
            false => ClientAction::Send(vec![self.fetch(!self.requires_stable, history)]),
        }
    }

    /// Makes progress if every input has got its offset.
    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        let [ResponseKind::OffsetFetch(response)] = responses else { return Ok(ClientProgress::Retry) };
        all_succeed("OffsetFetch", response.groups.iter().map(|group| group.error_code))?;
        let topics = response.groups.iter().filter(|group| group.error_code == 0).flat_map(|group| &group.topics);
        let mut fetched = 0;
        for partition in topics.flat_map(|topic| &topic.partitions) {
            if partition.error_code == ErrorCode::UnstableOffsetCommit.code() {
                if !self.requires_stable {
                    return Err(Violation("OffsetFetch without require_stable gets UNSTABLE_OFFSET_COMMIT".into()));
                }
                history.count("offsets that were not stable");
            }
            if all_succeed("OffsetFetch", [partition.error_code])? {
                let input = partition.partition_index as usize;
                let floors = self.floors.get(input);
                let floors = floors.ok_or_else(|| Violation("OffsetFetch returns an unknown partition".into()))?;
                // EndTxn may be answered before the markers are written. Only `require_stable` waits for them.
                let floor = if self.requires_stable { floors.committed } else { floors.fetched };
                history.transactions.on_offset_fetched(input, partition.committed_offset, floor)?;
                fetched += 1;
            }
        }
        Ok(if fetched == self.floors.len() { ClientProgress::Made } else { ClientProgress::Retry })
    }
}
