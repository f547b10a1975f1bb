//! A client that waits until DescribeShareGroupOffsets shows no lag for any share partition.

use super::ledger::SharedLedger;
use crate::share::terms::{GROUPS, PARTITIONS, QueueId};
use crate::{Checked, ClientAction, ClientProgress, History, ModelClient, VersionedRequest, Violation, all_succeed};
use base::Monotonic;
use std::time::Duration;
use wire::ResponseKind;
use wire::messages::DescribeShareGroupOffsetsRequest;
use wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;

/// Enough for dead members and their locks to expire, and for a slow consumer to work off the backlog.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct Drain {
    ledger: SharedLedger,
    began_at: Option<Monotonic>,
    /// The groups that have not passed yet. The last one is next.
    groups: Vec<&'static str>,
}

impl Drain {
    pub fn new(ledger: SharedLedger) -> Drain {
        Drain { ledger, began_at: None, groups: GROUPS.into() }
    }

    /// Returns why the group does not pass yet.
    fn objection(&self, group: &'static str, responses: &[ResponseKind]) -> Checked<Option<String>> {
        let [ResponseKind::DescribeShareGroupOffsets(response)] = responses else {
            return Ok(Some(format!("the coordinator of {group} does not answer")));
        };
        let described = || response.groups[0].topics.iter().flat_map(|topic| &topic.partitions);
        let codes = described().map(|one| one.error_code).chain([response.groups[0].error_code]);
        if !all_succeed("DescribeShareGroupOffsets", codes)? {
            return Ok(Some(format!("the coordinator answers {response:?}")));
        }
        Ok((0..PARTITIONS).find_map(|partition| {
            let end = self.ledger.lock().records.known_end(partition);
            let state = described().find(|one| one.partition_index == partition);
            // An empty partition needs no start offset.
            let is_drained = state.is_some_and(|state| (end == 0 && state.lag < 0) || state.lag == 0);
            let least_start = self.ledger.lock().least_starts[partition as usize];
            let has_passed = state.is_some_and(|state| state.start_offset.max(0) >= least_start);
            (!(is_drained && has_passed))
                .then(|| format!("{} ends at {end}, and has {state:?}", QueueId { group, partition }))
        }))
    }
}

impl ModelClient for Drain {
    fn next_action(&mut self, _: &mut History) -> ClientAction {
        let Some(&group) = self.groups.last() else { return ClientAction::Done };
        let groups =
            vec![DescribeShareGroupOffsetsRequestGroup { group_id: group.into(), topics: None, ..Default::default() }];
        ClientAction::Send(vec![VersionedRequest::new(
            1,
            DescribeShareGroupOffsetsRequest { groups, ..Default::default() },
        )])
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        let began_at = *self.began_at.get_or_insert(history.true_time());
        match self.objection(self.groups.last().expect("the request was for a group"), responses)? {
            Some(why) if history.true_time() > began_at + PATIENCE => Err(Violation(format!("a lag remains: {why}"))),
            Some(_) => Ok(ClientProgress::Retry),
            None => {
                self.groups.pop();
                Ok(ClientProgress::Made)
            }
        }
    }
}
