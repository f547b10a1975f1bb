//! Evens out one measure between the open brokers.
//!
//! A trial moves the heaviest replicas between pairs of brokers, and so finds the levels that racks and space allow.
//! That would give a new broker all of the largest topic. So a second attempt reaches the same levels with an equal
//! part of the partitions of every size. Each step lowers the sum of the squared loads, so the search ends.

use super::draft::{Draft, Measure};
use base::{ColdSort, SortedSet};

/// Brokers that differ by at most this much are balanced.
pub(crate) const TOLERANCE_PERCENT: i64 = 5;
/// A plan aims lower, so that the cluster stays balanced for a while.
pub(crate) const AIM_PERCENT: i64 = 2;
/// An exchange copies at most so many bytes for each byte by which it narrows a gap.
pub(crate) const COST_PER_GAIN_MAX: i64 = 4;

pub(super) fn even_out(draft: &mut Draft<'_>, measure: Measure) {
    let order = draft.heaviest_first(&|partition| draft.is_free(partition) && draft.measure(partition) == measure);
    let mut trial = Levelling::new(draft.clone(), measure, &order);
    if !trial.round(TOLERANCE_PERCENT) {
        return;
    }
    while trial.round(AIM_PERCENT) {}
    let mut sampled = draft.clone();
    move_sample(&mut sampled, &trial.draft, measure, &order);
    let mut second = Levelling::new(sampled, measure, &order);
    while second.round(AIM_PERCENT) {}
    let is_as_even = second.spread() <= trial.spread().max(trial.mean * TOLERANCE_PERCENT / 100)
        || second.spread() - trial.spread() <= trial.mean * AIM_PERCENT / 100;
    let is_as_cheap = second.copied() <= trial.copied() + trial.copied() / 10;
    *draft = if is_as_even && is_as_cheap { second.draft } else { trial.draft };
}

