//! A place in a partition, as the pages write it. Typed text has the forms that the commands take.

use crate::failure::Failure;
use client::{SeekPosition, TopicMetadata, TopicPartition};
use serde::Deserialize;

#[derive(Deserialize)]
#[serde(untagged)]
pub(super) enum Time {
    Millis(i64),
    Typed(String),
}

pub(super) struct Place<'a> {
    /// It says whether the offset or the time counts.
    pub kind: &'a str,
    pub offset: Option<&'a str>,
    pub time: Option<&'a Time>,
    /// The minutes by which a typed local time is ahead of UTC.
    pub utc_offset: Option<i16>,
}

impl Place<'_> {
    pub fn position(&self) -> Result<SeekPosition, Failure> {
        match (self.kind, self.time) {
            ("start", _) => Ok(SeekPosition::Start),
            ("end", _) => Ok(SeekPosition::End),
            ("offset", _) => match terminal::parse_position(self.offset.unwrap_or_default().trim()) {
                Ok(SeekPosition::Time(_)) | Err(_) => {
                    Err(Failure::Invalid(format!("Give an offset from 0 to {}, start+N or end-N.", i64::MAX)))
                }
                Ok(position) => Ok(position),
            },
            ("time", Some(Time::Millis(time))) => Ok(SeekPosition::Time(*time)),
            ("time", Some(Time::Typed(text))) => {
                let time = terminal::parse_time_at_offset(text.trim(), self.utc_offset.unwrap_or(0));
                let advice = "Write a time such as “7d ago”, 14:30, 2026-05-01 14:30 or 2026-05-01T14:30:00Z.";
                time.map(SeekPosition::Time).ok_or_else(|| Failure::Invalid(advice.into()))
            }
            _ => Err(Failure::Invalid("Choose the start, the end, an offset or a time.".into())),
        }
    }

    /// For an action that deletes or skips records.
    pub fn past_position(&self) -> Result<SeekPosition, Failure> {
        terminal::refuse_future(self.position()?).map_err(Failure::invalid)
    }
}

/// A page confirms a preview with this time, because “10m ago” means a later one by then.
pub(super) fn time_of(position: SeekPosition) -> Option<i64> {
    if let SeekPosition::Time(time) = position { Some(time) } else { None }
}

/// One partition of the topic, or all.
pub(super) fn chosen_partitions(topic: &TopicMetadata, partition: Option<i32>) -> Result<Vec<TopicPartition>, Failure> {
    match partition {
        Some(index) => Ok(topic.leader(index).map(|_| vec![TopicPartition::new(&topic.name, index)])?),
        None => Ok(topic.topic_partitions()),
    }
}

/// A record, or the first one that stays after a trim.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PartitionOffset {
    pub partition: i32,
    offset: String,
}

impl PartitionOffset {
    pub fn offset(&self) -> Result<i64, Failure> {
        let offset = self.offset.parse().ok().filter(|offset| *offset >= 0);
        offset.ok_or_else(|| Failure::Invalid(format!("Give an offset from 0 to {}.", i64::MAX)))
    }
}
