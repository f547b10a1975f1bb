//! The simulation's operations of tiered storage.

use super::Simulation;
use crate::common::advance;
use crate::model::{Op, State};
use crate::tiering::{copying, inherited_producer};
use base::*;
use pollux_nvme_log::*;
use std::rc::Rc;
use std::time::Duration;

impl Simulation {
    pub(super) fn use_tiering(&mut self) {
        let Some((id, core, slot)) = self.some_partition() else { return };
        if self.node().cores[core].store.is_truncating(slot) {
            return;
        }
        match self.random.below(8) {
            0 => self.restart_with_state(id, core, slot),
            1..=4 => self.delete_locally(id, core, slot),
            _ => self.check_copy(id, core, slot),
        }
        self.take_events();
    }

    /// For one turn, the local retention keeps nothing that is copied.
    fn delete_locally(&mut self, id: PartitionId, core: usize, slot: LogSlot) {
        let node = self.node.as_mut().expect("it runs");
        node.now = advance(node.now, Duration::from_millis(1));
        let store = &mut node.cores[core].store;
        let log = store.partition(slot);
        let before = log.local_start();
        let bases: Vec<Offset> = log.segments().map(|(segment, _)| segment.base).collect();
        let copied = before.plus(self.random.below((log.end().0 - before.0) as u64 + 1));
        store.record_high_watermark(node.now, slot, log.durable_end());
        store.configure(slot, LogConfig { retention_bytes: Some(0), ..copying(8 << 10) }).expect("it exists");
        store.set_tiered_end(slot, copied);
        node.turn();
        let store = &mut node.cores[core].store;
        store.configure(slot, LogConfig { segment_bytes: 8 << 10, ..LogConfig::default() }).expect("it exists");
        let after = store.partition(slot).local_start();
        assert!(after <= copied, "seed {}: {id} has deleted records that were not copied", self.seed);
        for base in bases.into_iter().filter(|base| before < *base && *base <= after) {
            self.histories.get_mut(&id).expect("known").push(Op::LocalStart(base.0));
            self.did(id, "local deletions");
        }
    }

    fn restart_with_state(&mut self, id: PartitionId, core: usize, slot: LogSlot) {
        let node = self.node.as_mut().expect("it runs");
        let store = &mut node.cores[core].store;
        let at = (store.partition(slot).end().0 - 20 + self.random.below(50) as i64).max(10);
        let log_start = Offset(self.random.below(at as u64) as i64);
        let count = [0, 6, 300, 1100][self.random.below(4) as usize];
        let producers: Vec<_> = (1..=count).map(|id| inherited_producer(id, at, (4..=6).contains(&id))).collect();
        let epoch = EpochStart { epoch: LeaderEpoch(self.epoch), offset: Offset::ZERO };
        let mut state = RestartState::new(log_start, Offset(at), [epoch]);
        producers.iter().for_each(|producer| state.add_producer(producer.clone()));
        if store.restart_with(node.now, slot, &mut state).is_ok() {
            let what = if store.is_truncating(slot) { "restarts with a large state" } else { "restarts with a state" };
            let state = State::continued(log_start.0..at, self.epoch, producers);
            self.histories.get_mut(&id).expect("known").push(Op::Continue(Rc::new(state)));
            self.did(id, what);
        }
    }

    fn check_copy(&mut self, id: PartitionId, core: usize, slot: LogSlot) {
        let node = self.node.as_mut().expect("it runs");
        let log = node.cores[core].store.partition(slot);
        let durable = log.untiered_segments().filter(|segment| segment.end <= log.durable_end());
        let Some(segment) = durable.take(1 + self.random.below(4) as usize).last() else { return };
        let mut state = self.histories[&id].now();
        state.apply(&Op::Truncate(segment.end.0));
        state.local_start = state.local_start.max(segment.base.0);
        let (producers, aborted) = state.producers();
        let place = format!("seed {}: {id}, {segment:?}", self.seed);
        assert_eq!(segment.may_have_aborts, !aborted.is_empty(), "{place}");
        let count_max = producers.len() / 3 + 1;
        let found = node.segment_state(core, slot, &segment, count_max);
        assert_eq!(found, (producers.into_values().collect(), aborted), "{place}");
        state.local_start = segment.base.0;
        let window = 1000 + self.random.below(segment.bytes + 1) as usize;
        assert!(node.segment_bytes(core, slot, &segment, window) == Ok(state.bytes()), "{place}");
        self.did(id, "copies compared");
    }
}
