//! Joins the share partitions of a core to its logs, its outputs and its timers.

use crate::effects::{Context, Effects, Timer};
use crate::partition_table::PartitionTable;
use crate::sharing::led_logs::LedLogs;
use base::{Monotonic, PartitionId, TimerToken};
use handoff::PartitionError;
use share::{SharePartitions, SharedLogs};

pub(crate) struct Shares {
    partitions: SharePartitions,
    /// It fires at the next deadline of the share partitions, or earlier.
    timer: Option<(Monotonic, TimerToken)>,
}

impl Shares {
    pub(crate) fn new(budget: usize) -> Shares {
        Shares { partitions: SharePartitions::new(budget), timer: None }
    }

    #[inline]
    pub(crate) fn partitions(&self) -> &SharePartitions {
        &self.partitions
    }

    /// Hands the share partitions an input, takes their outcomes, and arms the timer for their next deadline.
    #[inline(never)]
    pub(crate) fn tell<T>(
        &mut self,
        context: &mut Context<'_>,
        table: &PartitionTable,
        input: impl FnOnce(&mut SharePartitions, Monotonic, &mut dyn SharedLogs) -> T,
    ) -> T {
        let result =
            input(&mut self.partitions, context.now.monotonic, &mut LedLogs::new(context.now, context.store, table));
        self.collect_outputs(context.effects);
        result
    }

    pub(crate) fn on_epoch_ended(&mut self, effects: &mut Effects, partition: PartitionId, error: PartitionError) {
        self.partitions.on_epoch_ended(partition, error);
        self.collect_outputs(effects);
    }

    pub(crate) fn on_timer(&mut self, context: &mut Context<'_>, table: &PartitionTable) {
        context.effects.cancel_timer(self.timer.take().map(|(_, timer)| timer));
        self.tell(context, table, SharePartitions::on_time);
    }

    fn collect_outputs(&mut self, effects: &mut Effects) {
        effects.outputs().outcomes.append(&mut self.partitions.outputs().outcomes);
        let Some(deadline) = self.partitions.next_deadline() else { return };
        if self.timer.is_none_or(|(armed, _)| deadline < armed) {
            let later = self.timer.replace((deadline, effects.set_timer(deadline, Timer::Shares)));
            effects.cancel_timer(later.map(|(_, timer)| timer));
        }
    }
}
