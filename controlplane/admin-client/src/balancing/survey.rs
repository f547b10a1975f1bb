//! All that a plan needs to know.

use super::cordons::{ALL_DRIVES, CORDON};
use super::newest::take_newest;
use super::observation::observe;
use super::stored::{read_drive_rate, read_throttles, read_topic_rules};
use crate::nodes::describe_cluster;
use crate::settings::{SettingsOwner, describe_settings};
use balancer::{
    BrokerFacts, BrokerRole, DriveContents, Initiator, Inventory, RecordRules, ReplicaSizes, ThrottleHolder,
};
use base::{SortedMap, SortedSet};
use client::{ClientResult as Result, Cluster, ErrorKind, Metadata, Subject, Target, check};
use wire::ApiKey;

pub struct PlacementSurvey {
    /// It has every broker. Those that are down, or have no directory that works, are `BrokerRole::Kept`.
    pub inventory: Inventory,
    pub metadata: Metadata,
    /// The running brokers that know the setting `cordoned.log.dirs`.
    pub can_cordon: SortedSet<i32>,
    /// The brokers for which an operator has set a rate of replication.
    pub own_rates: SortedSet<i32>,
    /// The same for the moves between their drives.
    pub own_drive_rates: SortedSet<i32>,
    /// The drives of each running broker.
    pub drives: SortedMap<i32, Vec<DriveContents>>,
    /// The brokers that have topics which this user may not describe.
    pub hiding: SortedSet<i32>,
}

/// Fails unless every running broker answers.
pub fn survey_placement(cluster: &mut Cluster) -> Result<PlacementSurvey> {
    cluster.retry(|cluster| {
        let (mut seen, metadata) = observe(cluster, None)?;
        let all = seen.partitions.iter().map(|(name, state)| (name.clone(), state.replicas.clone())).collect();
        take_newest(cluster, &mut seen, &metadata, &all);
        let mut survey = PlacementSurvey {
            inventory: Inventory::default(),
            metadata,
            can_cordon: SortedSet::new(),
            own_rates: SortedSet::new(),
            own_drive_rates: SortedSet::new(),
            drives: SortedMap::new(),
            hiding: SortedSet::new(),
        };
        let mut racks: SortedMap<i32, Option<String>> = SortedMap::new();
        racks.extend(seen.partitions.values().flat_map(|state| &state.replicas).map(|id| (*id, None)));
        for broker in describe_cluster(cluster)?.brokers {
            racks.insert(broker.broker_id, broker.rack.as_deref().map(str::to_owned));
        }
        let mut sizes = ReplicaSizes::default();
        for (id, rack) in racks {
            let facts = match seen.up.contains(&id) {
                true => survey.ask_broker(cluster, id, &mut sizes)?,
                false => BrokerFacts { id, role: BrokerRole::Kept, ..Default::default() },
            };
            survey.inventory.brokers.push(BrokerFacts { rack, ..facts });
        }
        survey.inventory.partitions =
            seen.partitions.into_iter().map(|(name, state)| sizes.facts(name, state)).collect();
        let defaults: SortedSet<&RecordRules> = survey.inventory.brokers.iter().flat_map(|it| &it.defaults).collect();
        if defaults.len() > 1 {
            let topics = survey.metadata.topics.keys().map(|name| ThrottleHolder::Topic(name.as_str().into()));
            survey.inventory.topic_rules = read_topic_rules(cluster, &Vec::from_iter(topics))?;
        }
        Ok(survey)
    })
}

impl PlacementSurvey {
    fn ask_broker(&mut self, cluster: &mut Cluster, id: i32, sizes: &mut ReplicaSizes) -> Result<BrokerFacts> {
        let version = cluster.version(Target::Node(id), ApiKey::DescribeLogDirs, 5)?;
        let response = cluster.call(Target::Node(id), version, &ReplicaSizes::request(version))?;
        check(response.error_code, None, Subject::Node(id))?;
        sizes.add(id, &response.results);
        let topics = response.results.iter().flat_map(|directory| &directory.topics).map(|topic| topic.name.as_str());
        let unlisted: Vec<&str> = topics.filter(|name| !self.metadata.topics.contains_key(*name)).collect();
        let mut answers = cluster.metadata(Some(&unlisted))?.topics.into_values();
        self.hiding.extend(answers.any(|it| it.is_err_and(|error| error.kind() == ErrorKind::Denied)).then_some(id));
        let mut rates = read_throttles(cluster, &[ThrottleHolder::Node(id)])?.into_values().flatten().flatten();
        self.own_rates.extend(rates.any(|rate| Initiator::of_value(&rate).is_none()).then_some(id));
        self.drives.insert(id, response.results.iter().map(DriveContents::of).collect());
        if response.results.len() > 1 {
            let rate = read_drive_rate(cluster, id)?;
            self.own_drive_rates.extend(rate.is_some_and(|rate| Initiator::of_value(&rate).is_none()).then_some(id));
        }
        let settings = describe_settings(cluster, SettingsOwner::Node(id))?;
        let defaults = RecordRules::of_broker(&|name| settings.iter().find(|it| it.name == name)?.value.clone());
        let cordon = settings.into_iter().find(|setting| setting.name == CORDON && !setting.read_only);
        self.can_cordon.extend(cordon.is_some().then_some(id));
        let is_cordoned = cordon.is_some_and(|setting| setting.value.as_deref() == Some(ALL_DRIVES))
            || response.results.iter().all(|directory| directory.is_cordoned || directory.error_code != 0);
        let role = match sizes.knows(id) {
            true if is_cordoned => BrokerRole::Cordoned,
            true => BrokerRole::Open,
            false => BrokerRole::Kept,
        };
        Ok(BrokerFacts {
            id,
            role,
            space: sizes.space(id),
            roomiest_drive: sizes.roomiest_drive(id),
            evicts: sizes.evicts(id),
            defaults: Some(defaults),
            ..Default::default()
        })
    }
}
