//! The result of a check. The names of the fields are those in JSON.

use commands::counted;
use serde::Serialize;
use terminal::{Page, Table, format_size};
use tier_process::ListedObject;

/// The text lists so many orphans. JSON has all.
const ORPHAN_ROWS_MAX: usize = 50;

#[derive(Serialize)]
pub(super) struct Report<'a> {
    pub segments: usize,
    pub bytes: u64,
    pub running_copies: usize,
    pub problems: Vec<Problem>,
    pub orphans: Vec<Orphan<'a>>,
    pub orphan_bytes: u64,
    pub removed: usize,
    pub incomplete_metadata: Option<String>,
    pub recent_objects: usize,
    pub foreign_objects: usize,
    pub unknown_objects: usize,
}

#[derive(Serialize)]
pub(super) struct Problem {
    /// That of the object. For a gap, `TOPIC-PARTITION`.
    pub key: String,
    pub kind: ProblemKind,
    pub detail: String,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ProblemKind {
    Missing,
    WrongSize,
    Unreadable,
    Gap,
}

#[derive(Serialize)]
pub(super) struct Orphan<'a> {
    key: &'a str,
    bytes: u64,
}

impl<'a> From<&'a ListedObject> for Orphan<'a> {
    fn from(object: &'a ListedObject) -> Orphan<'a> {
        Orphan { key: &object.key, bytes: object.bytes }
    }
}

impl Report<'_> {
    pub fn orphan_table(&self) -> Table {
        let mut table = Table::new(&["ORPHAN", "SIZE"]);
        for orphan in self.orphans.iter().take(ORPHAN_ROWS_MAX) {
            table.row(&[&orphan.key, &format_size(orphan.bytes)]);
        }
        if self.orphans.len() > ORPHAN_ROWS_MAX {
            table.row(&[&format!("and {} more, which --json lists", self.orphans.len() - ORPHAN_ROWS_MAX), &""]);
        }
        table
    }

    pub fn describe(&self, page: &mut Page) {
        for problem in &self.problems {
            page.line(&format!("{}: {}", problem.key, problem.detail));
        }
        if !self.orphans.is_empty() {
            page.table(self.orphan_table());
        }
        page.facts(&[
            ("Segments", &format!("{} ({})", self.segments, format_size(self.bytes))),
            ("Running copies", &self.running_copies),
            ("Problems", &self.problems.len()),
            ("Orphans", &format!("{} ({})", self.orphans.len(), format_size(self.orphan_bytes))),
            ("Too recent to be orphans", &self.recent_objects),
            ("Objects of other clusters", &self.foreign_objects),
            ("Unknown objects", &self.unknown_objects),
        ]);
        if let Some(why) = &self.incomplete_metadata {
            page.line(&format!("Orphans cannot be removed safely, because {why}."));
        } else if self.removed > 0 {
            page.line(&format!("Removed {}.", counted(self.removed, "orphan")));
        } else if !self.orphans.is_empty() {
            page.line("--remove-orphans deletes the orphans.");
        }
    }
}
