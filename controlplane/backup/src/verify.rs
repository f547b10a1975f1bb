//! `pollux backup verify`.

use crate::pace::{Pace, RateOption};
use crate::points::Points;
use crate::scan::{Cursor, scan};
use crate::store::StoreArgs;
use base::SortedMap;
use batch::Batches;
use serde::Serialize;
use terminal::{CommandError, CommandResult, OutputChoice, Page, Progress, Table, format_size, format_time};
use tier_process::StoreAccess;
use tier_tools::LocalNode;

#[derive(clap::Args, Debug)]
#[command(after_help = "Exit codes: 0 the restore point is whole, 1 it is damaged, incomplete or could not be read.")]
pub(crate) struct Verify {
    #[command(flatten)]
    store: StoreArgs,
    /// The restore point. The default is the newest.
    #[arg(long, value_name = "NUMBER")]
    point: Option<u64>,
    #[command(flatten)]
    rate: RateOption,
}

#[derive(Default, Serialize)]
struct Verdict<'a> {
    point: u64,
    time_ms: i64,
    whole: bool,
    bytes: u64,
    batches: u64,
    damage: Vec<String>,
    /// What the run was asked for and has not copied.
    missing: Vec<&'a str>,
    broken_partitions: Vec<BrokenPartition<'a>>,
}

#[derive(Serialize)]
struct BrokenPartition<'a> {
    topic: &'a str,
    partition: usize,
    /// The records before this offset are intact.
    offset: i64,
}

impl Verify {
    pub fn run(self, output: OutputChoice, local: LocalNode) -> CommandResult {
        let store = self.store.open(StoreAccess::ReadOnly, local)?;
        let point = Points::list(&store)?.chosen(self.point)?;
        let mut cursors: Vec<_> =
            point.partitions().map(|partition| Cursor { partition, next: partition.start }).collect();
        let mut verdict = Verdict { point: point.number, time_ms: point.time_ms, ..Verdict::default() };
        let mut first_bad_offsets = SortedMap::new();
        let mut pace = Pace::new(self.rate);
        let total = point.topics.values().map(|topic| topic.bytes()).sum();
        let progress = Progress::bytes("Verifying");
        let damages = scan(&store, &point, &mut cursors, &mut |index, chunk| {
            match count_batches(&chunk.batches) {
                Some(count) => verdict.batches += count,
                None => _ = first_bad_offsets.entry(index).or_insert(chunk.offsets.start),
            }
            verdict.bytes += chunk.batches.len() as u64;
            progress.set(verdict.bytes, total);
            pace.spend(chunk.batches.len());
            Ok(())
        })?;
        drop(progress);
        verdict.damage = damages.iter().map(ToString::to_string).collect();
        let names =
            point.topics.iter().flat_map(|(name, topic)| (0..topic.partitions.len()).map(move |index| (name, index)));
        for (index, ((topic, partition), cursor)) in names.zip(&cursors).enumerate() {
            let offset = first_bad_offsets.get(&index).copied().or((!cursor.is_done()).then_some(cursor.next));
            verdict.broken_partitions.extend(offset.map(|offset| BrokenPartition { topic, partition, offset }));
        }
        verdict.missing.extend(point.findings.missing());
        verdict.missing.extend(point.topics.is_empty().then_some("it has no topic"));
        verdict.whole = verdict.is_intact() && verdict.missing.is_empty();
        output.show(&verdict, |page| verdict.describe(page))?;
        if verdict.whole { Ok(()) } else { Err(CommandError::Reported) }
    }
}

/// `None` unless the bytes are whole batches with right checksums.
fn count_batches(bytes: &[u8]) -> Option<u64> {
    let mut batches = Batches::new(bytes);
    let count = batches.try_fold(0, |count, batch| batch.and_then(|batch| batch.check()).ok().map(|()| count + 1));
    count.filter(|_| batches.rest().is_empty())
}

impl Verdict<'_> {
    fn is_intact(&self) -> bool {
        self.damage.is_empty() && self.broken_partitions.is_empty()
    }

    fn describe(&self, page: &mut Page) {
        let point = format!("Restore point {} of {}", self.point, format_time(self.time_ms));
        if self.whole {
            return page.line(&format!("{point} is whole. It has {} of records.", format_size(self.bytes)));
        }
        if !self.missing.is_empty() {
            page.line(&format!("{point} is incomplete."));
            self.missing.iter().for_each(|missing| page.line(missing));
        }
        if self.is_intact() {
            return;
        }
        page.line(&format!("{point} is damaged."));
        self.damage.iter().for_each(|damage| page.line(damage));
        let mut table = Table::new(&["TOPIC", "PARTITION", "BROKEN FROM OFFSET"]);
        self.broken_partitions.iter().for_each(|it| table.row(&[&it.topic, &it.partition, &it.offset]));
        page.table(table);
        page.line(
            "Later restore points share these objects. While the cluster runs, `pollux backup run --full` mends that.",
        );
    }
}
