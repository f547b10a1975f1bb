//! The fetch sessions of one core (KIP-227). A session lives on the core of its connection, which the low bits of its
//! id name. Each core has its share of `max.incremental.fetch.session.cache.slots`. A session belongs to the principal
//! that has created it. For all others, it does not exist.

use crate::fetch::fetch_session::FetchSession;
use crate::limits::{
    FETCH_SESSION_ID_CORE_BITS, FETCH_SESSION_IDLE_BEFORE_EVICTION, FETCH_SESSIONS_BYTES_MAX, ITEMS_ON_THE_LOOP_MAX,
};
use crate::outputs::{SessionOutputs, drop_on_helper};
use base::{CoreId, IdMap, Monotonic, Principal, Random};
use wire::ErrorCode;

/// The id in a request or a response without a session.
pub const NO_SESSION: i32 = 0;
/// The epoch of a request that asks for a new session.
pub const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that wants no session, or ends the one it names.
pub const FINAL_EPOCH: i32 = -1;

/// What a request says about its session.
#[derive(Clone, Copy, Debug)]
pub struct FetchMetadata {
    pub session_id: i32,
    pub epoch: i32,
    /// The request comes from a follower.
    pub privileged: bool,
    pub uses_topic_ids: bool,
}

/// How a fetch uses sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchContext {
    /// The fetch has no session.
    Sessionless,
    /// The response creates a session, if there is room for one.
    Full { privileged: bool },
    /// The fetch names only what has changed since the last fetch of the session.
    Incremental { session_id: i32 },
}

#[derive(Debug)]
struct Slot {
    owner: Principal,
    /// `None` while it is lent: a request uses the session, or creates it.
    session: Option<Box<FetchSession>>,
    /// Of the session, when it was last counted.
    bytes: usize,
}

#[derive(Debug)]
pub struct FetchSessionCache {
    core: CoreId,
    slots_max: usize,
    bytes_max: usize,
    slots: IdMap<i32, Slot>,
    /// Of all slots.
    bytes: usize,
    /// Sessions that have ended. The caller drops them, since that takes long for large ones.
    ended: Vec<FetchSession>,
    evictions: u64,
    refusals: u64,
}

/// Numbers for the metrics of a core.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FetchSessionCounts {
    pub sessions: usize,
    /// Sessions that were evicted so far.
    pub evictions: u64,
    /// Fetches that got no session because there was no room, so far.
    pub refusals: u64,
}

impl FetchSessionCache {
    /// A helper thread drops the large ones.
    pub fn drop_ended(&mut self, outputs: &mut SessionOutputs) {
        for session in self.take_ended() {
            if session.partition_count() > ITEMS_ON_THE_LOOP_MAX {
                drop_on_helper(outputs, session);
            }
        }
    }

    pub fn new(core: CoreId, slots_max: usize) -> FetchSessionCache {
        assert!(core.0 < 1 << FETCH_SESSION_ID_CORE_BITS, "a session id has room for the number of the core");
        FetchSessionCache {
            core,
            slots_max,
            bytes_max: FETCH_SESSIONS_BYTES_MAX,
            slots: IdMap::default(),
            bytes: 0,
            ended: Vec::new(),
            evictions: 0,
            refusals: 0,
        }
    }

    pub fn counts(&self) -> FetchSessionCounts {
        FetchSessionCounts { sessions: self.slots.len(), evictions: self.evictions, refusals: self.refusals }
    }

