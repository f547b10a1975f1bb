//! What producers have taken ahead of their quota. A Produce is carried out even if it is throttled, and Kafka's windows
//! forget the excess. So with the windows alone, many connections with large requests get far more than their quota.

/// Clients that connect anew for each request cannot be muted. This limits how long the others of their user pay for it.
const DEBT_MS_MAX: f64 = 300_000.0;

#[derive(Debug, Default)]
pub(crate) struct Debt {
    /// When the quota will have paid for all that was taken.
    paid_at_ms: f64,
    per_second: f64,
}

impl Debt {
    /// A change of the quota cancels the debt.
    pub(crate) fn add(&mut self, now_ms: u64, amount: f64, per_second: f64) {
        if self.per_second != per_second {
            *self = Debt { paid_at_ms: 0.0, per_second };
        }
        self.paid_at_ms = now_ms as f64 + self.ms_with(now_ms, amount);
    }

    /// How long the quota takes to pay for the debt and for `further`.
    pub(crate) fn ms_with(&self, now_ms: u64, further: f64) -> f64 {
        ((self.paid_at_ms - now_ms as f64).max(0.0) + 1000.0 * further / self.per_second).min(DEBT_MS_MAX)
    }

    pub(crate) fn is_paid(&self, now_ms: u64) -> bool {
        self.paid_at_ms <= now_ms as f64
    }
}
