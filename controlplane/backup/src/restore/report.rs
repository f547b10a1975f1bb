//! The plan of a restore and its result, as the user sees them.

use crate::origin::TopicState;
use commands::counted;
use serde::Serialize;
use std::borrow::Borrow;
use terminal::{Page, Table, format_size, format_time};

/// So many names stand in a note or an error.
const NAMES_MAX: usize = 10;

#[derive(Default, Serialize)]
pub(super) struct Report {
    pub point: u64,
    pub time_ms: i64,
    pub topics: Vec<TopicReport>,
    pub groups: Vec<String>,
    /// How many of each the restore adds.
    pub acls: usize,
    pub quotas: usize,
    pub settings: usize,
    /// Each setting, quota and ACL that the restore makes.
    pub changes: Vec<String>,
    /// Those of the backup that a cluster in use lacks, and does not get.
    pub left_out: Vec<String>,
    /// The space that all replicas still need, and that the brokers have.
    pub needed_bytes: u64,
    pub free_bytes: u64,
    pub gaps: Vec<Gap>,
    /// Where the result differs from the source.
    pub notes: Vec<String>,
    /// What the restore cannot bring back, and the user has to.
    pub set_again: Vec<String>,
}

#[derive(Serialize)]
pub(super) struct TopicReport {
    pub name: String,
    /// Its name in the backup.
    pub source: String,
    pub partitions: usize,
    pub replication_factor: i16,
    pub bytes: u64,
    pub state: TopicState,
    /// As `NAME=VALUE`.
    pub settings: Vec<String>,
}

/// Offsets whose records are missing or damaged in the backup.
#[derive(Serialize)]
pub(super) struct Gap {
    pub topic: String,
    pub partition: i32,
    pub start: i64,
    pub end: i64,
}

/// What stops a restore, unless the user accepts it.
pub(super) struct Doubt {
    pub fact: String,
    pub cure: &'static str,
}

impl Gap {
    pub fn sentence(&self) -> String {
        let Gap { topic, partition, start, end } = self;
        format!("Partition {partition} of the topic {topic} lacks the offsets {start} to {}.", end - 1)
    }
}

impl Report {
    pub fn finish(&mut self) {
        self.topics.iter_mut().for_each(|topic| topic.state = TopicState::Restored);
    }

    pub fn describe_plan(&self, page: &mut Page) {
        page.line(&format!("The plan for the restore point {} of {}:", self.point, format_time(self.time_ms)));
        let mut table = Table::new(&["TOPIC", "FROM", "PARTITIONS", "REPLICAS", "SIZE", "STATE"]);
        for it in &self.topics {
            let state = format!("{:?}", it.state).to_lowercase();
            table.row(&[&it.name, &it.source, &it.partitions, &it.replication_factor, &format_size(it.bytes), &state]);
        }
        page.table(table);
        let free = format_size(self.free_bytes);
        page.line(&format!("The replicas need {}, and the brokers have {free} free.", format_size(self.needed_bytes)));
        page.line(&format!(
            "It also restores the offsets of {}, {}, {} and {} outside topics.",
            counted(self.groups.len(), "group"),
            counted(self.acls, "ACL"),
            counted(self.quotas, "quota"),
            counted(self.settings, "setting"),
        ));
        self.changes.iter().for_each(|change| page.line(&format!("Sets {change}.")));
        self.notes.iter().for_each(|note| page.line(&format!("Note: {note}.")));
        self.describe_duties(page);
    }

    pub fn describe_result(&self, page: &mut Page) {
        let topics = counted(self.topics.len(), "topic");
        let groups = counted(self.groups.len(), "group");
        page.line(&format!("Restored {topics} and the offsets of {groups}, as of {}.", format_time(self.time_ms)));
        self.gaps.iter().for_each(|gap| page.line(&gap.sentence()));
        self.describe_duties(page);
    }

    fn describe_duties(&self, page: &mut Page) {
        self.left_out.iter().for_each(|it| page.line(&format!("Left out: {it}.")));
        if !self.left_out.is_empty() {
            page.line("The cluster is in use, so it keeps its own rules. --as-new-cluster restores what is left out.");
        }
        self.set_again.iter().for_each(|duty| page.line(&format!("Set again: {duty}.")));
    }
}

pub(super) fn some_names(names: &[impl Borrow<str>]) -> String {
    let listed = names[..names.len().min(NAMES_MAX)].join(", ");
    if names.len() > NAMES_MAX { format!("{listed} and {} more", names.len() - NAMES_MAX) } else { listed }
}
