use super::*;
use crate::device::device_requests::Purpose;
use arena::Arena;
use base::{CoreId, Durability, LaneId, ShardId};
use nvme_format::Generation;
use nvme_format::record::JournalRecord;
use nvme_plan::{Operation, Plan};

const RING: Block = Block(1000);

/// A journal with the components that it works with.
struct Fixture {
    journal: Journal,
    memory: Memory,
    partitions: PartitionTable,
    requests: DeviceRequests,
}

impl Fixture {
    fn new(ring_blocks: u64) -> Fixture {
        let policy = CommitPolicy {
            durability: Durability::Flush,
            volatile_write_cache: false,
            durable_writes: false,
            large_folios: false,
            page_cache: true,
        };
        let start = JournalMark::first(LaneId(0), Generation(1), 10);
        let delay = Duration::from_millis(2);
        Fixture {
            journal: Journal::new(Uuid(1), start, (RING, ring_blocks), policy, delay),
            memory: Memory::new(Arena::heap(CoreId(0), 16 << 20)),
            partitions: PartitionTable::default(),
            requests: DeviceRequests::new(256, Duration::from_secs(1)),
        }
    }

    /// Stages a record with this many bytes of data.
    fn stage(&mut self, len: usize, share: RingShare) -> Result<(), NoRoom> {
        let bytes = vec![7; len];
        let record = JournalRecord::ViewPart { metadata_offset: 0, total: len as u32, at: 0, bytes: &bytes };
        let record = JournalRecordView { shard: ShardId(0), record };
        let Fixture { journal, memory, partitions, .. } = self;
        journal.reserve(record.encoded_len(), share, memory, partitions)?;
        journal.stage(&record, None);
        Ok(())
    }

    /// Writes everything that is staged, and returns the blocks of the writes.
    fn commit(&mut self) -> Vec<BlockRange> {
        let now = Now::default();
        self.journal.submit(now, &mut self.requests, &self.memory, &mut self.partitions);
        let mut plan = Plan::new();
        self.requests.submit(Now::default(), &mut plan);
        let mut written = Vec::new();
        for request in plan {
            let Some(Purpose::Commit { sequence }) = self.requests.on_completion(Now::default(), request.token) else {
                panic!()
            };
            let Operation::Write { range, .. } = request.operation else { panic!() };
            written.push(range);
            self.journal.on_written(now, sequence, &mut self.requests);
            while self.journal.commits_mut().next_durable(now).is_some() {}
        }
        written
    }
}

#[test]
fn commits_go_round_the_ring_and_none_crosses_its_end() {
    let mut fixture = Fixture::new(64);
    let (mut position, mut wraps) = (0, 0);
    for number in 0..60 {
        let before = fixture.journal.mark().position;
        fixture.stage(1 + number * 997 % (4 * BLOCK_SIZE), RingShare::Appends).expect("the ring is trimmed");
        for range in fixture.commit() {
            assert_eq!(range.start.0, RING.0 + position % 64, "commit {number}");
            assert!(range.end().0 <= RING.0 + 64, "commit {number}");
            let rest = 64 - position % 64;
            // The block of a wrap stands for the whole rest of the ring.
            let is_wrap = range.count == 1 && fixture.journal.mark().position > position + rest;
            position += if is_wrap { rest } else { u64::from(range.count) };
            wraps += u32::from(is_wrap);
        }
        assert_eq!(position, fixture.journal.mark().position);
        fixture.journal.ring_mut().trim(before);
    }
    assert!(wraps > 0 && fixture.journal.commits().durable() == fixture.journal.mark().next_sequence - 1);
}

#[test]
fn a_full_ring_takes_internal_records_only() {
    let mut fixture = Fixture::new(256);
    while fixture.stage(3 * BLOCK_SIZE, RingShare::Appends).is_ok() {
        fixture.commit();
    }
    assert_eq!(fixture.stage(3 * BLOCK_SIZE, RingShare::Appends), Err(NoRoom::Ring));
    assert_eq!(fixture.stage(100, RingShare::Internal), Ok(()));
    fixture.commit();
    let half = fixture.journal.mark().position / 2;
    fixture.journal.ring_mut().trim(half);
    assert_eq!(fixture.stage(3 * BLOCK_SIZE, RingShare::Appends), Ok(()));
    fixture.commit();
    fixture.journal.end(&mut fixture.memory, &fixture.partitions);
    assert_eq!(fixture.stage(100, RingShare::Internal), Err(NoRoom::Ended));
}

#[test]
fn no_flush_vouches_for_a_block_that_a_closed_commit_will_write_again() {
    let mut fixture = Fixture::new(64);
    let policy = CommitPolicy::new(Durability::Cache, &nvme_plan::Geometry::of_file(2000), false);
    fixture.journal.commits = Commits::new(policy, 9);
    fixture.stage(100, RingShare::Appends).expect("the ring is empty");
    fixture.commit();
    // The second record does not fit into the commit of the first.
    (0..2).for_each(|_| fixture.stage(10_000, RingShare::Appends).expect("the ring has room"));
    assert_eq!(fixture.journal.prepare_flush(), None);
    assert_eq!(fixture.commit(), [BlockRange::new(RING, 3)]);
    assert_eq!(fixture.journal.prepare_flush(), Some(11));
    assert_eq!(fixture.commit(), [BlockRange::new(Block(RING.0 + 3), 3)]);
}

#[test]
fn a_paced_commit_keeps_its_deadline_when_the_pacing_ends() {
    let mut fixture = Fixture::new(64);
    fixture.journal.set_paced(true);
    for written in [1, 0] {
        fixture.stage(100, RingShare::Appends).expect("the ring has room");
        assert_eq!(fixture.commit().len(), written);
    }
    fixture.journal.set_paced(false);
    assert_eq!(fixture.journal.next_deadline(), Some(Monotonic::ZERO + PACE));
}

#[test]
fn a_marker_follows_the_last_records_once() {
    let mut fixture = Fixture::new(64);
    assert_eq!(fixture.journal.marker_deadline(), None, "an empty journal needs no marker");
    fixture.stage(100, RingShare::Appends).expect("the ring is empty");
    fixture.commit();
    let due = fixture.journal.marker_deadline().expect("the records are durable, but no commit says so");
    let now = Now { monotonic: due, ..Now::default() };
    fixture.journal.poll_marker(now, &mut fixture.memory);
    assert_eq!(fixture.commit().len(), 1);
    assert_eq!(fixture.journal.marker_deadline(), None);
}
