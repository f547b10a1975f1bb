//! Core 0's producer ids: it gets blocks of them from the control plane and gives each core a share. So cores answer
//! InitProducerId while no control plane runs (dataplane/README.md rule 20).

use base::ProducerIdStock;

/// Ids that a core gets at once.
const SHARE: u32 = 250;
/// Core 0 asks for another block when it has fewer ids than this.
const LOW: u32 = 1000;

#[derive(Debug, Default)]
pub(crate) struct ProducerIdSupply {
    ids: ProducerIdStock,
    /// The control plane was asked for a block and has not answered.
    is_asked: bool,
}

impl ProducerIdSupply {
    /// The first id and the count of a core's next share, if any are left.
    pub(crate) fn next_share(&mut self) -> Option<(i64, u32)> {
        self.ids.split(SHARE)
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
        let mut supply = ProducerIdSupply::default();
        assert_eq!(supply.next_share(), None);
        assert_eq!([supply.asks_for_block(), supply.asks_for_block()], [true, false]);
        supply.on_link_down();
        assert!(supply.asks_for_block(), "the question was lost with the link");
        supply.on_block(5000, LOW + SHARE);
        assert_eq!((supply.next_share(), supply.asks_for_block()), (Some((5000, SHARE)), false));
        assert_eq!((supply.next_share(), supply.asks_for_block()), (Some((5250, SHARE)), true));
    }
}
