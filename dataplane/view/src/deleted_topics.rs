//! The names of the topics that were deleted last. A producer may still name such a topic by its id, and the next topic
//! of that name has to know which batches were refused meanwhile (dataplane/PRODUCE.md#the-first-sequence).

use base::{IdMap, TopicId};
use std::collections::VecDeque;
use std::sync::Arc;

/// With more deleted topics, the one that was deleted first is forgotten.
const DELETED_TOPICS_MAX: usize = 1024;

#[derive(Clone, Debug, Default)]
pub(crate) struct DeletedTopics {
    names: IdMap<TopicId, Arc<str>>,
    /// The oldest first.
    order: VecDeque<TopicId>,
}

impl DeletedTopics {
    pub(crate) fn name(&self, id: TopicId) -> Option<&Arc<str>> {
        self.names.get(&id)
    }

    pub(crate) fn add(&mut self, id: TopicId, name: Arc<str>) {
        if self.names.insert(id, name).is_none() {
            self.order.push_back(id);
        }
        if self.order.len() > DELETED_TOPICS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.names.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Uuid;

    #[test]
    fn the_topic_that_was_deleted_first_is_forgotten_first() {
        let id = |number: usize| TopicId(Uuid(number as u128));
        let mut deleted = DeletedTopics::default();
        (0..=DELETED_TOPICS_MAX).for_each(|number| deleted.add(id(number), number.to_string().into()));
        assert_eq!([0, 1].map(|number| deleted.name(id(number)).map(|name| &**name)), [None, Some("1")]);
        assert_eq!(deleted.names.len(), DELETED_TOPICS_MAX);
    }
}
