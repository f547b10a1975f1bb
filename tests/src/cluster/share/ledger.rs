//! What the consumers of one queue have seen, and the rules that it must keep.

use super::session::{Acquired, Decision};
use crate::Result;
use crate::applications::share::delivery::{Acknowledgement, Delivery, value_at};
use crate::applications::share::letters::{Cause, DeadLetter};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Instant;

pub(super) const DELIVERIES_MAX: i16 = 5;
pub(super) const DELIVERED_AGAIN: &str = "was delivered after its confirmed";
pub(super) const NEVER_DELIVERED: &str = "was never delivered";
pub(super) const NO_LETTER: &str = "was rejected, and has no dead letter";

#[derive(Clone, Copy, Debug)]
struct Confirmation {
    kind: Acknowledgement,
    count: i16,
    received: Instant,
}

#[derive(Debug, Default)]
struct History {
    counts: Vec<i16>,
    /// An acknowledgement may be stored although its confirmation is lost.
    sent: Vec<Acknowledgement>,
    confirmations: Vec<Confirmation>,
    letters: u32,
}

#[derive(Default)]
pub(super) struct Ledger {
    records: BTreeMap<i64, History>,
    /// The first rule that was broken.
    finding: Option<String>,
    confirmed_requests: usize,
    /// Without those whose lock had expired. That needs no kill.
    failed_requests: usize,
    counts: BTreeMap<String, usize>,
}

impl Ledger {
    fn count(&mut self, what: &str) {
        *self.counts.entry(what.to_owned()).or_default() += 1;
    }

    fn find(&mut self, offset: i64, what: &str) {
        self.finding.get_or_insert_with(|| format!("offset {offset} {what}: {:?}", self.records[&offset]));
    }

    /// `asked` is a time before the fetch was sent.
    pub(super) fn delivered(&mut self, record: &Acquired, asked: Instant) {
        let Delivery { offset, count } = record.delivery;
        let history = self.records.entry(offset).or_default();
        history.counts.push(count);
        let mut earlier = history.confirmations.iter().filter(|confirmation| confirmation.received < asked);
        let forgotten = earlier.rfind(|one| one.kind != Acknowledgement::Release || one.count >= count).copied();
        if let Some(Confirmation { kind, count: before, .. }) = forgotten {
            self.find(offset, &format!("{DELIVERED_AGAIN} {kind:?} of delivery {before}, with the count {count}"));
        }
        if !(1..=DELIVERIES_MAX).contains(&count) || record.value != Some(value_at(offset)) {
            self.find(offset, &format!("came with the count {count} and the value {:?}", record.value));
        }
        self.count("delivery");
    }

    pub(super) fn sending(&mut self, decisions: &[Decision]) {
        for decision in decisions {
            self.records.entry(decision.delivery.offset).or_default().sent.push(decision.kind);
        }
    }

    pub(super) fn confirmed(&mut self, decisions: &[Decision], received: Instant) {
        self.confirmed_requests += 1;
        for &Decision { delivery, kind } in decisions {
            let confirmation = Confirmation { kind, count: delivery.count, received };
            self.records.entry(delivery.offset).or_default().confirmations.push(confirmation);
            self.count(&format!("confirmed {kind:?}"));
        }
    }

    pub(super) fn failed(&mut self, reason: &str) {
        self.failed_requests += usize::from(!reason.ends_with("INVALID_RECORD_STATE"));
        self.count(&format!("request without confirmation: {reason}"));
    }

    pub(super) fn letter(&mut self, letter: &DeadLetter) {
        let history = self.records.entry(letter.offset).or_default();
        history.letters += 1;
        let is_first = history.letters == 1;
        let is_due = match letter.cause {
            Cause::Rejected => history.sent.contains(&Acknowledgement::Reject),
            Cause::DeliveryLimit => letter.count == DELIVERIES_MAX,
        };
        if !is_due {
            self.find(letter.offset, &format!("has a dead letter without a reason, {letter:?}"));
        }
        self.count(&if is_first { format!("dead letter: {:?}", letter.cause) } else { "dead letter: repeated".into() });
        if letter.key.is_none() {
            self.count("dead letter without a copy");
        }
    }

    pub(super) fn ensure_no_finding(&self) -> Result<()> {
        self.finding.clone().map_or(Ok(()), |finding| Err(finding.into()))
    }

    /// Each of these records must have an accept or a dead letter.
    pub(super) fn ensure_settled(&self, offsets: Range<i64>) -> Result<()> {
        for offset in offsets {
            let history = self.records.get(&offset).ok_or_else(|| format!("offset {offset} {NEVER_DELIVERED}"))?;
            if history.letters > 0 {
                continue;
            }
            if history.sent.contains(&Acknowledgement::Reject) {
                return Err(format!("offset {offset} {NO_LETTER}: {history:?}").into());
            }
            if !history.sent.contains(&Acknowledgement::Accept) {
                return Err(format!("offset {offset} has neither come again nor a dead letter: {history:?}").into());
            }
        }
        Ok(())
    }

    pub(super) fn confirmed_requests(&self) -> usize {
        self.confirmed_requests
    }

    pub(super) fn failed_requests(&self) -> usize {
        self.failed_requests
    }

    pub(super) fn counts(&self) -> &BTreeMap<String, usize> {
        &self.counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Acknowledgement::{Accept, Reject, Release};
    use std::time::Duration;

    const MOMENT: Duration = Duration::from_millis(1);

    fn record(count: i16) -> Acquired {
        Acquired { delivery: Delivery { offset: 0, count }, value: Some(value_at(0)) }
    }

    fn with_confirmed(kind: Acknowledgement, received: Instant) -> Ledger {
        let mut ledger = Ledger::default();
        let decisions = [Decision { delivery: record(1).delivery, kind }];
        ledger.delivered(&record(1), received - MOMENT);
        ledger.sending(&decisions);
        ledger.confirmed(&decisions, received);
        ledger
    }

    #[test]
    fn a_confirmation_binds_the_fetches_after_it() {
        let now = Instant::now();
        let allows = |kind, record, asked| {
            let mut ledger = with_confirmed(kind, now);
            ledger.delivered(&record, asked);
            ledger.ensure_no_finding().is_ok()
        };
        for kind in [Accept, Reject] {
            assert!(allows(kind, record(2), now - MOMENT));
            assert!(!allows(kind, record(2), now + MOMENT));
        }
        assert!(allows(Release, record(2), now + MOMENT));
        assert!(!allows(Release, record(1), now + MOMENT));
        assert!(!allows(Release, record(DELIVERIES_MAX + 1), now + MOMENT));
        assert!(!allows(Release, Acquired { value: None, ..record(2) }, now + MOMENT));
    }

    #[test]
    fn only_an_accept_or_a_due_letter_settles_a_record() {
        let accepted = with_confirmed(Accept, Instant::now());
        assert!(accepted.ensure_settled(0..1).is_ok() && accepted.ensure_settled(0..2).is_err());
        let settles = |kind, cause, count| {
            let mut ledger = with_confirmed(kind, Instant::now());
            assert!(ledger.ensure_settled(0..1).is_err());
            ledger.letter(&DeadLetter { offset: 0, count, cause, key: None });
            ledger.ensure_settled(0..1).and(ledger.ensure_no_finding()).is_ok()
        };
        assert!(settles(Reject, Cause::Rejected, 1));
        assert!(settles(Release, Cause::DeliveryLimit, DELIVERIES_MAX));
        assert!(!settles(Release, Cause::Rejected, 1));
        assert!(!settles(Release, Cause::DeliveryLimit, 1));
    }
}
