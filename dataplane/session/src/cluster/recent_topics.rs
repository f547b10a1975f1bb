//! The topics that clients have named last. Most requests name one of them, and to compare its name costs less than to
//! look it up in the view.

use crate::cluster::client_view::ClientView;
use base::{CoreId, PartitionId, PartitionIndex, TopicId};
use std::sync::Arc;
use view::{Topic, View};

const PLACES: usize = 64;
/// The cores of so many of a topic's first partitions are remembered.
const CORES_MAX: usize = 1024;

#[derive(Clone, Debug)]
pub struct RecentTopic {
    topic: Arc<Topic>,
    /// For each partition that a client has named and that this node leads, its core.
    cores: Vec<Option<CoreId>>,
}

impl RecentTopic {
    /// Puts a topic into a place, and keeps the memory of the one before.
    fn replace(place: &mut Option<RecentTopic>, topic: &Arc<Topic>) {
        let mut cores = place.take().map(|before| before.cores).unwrap_or_default();
        cores.clear();
        *place = Some(RecentTopic { topic: Arc::clone(topic), cores });
    }

    pub fn topic(&self) -> &Topic {
        &self.topic
    }

    /// As `ClientView::locate`, without the reason of a failure.
    #[inline(always)]
    pub fn locate(&mut self, cluster: &ClientView<'_>, index: i32) -> Option<(PartitionId, CoreId)> {
        let at = usize::try_from(index).ok()?;
        if let Some(Some(core)) = self.cores.get(at) {
            return Some((PartitionId { topic: self.topic.id, index: PartitionIndex(index) }, *core));
        }
        self.locate_in_view(cluster, index, at)
    }

    #[inline(never)]
    fn locate_in_view(&mut self, cluster: &ClientView<'_>, index: i32, at: usize) -> Option<(PartitionId, CoreId)> {
        let (partition, core) = cluster.locate(Some(&self.topic), index, false).ok()?;
        if at < CORES_MAX {
            self.cores.resize(self.cores.len().max(at + 1), None);
            self.cores[at] = Some(core);
        }
        Some((partition, core))
    }
}

/// Each name, and each id, has one place in the list. Another topic with the same place replaces the one before.
#[derive(Debug)]
pub struct RecentTopics(Vec<Option<RecentTopic>>);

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

    #[inline]
    pub fn by_name(&mut self, view: &View, name: &[u8]) -> Option<&mut RecentTopic> {
        let place = &mut self.0[place_of_name(name)];
        if place.as_ref().is_none_or(|recent| recent.topic.name.as_bytes() != name) {
            RecentTopic::replace(place, view.topic(std::str::from_utf8(name).ok()?)?);
        }
        place.as_mut()
    }

    pub fn by_id(&mut self, view: &View, id: TopicId) -> Option<&mut RecentTopic> {
        let place = &mut self.0[place_of_id(id)];
        if place.as_ref().is_none_or(|recent| recent.topic.id != id) {
            RecentTopic::replace(place, view.topic_by_id(id)?);
        }
        place.as_mut()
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
                assert_eq!(recent.by_name(&view, name.as_bytes()).map(|recent| recent.topic.id), Some(id));
                assert_eq!(recent.by_id(&view, id).map(|recent| &*recent.topic.name), Some(&**name));
            }
        }
        assert!(recent.by_name(&view, b"other").is_none() && recent.by_name(&view, b"\xFF").is_none());
        assert!(recent.by_id(&view, TopicId(Uuid(9999))).is_none());
        recent.forget();
        assert!(recent.by_name(&View::default(), names[0].as_bytes()).is_none(), "the view has no such topic any more");
    }
}
