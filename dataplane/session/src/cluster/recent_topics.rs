//! The topics that clients have named last. Most requests name one of them, and to compare its name costs less than to
//! look it up in the view.

use base::TopicId;
use std::sync::Arc;
use view::{Topic, View};

const PLACES: usize = 64;

/// Each name, and each id, has one place in the list. Another topic with the same place replaces the one before.
#[derive(Debug)]
pub struct RecentTopics(Vec<Option<Arc<Topic>>>);

impl Default for RecentTopics {
    fn default() -> RecentTopics {
        RecentTopics(vec![None; PLACES])
    }
}

impl RecentTopics {
    /// To be called when the view changes.
    pub fn forget(&mut self) {
        self.0.fill(None);
    }

    pub fn by_name(&mut self, view: &View, name: &[u8]) -> Option<&Topic> {
        let place = &mut self.0[place_of_name(name)];
        if place.as_ref().is_none_or(|topic| topic.name.as_bytes() != name) {
            *place = Some(Arc::clone(view.topic(std::str::from_utf8(name).ok()?)?));
        }
        place.as_deref()
    }

    pub fn by_id(&mut self, view: &View, id: TopicId) -> Option<&Topic> {
        let place = &mut self.0[place_of_id(id)];
        if place.as_ref().is_none_or(|topic| topic.id != id) {
            *place = Some(Arc::clone(view.topic_by_id(id)?));
        }
        place.as_deref()
    }
}

/// The last bytes of names differ most.
fn place_of_name(name: &[u8]) -> usize {
    let last = name.last_chunk::<4>().map_or(0, |last| u32::from_le_bytes(*last));
    mix(last ^ name.len() as u32)
}

/// Ids of topics are random.
fn place_of_id(TopicId(id): TopicId) -> usize {
    id.0 as usize % PLACES
}

/// Fibonacci hashing (Knuth, The Art of Computer Programming, volume 3, section 6.4).
fn mix(bits: u32) -> usize {
    (bits.wrapping_mul(0x9E37_79B9) >> (u32::BITS - PLACES.ilog2())) as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::test_view::{topic, view};
    use base::Uuid;

    #[test]
    fn topics_are_found_by_name_and_id_also_if_they_share_a_place() {
        let names: Vec<String> = (0..500).map(|number| format!("topic-{number}")).collect();
        let view = view(names.iter().enumerate().map(|(id, name)| topic(id as u128 + 1, name, &[])).collect());
        let mut recent = RecentTopics::default();
        for _ in 0..2 {
            for (id, name) in names.iter().enumerate() {
                let id = TopicId(Uuid(id as u128 + 1));
                assert_eq!(recent.by_name(&view, name.as_bytes()).map(|topic| topic.id), Some(id));
                assert_eq!(recent.by_id(&view, id).map(|topic| &*topic.name), Some(&**name));
            }
        }
        assert!(recent.by_name(&view, b"other").is_none() && recent.by_name(&view, b"\xFF").is_none());
        assert!(recent.by_id(&view, TopicId(Uuid(9999))).is_none());
        recent.forget();
        assert!(recent.by_name(&View::default(), names[0].as_bytes()).is_none(), "the view has no such topic any more");
    }
}