/// A broker that has to lose a quarter of its load gives away about every fourth partition of `order`.
fn move_sample(draft: &mut Draft<'_>, goal: &Draft<'_>, measure: Measure, order: &[usize]) {
    let surplus = |draft: &Draft<'_>, broker: usize| draft.load(broker, measure) - goal.load(broker, measure);
    let at_start: Vec<i64> = (0..draft.brokers.len()).map(|broker| surplus(draft, broker)).collect();
    let takers: Vec<usize> = draft.open_brokers().filter(|broker| at_start[*broker] < 0).collect();
    let mut movable = vec![0; at_start.len()];
    for &partition in order {
        draft.replicas(partition).iter().for_each(|broker| movable[*broker] += draft.weight(partition));
    }
    let mut owed = vec![0.0; at_start.len()];
    for &partition in order {
        let weight = draft.weight(partition);
        let mut givers = draft.replicas(partition).to_vec();
        for &broker in &givers {
            owed[broker] += weight as f64 * at_start[broker] as f64 / movable[broker] as f64;
        }
        givers.retain(|broker| surplus(draft, *broker) >= weight);
        givers.cold_sort_by(|one, other| owed[*other].total_cmp(&owed[*one]));
        // If all replicas moved together, old and new brokers would share no partition, and could not pass on leaders.
        // So each further broker gives its replica only if it owes half a replica more.
        let mut threshold = 0.0;
        for from in givers {
            if owed[from] <= threshold {
                break;
            }
            let fits = |to: &usize| -surplus(draft, *to) >= weight && draft.may_move(partition, from, *to);
            let lack = |to: &usize| surplus(draft, *to) as f64 / at_start[*to] as f64;
            if let Some(to) = takers.iter().copied().filter(fits).max_by(|one, other| lack(one).total_cmp(&lack(other)))
            {
                draft.replace(partition, from, to);
                owed[from] -= weight as f64;
                threshold += weight as f64 / 2.0;
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Piece {
    weight: i64,
    partition: usize,
}

struct Levelling<'a> {
    draft: Draft<'a>,
    measure: Measure,
    /// The replicas of each broker that may move.
    pieces: Vec<SortedSet<Piece>>,
    mean: i64,
}

impl<'a> Levelling<'a> {
    fn new(draft: Draft<'a>, measure: Measure, movable: &[usize]) -> Levelling<'a> {
        let mut pieces = vec![Vec::new(); draft.brokers.len()];
        for &partition in movable {
            let piece = Piece { weight: draft.weight(partition), partition };
            draft.replicas(partition).iter().for_each(|broker| pieces[*broker].push(piece));
        }
        let total: i64 = draft.open_brokers().map(|broker| draft.load(broker, measure)).sum();
        let mean = total / draft.open_brokers().count().max(1) as i64;
        Levelling { draft, measure, pieces: pieces.into_iter().map(SortedSet::from_iter).collect(), mean }
    }

    fn load(&self, broker: usize) -> i64 {
        self.draft.load(broker, self.measure)
    }

    fn spread(&self) -> i64 {
        let loads = || self.draft.open_brokers().map(|broker| self.load(broker));
        loads().max().unwrap_or(0) - loads().min().unwrap_or(0)
    }

    fn copied(&self) -> i64 {
        let of_broker = |broker: usize| self.pieces[broker].iter().map(move |piece| self.price(*piece, broker));
        self.draft.open_brokers().flat_map(of_broker).sum()
    }

    /// What has to be copied if the piece ends on this broker.
    fn price(&self, piece: Piece, broker: usize) -> i64 {
        if self.draft.is_new(piece.partition, broker) { piece.weight } else { 0 }
    }

    fn differ(&self, from: usize, to: usize, percent: i64) -> bool {
        self.load(from) - self.load(to) > (self.load(to) * percent / 100).max(1)
    }

    /// Narrows the widest gaps first. It does not return to a pair that has failed. True if anything has moved.
    fn round(&mut self, percent: i64) -> bool {
        let mut takers: Vec<usize> = self.draft.open_brokers().collect();
        let mut givers = vec![takers.clone(); self.pieces.len()];
        let mut has_moved = false;
        while let Some(to) = takers.iter().copied().min_by_key(|broker| self.load(*broker)) {
            let fullest = givers[to].iter().copied().max_by_key(|broker| self.load(*broker));
            match fullest.filter(|from| self.differ(*from, to, percent)) {
                None => takers.retain(|broker| *broker != to),
                Some(from) if self.narrow(from, to) => has_moved = true,
                Some(from) => givers[to].retain(|broker| *broker != from),
            }
        }
        has_moved
    }

    /// The lightest comes first.
    fn offers(&self, from: usize, to: usize) -> Vec<Piece> {
        self.pieces[from].iter().copied().filter(|piece| self.draft.may_move(piece.partition, from, to)).collect()
    }

    fn narrow(&mut self, from: usize, to: usize) -> bool {
        let offers = self.offers(from, to);
        let Some(lightest) = offers.first() else { return false };
        // A broker that passes the mean would have to be corrected by further copies.
        let to_mean = (self.load(from) - self.mean).min(self.mean - self.load(to));
        let mut budget = if to_mean >= lightest.weight { to_mean } else { (self.load(from) - self.load(to)) / 2 };
        if budget < lightest.weight {
            return self.exchange(from, to, &offers);
        }
        let (cheap, dear): (Vec<Piece>, Vec<Piece>) =
            offers.iter().rev().partition(|piece| self.price(**piece, to) <= self.price(**piece, from));
        for piece in cheap.into_iter().chain(dear) {
            if piece.weight <= budget && self.draft.accepts(piece.partition, to) {
                budget -= piece.weight;
                self.shift(piece, from, to);
            }
        }
        true
    }

    /// Every offer is more than half of the gap. Moves one all the same, or swaps it for a lighter one.
    fn exchange(&mut self, from: usize, to: usize, offers: &[Piece]) -> bool {
        let gap = self.load(from) - self.load(to);
        let cost_per_gain = if self.differ(from, to, TOLERANCE_PERCENT) { COST_PER_GAIN_MAX } else { 1 };
        let returns = self.offers(to, from);
        let mut best = None;
        for &given in offers {
            let ideal = returns.partition_point(|piece| piece.weight < given.weight - gap / 2);
            for taken in [None, returns[..ideal].last().copied(), returns.get(ideal).copied()] {
                let gain = gap - (gap - 2 * (given.weight - taken.map_or(0, |piece| piece.weight))).abs();
                let return_cost = taken.map_or(0, |piece| self.price(piece, from) - self.price(piece, to));
                let worth = gain * cost_per_gain - (self.price(given, to) - self.price(given, from) + return_cost);
                if gain > 0 && worth >= 0 {
                    best = best.max(Some((worth, given, taken)));
                }
            }
        }
        let Some((_, given, taken)) = best else { return false };
        self.shift(given, from, to);
        if let Some(taken) = taken {
            self.shift(taken, to, from);
        }
        true
    }

    fn shift(&mut self, piece: Piece, from: usize, to: usize) {
        self.draft.replace(piece.partition, from, to);
        self.pieces[from].remove(&piece);
        self.pieces[to].insert(piece);
    }
}
