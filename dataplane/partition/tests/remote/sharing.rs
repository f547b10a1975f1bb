//! Share groups on a tiered partition.

use super::*;
use link::{ShareAnswer, ShareResult, ShareState, ShareTask};
use settings::{DeliverySettings, ShareOffsetReset};
use std::ops::Range;
use std::sync::Arc;

impl Node {
    /// A `read_committed` member that watches the partition.
    pub fn share_consumer(&mut self, offset_reset: ShareOffsetReset) -> Arc<ShareConsumer> {
        let settings = DeliverySettings {
            offset_reset,
            reads_committed: true,
            lock_duration: Duration::from_secs(30),
            record_locks_max: 100,
            delivery_limit: 5,
            has_dead_letters: false,
            allows_renew: false,
        };
        let connection = self.request_id();
        let consumer = Arc::new(ShareConsumer {
            connection,
            group: "g".into(),
            member: "m".into(),
            session: handoff::ShareSessionNumber(1),
            settings,
            adds_partitions: false,
        });
        self.watch_share(&consumer);
        consumer
    }

    fn watch_share(&mut self, consumer: &Arc<ShareConsumer>) {
        let entries = vec![(EntryIndex(0), partition(1))];
        self.send(Command::Share(ShareCommand::Watch { consumer: consumer.clone(), bytes_min: 1, entries }));
        self.coordinate_shares();
    }

    fn coordinate_shares(&mut self) {
        while let Some(call) = self.partitions.take_share_calls(self.now, &mut self.store).pop() {
            let result = match call.task {
                ShareTask::Read => ShareResult::State(ShareState::default()),
                _ => ShareResult::Done,
            };
            self.partitions.on_share_answer(self.now, &mut self.store, ShareAnswer { id: call.id, result });
        }
    }

    /// The acquired offsets with their delivery counts, and the bytes of their batches.
    pub fn acquire_from(
        &mut self,
        tier: &Tier,
        consumer: &Arc<ShareConsumer>,
        records_max: u32,
    ) -> (Vec<(Range<i64>, i16)>, Vec<u8>) {
        self.coordinate_shares();
        let limits = AcquireLimits {
            records_max,
            is_exact: true,
            batch_size: 500,
            bytes_max: 1 << 20,
            is_first: true,
            ready_max: 100,
        };
        let began = self.now.monotonic;
        self.send(Command::ShareAcquire(ShareAcquire {
            consumer: consumer.clone(),
            index: EntryIndex(0),
            partition: partition(1),
            limits,
            began,
        }));
        tier.serve(self);
        let acquired = self.wait_for(|node| match node.outcomes.pop()? {
            Outcome::Share(_, ShareOutcome::Acquired(_, result)) => Some(result.unwrap()),
            _ => None,
        });
        let Some(records) = acquired else { return Default::default() };
        let (bytes, _) = self.read_ranges(tier, vec![records.stored], 248 << 10);
        assert!(records.ready.first().is_none_or(|ready| bytes.starts_with(ready)));
        self.watch_share(consumer);
        (records.ranges.into_iter().map(|range| (range.offsets, range.delivery_count)).collect(), bytes)
    }
}

#[test]
fn a_share_group_starts_at_a_remote_time_and_gets_records_again() {
    let (mut node, tier) = with_remote(&[10, 200_000, 20, 700_000]);
    let consumer = node.share_consumer(ShareOffsetReset::ByDuration(Duration::from_secs(60)));
    node.reply_next(Ok(RemoteAnswer::Offset(Some(TimedOffset { offset: Offset(2), timestamp: 1, epoch: None }))));
    let stored = |size, base| stamped(&batch(2, size), base, 0);
    for (records_max, offsets, bytes) in [
        (1, 2..3, stored(200_000, 2)),
        (50, 3..6, [stored(200_000, 2), stored(20, 4)].concat()),
        (50, 6..8, stored(700_000, 6)),
        (50, 8..9, stamped(&batch(1, 10), 8, 1)),
    ] {
        let acquired = node.acquire_from(&tier, &consumer, records_max);
        assert_eq!(Vec::from_iter(acquired.0.into_iter().flat_map(|(range, _)| range)), Vec::from_iter(offsets));
        assert!(acquired.1 == bytes);
    }
    node.pass(Duration::from_secs(31));
    for is_connected in [false, true] {
        node.partitions.on_tier_connection(node.now, is_connected);
        assert_eq!(node.acquire_from(&tier, &consumer, 1).0, [], "a pause follows a failure");
    }
    node.pass(Duration::from_secs(1));
    assert_eq!(node.acquire_from(&tier, &consumer, 1).0, [(2..3, 2)]);
}
