//! Tests of what a replica needs for its repair: known damage, patches, cuts before damage, and lost checkpoints.

use super::*;
use crate::cleaning::harness::{EAGER, UNLIMITED};

impl Fixture {
    fn remedy(&mut self) -> Remedy {
        let slot = self.slot();
        self.node.store().remedy(slot)
    }

    fn log(&mut self) -> &Partition {
        let slot = self.slot();
        self.node.store().partition(slot)
    }

    fn damaged(&mut self) -> Vec<i64> {
        let slot = self.slot();
        self.node.store().damaged_offsets(slot).into_iter().flat_map(|range| range.start.0..range.end.0).collect()
    }

    fn block(&mut self, extent: usize, number: u32) -> Block {
        self.extents()[extent].blocks.range_at(number, 1).start
    }

    fn make_unreadable(&mut self, bad_blocks: Vec<Block>) {
        self.node.disk.set_faults(FaultPlan { bad_blocks, ..FaultPlan::none() });
    }

    /// Answers the fetch that the store wants with so many batches, and the beginning of the next one.
    fn answer(&mut self, from: Offset, count: usize) -> u64 {
        let mut records: Vec<u8> = self.batches[from.0 as usize..].iter().take(count).flatten().copied().collect();
        records.extend(self.batches.get(from.0 as usize + count).iter().flat_map(|next| &next[..100]));
        let slot = self.slot();
        self.node.store().repairs().patch(slot, from, &records)
    }

    /// Patches as long as that works, and returns the remedy that is left.
    fn patch_all(&mut self, batches_a_fetch: usize) -> Remedy {
        for _ in 0..1000 {
            match self.remedy() {
                Remedy::Fetch { from, .. } => _ = self.answer(from, batches_a_fetch),
                Remedy::Wait => self.wait_for(|event| matches!(event, LogEvent::DamageChanged { .. })),
                left => return left,
            }
        }
        panic!("the patches do not end");
    }

    fn wait_for(&mut self, is_wanted: fn(&LogEvent) -> bool) {
        let began = self.node.now.monotonic;
        self.run_until(|node| node.cores[0].events.iter().any(is_wanted));
        self.node.cores[0].events.clear();
        assert!(self.node.now.monotonic.since(began) < Duration::from_secs(5), "it does not wait for a cycle");
    }

    /// Returns the new end.
    fn drop_damaged(&mut self) -> i64 {
        let (slot, now) = (self.slot(), self.node.now);
        if self.node.store().repairs().drop_damaged(now, slot).expect("it begins") == TruncateOutcome::Reading {
            self.wait_for(|event| matches!(event, LogEvent::Truncated { result: Ok(_), .. }));
        }
        self.node.turns(200);
        assert_eq!(self.remedy(), Remedy::Nothing);
        self.log().end().0
    }

    /// Appends the missing batches as a follower does.
    fn refill(&mut self) {
        let slot = self.slot();
        for offset in self.log().end().0 as usize..self.batches.len() {
            let batch = checked(&self.batches[offset]);
            while let Err(error) =
                self.node.cores[0].store.append_batch(self.node.now, slot, &batch, AppendMode::Follower)
            {
                assert_eq!(error, AppendError::Pressure);
                self.node.turn();
            }
        }
        self.node.settle();
    }

    fn cut_power(mut self) -> Fixture {
        self.node.disk.power_loss(&mut self.random);
        let (disk, mut now) = self.node.kill();
        self.node = open_member(&disk, &self.options, &mut self.random, &mut now).expect("a member starts");
        self
    }

    /// Another node with the same contents.
    fn copy(&self, seed: u64) -> Fixture {
        let disk =
            SimDisk::from_medium(SimOptions::new(64 * MIB / BLOCK), self.node.disk.seen(), Random::from_seed(seed));
        let (mut random, mut now) = (Random::from_seed(seed), self.node.now);
        let node = open(&disk, &self.options, &mut random, &mut now);
        Fixture { node, options: self.options.clone(), random, batches: self.batches.clone() }
    }

    /// Three producers commit and abort transactions, in several epochs, segments and extents.
    fn with_transactions(count: i64) -> Fixture {
        let mut fixture = Fixture::new(32 * MIB);
        let slot = fixture.slot();
        let config = LogConfig { segment_bytes: 1_500_000, ..LogConfig::default() };
        fixture.node.store().configure(slot, config).expect("it exists");
        for offset in 0..count {
            let bytes = match offset % 7 {
                6 => marker(offset % 3, 0, offset % 2 == 0, START.wall),
                _ => producer_batch(&mut fixture.random, 1, 5000, START.wall, (offset % 3, 0, offset as i32), true),
            };
            let epoch = offset as i32 / 100;
            fixture.node.append(slot, &bytes, epoch).expect("appended");
            fixture.batches.push(stamped(&bytes, Offset(offset), epoch));
        }
        let now = fixture.node.now;
        fixture.node.store().record_high_watermark(now, slot, Offset(count));
        fixture.restart()
    }

