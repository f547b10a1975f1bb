//! Writes records as the JSON lines that `pollux produce --input json` reads, one piece at a time.

use super::data::Decoders;
use super::reading::Reading;
use super::walk::Walk;
use crate::api::call::Call;
use crate::api::place::chosen_partitions;
use crate::failure::Failure;
use client::Cluster;
use client::records::Record;
use std::time::{Duration, Instant};

/// A piece ends with the record that reaches this size.
const PIECE_BYTES: usize = 256 << 10;
/// After this time, a piece ends even if the filter has left it empty. So other requests get their turn.
const PIECE_TIME: Duration = Duration::from_secs(1);

pub(crate) struct Export {
    topic: String,
    walk: Walk,
    /// In lower case.
    filter: String,
    /// Only the filter sees decoded records. The file has their bytes.
    decoders: Decoders,
    records_left: usize,
}

impl Export {
    /// It ends where the partitions end now. It fails if one of them has no leader, because the file would lack it.
    pub fn begin(cluster: &mut Cluster, call: &Call<'_>) -> Result<Export, Failure> {
        let asked: Reading = call.query()?;
        let topic = cluster.topic(&asked.topic)?;
        let partitions = chosen_partitions(&topic, asked.partition)?;
        let from = asked.place(asked.from.as_deref().unwrap_or("start")).position()?;
        let places = client::locate_position(cluster, &partitions, from, asked.end())?;
        let ranges = places.iter().map(|(key, place)| (key.partition, place.nearest()..place.end));
        let ranges: Vec<_> = ranges.filter(|(_, range)| !range.is_empty()).collect();
        Ok(Export {
            walk: Walk::new(&topic.name, &ranges, asked.is_committed()),
            topic: topic.name,
            filter: asked.filter(),
            decoders: asked.decoders(call),
            records_left: asked.limit.unwrap_or(usize::MAX),
        })
    }

    pub fn file_name(&self) -> String {
        let is_safe = |character: char| character.is_ascii_alphanumeric() || "._-".contains(character);
        format!("{}.jsonl", self.topic.replace(|character| !is_safe(character), "_"))
    }

    pub fn is_done(&self) -> bool {
        self.records_left == 0 || self.walk.is_done()
    }

    fn keeps(&self, record: &Record) -> bool {
        self.filter.is_empty() || self.decoders.decode(record).contains(&self.filter)
    }

    pub fn next_piece(&mut self, cluster: &mut Cluster) -> Result<String, Failure> {
        let deadline = Instant::now() + PIECE_TIME;
        let first_position = self.walk.position();
        let mut piece = String::new();
        while !self.is_done() && piece.len() < PIECE_BYTES {
            if let Some(record) = self.walk.step(cluster)?.filter(|record| self.keeps(record)) {
                piece.push_str(&record_commands::json_line(&record));
                piece.push('\n');
                self.records_left -= 1;
            }
            if Instant::now() >= deadline && self.walk.position() != first_position {
                break;
            }
        }
        Ok(piece)
    }
}
