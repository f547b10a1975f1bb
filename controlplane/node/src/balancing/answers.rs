//! What a survey of the brokers has found.

use balancer::{RecordRules, ReplicaSizes};
use base::{NodeId, SortedMap};
use wire::messages::describe_configs_response::DescribeConfigsResourceResult;
use wire::messages::describe_log_dirs_response::DescribeLogDirsResult;

/// It has only the brokers that have answered.
#[derive(Clone, Debug, Default)]
pub(super) struct SurveyAnswers {
    directories: SortedMap<NodeId, Vec<DescribeLogDirsResult>>,
    defaults: SortedMap<NodeId, RecordRules>,
}

impl SurveyAnswers {
    pub fn add_directories(&mut self, broker: NodeId, directories: Vec<DescribeLogDirsResult>) {
        self.directories.insert(broker, directories);
    }

    pub fn add_settings(&mut self, broker: NodeId, settings: &[DescribeConfigsResourceResult]) {
        let value = |name: &str| settings.iter().find(|it| it.name == name)?.value.as_deref().map(str::to_owned);
        self.defaults.insert(broker, RecordRules::of_broker(&value));
    }

    pub fn sizes(&self) -> ReplicaSizes {
        let mut sizes = ReplicaSizes::default();
        self.directories.iter().for_each(|(node, directories)| sizes.add(node.0, directories));
        sizes
    }

    pub fn defaults(&self, broker: NodeId) -> Option<RecordRules> {
        self.defaults.get(&broker).cloned()
    }
}
