//! How much of each quota is used. Every core has a ledger of the whole node: it adds what its own clients use, and
//! what the other cores report.

use crate::quota::debt::Debt;
use crate::quota::quotas::{Quota, QuotaKey, QuotaKind};
use crate::quota::sampled_rate::{QuotaWindows, SampledRate};
use base::{Monotonic, SortedMap};
use std::collections::VecDeque;

/// An account takes about 0.5 KiB with the default windows. With more accounts, the further client ids of each user
/// share one. With twice as many, all further users share one. So many names neither take memory nor escape a quota.
const ACCOUNTS_MAX: usize = 16_384;

/// So many old accounts are looked at for each new one. The ledger needs no timer to forget them.
const SWEPT_AN_ACCOUNT: usize = 4;

/// So much of a quota is used.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct QuotaUse {
    pub quota: Quota,
    pub amount: f64,
}

#[derive(Debug, Default)]
pub struct QuotaLedger {
    windows: QuotaWindows,
    accounts: SortedMap<QuotaKey, Account>,
    /// The keys of all accounts, in the order in which they are looked at.
    sweep: VecDeque<QuotaKey>,
}

#[derive(Debug, Default)]
struct Account {
    rate: SampledRate,
    /// Only for Produce.
    debt: Option<Debt>,
}

impl QuotaLedger {
    pub fn new(windows: QuotaWindows) -> QuotaLedger {
        QuotaLedger { windows, ..QuotaLedger::default() }
    }

    pub fn windows(&self) -> QuotaWindows {
        self.windows
    }

    /// Returns the key of the account that was charged.
    pub fn add(&mut self, now: Monotonic, used: QuotaUse) -> QuotaKey {
        let key = self.account_key(now, used.quota);
        let open = || {
            self.sweep.push_back(key);
            Account::default()
        };
        let account = self.accounts.entry(key).or_insert_with(open);
        account.rate.add(self.windows, now.millis(), used.amount);
        if key.is_of(QuotaKind::Produce) {
            account.debt.get_or_insert_default().add(now.millis(), used.amount, used.quota.per_second);
        }
        debug_assert_eq!(self.accounts.len(), self.sweep.len());
        key
    }

    /// How long a client has to pause if it uses `amount` now. The amount is not added.
    pub fn throttle_ms(&mut self, now: Monotonic, quota: Quota, amount: f64) -> u32 {
        // As in Kafka, the attempt begins a sample. The span of the samples grows from then on.
        let key = self.add(now, QuotaUse { quota, amount: 0.0 });
        let Account { rate, debt } = &self.accounts[&key];
        // A debt matters only beyond the longest time that the windows can span.
        let debt_ms = debt.as_ref().map_or(0, |debt| debt.ms_with(now.millis(), amount) as u64);
        let for_debt = debt_ms.saturating_sub(self.windows.span_ms_max()) as u32;
        rate.throttle_ms(self.windows, now.millis(), amount, quota.per_second).max(for_debt)
    }

    fn account_key(&mut self, now: Monotonic, quota: Quota) -> QuotaKey {
        let key = quota.key;
        if self.accounts.contains_key(&key) {
            return key;
        }
        self.forget_some(now);
        match self.accounts.len() / ACCOUNTS_MAX {
            0 => key,
            1 => quota.key_of_all_clients(),
            _ => key.of_all_users(),
        }
    }

    fn forget_some(&mut self, now: Monotonic) {
        for _ in 0..SWEPT_AN_ACCOUNT {
            let Some(key) = self.sweep.pop_front() else { return };
            let account = self.accounts.get_mut(&key).expect("the sweep has the keys of the accounts");
            let is_paid = account.debt.as_ref().is_none_or(|debt| debt.is_paid(now.millis()));
            if account.rate.expire(self.windows, now.millis()) && is_paid {
                self.accounts.remove(&key);
            } else {
                self.sweep.push_back(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quota::quotas::Quotas;
    use std::time::Duration;

    #[test]
    fn many_names_neither_take_memory_nor_escape_their_quota() {
        let mut quotas = Quotas::default();
        quotas.apply(&[("client-id".into(), None)], &[("producer_byte_rate".into(), 100.0)]);
        let quota = |user: &str, client: &str| quotas.find(QuotaKind::Produce, user, client).unwrap();
        let used = |user: &str, client: &str| QuotaUse { quota: quota(user, client), amount: 500.0 };
        let mut ledger = QuotaLedger::default();
        let start = Monotonic::ZERO;
        for client in 0..ACCOUNTS_MAX + 100 {
            ledger.add(start, used("eve", &client.to_string()));
        }
        assert_eq!(ledger.accounts.len(), ACCOUNTS_MAX + 1);
        assert!(ledger.throttle_ms(start, quota("eve", "new"), 1.0) > 0);
        assert_eq!(ledger.throttle_ms(start, quota("alice", "new"), 1.0), 0);
        for user in 0..ACCOUNTS_MAX + 100 {
            ledger.add(start, used(&user.to_string(), "client"));
        }
        assert_eq!(ledger.accounts.len(), 2 * ACCOUNTS_MAX + 1);
        for client in 0..ACCOUNTS_MAX / 2 {
            ledger.add(start + Duration::from_secs(11), used("alice", &format!("later-{client}")));
        }
        assert!(ledger.accounts.len() <= ACCOUNTS_MAX / 2, "old accounts are forgotten");
    }
}
