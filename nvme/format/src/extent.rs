//! Slabs and extents: their sizes and places.

use crate::codec::{FieldReader, Malformed, Sink, Stored, stored};
use base::{BLOCK_SIZE, Block, BlockRange};
use std::fmt;

/// Size of the smallest extent in bytes. A partition with any data takes at least this much.
pub const EXTENT_UNIT: u64 = 64 * 1024;
pub const EXTENT_UNIT_BLOCKS: u64 = EXTENT_UNIT / BLOCK_SIZE as u64;
/// Size of the largest extent in bytes.
pub(crate) const EXTENT_MAX: u64 = 64 * 1024 * 1024;

const _: () = assert!(EXTENT_UNIT.is_multiple_of(BLOCK_SIZE as u64) && EXTENT_UNIT.is_power_of_two());
const _: () = assert!(EXTENT_MAX.is_multiple_of(EXTENT_UNIT) && EXTENT_MAX.is_power_of_two());

/// Number of a slab, counted from the start of the slab region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SlabId(pub u32);

impl fmt::Display for SlabId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Size of an extent: `EXTENT_UNIT` times two to the power of this number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ExtentOrder(u8);

impl ExtentOrder {
    pub const SMALLEST: ExtentOrder = ExtentOrder(0);
    pub const LARGEST: ExtentOrder = ExtentOrder((EXTENT_MAX / EXTENT_UNIT).trailing_zeros() as u8);

    pub fn new(order: u8) -> Option<ExtentOrder> {
        (order <= Self::LARGEST.0).then_some(ExtentOrder(order))
    }

    /// Returns the smallest order whose extents hold `bytes`.
    pub fn holding(bytes: u64) -> Option<ExtentOrder> {
        let units = bytes.div_ceil(EXTENT_UNIT).max(1).checked_next_power_of_two()?;
        ExtentOrder::new(units.trailing_zeros() as u8)
    }

    pub fn number(self) -> u8 {
        self.0
    }

    pub fn next(self) -> ExtentOrder {
        ExtentOrder((self.0 + 1).min(Self::LARGEST.0))
    }

    pub fn units(self) -> u64 {
        1 << self.0
    }

    pub const fn bytes(self) -> u64 {
        EXTENT_UNIT << self.0
    }

    pub fn blocks(self) -> u64 {
        EXTENT_UNIT_BLOCKS << self.0
    }
}

/// Place and size of an extent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ExtentAddress {
    pub start: Block,
    pub order: ExtentOrder,
}

impl ExtentAddress {
    /// Returns the blocks of a part of the extent. `from` and `to` are multiples of the block size.
    pub fn range(self, from: u64, to: u64) -> BlockRange {
        let block = BLOCK_SIZE as u64;
        assert!(from < to && to <= self.order.bytes() && from.is_multiple_of(block) && to.is_multiple_of(block));
        BlockRange::new(Block(self.start.0 + from / block), ((to - from) / block) as u32)
    }

    pub fn whole(self) -> BlockRange {
        self.range(0, self.order.bytes())
    }
}

stored! {
    SlabId { 0 };
    ExtentAddress { start, order } if |extent| extent.start.0 < 1 << 48;
}

impl Stored<'_> for ExtentOrder {
    fn encode(&self, sink: &mut impl Sink) {
        self.0.encode(sink);
    }

    fn decode(reader: &mut FieldReader<'_>) -> Result<ExtentOrder, Malformed> {
        ExtentOrder::new(reader.read()?).ok_or(Malformed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_are_powers_of_two_of_the_unit() {
        assert_eq!(ExtentOrder::holding(0), Some(ExtentOrder::SMALLEST));
        assert_eq!(ExtentOrder::holding(EXTENT_UNIT), Some(ExtentOrder::SMALLEST));
        assert_eq!(ExtentOrder::holding(EXTENT_UNIT + 1).map(ExtentOrder::bytes), Some(2 * EXTENT_UNIT));
        assert_eq!(ExtentOrder::holding(EXTENT_MAX), Some(ExtentOrder::LARGEST));
        assert_eq!(ExtentOrder::holding(EXTENT_MAX + 1), None);
        assert_eq!(ExtentOrder::holding(u64::MAX), None);
        assert_eq!(ExtentOrder::LARGEST.next(), ExtentOrder::LARGEST);
    }

    #[test]
    fn a_part_of_an_extent_is_whole_blocks() {
        let extent = ExtentAddress { start: Block(100), order: ExtentOrder::SMALLEST };
        assert_eq!(extent.range(4096, 12288), BlockRange::new(Block(101), 2));
        assert_eq!(extent.whole(), BlockRange::new(Block(100), 16));
    }
}
