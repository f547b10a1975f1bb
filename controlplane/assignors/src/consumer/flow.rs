//! A minimum-cost flow of partitions from pools to members, by successive shortest paths.
//!
//! A path starts at a pool with free partitions and ends at a member with too few. Each member on the way takes a
//! partition from one pool and returns one to the next. A partition costs 1 if its member did not have it before.

use std::collections::VecDeque;

/// The numbers of partitions that one member has from one pool.
pub(super) struct Share {
    pub pool: usize,
    pub member: usize,
    pub previous: u32,
    pub assigned: u32,
}

/// What a path can do with a share in one direction.
struct Step {
    cost: i32,
    /// The partitions that can pass at this cost.
    capacity: u32,
}

/// The length of a path. Counting the steps keeps the shortest paths free of circles.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Distance {
    cost: i32,
    steps: u32,
}

impl Distance {
    fn after(self, step: &Step) -> Distance {
        Distance { cost: self.cost + step.cost, steps: self.steps + 1 }
    }
}

/// A member or a pool.
#[derive(Clone, Default)]
struct Node {
    /// The load of a member, or the free partitions of a pool.
    partitions: u32,
    shares: Vec<usize>,
    /// From the nearest pool with free partitions.
    distance: Option<Distance>,
    /// No shortest path arrives through the shares before this index.
    next_share: usize,
    is_queued: bool,
}

pub(super) struct Flow<'a> {
    pool_sizes: &'a [u32],
    /// All members of the group, and then all pools.
    nodes: Vec<Node>,
    first_pool: usize,
    /// The nodes that the current shares link.
    members: Vec<usize>,
    pools: Vec<usize>,
}

