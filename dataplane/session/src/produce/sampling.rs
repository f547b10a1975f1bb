//! Chooses the Produce requests whose time is split into stages (dataplane/PRODUCE.md#where-the-time-goes).
//!
//! A sample has a weight, which is the inverse of the chance that its request had. So the histograms describe all
//! requests, although a busy core samples a smaller share of them than a quiet one.

use base::{Monotonic, Random};
use handoff::BatchTimes;
use std::time::Duration;

/// A busy core samples one of so many requests on average.
const MEAN_GAP: u16 = 32;
/// A request is always sampled if its core has had no other one for so long.
const QUIET_NANOS: u64 = 100_000_000;

#[derive(Debug)]
pub struct Sampler {
    last_request: Monotonic,
    /// The number of requests up to the next sample, and including it.
    left: u16,
    /// Its own numbers, so that sampling changes no other random choice of the core.
    random: Random,
}

impl Sampler {
    pub fn new(seed: u64) -> Sampler {
        let mut sampler = Sampler { last_request: Monotonic::ZERO, left: 0, random: Random::from_seed(seed) };
        sampler.draw_gap();
        sampler
    }

    /// A request begins. Returns how many requests it stands for, which is 0 if it is not sampled.
    #[inline]
    pub fn weigh(&mut self, now: Monotonic) -> u16 {
        if now.0.wrapping_sub(std::mem::replace(&mut self.last_request, now).0) >= QUIET_NANOS {
            return 1;
        }
        self.left -= 1;
        if self.left > 0 {
            return 0;
        }
        self.draw_gap();
        MEAN_GAP
    }

    /// The gaps are random. A fixed one would always meet the same request of a periodic load.
    #[cold]
    fn draw_gap(&mut self) {
        self.left = 1 + self.random.below(u64::from(2 * MEAN_GAP - 1)) as u16;
    }
}

/// A sampled request that was answered in this turn.
#[derive(Clone, Copy, Debug)]
pub struct SampledProduce {
    pub weight: u16,
    /// As `AnsweredRequest::took`.
    pub took: Duration,
    /// Those of the batch that was answered last.
    pub times: BatchTimes,
}

/// The parts of the time of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProduceStages {
    pub wait: Duration,
    pub commit: Duration,
    pub followers: Duration,
}

impl SampledProduce {
    /// The answer came so long after the beginning of its turn. The stages add up to `took` and `within_turn`.
    pub fn stages(&self, within_turn: Duration) -> ProduceStages {
        let whole = self.took + within_turn;
        let commit = Duration::from_nanos(self.times.commit_nanos).min(whole);
        let followers = Duration::from_nanos(self.times.followers_nanos).min(whole - commit);
        ProduceStages { wait: whole - commit - followers, commit, followers }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sum of the weights for each place in a burst.
    fn weights(bursts: u64, length: usize, pause: Duration) -> Vec<u64> {
        let mut sampler = Sampler::new(1);
        let mut now = Monotonic::ZERO;
        let mut sums = vec![0; length];
        for _ in 0..bursts {
            now = now + pause;
            sums.iter_mut().for_each(|sum| *sum += u64::from(sampler.weigh(now)));
        }
        sums
    }

    #[test]
    fn each_request_of_a_periodic_load_counts_alike() {
        const BURSTS: u64 = 50_000;
        for length in [2, 5, 32, 33, 64] {
            for pause in [Duration::from_millis(1), Duration::from_secs(1)] {
                let sums = weights(BURSTS, length, pause);
                assert!(sums.iter().all(|sum| sum.abs_diff(BURSTS) < BURSTS / 10), "{pause:?}: {sums:?}");
            }
        }
    }

    #[test]
    fn a_quiet_core_samples_each_request_and_a_busy_one_few() {
        assert_eq!(weights(7, 1, Duration::from_nanos(QUIET_NANOS)), [7]);
        let mut sampler = Sampler::new(1);
        let samples = (0..32_000).filter(|_| sampler.weigh(Monotonic(1)) > 0).count();
        assert!((900..1100).contains(&samples), "{samples}");
    }
}
