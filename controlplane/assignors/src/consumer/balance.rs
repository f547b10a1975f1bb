//! Decides how many partitions each member gets from each pool.
//!
//! The result has the least sum of squared loads, and among all such results it moves the fewest partitions. The method
//! is Fujishige's decomposition: try to give every member the average load, rounded down or up. If that fails, some pools
//! have too few subscribers. Those subscribers then read nothing else, so the group falls into two independent parts.

use super::flow::{Flow, Share};
use base::ColdSort;

/// Sets `assigned` in all shares. They are sorted by pool and member, before and after.
pub(super) fn balance(pool_sizes: &[u32], members: usize, shares: &mut [Share]) {
    let mut flow = Flow::new(pool_sizes, members);
    let mut parts = vec![&mut *shares];
    while let Some(part) = parts.pop() {
        if part.is_empty() || flow.spread_evenly(part) {
            continue;
        }
        part.iter_mut().for_each(|share| share.assigned = 0);
        // A share between the parts stays empty: it links a crowded member to a pool that others can read.
        part.cold_sort_by_key(|share| (flow.is_crowded_member(share.member), flow.is_crowded_pool(share.pool)));
        let light_end = part.partition_point(|share| !flow.is_crowded_member(share.member));
        let crowded_start = part.partition_point(|share| !flow.is_crowded_pool(share.pool));
        assert!(light_end > 0 && crowded_start < part.len(), "both parts are smaller than the whole");
        let (others, crowded) = part.split_at_mut(crowded_start);
        parts.push(&mut others[..light_end]);
        parts.push(crowded);
    }
    shares.cold_sort_by_key(|share| (share.pool, share.member));
}