impl<'a> Flow<'a> {
    pub fn new(pool_sizes: &'a [u32], members: usize) -> Flow<'a> {
        let nodes = vec![Node::default(); members + pool_sizes.len()];
        Flow { pool_sizes, nodes, first_pool: members, members: Vec::new(), pools: Vec::new() }
    }

    /// Fills empty shares so that the loads of their members differ by at most 1. Returns whether that is possible.
    pub fn spread_evenly(&mut self, shares: &mut [Share]) -> bool {
        self.link(shares);
        let quota = self.free_partitions() / self.members.len() as u32;
        self.fill_to_quota(shares, quota) && self.hand_out_remainder(shares, quota)
    }

    /// After `spread_evenly` has failed: whether a path leads from the partitions that are left over to this member.
    pub fn is_crowded_member(&self, member: usize) -> bool {
        self.nodes[member].distance.is_some()
    }

    /// The same for a pool. All subscribers of a crowded pool are crowded.
    pub fn is_crowded_pool(&self, pool: usize) -> bool {
        self.nodes[self.first_pool + pool].distance.is_some()
    }

    fn link(&mut self, shares: &[Share]) {
        for node in self.members.drain(..).chain(self.pools.drain(..)) {
            self.nodes[node] = Node::default();
        }
        for (index, share) in shares.iter().enumerate() {
            debug_assert_eq!(share.assigned, 0);
            let pool = self.first_pool + share.pool;
            if self.nodes[pool].shares.is_empty() {
                self.nodes[pool].partitions = self.pool_sizes[share.pool];
                self.pools.push(pool);
            }
            if self.nodes[share.member].shares.is_empty() {
                self.members.push(share.member);
            }
            self.nodes[pool].shares.push(index);
            self.nodes[share.member].shares.push(index);
        }
    }

    fn free_partitions(&self) -> u32 {
        self.pools.iter().map(|&pool| self.nodes[pool].partitions).sum()
    }

    /// Returns whether every member has reached the quota.
    fn fill_to_quota(&mut self, shares: &mut [Share], quota: u32) -> bool {
        for share in shares.iter_mut() {
            let kept = share.previous.min(quota - self.nodes[share.member].partitions);
            self.pass(share, share.member, kept);
        }
        let mut waiting = self.members.clone();
        loop {
            waiting.retain(|&member| self.nodes[member].partitions < quota);
            if waiting.is_empty() {
                return true;
            }
            self.measure_distances(shares);
            if self.least_cost(&waiting).is_none() {
                return false;
            }
            for &member in &waiting {
                self.fill_member(shares, member, quota);
            }
        }
    }

    /// Gives one more partition to the members for which it costs least. Returns whether none is left over.
    fn hand_out_remainder(&mut self, shares: &mut [Share], quota: u32) -> bool {
        let mut waiting = self.members.clone();
        // First come the members that stay unchanged with one more, and last those that stay unchanged without it.
        waiting.sort_by_cached_key(|&member| {
            let previous: u32 = self.nodes[member].shares.iter().map(|&share| shares[share].previous).sum();
            (previous != quota + 1, previous == quota)
        });
        while self.free_partitions() > 0 {
            self.measure_distances(shares);
            let Some(cost) = self.least_cost(&waiting) else { return false };
            for &member in &waiting {
                if self.nodes[member].distance.is_some_and(|distance| distance.cost == cost) {
                    self.fill_member(shares, member, quota + 1);
                }
            }
            waiting.retain(|&member| self.nodes[member].partitions == quota);
        }
        true
    }

    fn least_cost(&self, members: &[usize]) -> Option<i32> {
        members.iter().filter_map(|&member| self.nodes[member].distance).map(|distance| distance.cost).min()
    }

    /// The algorithm of Bellman and Ford. No circle has a negative cost, because partitions take only shortest paths.
    fn measure_distances(&mut self, shares: &[Share]) {
        let mut queue = VecDeque::new();
        for &index in self.members.iter().chain(&self.pools) {
            let is_source = self.is_source(index);
            let node = &mut self.nodes[index];
            node.next_share = 0;
            node.distance = is_source.then(Distance::default);
            node.is_queued = is_source;
            queue.extend(is_source.then_some(index));
        }
        while let Some(from) = queue.pop_front() {
            self.nodes[from].is_queued = false;
            let start = self.nodes[from].distance.expect("a path leads to each node in the queue");
            assert!((start.steps as usize) < self.nodes.len(), "a shortest path has no circle");
            for place in 0..self.nodes[from].shares.len() {
                let share = &shares[self.nodes[from].shares[place]];
                let to = self.other_end(share, from);
                let step = step_to(share, to);
                let node = &mut self.nodes[to];
                if step.capacity > 0 && node.distance.is_none_or(|known| start.after(&step) < known) {
                    node.distance = Some(start.after(&step));
                    if !std::mem::replace(&mut node.is_queued, true) {
                        queue.push_back(to);
                    }
                }
            }
        }
    }

    /// Raises a member's load towards `load`, as far as paths of the measured length allow.
    fn fill_member(&mut self, shares: &mut [Share], member: usize, load: u32) {
        while self.nodes[member].partitions < load {
            let mut path = self.path_to(shares, member);
            let Some(source) = path.pop() else { return };
            let wanted = (load - self.nodes[member].partitions).min(self.nodes[source].partitions);
            let capacities = path.iter().map(|&to| step_to(&shares[self.arriving_share(to)], to).capacity);
            let count = capacities.fold(wanted, u32::min);
            for &to in path.iter().rev() {
                self.pass(&mut shares[self.arriving_share(to)], to, count);
            }
        }
    }

    /// The nodes of a shortest path, from the member back to a pool with free partitions. Empty if there is none.
    fn path_to(&mut self, shares: &[Share], member: usize) -> Vec<usize> {
        let mut path = vec![member];
        while let Some(&to) = path.last().filter(|&&node| !self.is_source(node)) {
            if self.is_dead_end(to) {
                path.pop();
                continue;
            }
            let share = &shares[self.arriving_share(to)];
            let from = self.other_end(share, to);
            let step = step_to(share, to);
            let is_shortest = self.nodes[from].distance.map(|start| start.after(&step)) == self.nodes[to].distance;
            if step.capacity > 0 && is_shortest && !self.is_dead_end(from) {
                path.push(from);
            } else {
                self.nodes[to].next_share += 1;
            }
        }
        path
    }

    /// Passes partitions through a share to one of its ends.
    fn pass(&mut self, share: &mut Share, to: usize, count: u32) {
        let from = self.other_end(share, to);
        self.nodes[from].partitions -= count;
        self.nodes[to].partitions += count;
        share.assigned = if to == share.member { share.assigned + count } else { share.assigned - count };
    }

    fn is_source(&self, node: usize) -> bool {
        node >= self.first_pool && self.nodes[node].partitions > 0
    }

    fn is_dead_end(&self, node: usize) -> bool {
        let node = &self.nodes[node];
        node.distance.is_none() || node.next_share == node.shares.len()
    }

    fn arriving_share(&self, node: usize) -> usize {
        self.nodes[node].shares[self.nodes[node].next_share]
    }

    fn other_end(&self, share: &Share, node: usize) -> usize {
        if node == share.member { self.first_pool + share.pool } else { share.member }
    }
}

/// A member takes its previous partitions first, and returns them last.
fn step_to(share: &Share, node: usize) -> Step {
    let &Share { member, previous, assigned, .. } = share;
    let member_takes = node == member;
    match member_takes {
        true if assigned < previous => Step { cost: 0, capacity: previous - assigned },
        true => Step { cost: 1, capacity: u32::MAX },
        false if assigned > previous => Step { cost: -1, capacity: assigned - previous },
        false => Step { cost: 0, capacity: assigned },
    }
}
