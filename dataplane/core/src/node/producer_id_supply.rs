//! Core 0's producer ids: it gets blocks of them from the control plane and gives each core a share. So cores answer
//! InitProducerId while no control plane runs (dataplane/README.md rule 20).

use base::{CoreId, ProducerIdStock};
use std::collections::VecDeque;

/// Ids that a core gets at once.
const SHARE: u32 = 250;
/// Core 0 asks for another block when it has fewer ids than this.
const LOW: u32 = 1000;

#[derive(Debug)]
pub(crate) struct ProducerIdSupply {
    ids: ProducerIdStock,
    /// The cores that wait for a share, each once. A block has shares for only a few.
    waiting: VecDeque<CoreId>,
    /// The control plane was asked for a block and has not answered.
    is_asked: bool,
}

impl ProducerIdSupply {
    pub(crate) fn new(cores: u16) -> ProducerIdSupply {
        ProducerIdSupply { ids: ProducerIdStock::default(), waiting: (0..cores).map(CoreId).collect(), is_asked: false }
    }

    /// A client of the core needs an id soon, so the core goes before those that only lay in a stock.
    pub(crate) fn on_wanted(&mut self, core: CoreId) {
        self.waiting.retain(|other| *other != core);
        self.waiting.push_front(core);
    }

    /// The next core that waits, and the first id and the count of its share.
    pub(crate) fn next_share(&mut self) -> Option<(CoreId, (i64, u32))> {
        self.waiting.front()?;
        let share = self.ids.split(SHARE)?;
        Some((self.waiting.pop_front()?, share))
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether to ask the control plane for a block now. True once until it answers or the link breaks.
    pub(crate) fn asks_for_block(&mut self) -> bool {
        let asks = self.ids.count() < LOW && !self.is_asked;
        self.is_asked |= asks;
        asks
    }

    pub(crate) fn on_block(&mut self, first: i64, count: u32) {
        self.is_asked = false;
        self.ids.add(first, count);
    }

    pub(crate) fn on_link_down(&mut self) {
        self.is_asked = false;
    }

    pub(crate) fn count(&self) -> u32 {
        self.ids.count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_asked_for_once_and_shared_out() {
        let mut supply = ProducerIdSupply::new(2);
        assert_eq!(supply.next_share(), None);
        assert_eq!([supply.asks_for_block(), supply.asks_for_block()], [true, false]);
        supply.on_link_down();
        assert!(supply.asks_for_block(), "the question was lost with the link");
        supply.on_block(5000, LOW + SHARE);
        assert_eq!((supply.next_share(), supply.asks_for_block()), (Some((CoreId(0), (5000, SHARE))), false));
        assert_eq!((supply.next_share(), supply.asks_for_block()), (Some((CoreId(1), (5250, SHARE))), true));
    }

    #[test]
    fn each_core_of_a_large_node_gets_a_share() {
        let (mut supply, mut served) = (ProducerIdSupply::new(48), Vec::new());
        supply.on_wanted(CoreId(47));
        for block in 0..12 {
            assert!(supply.has_waiting() && supply.asks_for_block());
            supply.on_block(block * 1000, 1000);
            served.extend(std::iter::from_fn(|| supply.next_share()).map(|(core, _)| core.0));
        }
        assert!(served.into_iter().eq(std::iter::once(47).chain(0..47)) && !supply.has_waiting());
    }
}
