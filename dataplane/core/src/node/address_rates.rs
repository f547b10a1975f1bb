//! The quotas on new connections from one address (KIP-612). As in Kafka, a client above the rate is not counted, and is
//! closed only after its throttle time. So it cannot try again at once.

use access::{QuotaLedger, QuotaUse, QuotaWindows, Quotas};
use base::Monotonic;
use std::net::IpAddr;
use std::time::Duration;

/// Clients that wait to be closed. They take places in the waiting rooms of their cores, and a full room would keep other
/// addresses out. So with more of them, one is closed early.
const DELAYED_MAX: usize = 16;

/// `C` is a client.
#[derive(Debug)]
pub(crate) struct AddressRates<C> {
    quotas: Quotas,
    ledger: QuotaLedger,
    /// With the time at which each is closed.
    delayed: Vec<(Monotonic, C)>,
}

impl<C> AddressRates<C> {
    pub(crate) fn new() -> AddressRates<C> {
        AddressRates { quotas: Quotas::default(), ledger: QuotaLedger::default(), delayed: Vec::new() }
    }

    pub(crate) fn set_quotas(&mut self, quotas: &Quotas) {
        self.quotas = quotas.clone();
    }

    pub(crate) fn set_windows(&mut self, windows: QuotaWindows) {
        if self.ledger.windows() != windows {
            self.ledger = QuotaLedger::new(windows);
        }
    }

    /// Counts a new client and returns it, or keeps it for `next_refused`.
    pub(crate) fn admit(&mut self, now: Monotonic, address: IpAddr, client: C) -> Option<C> {
        let Some(quota) = self.quotas.of_address(address) else { return Some(client) };
        let throttle_ms = self.ledger.throttle_ms(now, quota, 1.0).min(self.ledger.windows().length_ms());
        if throttle_ms == 0 {
            self.ledger.add(now, QuotaUse { quota, amount: 1.0 });
            return Some(client);
        }
        self.delayed.push((now + Duration::from_millis(throttle_ms.into()), client));
        None
    }

    /// A client that has to be closed now.
    pub(crate) fn next_refused(&mut self, now: Monotonic) -> Option<C> {
        let is_crowded = self.delayed.len() > DELAYED_MAX;
        let at = self.delayed.iter().position(|(until, _)| is_crowded || *until <= now)?;
        Some(self.delayed.remove(at).1)
    }

    pub(crate) fn forget(&mut self, has_gone: impl Fn(&C) -> bool) {
        self.delayed.retain(|(_, client)| !has_gone(client));
    }

    pub(crate) fn has_delayed(&self) -> bool {
        !self.delayed.is_empty()
    }

    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        self.delayed.iter().map(|(until, _)| *until).min()
    }
}
