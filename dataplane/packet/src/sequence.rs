//! TCP's sequence numbers, which wrap around (RFC 9293, section 3.4).

use std::ops::Add;

/// A sequence number as it stands in a header.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seq(pub u32);

impl Seq {
    /// How far this number lies after `other`. Negative if it lies before.
    pub fn after(self, other: Seq) -> i32 {
        self.0.wrapping_sub(other.0) as i32
    }
}

/// Positions in a stream have 64 bits. Only their low 32 bits count here.
impl Add<u64> for Seq {
    type Output = Seq;

    fn add(self, bytes: u64) -> Seq {
        Seq(self.0.wrapping_add(bytes as u32))
    }
}