    fn state(&mut self) -> (Vec<ProducerState>, Vec<EpochStart>, Vec<AbortedRange>, Option<Offset>) {
        let (slot, end) = (self.slot(), self.log().end());
        let aborted = self.node.aborted(0, slot, Offset::ZERO..end);
        let log = self.log();
        let epochs = log.epochs().starts().iter().copied().collect();
        (log.producers().iter().cloned().collect(), epochs, aborted, log.first_unstable(end))
    }
}

#[test]
fn patches_replace_unreadable_and_changed_blocks_however_the_answers_are_cut() {
    let original = Fixture::with_records();
    for batches_a_fetch in [1, 2000] {
        let mut fixture = original.copy(1);
        let active = fixture.extents().len() - 1;
        // Block 50 has a later piece of a large batch.
        let bad = [(0, 7), (0, 8), (0, 50), (active, 3)].map(|(extent, number)| fixture.block(extent, number));
        fixture.make_unreadable(bad.to_vec());
        [fixture.block(0, 0), fixture.block(0, 101)].into_iter().for_each(|block| fixture.flip(block));
        let found = fixture.scrub().damaged;
        assert!(found.len() > 8 && found == fixture.damaged(), "{found:?}");
        assert_eq!(fixture.patch_all(batches_a_fetch), Remedy::Nothing);
        fixture.append(500);
        fixture.node.settle();
        assert_eq!((fixture.damaged(), fixture.lost()), (vec![], vec![]));
        // A drive repairs a bad block when it is written again.
        fixture.make_unreadable(Vec::new());
        fixture = fixture.cut_power();
        assert_eq!((fixture.scrub(), fixture.lost()), (Findings::default(), vec![]));
    }
}

#[test]
fn a_power_cut_during_a_patch_leaves_the_old_or_the_new_block() {
    let mut original = Fixture::new(32 * MIB);
    (0..60).for_each(|_| original.append(700));
    original = original.restart();
    let block = original.block(0, 4);
    original.flip(block);
    let damaged = original.scrub().damaged;
    let mut outcomes = [0, 0];
    for turns in 0..60 {
        let mut fixture = original.copy(turns);
        assert_eq!(fixture.fetch(damaged[0]), Err(ReadError::Corrupt));
        fixture.wait_for(|event| matches!(event, LogEvent::DamageChanged { .. }));
        assert!(fixture.answer(Offset(damaged[0]), 1) > 0);
        for _ in 0..turns {
            fixture.append(3000);
            fixture.node.turns(2);
        }
        let durable = fixture.log().durable_end();
        fixture.node.submit_requests();
        fixture = fixture.cut_power();
        let end = fixture.log().end();
        assert!(end >= durable && fixture.node.report.suspects.is_empty());
        fixture.batches.truncate(end.0 as usize);
        let is_patched = fixture.block(0, 4) != block;
        assert_eq!(fixture.lost(), if is_patched { vec![] } else { damaged.clone() }, "after {turns} turns");
        outcomes[usize::from(is_patched)] += 1;
    }
    assert!(outcomes.iter().all(|count| *count >= 5), "{outcomes:?}");
}

#[test]
fn other_bytes_are_never_written_and_a_compacted_log_is_then_emptied() {
    let mut fixture = Fixture::with_records();
    let (slot, block) = (fixture.slot(), fixture.block(0, 9));
    fixture.flip(block);
    let from = Offset(fixture.scrub().damaged[0]);
    assert_eq!(fixture.answer(from.plus(1), 5), 0, "a later fetch says nothing about this batch");
    assert_eq!(fixture.node.store().repairs().patch(slot, from, b"no batch"), 0);
    assert!(matches!(fixture.remedy(), Remedy::Fetch { .. }));
    let of_other_epoch = stamped(&fixture.batches[from.0 as usize], from, 4);
    assert_eq!(fixture.node.store().repairs().patch(slot, from, &of_other_epoch), 0);
    assert_eq!((fixture.remedy(), fixture.lost()), (Remedy::Drop { from }, vec![from.0]));
    let config = LogConfig { compaction: Some(EAGER), ..LogConfig::default() };
    fixture.node.store().configure(slot, config).expect("it exists");
    assert_eq!((fixture.remedy(), fixture.drop_damaged()), (Remedy::Drop { from: Offset::ZERO }, 0));
}

