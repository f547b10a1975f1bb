//! Asks for the metadata of the topics again and again, for all members together.

use super::checks::SharedLedger;
use super::topics::{FIRST_TOPICS, LATE_TOPICS, REPARTITION};
use super::topology::CHANGELOG;
use crate::requests::metadata_of;
use crate::{Checked, ClientAction, ClientProgress, History, ModelClient, Pace};
use base::Random;
use std::time::Duration;
use wire::ResponseKind;

const PAUSE_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Surveyor {
    ledger: SharedLedger,
    pace: Pace,
}

impl Surveyor {
    pub fn new(ledger: SharedLedger, random: Random) -> Surveyor {
        Surveyor { ledger, pace: Pace::new(PAUSE_MAX, random) }
    }
}

impl ModelClient for Surveyor {
    fn next_action(&mut self, _: &mut History) -> ClientAction {
        let topics = [FIRST_TOPICS, LATE_TOPICS, [REPARTITION, CHANGELOG]];
        self.pace.pause().unwrap_or_else(|| ClientAction::Send(vec![metadata_of(topics.as_flattened())]))
    }

    fn on_responses(&mut self, responses: &[ResponseKind], _: &mut History) -> Checked<ClientProgress> {
        let [ResponseKind::Metadata(response)] = responses else { return Ok(ClientProgress::Retry) };
        let catalog = &mut self.ledger.lock().catalog;
        for topic in response.topics.iter().filter(|topic| topic.error_code == 0) {
            catalog.on_topic(topic.name.as_deref().unwrap_or_default(), topic.topic_id);
            topic.partitions.iter().for_each(|one| catalog.on_partition(topic.topic_id, one.partition_index));
        }
        Ok(ClientProgress::Made)
    }
}
