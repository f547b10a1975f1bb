//! One replication rate for all cores of a node.
//!
//! The throttle keeps the time until which the copied bytes have used up the rate. A partition that has to wait draws a
//! ticket. When that time has passed, the oldest ticket of the node gets one *portion* of bytes. No atomic value
//! guards other memory, so relaxed operations are enough, and no core waits for another.

use base::Monotonic;
use settings::{BrokerSettings, ReplicationSettings};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

const UNLIMITED: u64 = u64::MAX;
const PORTIONS_A_SECOND: u64 = 10;
/// Unused time that a running move may make up for.
const CREDIT_MAX: Duration = Duration::from_millis(500);
/// A ticket loses its place if it leaves the rate unused for this long. So nobody has to give a ticket back.
const PATIENCE: Duration = Duration::from_millis(20);
/// Other cores give bytes back without a message, so a waiting core looks again after this time.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// The throttles of a node. Clones share them.
#[derive(Clone, Debug)]
pub struct ReplicationThrottles {
    leader: Arc<Throttle>,
    follower: Arc<Throttle>,
    /// For the copies between the drives of the node.
    moves: Arc<Throttle>,
    /// Replicas of a failed drive may fill again. They are throttled followers, so that throttle needs a rate.
    has_failed_drive: Arc<AtomicBool>,
}

impl ReplicationThrottles {
    pub fn new(broker: &BrokerSettings) -> ReplicationThrottles {
        let settings = ReplicationSettings::of(broker);
        let throttle = |rate: Option<u64>| Throttle {
            window: settings.window,
            all_windows: settings.all_windows,
            rate: rate.unwrap_or(UNLIMITED).into(),
            ..Throttle::default()
        };
        ReplicationThrottles {
            leader: Arc::new(throttle(settings.leader_rate)),
            follower: Arc::new(throttle(settings.follower_rate)),
            moves: Arc::new(throttle(move_rate(broker))),
            has_failed_drive: Arc::default(),
        }
    }

    pub(crate) fn moves(&self) -> &Throttle {
        &self.moves
    }

    pub(crate) fn on_drive_failed(&self, now: Monotonic, broker: &BrokerSettings) {
        self.has_failed_drive.store(true, Relaxed);
        self.set_rates(now, broker);
    }

    pub(crate) fn leader(&self) -> Arc<Throttle> {
        Arc::clone(&self.leader)
    }

    pub(crate) fn follower(&self) -> &Throttle {
        &self.follower
    }

    pub(crate) fn set_rates(&self, now: Monotonic, broker: &BrokerSettings) {
        let settings = ReplicationSettings::of(broker);
        self.leader.set_rate(now, settings.leader_rate);
        let refill_rate = self.has_failed_drive.load(Relaxed).then(|| broker.refill_rate());
        self.follower.set_rate(now, settings.follower_rate.or(refill_rate));
        self.moves.set_rate(now, move_rate(broker));
    }
}

fn move_rate(broker: &BrokerSettings) -> Option<u64> {
    let rate = broker.typed().replica_alter_log_dirs_io_max_bytes_per_second;
    (rate < i64::MAX).then(|| rate.max(1).unsigned_abs())
}

/// A place among the waiting partitions of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ThrottleTicket(u64);

/// Bytes that a partition may copy.
#[derive(Clone, Copy, Debug)]
pub struct ThrottlePortion {
    bytes: u32,
    /// What the throttle has counted for it. The rate may have changed since.
    nanos: u64,
}

impl ThrottlePortion {
    pub fn bytes(self) -> u32 {
        self.bytes
    }
}

#[derive(Debug, Default)]
pub struct Throttle {
    window: Duration,
    all_windows: Duration,
    /// In bytes per second.
    rate: AtomicU64,
    /// The `Monotonic` time until which the copied bytes have used up the rate.
    used_until: AtomicU64,
    /// The `Monotonic` time after which unused rate is lost.
    credit_ends_at: AtomicU64,
    drawn_tickets: AtomicU64,
    /// Later tickets than this one give way.
    called_ticket: AtomicU64,
}

impl Throttle {
    pub(crate) fn has_rate(&self) -> bool {
        self.rate.load(Relaxed) != UNLIMITED
    }

    /// A higher rate also shortens the running wait.
    fn set_rate(&self, now: Monotonic, rate: Option<u64>) {
        let rate = rate.unwrap_or(UNLIMITED);
        let before = self.rate.swap(rate, Relaxed);
        if before < rate {
            let shortened = |wait: u64| (u128::from(wait) * u128::from(before) / u128::from(rate)) as u64;
            self.change(|until| now.0 + shortened(until.saturating_sub(now.0)));
        }
    }

    /// Whether the replicas leave the rate unused. They then give way to no client, because an operator has chosen it.
    pub fn has_unused_rate(&self, now: Monotonic) -> bool {
        Monotonic(self.used_until.load(Relaxed)) + 2 * PATIENCE < now
    }

    pub fn draw_ticket(&self) -> ThrottleTicket {
        ThrottleTicket(self.drawn_tickets.fetch_add(1, Relaxed))
    }