#[test]
fn a_truncation_a_copy_and_the_cleaner_report_damage_and_a_deletion_ends_it() {
    let mut original = Fixture::with_transactions(500);
    let block = original.block(0, 9);
    original.flip(block);
    let damaged = original.copy(0).scrub().damaged;
    for reader in ["truncation", "copy", "cleaner"] {
        let mut fixture = original.copy(1);
        let (slot, now) = (fixture.slot(), fixture.node.now);
        let first_segment = Offset::ZERO..fixture.log().segments().nth(1).expect("it has rolled").0.base;
        let store = fixture.node.store();
        match reader {
            "truncation" => assert_eq!(store.truncate(now, slot, Offset(100)), Ok(TruncateOutcome::Reading)),
            "copy" => {
                _ = store.read_segment(slot, first_segment, SegmentRequest::Bytes { position: 0, length: 90_000 })
            }
            _ => {
                let config = LogConfig { compaction: Some(EAGER), ..LogConfig::default() };
                store.configure(slot, config).expect("it exists");
                assert!(store.clean(now, slot, UNLIMITED));
            }
        }
        for _ in 0..2000 {
            fixture.node.turn();
            if let Some(mut job) = fixture.node.store().take_cleaner_job() {
                job.run();
                fixture.node.store().on_cleaner_job(job);
            }
        }
        assert_eq!((bytes_read(&fixture.node), fixture.damaged()), (0, damaged.clone()), "{reader}");
        fixture.node.store().set_log_start(slot, Offset(50)).expect("it is in the log");
        assert_eq!(fixture.remedy(), Remedy::Nothing);
    }
}

#[test]
fn a_cut_before_a_lost_index_goes_back_past_unknown_damage_and_leaves_the_right_state() {
    let mut original = Fixture::with_transactions(500);
    let extents = original.extents();
    let base = extents[1].base_offset;
    let lost = vec![original.block(1, 0), original.block(1, extents[1].index.expect("it is sealed").block)];
    for has_unknown_damage in [false, true] {
        let mut fixture = original.copy(1);
        fixture.make_unreadable(lost.clone());
        assert_eq!(fixture.scrub().unrepaired, [BlockClass::Index]);
        assert_eq!(fixture.remedy(), Remedy::Drop { from: base });
        if has_unknown_damage {
            let block = fixture.block(0, (extents[0].len / BLOCK) as u32 - 10);
            fixture.flip(block);
        }
        let end = fixture.drop_damaged();
        assert!(if has_unknown_damage { (base.0 - 20..base.0).contains(&end) } else { end == base.0 }, "{end}");
        fixture.make_unreadable(Vec::new());
        fixture = fixture.cut_power();
        assert_eq!(fixture.state(), Fixture::with_transactions(end).state());
        fixture.refill();
        assert_eq!((fixture.state(), fixture.lost()), (original.state(), vec![]));
    }
}

#[test]
fn the_scrub_of_a_replica_returns_to_its_damage_after_a_restart() {
    let mut fixture = Fixture::with_records();
    let (slot, block) = (fixture.slot(), fixture.block(0, 9));
    fixture.node.store().mark_replicated(slot, false);
    fixture.flip(block);
    let damaged = fixture.scrub().damaged;
    fixture = fixture.kill();
    let began = fixture.node.now.monotonic;
    assert_eq!(fixture.scrub().damaged, damaged);
    assert!(fixture.node.now.monotonic.since(began) < INTERVAL / 10);
}

#[test]
fn a_lost_page_empties_the_log_whether_the_scrub_or_a_start_finds_it() {
    let mut original = Fixture::new(32 * MIB);
    let slot = original.slot();
    for id in 0..1100 {
        let bytes = producer_batch(&mut original.random, 1, 10, START.wall, (id, 0, 0), false);
        original.node.append(slot, &bytes, 0).expect("appended");
    }
    original = original.restart();
    original.newest_checkpoint().2.pages[0].place.copies.iter().for_each(|copy| original.damage(copy));
    let mut restarted = original.copy(1);
    assert_eq!(restarted.log().suspect_from(), Some(Offset::ZERO));
    original.scrub();
    for mut fixture in [original, restarted] {
        assert_eq!((fixture.remedy(), fixture.drop_damaged()), (Remedy::Drop { from: Offset::ZERO }, 0));
        fixture.append(100);
        fixture.node.settle();
        fixture = fixture.cut_power();
        assert_eq!((fixture.remedy(), fixture.lost()), (Remedy::Nothing, vec![]));
    }
}

