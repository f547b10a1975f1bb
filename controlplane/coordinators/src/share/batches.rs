//! Combines state batches by Kafka's rule: the higher delivery count wins, and then the higher state.
//!
//! The result does not depend on the order of the writes, and a repeated write changes nothing.

use base::Offset;
use link::ShareStateBatch;
use std::collections::VecDeque;
use std::sync::Arc;
use wire::messages::{
    read_share_group_state_response, share_snapshot_value, share_update_value, write_share_group_state_request,
};

/// The state batches of one share partition, and of one write. A snapshot of so many takes 800 kB.
pub(super) const BATCHES_MAX: usize = 40_000;

/// The lists may be in any order, and may overlap. The result ascends, and has nothing before `start`.
pub(super) fn combine(old: &[ShareStateBatch], new: &[ShareStateBatch], start: i64) -> Arc<[ShareStateBatch]> {
    let cut = old.iter().chain(new).map(|batch| ShareStateBatch { first: batch.first.max(Offset(start)), ..*batch });
    let all: Vec<ShareStateBatch> = cut.filter(|batch| batch.first <= batch.last).collect();
    // A merge sort. Usually each list is one ascending run, so one pass is enough.
    let mut runs: VecDeque<Vec<ShareStateBatch>> = all.chunk_by(|a, b| a.last < b.first).map(Vec::from).collect();
    loop {
        let mut next = || VecDeque::from(runs.pop_front().unwrap_or_default());
        let merged = merge([next(), next()]);
        if runs.is_empty() {
            debug_assert!(merged.is_sorted_by(|a, b| a.last < b.first));
            return merged.into();
        }
        runs.push_back(merged);
    }
}

fn rank(batch: &ShareStateBatch) -> (i16, i8) {
    (batch.delivery_count, batch.delivery_state)
}

fn merge(mut runs: [VecDeque<ShareStateBatch>; 2]) -> Vec<ShareStateBatch> {
    let mut merged: Vec<ShareStateBatch> = Vec::with_capacity(runs[0].len() + runs[1].len());
    loop {
        let heads = runs.iter().filter_map(VecDeque::front);
        let Some(&winner) = heads.clone().max_by_key(|it| (std::cmp::Reverse(it.first), rank(it))) else {
            return merged;
        };
        // The next piece ends where a batch ends or begins.
        let ends = heads.map(|head| if head.first > winner.first { Offset(head.first.0 - 1) } else { head.last });
        let last = ends.fold(winner.last, Offset::min);
        match merged.last_mut().filter(|tail| tail.last.0 + 1 == winner.first.0 && rank(tail) == rank(&winner)) {
            Some(tail) => tail.last = last,
            None => merged.push(ShareStateBatch { last, ..winner }),
        }
        for run in &mut runs {
            run.pop_front_if(|head| head.last == last);
            if let Some(head) = run.front_mut() {
                head.first = head.first.max(Offset(last.0 + 1));
            }
        }
    }
}

/// Each of Kafka's schemas has its own type for a state batch.
pub(super) trait WireBatch: Sized {
    fn from_batches(batches: &[ShareStateBatch]) -> Vec<Self>;
    fn to_batches(batches: &[Self]) -> Arc<[ShareStateBatch]>;
}

macro_rules! wire_batches {
    ($($schema:ident),*) => {$(
        impl WireBatch for $schema::StateBatch {
            fn from_batches(batches: &[ShareStateBatch]) -> Vec<Self> {
                let convert = |batch: &ShareStateBatch| Self {
                    first_offset: batch.first.0,
                    last_offset: batch.last.0,
                    delivery_state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                    ..Default::default()
                };
                batches.iter().map(convert).collect()
            }

            fn to_batches(batches: &[Self]) -> Arc<[ShareStateBatch]> {
                let convert = |batch: &Self| ShareStateBatch {
                    first: Offset(batch.first_offset),
                    last: Offset(batch.last_offset),
                    delivery_state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                };
                batches.iter().map(convert).collect()
            }
        }
    )*};
}

wire_batches!(
    read_share_group_state_response,
    share_snapshot_value,
    share_update_value,
    write_share_group_state_request
);

#[cfg(test)]
mod tests {
    use super::*;
    use base::Random;

    #[test]
    fn each_offset_gets_the_highest_rank_that_any_batch_gives_it() {
        let mut random = Random::from_seed(1);
        for lowest in [0, i64::MIN, i64::MAX - 19].repeat(500) {
            let start = lowest + random.below(8) as i64;
            let mut batch = |_| ShareStateBatch {
                first: Offset(lowest + random.below(20) as i64),
                last: Offset(lowest + random.below(20) as i64),
                delivery_state: 2 * random.below(3) as i8,
                delivery_count: random.below(3) as i16,
            };
            let all: Vec<ShareStateBatch> = (0..9).map(&mut batch).collect();
            let combined = combine(&all[..4], &all[4..], start);
            for offset in (lowest..=lowest + 19).map(Offset) {
                let best = |list: &[ShareStateBatch]| {
                    list.iter().filter(|it| (it.first..=it.last).contains(&offset)).map(rank).max()
                };
                assert_eq!(best(&combined), best(&all).filter(|_| offset.0 >= start), "{all:?}");
            }
            assert!(combined.is_sorted_by(|a, b| a.last.0 + 1 < b.first.0 || rank(a) != rank(b)), "{combined:?}");
        }
    }
}
