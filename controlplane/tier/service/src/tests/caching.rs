//! What reads cost: downloads, memory, and time.

use super::rig::{CHUNK, LIMITS, Rig, TIMEOUT, all_rigs, plain_rig};
use super::segments::Draft;
use std::time::Duration;
use tier_format::Layout;
use tier_link::*;

/// Returns the bytes of all segments.
fn fill(rig: &mut Rig, segments: i64, batches: i64) -> u64 {
    (0..segments).map(|at| u64::from(rig.add(&Draft::at(at * batches).batches(batches as usize, 16_000)).bytes)).sum()
}

#[test]
fn a_sequential_reader_seldom_waits_and_holds_little_memory() {
    for mut rig in all_rigs(64 << 20) {
        fill(&mut rig, 16, 64);
        rig.bucket.is_slow.set(true);
        let mut round_trips = 0;
        let mut from = 0;
        while from < rig.end.0 {
            let id = rig.send_read(from, 200_000);
            while rig.outputs.is_empty() {
                assert!((1..=LIMITS.downloads as usize).contains(&rig.bucket.release()));
                round_trips += 1;
                rig.run();
            }
            let answer = rig.answer(id).unwrap();
            from = rig.complete(answer).unwrap().0.next.0;
            assert!(rig.statistics().cache_bytes <= 13 * u64::from(CHUNK));
        }
        assert_eq!(rig.bucket.gets_of(".log"), 64);
        assert_eq!(rig.bucket.gets_of(".index") + rig.bucket.gets_of(".indexes"), 0);
        assert!(round_trips <= 12, "{round_trips}");
        rig.pass(Duration::from_secs(3600));
        assert_eq!((rig.statistics().cache_bytes, rig.service.next_deadline()), (0, None));
    }
}

#[test]
fn a_reader_that_follows_another_downloads_nothing() {
    let mut rig = plain_rig();
    let bytes = fill(&mut rig, 1, 512);
    let mut offsets = [0, 0];
    for step in 0..100 {
        for (from, start) in offsets.iter_mut().zip([0, 30]) {
            if (step == 1 || step >= start) && *from < rig.end.0 {
                *from = rig.fetch(rig.request(*from, 200_000)).unwrap().0.next.0;
            }
        }
    }
    assert_eq!(offsets, [512; 2]);
    assert_eq!(rig.bucket.gets_of(".log") as u64, bytes.div_ceil(CHUNK.into()));
}

#[test]
fn hundreds_of_readers_do_not_evict_each_other() {
    const CACHE: u64 = 40 << 20;
    let mut rig = Rig::new(Layout::Aiven, SegmentOrigin::Pollux, CACHE);
    let bytes = fill(&mut rig, 200, 32);
    let mut readers: Vec<i64> = (0..200).map(|reader| reader * 32).collect();
    while !readers.is_empty() {
        rig.bucket.is_slow.set(true);
        let ids: Vec<u64> = readers.drain(..).map(|from| rig.send_read(from, 1 << 20)).collect();
        rig.settle();
        let cached = rig.statistics().cache_bytes;
        assert!(cached <= CACHE, "{cached}");
        rig.bucket.is_slow.set(false);
        for id in ids {
            let answer = rig.answer(id).unwrap();
            readers.extend(Some(rig.complete(answer).unwrap().0.next.0).filter(|next| next % 32 != 0));
        }
    }
    let statistics = rig.statistics();
    assert_eq!(statistics.read_bytes, bytes);
    assert!(statistics.downloaded_bytes < bytes * 11 / 10, "{statistics:?}");
}

#[test]
fn a_batch_above_the_cache_reaches_a_reader_that_never_waits() {
    let draft = Draft::at(0).batches(1, 3 << 20);
    for mut rig in all_rigs(100_000) {
        rig.add(&draft);
        rig.bucket.is_slow.set(true);
        let answer = (0..20).find_map(|_| {
            rig.bucket.release();
            let id = rig.send_read(0, u32::MAX);
            rig.core(CoreToTier::Abandon { id });
            rig.answer(id)
        });
        assert!(rig.complete(answer.clone().unwrap()).unwrap().1 == draft.log);
        assert!(rig.outputs.is_empty() && rig.statistics().downloaded_bytes < 4 << 20);

        // A slow client gets the rest of its answer from a second download.
        rig.bucket.is_slow.set(false);
        rig.pass(Duration::from_secs(100));
        assert_eq!(rig.statistics().cache_bytes, 0);
        assert!(rig.complete(answer.unwrap()).unwrap().1 == draft.log);
        assert!(rig.statistics().downloaded_bytes < 7 << 20);
    }
}