    /// Checks what a request says about its session, and returns the session if it has one.
    pub fn begin_request(
        &mut self,
        now: Monotonic,
        principal: &Principal,
        metadata: &FetchMetadata,
    ) -> Result<(FetchContext, Option<&mut FetchSession>), ErrorCode> {
        let FetchMetadata { session_id, epoch, privileged, uses_topic_ids } = *metadata;
        let is_own = self.slots.get(&session_id).is_some_and(|slot| slot.owner.as_str() == principal.as_str());
        if epoch == INITIAL_EPOCH || epoch == FINAL_EPOCH {
            if is_own {
                self.remove(session_id);
            }
            let is_final = epoch == FINAL_EPOCH;
            let context = if is_final { FetchContext::Sessionless } else { FetchContext::Full { privileged } };
            return Ok((context, None));
        }
        let slot = self.slots.get_mut(&session_id).filter(|_| is_own).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        // While the session's last request is not answered, no other can have the next epoch.
        let session = slot.session.as_deref_mut().ok_or(ErrorCode::InvalidFetchSessionEpoch)?;
        if session.epoch() != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        // The session names topics by id and the request by name, or the other way round.
        if session.uses_topic_ids() != uses_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        session.begin_request(now);
        Ok((FetchContext::Incremental { session_id }, Some(session)))
    }

    /// Gives a session away, for example to a helper thread. Its slot is kept. `None` if the session has ended.
    pub fn lend(&mut self, session_id: i32) -> Option<Box<FetchSession>> {
        self.slots.get_mut(&session_id)?.session.take()
    }

    /// Takes a session that was lent, or a new one. If it was ended in the meantime, it is not kept.
    pub fn put_back(&mut self, session_id: i32, session: Box<FetchSession>) {
        match self.slots.get_mut(&session_id) {
            Some(Slot { session: lent @ None, .. }) => *lent = Some(session),
            _ => self.ended.push(*session),
        }
        self.count(session_id);
    }

    /// A session may have grown. Any client can add partitions that do not exist, so the memory needs a limit.
    pub fn count(&mut self, session_id: i32) {
        let Some(Slot { session: Some(session), bytes, .. }) = self.slots.get_mut(&session_id) else { return };
        self.bytes = self.bytes - std::mem::replace(bytes, session.bytes()) + session.bytes();
        if self.bytes > self.bytes_max {
            let (largest, _) = self.slots.iter().max_by_key(|(_, slot)| slot.bytes).expect("a session has grown");
            self.remove(*largest);
            self.evictions += 1;
        }
        debug_assert!(self.bytes <= self.bytes_max);
    }

    /// Ends a session if its last partition was dropped.
    pub fn end_if_empty(&mut self, session_id: i32) {
        let session = self.slots.get(&session_id).and_then(|slot| slot.session.as_ref());
        if session.is_some_and(|session| session.partition_count() == 0) {
            self.remove(session_id);
        }
    }

    /// Sessions that ended since the last call.
    pub fn take_ended(&mut self) -> Vec<FetchSession> {
        std::mem::take(&mut self.ended)
    }

    /// Reserves a slot for the session that a response creates: `put_back` fills it. Returns `NO_SESSION` if there is
    /// no room.
    pub fn reserve(
        &mut self,
        now: Monotonic,
        random: &mut Random,
        owner: &Principal,
        privileged: bool,
        partition_count: usize,
    ) -> i32 {
        if !self.make_room(now, privileged, partition_count) {
            self.refusals += 1;
            return NO_SESSION;
        }
        let id = loop {
            let high = random.below(1 << (31 - FETCH_SESSION_ID_CORE_BITS)) as i32;
            let id = (high << FETCH_SESSION_ID_CORE_BITS) | i32::from(self.core.0);
            if id != NO_SESSION && !self.slots.contains_key(&id) {
                break id;
            }
        };
        self.slots.insert(id, Slot { owner: owner.clone(), session: None, bytes: 0 });
        id
    }

    fn remove(&mut self, session_id: i32) {
        if let Some(slot) = self.slots.remove(&session_id) {
            self.bytes -= slot.bytes;
            self.ended.extend(slot.session.map(|session| *session));
        }
    }