    /// When to try `take_portion` again.
    pub fn next_try(&self, now: Monotonic, ticket: ThrottleTicket) -> Monotonic {
        self.due_at(self.used_until.load(Relaxed), ticket).min(now + LOOK_INTERVAL)
    }

    /// Returns how many bytes the partition may copy, if it is its turn. They count at once, and `correct` follows.
    pub fn take_portion(&self, now: Monotonic, ticket: ThrottleTicket, bytes_max: u32) -> Option<ThrottlePortion> {
        let bytes = (self.rate.load(Relaxed) / PORTIONS_A_SECOND).min(bytes_max.into()).max(1) as u32;
        let take = |until| (self.due_at(until, ticket) <= now).then(|| self.with_bytes(now, until, bytes));
        self.used_until.try_update(Relaxed, Relaxed, take).ok()?;
        self.called_ticket.fetch_max(ticket.0 + 1, Relaxed);
        self.credit_ends_at.store((now + self.window).0, Relaxed);
        Some(ThrottlePortion { bytes, nanos: self.nanos_for(bytes) })
    }

    /// A partition has copied another number of bytes than were counted for it.
    pub fn correct(&self, portion: &mut ThrottlePortion, copied: u32) {
        let counted = std::mem::replace(&mut portion.nanos, self.nanos_for(copied));
        self.change(|until| until.saturating_add(portion.nanos).saturating_sub(counted));
    }

    /// Counts bytes of a replica that never waits. As in Kafka, they are forgotten after all windows.
    pub fn count(&self, now: Monotonic, bytes: u32) {
        self.change(|until| self.with_bytes(now, until, bytes).min((now + self.all_windows).0).max(until));
    }

    fn due_at(&self, used_until: u64, ticket: ThrottleTicket) -> Monotonic {
        let is_called = ticket.0 <= self.called_ticket.load(Relaxed);
        Monotonic(used_until) + if is_called { Duration::ZERO } else { PATIENCE }
    }

    /// A move begins without credit, so it has no first burst.
    fn with_bytes(&self, now: Monotonic, used_until: u64, bytes: u32) -> u64 {
        let credit = if now.0 < self.credit_ends_at.load(Relaxed) { CREDIT_MAX.as_nanos() as u64 } else { 0 };
        used_until.max(now.0.saturating_sub(credit)).saturating_add(self.nanos_for(bytes))
    }

    fn nanos_for(&self, bytes: u32) -> u64 {
        u64::from(bytes) * 1_000_000_000 / self.rate.load(Relaxed)
    }

    fn change(&self, used_until: impl Fn(u64) -> u64) {
        _ = self.used_until.try_update(Relaxed, Relaxed, |before| Some(used_until(before)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    const RATE: u32 = 10_000_000;

    fn at(millis: u64) -> Monotonic {
        Monotonic((100_000 + millis) * 1_000_000)
    }

    fn throttle(set: &[String]) -> Arc<Throttle> {
        let throttle = ReplicationThrottles::new(&settings::NodeConfig::laptop(set).unwrap().broker).leader;
        throttle.set_rate(at(0), Some(RATE.into()));
        throttle
    }

    fn portions_at(throttle: &Throttle, millis: u64) -> usize {
        std::iter::from_fn(|| throttle.take_portion(at(millis), throttle.draw_ticket(), u32::MAX)).count()
    }

    #[test]
    fn partitions_get_equal_parts_of_the_rate_however_they_lie_on_cores() {
        for batch in [300_000, 1_000_000, 2_500_000] {
            let throttle = throttle(&[]);
            let _abandoned = throttle.draw_ticket();
            let waiting = |partition: usize| (throttle.draw_ticket(), partition);
            let mut cores = [0..1, 1..9, 9..10].map(|partitions| (at(0), VecDeque::from_iter(partitions.map(waiting))));
            let mut portions = [0; 10];
            let mut looks = 0;
            while let Some((now, queue)) = cores.iter_mut().min().filter(|(now, _)| *now < at(10_000)) {
                looks += 1;
                if let Some(mut portion) = throttle.take_portion(*now, queue[0].0, u32::MAX) {
                    let (_, partition) = queue.pop_front().unwrap();
                    throttle.correct(&mut portion, batch);
                    portions[partition] += 1;
                    queue.push_back(waiting(partition));
                }
                *now = throttle.next_try(*now, queue[0].0).max(*now) + Duration::from_millis(1);
            }
            let total: u32 = portions.iter().sum();
            assert!((total * batch).abs_diff(10 * RATE) <= batch, "{portions:?}");
            assert!(portions.iter().all(|count| count.abs_diff(total / 10) <= 1), "{portions:?}");
            assert!(looks < 300 + 4 * total, "{looks}");
        }
    }

    #[test]
    fn the_windows_limit_credit_and_the_debt_of_replicas_in_sync() {
        let throttle =
            throttle(&["replication.quota.window.num=3".into(), "replication.quota.window.size.seconds=2".into()]);
        assert_eq!([0, 1900, 4000].map(|millis| portions_at(&throttle, millis)), [1, 6, 1]);
        throttle.count(at(5000), 100 * RATE);
        assert_eq!([10_900, 11_100].map(|millis| portions_at(&throttle, millis)), [0, 1]);
    }
}
