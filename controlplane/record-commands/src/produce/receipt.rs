//! Which lines were sent, and where their records are.

use client::records::{RecordDelivery, SendOutcome};
use serde::Serialize;
use terminal::ranges;

#[derive(Default, Serialize)]
pub(super) struct Receipt {
    topic: String,
    /// The records that the brokers have confirmed.
    records: u64,
    partitions: Vec<PartitionReceipt>,
    /// No line from this one on is stored.
    next_line: u64,
    /// The earlier lines that are not stored.
    unsent_lines: Vec<u64>,
    /// The earlier lines that may be stored or not.
    unconfirmed_lines: Vec<u64>,
}

#[derive(Serialize)]
struct PartitionReceipt {
    partition: i32,
    records: u64,
    first_offset: i64,
    last_offset: i64,
}

impl Receipt {
    pub fn new(topic: &str, first_line: u64) -> Receipt {
        Receipt { topic: topic.to_owned(), next_line: first_line, ..Receipt::default() }
    }

    /// Takes the outcomes of a flush, and the numbers of their lines. Returns the first failure.
    pub fn add(&mut self, lines: &[u64], outcomes: &[SendOutcome]) -> Result<(), String> {
        debug_assert_eq!(lines.len(), outcomes.len());
        let mut result = Ok(());
        for (line, outcome) in lines.iter().zip(outcomes) {
            match outcome {
                SendOutcome::Stored(delivery) => self.count(*delivery),
                SendOutcome::Unknown(_) => self.unconfirmed_lines.push(*line),
                SendOutcome::NotStored(_) => self.unsent_lines.push(*line),
            }
            if !matches!(outcome, SendOutcome::NotStored(_)) {
                self.next_line = line + 1;
            }
            if let SendOutcome::Unknown(Some(error)) | SendOutcome::NotStored(Some(error)) = outcome {
                result = result.and(Err(format!("line {line}: {error}")));
            }
        }
        self.unsent_lines.retain(|line| *line < self.next_line);
        result
    }

    fn count(&mut self, RecordDelivery { partition, offset }: RecordDelivery) {
        let index = self.partitions.binary_search_by_key(&partition, |it| it.partition).unwrap_or_else(|index| {
            let first = PartitionReceipt { partition, records: 0, first_offset: offset, last_offset: offset };
            self.partitions.insert(index, first);
            index
        });
        self.partitions[index].records += 1;
        self.partitions[index].last_offset = offset;
        self.records += 1;
    }

    pub fn summary(&self) -> String {
        let Receipt { topic, records, .. } = self;
        match &self.partitions[..] {
            [] => format!("Sent no records to {topic}."),
            [PartitionReceipt { partition, records: 1, first_offset, .. }] => {
                format!("Sent 1 record to {topic}: partition {partition}, offset {first_offset}.")
            }
            [PartitionReceipt { partition, first_offset, last_offset, .. }] => {
                format!(
                    "Sent {records} records to {topic}: partition {partition}, offsets {first_offset} to {last_offset}."
                )
            }
            several => format!("Sent {records} records to {} partitions of {topic}.", several.len()),
        }
    }

    /// What the user must know after a failure.
    pub fn remainder(&self, is_file: bool) -> Vec<String> {
        let lists = [("were not sent", &self.unsent_lines), ("may be stored or not", &self.unconfirmed_lines)];
        let lists = lists.iter().filter(|(_, lines)| !lines.is_empty());
        let mut text: Vec<_> = lists.map(|(fate, lines)| format!("These lines {fate}: {}.", ranges(lines))).collect();
        if self.next_line > 1 {
            text.push(format!(
                "Nothing from line {0} on was sent. To go on there, add --from-line {0}.",
                self.next_line
            ));
            if !is_file {
                let condition = "That is right only if the input repeats in the same order.";
                text.push(format!("{condition} `pollux consume` of several partitions does not."));
            }
        }
        text
    }
}
