//! Tells the user of partitions whose leader has records, but sends none.

use base::SortedSet;
use client::TopicPartition;
use client::records::Reader;
use std::time::Duration;
use terminal::{CommandError, CommandResult, note};

/// The first read from an object store may take a few seconds.
const WARNING_TIME: Duration = Duration::from_secs(5);
const ADVICE: &str = "if the topic has tiered storage, the broker may be unable to read its object store; \
    run `pollux cluster health`, or begin at a later offset with --from";

pub(super) struct StallWatch {
    /// A command that should come to an end fails after `--timeout`. Any other one keeps waiting.
    fails: bool,
    reported: SortedSet<TopicPartition>,
}

impl StallWatch {
    pub fn new(fails: bool) -> StallWatch {
        StallWatch { fails, reported: SortedSet::new() }
    }

    pub fn check(&mut self, reader: &Reader, timeout: Duration) -> CommandResult {
        let mut reported = SortedSet::new();
        for (cursor, time) in reader.stalls().filter(|(_, time)| *time >= WARNING_TIME.min(timeout)) {
            let partition = cursor.topic_partition();
            let text = format!(
                "the leader of {} has sent nothing at offset {} for {} s, although it has later offsets; {ADVICE}",
                partition.subject(),
                cursor.next,
                time.as_secs()
            );
            if self.fails && time >= timeout {
                return Err(CommandError::Failed(text));
            }
            if !self.reported.contains(&partition) {
                note(&format!("warning: {text}"));
            }
            reported.insert(partition);
        }
        self.reported = reported;
        Ok(())
    }
}
