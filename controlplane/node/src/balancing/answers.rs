//! What a survey of the brokers has found.

use balancer::ReplicaSizes;
use base::NodeId;
use std::collections::BTreeMap;
use wire::messages::describe_log_dirs_response::DescribeLogDirsResult;

/// The log directories of each broker that has answered.
#[derive(Clone, Debug, Default)]
pub(super) struct SurveyAnswers(BTreeMap<NodeId, Vec<DescribeLogDirsResult>>);

impl SurveyAnswers {
    pub fn add(&mut self, broker: NodeId, directories: Vec<DescribeLogDirsResult>) {
        self.0.insert(broker, directories);
    }

    pub fn sizes(&self) -> ReplicaSizes {
        let mut sizes = ReplicaSizes::default();
        self.0.iter().for_each(|(node, directories)| sizes.add(node.0, directories));
        sizes
    }
}
