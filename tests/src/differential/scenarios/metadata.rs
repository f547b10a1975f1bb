//! The topics and group settings of a scenario.

use crate::differential::encoder::{Chosen, encode};
use crate::raw::RawConnection;
use crate::transactional::error_codes;
use crate::{Result, topics, wait};
use base::Uuid;
use bytes::BytesMut;
use serde_json::{Map, Value, json};
use std::time::Duration;
use wire::ApiKey;

pub(super) const PATIENCE: Duration = Duration::from_secs(40);
/// The resource type of a group's settings.
const GROUP: i8 = 32;
/// Each change gets its assignment at once, and members and locks stay as long as a broker allows.
const SETTINGS: [(&str, &str); 8] = [
    ("consumer.assignment.interval.ms", "0"),
    ("consumer.session.timeout.ms", "60000"),
    ("share.assignment.interval.ms", "0"),
    ("share.record.lock.duration.ms", "60000"),
    ("share.session.timeout.ms", "60000"),
    ("streams.assignment.interval.ms", "0"),
    ("streams.initial.rebalance.delay.ms", "0"),
    ("streams.session.timeout.ms", "60000"),
];
/// A setting that accepts any number.
const BARRIER: &str = "streams.acceptable.recovery.lag";

pub(super) struct Metadata {
    /// What `~` stands for.
    prefix: String,
    chosen: Chosen,
    barriers: u32,
    is_settled: bool,
}

impl Metadata {
    pub fn new(prefix: String) -> Metadata {
        Metadata { prefix, chosen: Chosen::default(), barriers: 0, is_settled: false }
    }

    pub fn with_prefix(&self, text: &str) -> String {
        text.replace('~', &self.prefix)
    }

    /// Replaces topic ids and full names by the names that the scenario uses.
    pub fn with_plain_names(&self, text: String) -> String {
        let named = self.chosen.topic_ids.iter().fold(text, |text, (name, id)| text.replace(&id.to_string(), name));
        named.replace(&self.prefix, "~")
    }

    pub fn encode(&self, api: ApiKey, version: i16, body: &Value) -> Result<BytesMut> {
        encode(api, version, &serde_json::from_str(&self.with_prefix(&body.to_string()))?, &self.chosen)
    }

    pub fn create_topic(&mut self, raw: &mut RawConnection, name: &str, partitions: i32) -> Result<()> {
        let name = self.with_prefix(name);
        let id = topics::create(raw, &name, partitions, &[])?;
        if let Some(former) = self.chosen.topic_ids.insert(name.clone(), id) {
            self.chosen.topic_ids.insert(format!("the former {name}"), former);
        }
        self.note_change();
        Ok(())
    }

    /// Remembers the ids in a response of CreateTopics.
    pub fn learn_ids(&mut self, answer: &Value) {
        let created = answer["Topics"].as_array().into_iter().flatten().filter(|topic| topic["ErrorCode"] == 0);
        let entry =
            |topic: &Value| Some((topic["Name"].as_str()?.to_owned(), topic["TopicId"].as_str()?.parse().ok()?));
        self.chosen.topic_ids.extend(created.filter_map(entry));
    }

    pub fn topic_id(&self, name: &str) -> Result<Uuid> {
        Ok(*self.chosen.topic_ids.get(&self.with_prefix(name)).ok_or("the scenario has not created that topic")?)
    }

    /// Gives groups the usual settings and their own, in one request.
    pub fn configure<'a>(
        &self,
        raw: &mut RawConnection,
        groups: impl Iterator<Item = (&'a String, &'a Map<String, Value>)>,
    ) -> Result<()> {
        let resources = groups.map(|(group, own)| {
            let mut settings = Map::from_iter(SETTINGS.map(|(name, value)| (name.to_owned(), json!(value))));
            settings.extend(own.clone());
            json!([GROUP, group, settings.iter().map(|(name, value)| json!([name, 0, value])).collect::<Value>()])
        });
        self.ask(raw, ApiKey::IncrementalAlterConfigs, resources.collect()).map(drop)
    }

    pub fn note_change(&mut self) {
        self.is_settled = false;
    }

    /// Waits until the coordinators know all changes. Kafka shows a change to clients before its coordinators apply
    /// it. Once Kafka shows a later change, they have applied the earlier ones.
    pub fn settle(&mut self, raw: &mut RawConnection) -> Result<()> {
        if std::mem::replace(&mut self.is_settled, true) {
            return Ok(());
        }
        for _ in 0..2 {
            self.barriers += 1;
            let value = self.barriers.to_string();
            self.ask(raw, ApiKey::IncrementalAlterConfigs, json!([[GROUP, "~barrier", [[BARRIER, 0, value]]]]))?;
            wait::until("a change to be in force", PATIENCE, || {
                let told = self.ask(raw, ApiKey::DescribeConfigs, json!([[GROUP, "~barrier", [BARRIER]]]))?;
                Ok((told["answer"]["Results"][0]["Configs"][0]["Value"] == value).then_some(()))
            })?;
        }
        Ok(())
    }

    fn ask(&self, raw: &mut RawConnection, api: ApiKey, resources: Value) -> Result<Value> {
        let told = raw.exchange(api, 1, &self.encode(api, 1, &Value::Array(vec![resources]))?)?;
        if told == crate::raw::SILENT {
            return Err(wait::TimedOut(format!("{api} got no answer in time")).into());
        }
        let is_success = told.get("answer").is_some() && error_codes(&told).is_empty();
        if is_success { Ok(told) } else { Err(format!("{api} is answered with {told}").into()) }
    }
}
