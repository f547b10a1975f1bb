//! Up to which offset the records of a partition are durable.

use base::Offset;
use nvme_format::record::Version;

#[derive(Clone, Debug, Default)]
pub struct DurableEnd {
    offset: Offset,
    /// Truncations whose records are not durable yet. Appends from before a truncation may still become durable after
    /// it, but only up to its offset.
    truncations: Vec<(Version, Offset)>,
}

impl DurableEnd {
    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// Everything below the offset is durable, because a recovery found it or because the log is empty.
    pub fn reset(&mut self, offset: Offset) {
        self.offset = offset;
        self.truncations.clear();
    }

    /// The append with this version is durable. `log_end` is the present end of the log. Returns the new offset if it
    /// rose.
    pub fn advance(&mut self, version: Version, up_to: Offset, log_end: Offset) -> Option<Offset> {
        debug_assert!(self.offset <= log_end, "only appended records are durable");
        let later = self.truncations.iter().filter(|(truncation, _)| *truncation > version);
        let up_to = later.map(|(_, to)| *to).fold(up_to.min(log_end), Offset::min);
        if up_to <= self.offset {
            return None;
        }
        self.offset = up_to;
        Some(up_to)
    }

    pub fn truncate(&mut self, version: Version, to: Offset) {
        self.offset = self.offset.min(to);
        self.truncations.push((version, to));
    }

    /// Whether a truncation is not durable yet.
    pub fn has_truncations(&self) -> bool {
        !self.truncations.is_empty()
    }

    pub fn on_truncation_durable(&mut self, version: Version) {
        self.truncations.retain(|(truncation, _)| *truncation > version);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_append_from_before_a_truncation_counts_up_to_it() {
        let mut durable = DurableEnd::default();
        assert_eq!(durable.advance(Version(1), Offset(10), Offset(30)), Some(Offset(10)));
        durable.truncate(Version(3), Offset(20));
        assert_eq!(durable.advance(Version(2), Offset(30), Offset(50)), Some(Offset(20)), "offsets above 20 are new");
        assert_eq!(durable.advance(Version(4), Offset(30), Offset(50)), Some(Offset(30)));
        durable.on_truncation_durable(Version(3));
        assert_eq!(durable.advance(Version(2), Offset(40), Offset(50)), Some(Offset(40)));
        assert_eq!(durable.advance(Version(5), Offset(40), Offset(50)), None);
        durable.truncate(Version(6), Offset(5));
        assert_eq!(durable.offset(), Offset(5));
    }
}
