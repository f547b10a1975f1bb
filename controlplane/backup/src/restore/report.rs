//! The plan of a restore and its result, as the user sees them.

use crate::origin::TopicState;
use commands::{Page, Table, counted, format_size, format_time};
use serde::Serialize;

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
}

/// How many notes a plan has shown.
#[derive(Clone, Copy)]
pub(super) struct Shown(usize);

impl Report {
    pub fn shown(&self) -> Shown {
        Shown(self.notes.len())
    }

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
        page.line(&format!(
            "It also restores the offsets of {}, {}, {} and {} outside topics.",
            counted(self.groups.len(), "group"),
            counted(self.acls, "ACL"),
            counted(self.quotas, "quota"),
            counted(self.settings, "setting"),
        ));
        self.notes.iter().for_each(|note| page.line(&format!("Note: {note}.")));
        self.describe_duties(page);
    }

    pub fn describe_result(&self, page: &mut Page, Shown(notes): Shown) {
        let topics = counted(self.topics.len(), "topic");
        let groups = counted(self.groups.len(), "group");
        page.line(&format!("Restored {topics} and the offsets of {groups}, as of {}.", format_time(self.time_ms)));
        self.notes[notes..].iter().for_each(|note| page.line(&format!("Note: {note}.")));
        self.describe_duties(page);
    }

    fn describe_duties(&self, page: &mut Page) {
        self.set_again.iter().for_each(|duty| page.line(&format!("Set again: {duty}.")));
    }
}

pub(super) fn some_names(names: &[&str]) -> String {
    let listed = names[..names.len().min(NAMES_MAX)].join(", ");
    if names.len() > NAMES_MAX { format!("{listed} and {} more", names.len() - NAMES_MAX) } else { listed }
}
