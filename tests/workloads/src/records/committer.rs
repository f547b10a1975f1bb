//! Commits rising offsets for a group, and reads each back after a pause. No commit may be undone.

use super::ledger::RecordTopic;
use crate::{
    Checked, ClientAction, ClientProgress, Excuse, History, ModelClient, Pace, VersionedRequest, Violation, all_succeed,
};
use base::{Monotonic, SortedSet};
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use wire::messages::{OffsetCommitRequest, OffsetFetchRequest, OffsetFetchResponse};
use wire::{ApiKey, ErrorCode, ResponseKind};

const GROUP: &str = "committer";
const NO_OFFSET: i64 = -1;

#[derive(Debug)]
pub struct Committer {
    pace: Pace,
    sent: i64,
    /// The highest offset that was acknowledged or read back.
    committed: i64,
    /// The offsets of the commits that may arrive late.
    strays: SortedSet<i64>,
    commits_next: bool,
    has_last_commit: bool,
}

impl Committer {
    pub fn new(pace: Pace) -> Committer {
        Committer {
            pace,
            sent: NO_OFFSET,
            committed: NO_OFFSET,
            strays: SortedSet::new(),
            commits_next: true,
            has_last_commit: false,
        }
    }

    fn commit(&mut self) -> VersionedRequest {
        self.sent += 1;
        let partitions = vec![OffsetCommitRequestPartition { committed_offset: self.sent, ..Default::default() }];
        let topics =
            vec![OffsetCommitRequestTopic { name: RecordTopic::Kept.name().into(), partitions, ..Default::default() }];
        VersionedRequest::new(8, OffsetCommitRequest { group_id: GROUP.into(), topics, ..Default::default() })
    }

    /// Returns whether the response has the offset.
    fn on_fetched(&mut self, response: &OffsetFetchResponse, history: &mut History) -> Checked<bool> {
        let group = &response.groups[0];
        let codes = group.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code);
        // The coordinator of a group without a commit may not know the group.
        let is_unknown = group.error_code == ErrorCode::GroupIdNotFound.code() && self.committed == NO_OFFSET;
        if is_unknown || !all_succeed("OffsetFetch", codes.chain([group.error_code]))? {
            return Ok(is_unknown);
        }
        let offset = group.topics[0].partitions[0].committed_offset;
        if self.strays.remove(&offset) && offset < self.committed {
            history.excuse(Excuse::LATE_COMMIT);
        } else if !(self.committed..=self.sent).contains(&offset) {
            return Err(Violation(format!("the group has the offset {offset}, but {} was committed", self.committed)));
        }
        self.committed = offset;
        history.count("offset commits read back");
        Ok(true)
    }
}

fn fetch() -> VersionedRequest {
    let topic = OffsetFetchRequestTopics {
        name: RecordTopic::Kept.name().into(),
        partition_indexes: vec![0],
        ..Default::default()
    };
    let groups =
        vec![OffsetFetchRequestGroup { group_id: GROUP.into(), topics: Some(vec![topic]), ..Default::default() }];
    VersionedRequest::new(8, OffsetFetchRequest { groups, ..Default::default() })
}

impl ModelClient for Committer {
    fn on_stray(&mut self, api: ApiKey, _: Monotonic, _: &mut History) {
        self.strays.extend((api == ApiKey::OffsetCommit).then_some(self.sent));
    }

    fn next_action(&mut self, _: &mut History) -> ClientAction {
        match std::mem::take(&mut self.commits_next) {
            true if self.has_last_commit => ClientAction::Done,
            true => ClientAction::Send(vec![self.commit()]),
            false => self.pace.pause().unwrap_or_else(|| ClientAction::Send(vec![fetch()])),
        }
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        match responses {
            [ResponseKind::OffsetCommit(response)]
                if all_succeed("OffsetCommit", [response.topics[0].partitions[0].error_code])? =>
            {
                self.committed = self.sent;
                self.has_last_commit = history.is_ending();
            }
            [ResponseKind::OffsetFetch(response)] if self.on_fetched(response, history)? => self.commits_next = true,
            _ => return Ok(ClientProgress::Retry),
        }
        Ok(ClientProgress::Made)
    }
}
