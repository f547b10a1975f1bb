//! The follower's end of an incremental fetch session (KIP-227). A request names only the partitions that changed.

use base::{IdMap, PartitionId, SortedSet};
use partition::FetchPosition;

/// The session id of a leader that keeps no session for this follower.
const NO_SESSION: i32 = 0;
/// The epoch of a full request. It closes the session that it names, and asks for a new one.
const FULL: i32 = 0;
/// The memory of a request with more partitions is freed.
pub(crate) const RECYCLED_PARTITIONS_MAX: usize = 256;

/// What a Fetch asks of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub position: FetchPosition,
    pub bytes_max: i32,
}

struct Member {
    wanted: Wanted,
    /// A request has named the partition since it joined. An earlier answer for it belongs to a former membership.
    is_sent: bool,
}

#[derive(Default)]
pub(crate) struct FetchSession {
    id: i32,
    /// The epoch of the next request.
    epoch: i32,
    members: IdMap<PartitionId, Member>,
    /// Partitions that have joined or moved since the last request. Some may have left again.
    changed: Vec<PartitionId>,
    /// Partitions that have left, and that the leader still has.
    forgotten: SortedSet<PartitionId>,
    /// The last partition that got records. A full request begins after it, so that none starves without a session.
    last_served: Option<PartitionId>,
    /// The emptied list of the last request.
    spare: Vec<(PartitionId, Wanted)>,
}

/// What one request says about the session. The partitions of a topic follow each other.
#[derive(Debug)]
pub(crate) struct SessionRequest {
    pub id: i32,
    pub epoch: i32,
    pub partitions: Vec<(PartitionId, Wanted)>,
    pub forgotten: SortedSet<PartitionId>,
}

impl FetchSession {
    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether something waits for the next request.
    pub(crate) fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Whether an answer for this partition belongs to its present position.
    pub(crate) fn expects(&self, partition: PartitionId) -> bool {
        self.members.get(&partition).is_some_and(|member| member.is_sent)
    }

    pub(crate) fn set(&mut self, partition: PartitionId, wanted: Wanted) {
        let member = self.members.entry(partition).or_insert(Member { wanted, is_sent: false });
        if !member.is_sent || member.wanted != wanted {
            member.wanted = wanted;
            self.changed.push(partition);
        }
    }

    pub(crate) fn remove(&mut self, partition: PartitionId) {
        if self.members.remove(&partition).is_some_and(|member| member.is_sent) {
            self.forgotten.insert(partition);
        }
    }

    pub(crate) fn on_records(&mut self, partition: PartitionId) {
        self.last_served = Some(partition);
    }

    /// A partition that has left and joined again is first forgotten, and named in the request after that. Otherwise the
    /// leader would not repeat a high watermark or log start whose answer was dropped.
    pub(crate) fn next_request(&mut self) -> SessionRequest {
        self.changed.sort_unstable();
        self.changed.dedup();
        let is_new = |id: &&PartitionId| self.members.get(id).is_some_and(|member| !member.is_sent);
        let is_all_new = !self.forgotten.is_empty() && self.changed.iter().filter(is_new).count() == self.members.len();
        if self.epoch == FULL || is_all_new {
            self.name_all();
        }
        let forgotten = std::mem::take(&mut self.forgotten);
        let mut partitions = std::mem::take(&mut self.spare);
        partitions.reserve(self.changed.len());
        self.changed.retain(|id| {
            let Some(member) = self.members.get_mut(id) else { return false };
            member.is_sent = !forgotten.contains(id);
            if member.is_sent {
                partitions.push((*id, member.wanted));
            }
            !member.is_sent
        });
        SessionRequest { id: self.id, epoch: self.epoch, partitions, forgotten }
    }

    /// The next request takes the memory of one that was sent.
    pub(crate) fn recycle(&mut self, mut request: SessionRequest) {
        if request.partitions.len() <= RECYCLED_PARTITIONS_MAX {
            request.partitions.clear();
            self.spare = request.partitions;
        }
    }

    fn name_all(&mut self) {
        self.epoch = FULL;
        self.forgotten.clear();
        self.changed.clear();
        self.changed.extend(self.members.keys());
        self.changed.sort_unstable();
        let served = self.changed.partition_point(|id| Some(*id) <= self.last_served);
        self.changed.rotate_left(served);
    }

    /// The leader has served the request, and names this session.
    pub(crate) fn on_response(&mut self, id: i32) {
        self.id = id;
        self.epoch = if id == NO_SESSION { FULL } else { self.epoch.checked_add(1).unwrap_or(1) };
    }

    /// Whether the next request is a full one. While a request is in flight, whether that one is.
    pub(crate) fn is_full(&self) -> bool {
        self.epoch == FULL
    }

    /// Nobody knows what the leader has. The next request is a full one.
    pub(crate) fn restart(&mut self) {
        self.epoch = FULL;
    }

    /// The leader does not have the session. It may give the id to somebody else.
    pub(crate) fn on_evicted(&mut self) {
        self.on_response(NO_SESSION);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{LeaderEpoch, Offset, PartitionIndex};

    fn id(index: i32) -> PartitionId {
        PartitionId { index: PartitionIndex(index), ..PartitionId::default() }
    }

    fn at(offset: i64) -> Wanted {
        let position = FetchPosition {
            leader_epoch: LeaderEpoch(1),
            offset: Offset(offset),
            last_epoch: None,
            log_start: Offset(0),
        };
        Wanted { position, bytes_max: 1 }
    }

    fn named(request: &SessionRequest) -> Vec<i32> {
        request.partitions.iter().map(|(id, _)| id.index.0).collect()
    }

    fn established(partitions: i32, session_id: i32) -> FetchSession {
        let mut session = FetchSession::default();
        (0..partitions).for_each(|index| session.set(id(index), at(0)));
        assert_eq!(session.next_request().partitions.len(), partitions as usize);
        session.on_response(session_id);
        session
    }

    #[test]
    fn a_request_names_only_what_has_moved() {
        let mut session = established(5000, 7);
        session.set(id(3), at(0));
        session.set(id(4), at(9));
        let request = session.next_request();
        assert_eq!((request.id, request.epoch), (7, 1));
        assert_eq!(named(&request), [4]);
        session.restart();
        let request = session.next_request();
        assert_eq!((request.id, request.epoch), (7, FULL));
        assert_eq!(request.partitions.len(), 5000);
    }

    #[test]
    fn a_partition_that_joins_again_is_forgotten_first_and_gets_no_old_answer() {
        let mut session = established(2, 7);
        session.remove(id(1));
        session.set(id(1), at(0));
        let request = session.next_request();
        assert!(request.partitions.is_empty() && request.forgotten.contains(&id(1)));
        assert!(session.has_changes() && !session.expects(id(1)));
        session.on_response(7);
        assert_eq!(named(&session.next_request()), [1]);
        assert!(!session.has_changes() && session.expects(id(1)));
    }

    #[test]
    fn without_a_session_the_partitions_take_turns_at_the_front() {
        let mut session = established(4, NO_SESSION);
        session.on_records(id(1));
        assert_eq!(named(&session.next_request()), [2, 3, 0, 1]);
    }

    #[test]
    fn the_epoch_wraps_to_one() {
        let mut session = FetchSession { epoch: i32::MAX, ..established(1, 7) };
        session.on_response(7);
        assert_eq!(session.next_request().epoch, 1);
    }
}
