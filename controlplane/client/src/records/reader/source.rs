//! Where the records of a partition come from, and for how long fetching them has failed.

use super::cursor::Cursor;
use crate::cluster::metadata::Metadata;
use crate::config::address::Address;
use crate::error::{ClientError, ErrorKind, Result};
use base::Uuid;
use std::time::{Duration, Instant};
use wire::ErrorCode;

/// A broker may hear of a new topic late. A topic that is missing for longer counts as deleted.
const MISSING_TOPIC_TIME: Duration = Duration::from_secs(5);

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Leader {
    pub address: Address,
    pub epoch: i32,
}

pub(super) struct Source {
    pub cursor: Cursor,
    /// It changes only after a fetch has failed or was given up. So a partition is never in two requests at once.
    leader: Option<Leader>,
    /// Zero until it is known, and if the broker is too old.
    topic_id: Uuid,
    failing_since: Option<Instant>,
    /// Since then, the leader has reported offsets after the cursor, and has sent no records.
    stalled_since: Option<Instant>,
    /// When it has last received records. A response has a limit, so a request begins with those that waited longest.
    pub served_at: Option<Instant>,
}

impl Source {
    pub fn new(cursor: Cursor) -> Source {
        Source { cursor, leader: None, topic_id: Uuid(0), failing_since: None, stalled_since: None, served_at: None }
    }

    /// The broker to fetch from. `None` if the partition's leader is unknown, or if there is nothing left to fetch.
    pub fn leader(&self) -> Option<&Leader> {
        self.leader.as_ref().filter(|_| !self.cursor.is_done())
    }

    pub fn needs_leader(&self) -> bool {
        self.leader.is_none() && !self.cursor.is_done()
    }

    pub fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    pub fn find_leader(&mut self, metadata: &Metadata) -> Result<()> {
        let topic = metadata.topic(&self.cursor.topic)?;
        if self.topic_id != Uuid(0) && self.topic_id != topic.id {
            let text = format!("the topic {} was deleted and created again; start to read it again", topic.name);
            return Err(ClientError::new(ErrorKind::Refused, text));
        }
        self.topic_id = topic.id;
        let node = topic.leader(self.cursor.partition)?;
        let broker = metadata.brokers.iter().find(|broker| broker.id == node);
        let broker =
            broker.ok_or_else(|| ClientError::of_code(ErrorCode::LeaderNotAvailable, None, self.cursor.subject()))?;
        let epoch = topic.partitions.get(self.cursor.partition as usize).map_or(-1, |found| found.leader_epoch);
        self.leader = Some(Leader { address: broker.address.clone(), epoch });
        Ok(())
    }

    /// Takes the leader from the metadata if it has one. Returns whether it differs from the one before.
    pub fn follow_election(&mut self, metadata: &Metadata) -> bool {
        let before = self.leader.clone();
        self.find_leader(metadata).is_ok() && self.leader != before
    }

    /// The time in which a fetch has waited in vain counts as a time of failure.
    pub fn count_wait(&mut self, waited: Duration) {
        self.failing_since = self.failing_since.or(Instant::now().checked_sub(waited));
    }

    pub fn succeed(&mut self) {
        self.failing_since = None;
    }

    /// Takes the result of a fetch without an error.
    pub fn set_stalled(&mut self, is_stalled: bool) {
        self.stalled_since = is_stalled.then(|| self.stalled_since.unwrap_or_else(Instant::now));
    }

    pub fn stall_time(&self) -> Option<Duration> {
        self.stalled_since.map(|since| since.elapsed())
    }

    /// Returns the error if another attempt is useless, or if attempts have failed for `timeout`.
    pub fn fail(&mut self, error: ClientError, timeout: Duration) -> Result<()> {
        self.leader = None;
        self.stalled_since = None;
        let patience = match error.kind() {
            _ if error.is_retriable() => timeout,
            ErrorKind::NotFound => timeout.min(MISSING_TOPIC_TIME),
            _ => Duration::ZERO,
        };
        if self.failing_since.get_or_insert_with(Instant::now).elapsed() < patience { Ok(()) } else { Err(error) }
    }

    /// The time in which the reader's caller was busy does not count as a time of failure.
    pub fn excuse(&mut self, pause: Duration) {
        self.failing_since = self.failing_since.map(|since| since + pause);
        self.stalled_since = self.stalled_since.map(|since| since + pause);
    }
}
