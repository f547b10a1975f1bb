//! A producer whose batches all have one record and the same size. So it can tell from each response whether the
//! retention of its topic justifies the log start.

use crate::requests::{ACKS_ALL, produce_to};
use crate::{Checked, ClientAction, ClientProgress, History, ModelClient, Pace, Shared, Violation, all_succeed};
use base::{Random, SortedMap, WallMillis};
use batch::BatchBuilder;
use std::time::Duration;
use wire::ResponseKind;

/// Has `RETENTION_BYTES`.
pub const SIZED: &str = "sized";
/// Has `RETENTION_MS`.
pub const AGED: &str = "aged";
pub const RETENTION_BYTES: i64 = 4000;
pub const RETENTION_MS: i64 = 6000;
const PAUSE_MAX: Duration = Duration::from_millis(800);
const VALUE: [u8; 300] = [7; 300];

#[derive(Debug)]
pub struct Feeder {
    topic: &'static str,
    pace: Pace,
    /// The most that any wall clock has been ahead.
    skew_ms: Shared<i64>,
    sent_at: WallMillis,
    batch_bytes: i64,
    /// The timestamps of the acknowledged records, by offset.
    timestamps: SortedMap<i64, WallMillis>,
    /// A batch without an acknowledgement may be appended at any later time.
    sent: i64,
}

impl Feeder {
    pub fn new(topic: &'static str, skew_ms: Shared<i64>, random: Random) -> Feeder {
        Feeder {
            topic,
            pace: Pace::new(PAUSE_MAX, random),
            skew_ms,
            sent_at: WallMillis(0),
            batch_bytes: 0,
            timestamps: SortedMap::new(),
            sent: 0,
        }
    }

    fn check_log_start(&self, log_start: i64, history: &mut History) -> Checked<()> {
        let Some((_, newest_deleted)) = self.timestamps.range(..log_start).next_back() else { return Ok(()) };
        let (setting, kept, limit) = match self.topic {
            SIZED => ("retention.bytes", (self.sent - log_start) * self.batch_bytes, RETENTION_BYTES),
            AGED => ("retention.ms", history.now().wall.0 + *self.skew_ms.lock() - newest_deleted.0, RETENTION_MS),
            _ => return Ok(()),
        };
        if kept < limit {
            let topic = self.topic;
            return Err(Violation(format!("the log start {log_start} of {topic} keeps {kept} of {setting}={limit}")));
        }
        history.count(&format!("log starts justified by {setting}"));
        Ok(())
    }
}

impl ModelClient for Feeder {
    fn next_action(&mut self, history: &mut History) -> ClientAction {
        history.has_tiering = true;
        if history.is_ending() {
            return ClientAction::Done;
        }
        self.pace.pause().unwrap_or_else(|| {
            self.sent_at = history.now().wall;
            let mut builder = BatchBuilder::new();
            builder.append(self.sent_at, None, Some(&VALUE), &[]);
            let batch = builder.build();
            self.batch_bytes = batch.len() as i64;
            self.sent += 1;
            ClientAction::Send(vec![produce_to(self.topic, 0, ACKS_ALL, batch.into())])
        })
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        let [ResponseKind::Produce(response)] = responses else { return Ok(ClientProgress::Retry) };
        let result = &response.responses[0].partition_responses[0];
        if !all_succeed(&format!("Produce to {}", self.topic), [result.error_code])? {
            return Ok(ClientProgress::Retry);
        }
        self.timestamps.insert(result.base_offset, self.sent_at);
        self.check_log_start(result.log_start_offset, history)?;
        Ok(ClientProgress::Made)
    }
}
