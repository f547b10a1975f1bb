//! Lowers `min.insync.replicas` to what the surviving brokers can reach, and no further.

use super::partitions::Survivors;
use super::plan::LoweredMinIsr;
use base::TopicId;
use coordinators::CoordinatorKind;
use image::{MetadataImage, Resource};
use settings::BrokerSettings;
use std::sync::Arc;

const MIN_ISR: &str = "min.insync.replicas";
/// The internal topics that get a minimum of their own when they are created, with the setting that gives it.
const OWN_MINIMUMS: [(CoordinatorKind, &str); 2] = [
    (CoordinatorKind::Transaction, "transaction.state.log.min.isr"),
    (CoordinatorKind::Share, "share.coordinator.state.topic.min.isr"),
];

/// The settings of the surviving broker with the highest default. The files of other brokers are not at hand, so those
/// of the new voter stand for them.
pub(super) struct Minimums(BrokerSettings);

impl Minimums {
    pub fn of(image: &MetadataImage, survivors: &Survivors, file: &BrokerSettings) -> Minimums {
        let settings = survivors.ids().map(|id| controller::effective_broker_settings(file, image, id).0);
        Minimums(settings.max_by_key(|it| it.typed().min_insync_replicas).unwrap_or_else(|| file.clone()))
    }

    pub fn of_topic(&self, image: &MetadataImage, topic: TopicId) -> usize {
        controller::min_isr(image, &self.0, topic)
    }

    fn exceeds(&self, setting: &str, brokers: usize) -> bool {
        self.0.value(setting).and_then(settings::Value::as_integer).is_some_and(|value| value > brokers as i64)
    }
}

/// The default of the cluster changes only if too few brokers are left for it. Then each topic that is still short of
/// replicas gets a value of its own.
pub(super) fn lower(image: &mut MetadataImage, survivors: &Survivors, file: &BrokerSettings) -> Vec<LoweredMinIsr> {
    let mut lowered = Vec::new();
    let brokers = survivors.ids().len();
    if brokers > 0 && Minimums::of(image, survivors, file).exceeds(MIN_ISR, brokers) {
        lowered.push(store(image, None, brokers));
    }
    let minimums = Minimums::of(image, survivors, file);
    let topics = image.topics.clone();
    for topic in topics.names().filter_map(|(_, id)| topics.get(id)) {
        let counts = topic.partitions.values().map(|partition| survivors.among(&partition.replicas).count());
        let fewest = counts.filter(|count| *count > 0).min();
        if let Some(value) = fewest.filter(|fewest| *fewest < minimums.of_topic(image, topic.id)) {
            lowered.push(store(image, Some(topic.name.as_str()), value));
        }
    }
    lowered
}

fn store(image: &mut MetadataImage, topic: Option<&str>, value: usize) -> LoweredMinIsr {
    let resource = topic.map_or_else(Resource::broker_default, Resource::topic);
    let before = Arc::make_mut(image.configs.get_or_default(resource)).insert(MIN_ISR.to_owned(), value.to_string());
    LoweredMinIsr { topic: topic.map(str::to_owned), before, value }
}

pub(super) fn unusable_internal_topics(
    image: &MetadataImage,
    survivors: &Survivors,
    file: &BrokerSettings,
) -> Vec<String> {
    let minimums = Minimums::of(image, survivors, file);
    let missing = OWN_MINIMUMS.iter().filter(|(kind, _)| image.topics.id(kind.topic()).is_none());
    let unusable = missing.filter(|(_, setting)| minimums.exceeds(setting, survivors.ids().len()));
    unusable.map(|(kind, _)| kind.topic().to_owned()).collect()
}
