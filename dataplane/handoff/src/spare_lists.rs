//! Emptied lists whose memory serves later messages.

const USUAL_BYTES_MAX: usize = 256 << 10;

/// It keeps `BYTES_MAX` of memory, and frees further lists.
#[derive(Debug)]
pub struct SpareLists<T, const BYTES_MAX: usize = USUAL_BYTES_MAX> {
    lists: Vec<Vec<T>>,
    /// The sum of their capacities.
    items: usize,
}

impl<T, const BYTES_MAX: usize> Default for SpareLists<T, BYTES_MAX> {
    fn default() -> Self {
        SpareLists { lists: Vec::new(), items: 0 }
    }
}

impl<T, const BYTES_MAX: usize> SpareLists<T, BYTES_MAX> {
    /// An empty list. It has no memory if none is spare.
    #[inline]
    pub fn take(&mut self) -> Vec<T> {
        let list = self.lists.pop().unwrap_or_default();
        self.items -= list.capacity();
        list
    }

    /// Empties the list, and keeps its memory if there is room.
    #[inline]
    pub fn keep(&mut self, mut list: Vec<T>) {
        if list.capacity() > 0 && (self.items + list.capacity()) * size_of::<T>() <= BYTES_MAX {
            list.clear();
            self.items += list.capacity();
            self.lists.push(list);
        }
    }

    /// Moves all lists of `other` here.
    #[inline]
    pub fn append(&mut self, other: &mut Self) {
        while !other.lists.is_empty() {
            self.keep(other.take());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_come_back_empty_and_their_memory_is_limited() {
        const BYTES_MAX: usize = 1000;
        let mut used = SpareLists::<u8, BYTES_MAX>::default();
        (0..3).for_each(|_| used.keep(vec![7u8; BYTES_MAX / 2]));
        let mut spare = SpareLists::default();
        spare.append(&mut used);
        let taken = [spare.take(), spare.take(), spare.take(), used.take()];
        assert_eq!(taken.each_ref().map(Vec::capacity), [BYTES_MAX / 2, BYTES_MAX / 2, 0, 0]);
        assert!(taken.iter().all(Vec::is_empty));
    }
}
