//! The streams application. One subtopology copies a source topic into a repartition topic, and a second one counts
//! from there into a store. The first has no state, so its source may grow.

use super::topics::REPARTITION;
use crate::{Checked, Violation};
use wire::messages::streams_group_heartbeat_request::{Subtopology, TopicInfo, Topology};

pub const CHANGELOG: &str = "streams-counts-changelog";
/// Both internal topics have so many partitions.
pub const STATEFUL_TASKS: i32 = 3;
const COPYING: &str = "0";
const COUNTING: &str = "1";

#[derive(Clone, Copy, Debug)]
pub struct Application {
    pub source: &'static str,
}

impl Application {
    pub fn topology(self) -> Topology {
        let internal = |name: &str, partitions| vec![TopicInfo { name: name.into(), partitions, ..Default::default() }];
        let copying = Subtopology {
            subtopology_id: COPYING.into(),
            source_topics: vec![self.source.into()],
            repartition_sink_topics: vec![REPARTITION.into()],
            ..Default::default()
        };
        let counting = Subtopology {
            subtopology_id: COUNTING.into(),
            repartition_source_topics: internal(REPARTITION, STATEFUL_TASKS),
            state_changelog_topics: internal(CHANGELOG, 0),
            ..Default::default()
        };
        Topology { subtopologies: vec![copying, counting], ..Default::default() }
    }

    pub fn inputs(self) -> [&'static str; 2] {
        [self.source, REPARTITION]
    }

    pub fn subtopology_of(self, input: &str) -> &'static str {
        if input == self.source { COPYING } else { COUNTING }
    }

    pub fn input_of(self, subtopology: &str) -> Checked<&'static str> {
        let input = self.inputs().into_iter().find(|input| self.subtopology_of(input) == subtopology);
        input.ok_or_else(|| Violation(format!("the topology has no subtopology {subtopology}")))
    }
}