#[test]
fn only_a_member_starts_without_a_checkpoint_and_then_suspects_what_it_creates() {
    let mut fixture = Fixture::with_transactions(20);
    let roots = [0, 1].map(|slot| fixture.node.superblock.map.root(ShardId(0), slot));
    fixture.make_unreadable(roots.to_vec());
    let Fixture { node, options, random, .. } = &mut fixture;
    assert!(matches!(open_member(&node.disk, options, random, &mut node.now), Err(OpenError::Device(_))));
    node.disk.set_faults(FaultPlan::none());
    roots.iter().for_each(|root| _ = node.disk.flip_bit(BlockRange::new(*root, 1), random));
    let lone = try_open(&node.disk, options, random, &mut node.now, 100_000);
    assert!(matches!(lone, Some(Err(OpenError::ShardUnreadable { .. }))));
    for _ in 0..2 {
        fixture = fixture.cut_power();
        assert!(fixture.node.report.has_unknown_loss && fixture.node.store().slots().count() == 0);
    }
    fixture.checkpoint();
    fixture.node.create(1, LogConfig::default());
    fixture.node.store().repairs().end_unknown_loss().expect("there is room");
    fixture.node.create(2, LogConfig::default());
    fixture.node.turns(200);
    let suspects = [(partition(1), Offset::ZERO)];
    assert_eq!(fixture.node.store().suspects(), suspects);
    fixture = fixture.cut_power();
    assert!(!fixture.node.report.has_unknown_loss && fixture.node.report.suspects == suspects);
    assert_eq!(fixture.drop_damaged(), 0);
    fixture.refill();
    fixture = fixture.cut_power();
    assert_eq!((fixture.node.store().suspects(), fixture.lost()), (vec![], vec![]));
}

#[test]
fn a_log_that_has_lost_a_commit_keeps_the_records_before_it() {
    let mut fixture = Fixture::new(32 * MIB);
    fixture.checkpoint();
    for _ in 0..6 {
        fixture.append(300);
        fixture.node.turns(100);
    }
    let commit = fixture.commit_with(3);
    (0..300).for_each(|_| fixture.flip(commit));
    fixture = fixture.kill();
    assert_eq!((fixture.remedy(), fixture.drop_damaged()), (Remedy::Drop { from: Offset(3) }, 3));
    fixture.refill();
    fixture = fixture.cut_power();
    assert_eq!((fixture.remedy(), fixture.lost()), (Remedy::Nothing, vec![]));
}

#[test]
fn a_tiered_log_in_a_full_namespace_takes_a_patch_and_is_emptied_to_its_log_start() {
    let mut fixture = Fixture::new(32 * MIB);
    let (slot, now) = (fixture.slot(), fixture.node.now);
    let mut state = RestartState::new(Offset(2), Offset(5), [EpochStart { epoch: LeaderEpoch(1), offset: Offset(2) }]);
    fixture.node.store().restart_with(now, slot, &mut state).expect("there is room");
    fixture.batches.resize(5, Vec::new());
    (0..60).for_each(|_| fixture.append(700));
    fixture = fixture.restart();
    let (slot, filler) = (fixture.slot(), fixture.node.create(2, LogConfig::default()));
    fixture.node.store().allow_reserve(filler, ReserveUse::Whole);
    let large = batch(&mut fixture.random, 1, 200_000, START.wall);
    while fixture.node.append(filler, &large, 0).is_ok() {}
    let block = fixture.block(0, 4);
    fixture.flip(block);
    let damaged = fixture.scrub().damaged[0];
    assert_eq!((fixture.patch_all(1), fixture.block(0, 4)), (Remedy::Nothing, block));
    assert!(fixture.fetch(damaged).as_ref() == Ok(&fixture.batches[damaged as usize]));
    let now = fixture.node.now;
    assert_eq!(fixture.node.store().repairs().empty(now, slot), Ok(TruncateOutcome::Done));
    fixture.wait_for(|event| matches!(event, LogEvent::LogStartMoved { .. }));
    fixture = fixture.cut_power();
    let log = fixture.log();
    assert!(log.log_start() == Offset(2) && log.end() == Offset(2) && log.epochs().latest().is_none());
}

#[test]
fn a_search_by_time_finds_batches_that_are_patched_or_readable_again() {
    for is_patched in [true, false] {
        let mut fixture = Fixture::new(32 * MIB);
        for _ in 0..60 {
            fixture.node.now = advance(fixture.node.now, Duration::from_millis(1));
            fixture.append(700);
        }
        fixture = fixture.restart();
        let (slot, block) = (fixture.slot(), fixture.block(0, 4));
        fixture.make_unreadable(vec![block]);
        let damaged = fixture.scrub().damaged;
        if is_patched {
            assert_eq!(fixture.patch_all(1), Remedy::Nothing);
            fixture.node.turns(100);
        } else {
            fixture.make_unreadable(Vec::new());
            fixture.scrub();
        }
        assert!(damaged.len() > 3 && fixture.remedy() == Remedy::Nothing);
        for offset in damaged {
            let time = checked(&fixture.batches[offset as usize]).header().max_timestamp;
            let found = fixture.node.store().locate_time(slot, time);
            assert!(matches!(found, Ok(Some(from)) if from.0 <= offset), "{found:?} for {offset}");
        }
    }
}
