//! Makes a plan beside the main loop, because that visits every partition.

use super::answers::SurveyAnswers;
use balancer::{
    BalanceGoal, BalancePlan, BrokerFacts, BrokerRole, Inventory, Obstacle, PartitionName, RecordRules, ReplicaState,
    plan_moves,
};
use base::{NodeId, SortedMap, SortedSet};
use image::topics::ids;
use image::{MetadataImage, PartitionRegistration, Resource, TopicImage};
use wire::KafkaString;

#[derive(Clone, Debug)]
pub struct PlanJob {
    pub(super) image: MetadataImage,
    pub(super) roles: SortedMap<i32, BrokerRole>,
    pub(super) answers: SurveyAnswers,
    pub(super) evens_out: bool,
}

#[derive(Clone, Debug)]
pub struct FinishedPlan {
    pub(super) plan: BalancePlan,
    /// Every open broker and every partition has taken part in evening out.
    pub(super) is_even: bool,
    /// The topics that would move if a broker with safe settings could take them.
    pub(super) held_back: SortedSet<KafkaString>,
}

pub(super) fn replica_state(topic: &TopicImage, partition: &PartitionRegistration) -> ReplicaState {
    ReplicaState {
        topic_id: topic.id.0,
        replicas: ids(&partition.replicas),
        in_sync: ids(&partition.isr),
        leader: partition.leader.map(|leader| leader.0),
        adding: ids(&partition.adding),
        removing: ids(&partition.removing),
    }
}

impl PlanJob {
    pub(crate) fn run(self) -> FinishedPlan {
        let sizes = self.answers.sizes();
        let mut inventory = Inventory::default();
        let mut evens_out = self.evens_out;
        for (id, mut role) in self.roles {
            if role == BrokerRole::Open && !sizes.knows(id) {
                role = BrokerRole::Kept;
                evens_out = false;
            }
            let broker = self.image.cluster.broker(NodeId(id));
            let is_barred = broker.is_none_or(|it| !it.has_uncordoned_directory());
            let rack = broker.and_then(|it| it.rack.as_deref().map(str::to_owned));
            inventory.brokers.push(BrokerFacts {
                id,
                rack,
                role,
                is_barred,
                space: sizes.space(id),
                roomiest_drive: sizes.roomiest_drive(id),
                evicts: sizes.evicts(id),
                defaults: self.answers.defaults(NodeId(id)),
            });
        }
        for topic in self.image.topics.names().filter_map(|(_, id)| self.image.topics.get(id)) {
            if let Some(own) = self.image.overrides(&Resource::topic(topic.name.clone())) {
                inventory.topic_rules.insert(topic.name.clone(), RecordRules::of_topic(&|name| own.get(name).cloned()));
            }
            for (index, partition) in &topic.partitions {
                let name = PartitionName { topic: topic.name.clone(), index: index.0 };
                inventory.partitions.push(sizes.facts(name, replica_state(topic, partition)));
            }
        }
        let plan = plan_moves(&inventory, BalanceGoal { evens_out, uses_reserve: false, takes_risks: false });
        let blocked = plan.blocked.iter().filter(|(_, obstacle)| *obstacle == Obstacle::StricterSettings);
        let mut held_back: SortedSet<KafkaString> = blocked.map(|(name, _)| name.topic.clone()).collect();
        if evens_out {
            held_back.extend(plan.risks.iter().map(|risk| risk.topic.clone()));
        }
        FinishedPlan { is_even: evens_out && plan.unsettled == 0 && held_back.is_empty(), held_back, plan }
    }
}