#[test]
fn a_silent_store_fills_the_queue_but_cached_records_are_served() {
    let mut rig = Rig::new(Layout::Local, SegmentOrigin::Kafka, 1 << 20);
    fill(&mut rig, 4, 1);
    rig.control(ControlToTier::Limits(TierLimits { downloads: 1, waiting_reads: 1, ..LIMITS }));
    rig.fetch(rig.request(3, 1)).unwrap();
    rig.bucket.is_slow.set(true);
    let [running, queued, refused, cached] = [0, 1, 2, 3].map(|from| rig.send_read(from, 1));
    assert_eq!(rig.answer(refused), Some(Err(RemoteError::Throttled)));
    assert!(rig.answer(cached).unwrap().is_ok());
    assert_eq!(rig.statistics().waiting_reads, 2);
    rig.pass(TIMEOUT);
    assert_eq!(rig.answer(queued), Some(Err(RemoteError::Unavailable)));
    rig.pass(3 * TIMEOUT);
    assert_eq!(rig.answer(running), Some(Err(RemoteError::Unavailable)));
}

#[test]
fn the_quota_holds_the_rate_and_never_cuts_an_answer() {
    let mut rig = plain_rig();
    fill(&mut rig, 1, 10);
    rig.control(ControlToTier::Limits(TierLimits { fetch_bytes_per_second: Some(100_000), ..LIMITS }));
    let mut bytes = 0;
    for _ in 0..600 {
        match rig.fetch(rig.request(0, 1 << 20)) {
            Ok((records, _)) => bytes += records.length,
            Err(error) => assert_eq!(error, RemoteError::Throttled),
        }
        rig.pass(Duration::from_millis(100));
    }
    assert!((5_500_000..6_500_000).contains(&bytes), "{bytes}");
    rig.control(ControlToTier::Limits(LIMITS));
    assert_eq!(rig.consume(0, 1).1, None);
}

#[test]
fn records_that_the_core_does_not_take_use_no_quota() {
    let mut rig = plain_rig();
    fill(&mut rig, 1, 10);
    rig.control(ControlToTier::Limits(TierLimits { fetch_bytes_per_second: Some(1), ..LIMITS }));
    rig.ask(RemoteRequest::Records(RecordsRequest { ready_max: 0, ..rig.request(0, 1 << 20) })).unwrap();
    assert_eq!(rig.consume(0, 1 << 20).1, None);
    assert_eq!(rig.consume(0, 1 << 20).1, Some(RemoteError::Throttled));
}

#[test]
fn the_index_cache_keeps_to_its_size() {
    // Only the default size of 1 GiB yields to so little memory.
    let mut rig = Rig::with_memory(16 * 5000);
    fill(&mut rig, 10, 8);
    for (index_cache_bytes, downloads) in [(1 << 20, 10), (5000, 20), (0, 20), (1 << 30, 20)] {
        rig.control(ControlToTier::Limits(TierLimits { index_cache_bytes, ..LIMITS }));
        rig.bucket.gets.take();
        for segment in (0..10).chain(0..10) {
            // The reader is forgotten, so each read needs the offset index.
            rig.pass(Duration::from_secs(15));
            rig.fetch(rig.request(segment * 8 + 5, 1)).unwrap();
            assert!(rig.statistics().index_cache_bytes <= index_cache_bytes);
        }
        assert_eq!(rig.bucket.gets_of(".index"), downloads);
    }
}

#[test]
fn a_read_that_fails_after_its_fetch_has_ended_counts_as_an_error() {
    let mut rig = plain_rig();
    fill(&mut rig, 1, 1);
    rig.bucket.is_slow.set(true);
    rig.bucket.is_down.set(true);
    let id = rig.send_read(0, 1);
    rig.core(CoreToTier::Abandon { id });
    rig.settle();
    assert_eq!(rig.statistics().read_errors, 1);
    assert_eq!(rig.statistics().failing_partitions, 0, "one failure is no reason for an alarm");
}
