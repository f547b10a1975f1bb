//! Divides the memory for the Fetch responses of one core among its leaders
//! (dataplane/REPLICATION.md#memory-for-responses).

use crate::options::Options;
use std::cell::Cell;
use std::rc::Rc;

/// The budget has room for so many responses of `replica.fetch.response.max.bytes`. So it never limits a cluster of three.
const FULL_RESPONSES: usize = 2;
/// A connection has a buffer of this size in any case.
const LIMIT_MIN: usize = 64 << 10;

pub(crate) struct ResponseBudget {
    limit_min: usize,
    limit_max: usize,
    /// The fetchers that have partitions.
    following: Cell<usize>,
    /// Those of them that catch up.
    catching_up: Cell<usize>,
    /// What these have got beyond their equal parts. It is at most one further budget.
    lent: Cell<usize>,
}

impl ResponseBudget {
    pub(crate) fn of(options: &Options) -> Rc<ResponseBudget> {
        let bytes = |value: i32| usize::try_from(value).unwrap_or(0);
        ResponseBudget::new(bytes(options.bytes_min), bytes(options.response_bytes_max))
    }

    /// No limit is below `bytes_min`, because a leader would then hold back each response.
    fn new(bytes_min: usize, limit_max: usize) -> Rc<ResponseBudget> {
        Rc::new(ResponseBudget {
            limit_min: LIMIT_MIN.max(bytes_min).min(limit_max),
            limit_max,
            following: Cell::new(0),
            catching_up: Cell::new(0),
            lent: Cell::new(0),
        })
    }

    fn bytes(&self) -> usize {
        FULL_RESPONSES * self.limit_max
    }

    fn part_among(&self, fetchers: usize) -> usize {
        (self.bytes() / fetchers).clamp(self.limit_min, self.limit_max)
    }
}

/// What one fetcher has of the budget.
pub(crate) struct ResponseShare {
    budget: Rc<ResponseBudget>,
    is_following: bool,
    /// Set while the fetcher catches up.
    borrowed: Option<usize>,
}

impl ResponseShare {
    pub(crate) fn new(budget: &Rc<ResponseBudget>) -> ResponseShare {
        ResponseShare { budget: Rc::clone(budget), is_following: false, borrowed: None }
    }

    pub(crate) fn set_following(&mut self, is_following: bool) {
        let was_following = std::mem::replace(&mut self.is_following, is_following);
        self.budget.following.update(|count| count + usize::from(is_following) - usize::from(was_following));
    }

    /// The `max_bytes` of the next Fetch. A fetcher catches up if its last response has used half of an equal part.
    pub(crate) fn next_limit(&mut self, last_response_bytes: usize) -> usize {
        assert!(self.is_following, "only a fetcher with partitions sends a Fetch");
        self.give_back();
        let budget = &self.budget;
        let equal_part = budget.part_among(budget.following.get());
        if last_response_bytes > equal_part / 2 {
            budget.catching_up.update(|count| count + 1);
            let wanted = budget.part_among(budget.catching_up.get()).saturating_sub(equal_part);
            let borrowed = wanted.min(budget.bytes() - budget.lent.get());
            budget.lent.update(|lent| lent + borrowed);
            self.borrowed = Some(borrowed);
        }
        equal_part + self.borrowed.unwrap_or(0)
    }

    /// No response is expected any more.
    pub(crate) fn give_back(&mut self) {
        if let Some(borrowed) = self.borrowed.take() {
            self.budget.catching_up.update(|count| count - 1);
            self.budget.lent.update(|lent| lent - borrowed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Random;

    const SETTING: usize = 10 << 20;

    fn shares(leaders: usize, bytes_min: usize, setting: usize) -> Vec<ResponseShare> {
        let budget = ResponseBudget::new(bytes_min, setting);
        let mut shares = Vec::from_iter((0..leaders).map(|_| ResponseShare::new(&budget)));
        shares.iter_mut().for_each(|share| share.set_following(true));
        shares
    }

    /// Four rounds, in which the first `behind` leaders fill each response. Returns the last limits.
    fn settle(shares: &mut [ResponseShare], behind: usize) -> Vec<usize> {
        let mut limits = vec![0; shares.len()];
        for _ in 0..4 {
            for (index, share) in shares.iter_mut().enumerate() {
                limits[index] = share.next_limit(if index < behind { limits[index] } else { 100 });
            }
        }
        limits
    }

    #[test]
    fn two_leaders_always_get_the_setting() {
        for setting in [0, 3000, SETTING, i32::MAX as usize] {
            let mut shares = shares(2, 1, setting);
            assert_eq!(shares[0].next_limit(0), setting);
            for behind in [0, 2, 1] {
                assert_eq!(settle(&mut shares, behind), [setting; 2]);
            }
        }
    }

    #[test]
    fn the_limit_shrinks_with_the_leaders_that_are_ahead_and_grows_again() {
        let mut shares = shares(29, 1, SETTING);
        let equal_part = 2 * SETTING / 29;
        for (behind, limit) in [(1, SETTING), (2, SETTING), (29, equal_part), (8, SETTING / 4), (2, SETTING)] {
            let limits = settle(&mut shares, behind);
            assert_eq!(limits[..behind], vec![limit; behind]);
            assert_eq!(limits[behind..], vec![equal_part; 29 - behind]);
        }
        for share in &mut shares[..27] {
            share.give_back();
            share.set_following(false);
        }
        assert_eq!(settle(&mut shares[27..], 0), [SETTING; 2]);
    }

    #[test]
    fn the_open_fetches_never_ask_for_more_than_two_budgets() {
        let mut shares = shares(29, 1, SETTING);
        let mut random = Random::from_seed(1);
        let mut limits = [0; 29];
        for step in 0..20_000 {
            let index = random.below(29) as usize;
            let is_full = random.below(20) < step / 1000;
            limits[index] = shares[index].next_limit(if is_full { limits[index] } else { 0 });
            assert!(limits.iter().sum::<usize>() <= 4 * SETTING);
        }
    }

    #[test]
    fn very_many_leaders_still_get_a_useful_limit() {
        assert_eq!(settle(&mut shares(1000, 1, SETTING), 1000), [LIMIT_MIN; 1000]);
        assert_eq!(settle(&mut shares(100, 1 << 20, SETTING), 100), [1 << 20; 100]);
    }
}