    /// Evicts a session if all slots are taken. A session that was lent is in use and stays.
    fn make_room(&mut self, now: Monotonic, privileged: bool, partition_count: usize) -> bool {
        if self.slots.len() < self.slots_max {
            return true;
        }
        let idle = FETCH_SESSION_IDLE_BEFORE_EVICTION;
        let sessions = self.slots.iter().filter_map(|(id, slot)| Some((*id, slot.session.as_ref()?)));
        let evictable = sessions.filter(|(_, session)| session.may_be_evicted(now, idle, privileged, partition_count));
        let Some((id, _)) = evictable.min_by_key(|(_, session)| session.eviction_order()) else { return false };
        self.remove(id);
        self.evictions += 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fetch::fetch_session::tests::{fetch_from, key, session, visit};
    use crate::fetch::fetch_session::{PartitionFetches, PartitionKey, TopicKey};
    use std::time::Duration;

    /// A request as a loop handles it. Returns the partitions to read.
    fn request(
        cache: &mut FetchSessionCache,
        now: Monotonic,
        (session_id, epoch): (i32, i32),
        fetches: PartitionFetches,
        forgotten: Vec<PartitionKey>,
    ) -> Result<PartitionFetches, ErrorCode> {
        let metadata = FetchMetadata { session_id, epoch, privileged: false, uses_topic_ids: false };
        let (_, session) = cache.begin_request(now, &Principal::anonymous(), &metadata)?;
        let partitions = session.expect("the request has a session").update(fetches, &forgotten, visit);
        cache.count(session_id);
        cache.end_if_empty(session_id);
        Ok(partitions)
    }

    fn create(cache: &mut FetchSessionCache, now: Monotonic, privileged: bool, size: i32) -> i32 {
        let id = cache.reserve(
            now,
            &mut Random::from_seed(now.0 ^ size as u64),
            &Principal::anonymous(),
            privileged,
            size as usize,
        );
        if id != NO_SESSION {
            cache.put_back(id, Box::new(session(now, privileged, size)));
        }
        id
    }

    #[test]
    fn an_incremental_fetch_reads_partitions_that_it_does_not_name() {
        let mut cache = FetchSessionCache::new(CoreId(3), 10);
        let now = Monotonic::ZERO;
        let id = create(&mut cache, now, false, 2);
        assert_eq!(id & ((1 << FETCH_SESSION_ID_CORE_BITS) - 1), 3, "the id names its core");
        let partitions = request(&mut cache, now, (id, 1), vec![(key(1), fetch_from(9))], vec![]).unwrap();
        assert_eq!(partitions, [(key(0), fetch_from(0)), (key(1), fetch_from(9))]);
        assert_eq!(request(&mut cache, now, (id, 1), vec![], vec![]), Err(ErrorCode::InvalidFetchSessionEpoch));
        let partitions = request(&mut cache, now, (id, 2), vec![], vec![key(0)]).unwrap();
        assert_eq!(partitions, [(key(1), fetch_from(9))]);
        let partitions = request(&mut cache, now, (id, 3), vec![], vec![key(1)]).unwrap();
        assert_eq!((partitions.len(), cache.counts().sessions), (0, 0));
        assert_eq!(request(&mut cache, now, (id, 4), vec![], vec![]), Err(ErrorCode::FetchSessionIdNotFound));
    }

    #[test]
    fn a_lent_session_keeps_its_slot_and_comes_back_with_its_changes() {
        let mut cache = FetchSessionCache::new(CoreId(0), 1);
        let now = Monotonic::ZERO;
        let id = create(&mut cache, now, false, 2);
        let mut lent = cache.lend(id).unwrap();
        assert!(cache.lend(id).is_none());
        assert_eq!(cache.counts().sessions, 1);
        let metadata = FetchMetadata { session_id: id, epoch: 1, privileged: false, uses_topic_ids: false };
        assert_eq!(
            cache.begin_request(now, &Principal::anonymous(), &metadata).err(),
            Some(ErrorCode::InvalidFetchSessionEpoch)
        );
        assert_eq!(create(&mut cache, now, true, 9), NO_SESSION, "a lent session is not evicted");
        lent.update(vec![(key(2), fetch_from(3))], &[], visit);
        cache.put_back(id, lent);
        let (context, session) = cache.begin_request(now, &Principal::anonymous(), &metadata).unwrap();
        assert_eq!(context, FetchContext::Incremental { session_id: id });
        assert_eq!(session.map(|session| session.partition_count()), Some(3));
        // A session that ends while it is lent is not kept. Nor is one without partitions.
        let lent = cache.lend(id).unwrap();
        let last = FetchMetadata { epoch: FINAL_EPOCH, ..metadata };
        assert_eq!(cache.begin_request(now, &Principal::anonymous(), &last).unwrap().0, FetchContext::Sessionless);
        cache.put_back(id, lent);
        assert_eq!((cache.counts().sessions, cache.take_ended().len()), (0, 1));
        let id = create(&mut cache, now, false, 1);
        let mut lent = cache.lend(id).unwrap();
        lent.update(vec![], &[key(0)], visit);
        cache.put_back(id, lent);
        cache.end_if_empty(id);
        assert_eq!(cache.counts().sessions, 0);
    }

    #[test]
    fn the_largest_session_ends_when_the_memory_is_used_up() {
        let mut cache = FetchSessionCache { bytes_max: 100_000, ..FetchSessionCache::new(CoreId(0), 10) };
        let now = Monotonic::ZERO;
        let [modest, greedy] = [2, 1].map(|size| create(&mut cache, now, false, size));
        let long = |index| PartitionKey { topic: TopicKey::Name("x".repeat(30_000).into()), ..key(index) };
        let grows = |epoch: &i32| {
            request(&mut cache, now, (greedy, *epoch), vec![(long(*epoch), fetch_from(0))], vec![]).is_ok()
        };
        assert_eq!((1..10).take_while(grows).count(), 4);
        create(&mut cache, now, false, 1000);
        assert_eq!(cache.counts().evictions, 2);
        request(&mut cache, now, (modest, 1), vec![], vec![key(0), key(1)]).unwrap();
        assert_eq!(cache.bytes, 0);
    }

    #[test]
    fn eviction_depends_on_age_rank_and_size() {
        let start = Monotonic::ZERO;
        let late = start + FETCH_SESSION_IDLE_BEFORE_EVICTION + Duration::from_millis(1);
        // (old session: is privileged, size, was used just now; new session: is privileged, size, gets a slot)
        let table = [
            (false, 5, true, false, 1, false),
            (false, 5, true, false, 5, true),
            (false, 5, true, true, 1, true),
            (true, 5, true, false, 9, false),
            (true, 5, true, true, 4, false),
            (true, 5, true, true, 5, true),
            (true, 5, false, false, 1, true),
        ];
        for (row, (was_privileged, old_size, used_late, privileged, new_size, gets_slot)) in
            table.into_iter().enumerate()
        {
            let mut cache = FetchSessionCache::new(CoreId(0), 1);
            let id = create(&mut cache, start, was_privileged, old_size);
            if used_late {
                request(&mut cache, late, (id, 1), vec![], vec![]).unwrap();
            }
            assert_eq!(create(&mut cache, late, privileged, new_size) != NO_SESSION, gets_slot, "row {row}");
            let FetchSessionCounts { evictions, refusals, .. } = cache.counts();
            assert_eq!((evictions, refusals), (u64::from(gets_slot), u64::from(!gets_slot)), "row {row}");
        }
    }

    #[test]
    fn a_follower_takes_a_consumers_slot_at_any_time() {
        let mut cache = FetchSessionCache::new(CoreId(0), 1);
        create(&mut cache, Monotonic::ZERO, false, 100);
        assert_ne!(create(&mut cache, Monotonic::ZERO, true, 1), NO_SESSION);
    }
}
