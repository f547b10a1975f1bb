//! The check of a batch that `check_inline` has left undone. A loop checks a usual compressed batch itself, in slices.
//! So decompression grows with the data cores. A helper thread does what no slice can hold, and goes on where the loop
//! has stopped.

use crate::check::{AppendOrigin, AppendRules, BatchRefusal, INLINE_BYTES_MAX, RecordsCheck, ValidationResult};
use crate::check::{check_and_rebuild, check_batch, check_head, conclude, only_batch};
use crate::compression::{Codec, Strictness};
use crate::header::{BATCH_HEADER_SIZE, BatchHeader};
use crate::record_summary::next_skimmed;
use crate::stream::{RecordStream, Walk};
use crate::window::WINDOW_BYTES;
use base::{WallMillis, Work};
use bytes::Bytes;

/// The estimated time for the long checks of one turn (dataplane/README.md rule 1). The last step may exceed it.
pub const TURN_NANOS: usize = 100_000;
/// The largest batch for a loop, which compares the CRC in one step. It is above Kafka's default `max.message.bytes`.
const PACKED_BYTES_MAX: usize = 1536 << 10;
/// After so many decompressed bytes, a helper thread goes on. So the loop's other batches do not wait for a bomb.
const INFLATED_BYTES_MAX: usize = 8 << 20;
const RECORD_NANOS: usize = 30;
const CRC_BYTES_A_NANO: usize = 16;

/// The result of a check, and the batch if it was written anew.
pub type CheckOutcome = Result<(Option<Vec<u8>>, ValidationResult), BatchRefusal>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckProgress {
    /// The time is used up.
    Paused,
    /// A helper thread has to run the check.
    TooLong,
    Done,
}

pub struct LongCheck {
    bytes: Bytes,
    rules: AppendRules,
    now: WallMillis,
    state: State,
}

enum State {
    New,
    Reading(Reading),
    /// The batch has passed, but may have to be written anew.
    Checked(ValidationResult),
    Done(CheckOutcome),
}

/// A check in the middle of the records.
struct Reading {
    header: BatchHeader,
    codec: Codec,
    stream: RecordStream<Bytes>,
    records: RecordsCheck,
}

impl LongCheck {
    /// `checked` is the result of `check_inline`, if it has one.
    pub fn new(bytes: Bytes, checked: Option<ValidationResult>, rules: AppendRules, now: WallMillis) -> LongCheck {
        LongCheck { bytes, rules, now, state: checked.map_or(State::New, State::Checked) }
    }

    /// The bytes of the batch as it was received.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Whether it is worth while to call `advance`.
    pub fn suits_loop(&self) -> bool {
        let is_compressed = only_batch(&self.bytes, &self.rules).is_ok_and(|view| view.codec() != Ok(Codec::None));
        let is_new = matches!(self.state, State::New) && self.rules.origin != AppendOrigin::Replica;
        is_new && is_compressed && self.size() <= PACKED_BYTES_MAX
    }

    /// Goes on for about `nanos`, and subtracts the time that it estimates to have taken.
    pub fn advance(&mut self, nanos: &mut usize) -> CheckProgress {
        loop {
            let next = match &mut self.state {
                State::Done(_) => return CheckProgress::Done,
                State::New if *nanos == 0 => return CheckProgress::Paused,
                State::New => {
                    if !self.suits_loop() {
                        return CheckProgress::TooLong;
                    }
                    *nanos = nanos.saturating_sub(self.size() / CRC_BYTES_A_NANO);
                    self.begin()
                }
                State::Reading(reading) => match reading.advance(&self.rules, nanos) {
                    Ok(CheckProgress::Done) => self.conclude(),
                    Ok(progress) => return progress,
                    Err(refusal) => Err(refusal),
                },
                // To write other timestamps, the loop copies the batch.
                State::Checked(checked) if checked.is_stored_as_sent() => Ok(State::Done(Ok((None, *checked)))),
                State::Checked(checked) if checked.rebuild.is_none() && checked.size() <= INLINE_BYTES_MAX => {
                    Ok(State::Done(Ok((None, *checked))))
                }
                State::Checked(_) => return CheckProgress::TooLong,
            };
            self.state = next.unwrap_or_else(|refusal| State::Done(Err(refusal)));
        }
    }

    /// The result of a check that is done, or that a helper thread has run.
    pub fn into_outcome(self) -> CheckOutcome {
        let State::Done(outcome) = self.state else { panic!("the check is not done") };
        outcome
    }

    fn begin(&self) -> Result<State, BatchRefusal> {
        let view = only_batch(&self.bytes, &self.rules)?;
        let header = view.header();
        let codec = check_head(&view, &header, &self.rules)?;
        let body = self.bytes.slice(BATCH_HEADER_SIZE..view.size());
        let stream =
            RecordStream::new(body, header.records_count, codec, self.rules.inflate_on_append(), Strictness::Strict)?;
        Ok(State::Reading(Reading { header, codec, stream, records: RecordsCheck::new(self.now) }))
    }

    fn conclude(&mut self) -> Result<State, BatchRefusal> {
        let State::Reading(reading) = std::mem::replace(&mut self.state, State::New) else {
            unreachable!("the records were being read")
        };
        conclude(&reading.header, reading.codec, &self.rules, reading.records).map(State::Checked)
    }

    /// Takes the next step, however long it is.
    fn step_on_helper(&mut self) -> Result<State, BatchRefusal> {
        match &mut self.state {
            State::New => check_batch(&self.bytes, &self.rules, self.now).map(State::Checked),
            State::Reading(reading) => {
                while reading.visit_next(&self.rules)? == Walk::Continue {}
                self.conclude()
            }
            State::Checked(checked) if checked.is_stored_as_sent() => Ok(State::Done(Ok((None, *checked)))),
            State::Checked(checked) => {
                let (batch, checked) = check_and_rebuild(&self.bytes, Some(*checked), &self.rules, self.now)?;
                Ok(State::Done(Ok((Some(batch), checked))))
            }
            State::Done(_) => unreachable!("the check goes on"),
        }
    }
}

impl Work for LongCheck {
    fn run(&mut self) {
        while !matches!(self.state, State::Done(_)) {
            self.state = self.step_on_helper().unwrap_or_else(|refusal| State::Done(Err(refusal)));
        }
    }
}

impl Reading {
    fn advance(&mut self, rules: &AppendRules, nanos: &mut usize) -> Result<CheckProgress, BatchRefusal> {
        while *nanos > 0 {
            let took = if self.stream.has_next() {
                if self.visit_next(rules)? == Walk::Stop {
                    return Ok(CheckProgress::Done);
                }
                RECORD_NANOS
            } else if self.stream.ready().len() >= WINDOW_BYTES || self.stream.inflated() >= INFLATED_BYTES_MAX {
                return Ok(CheckProgress::TooLong);
            } else {
                let Some(took) = self.stream.step()? else { return Ok(CheckProgress::TooLong) };
                took
            };
            *nanos = nanos.saturating_sub(took);
        }
        Ok(CheckProgress::Paused)
    }

    fn visit_next(&mut self, rules: &AppendRules) -> Result<Walk, BatchRefusal> {
        let index = self.stream.index();
        let record = next_skimmed(&mut self.stream)?;
        Ok(record.map_or(Walk::Stop, |record| self.records.visit(&self.header, rules, index, record)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::tests::{NOW, rules};
    use crate::{BatchBuilder, Compression, update_crc};
    use base::Random;

    const COMPRESSED: [Codec; 4] = [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

    fn batch(codec: Codec, records: usize, size: usize) -> Vec<u8> {
        let mut random = Random::from_seed(1);
        let mut builder = BatchBuilder::new();
        builder.compression(codec.into());
        for _ in 0..records {
            let value: Vec<u8> = (0..size).map(|at| if at % 16 == 0 { random.below(256) as u8 } else { 7 }).collect();
            builder.append(NOW, Some(b"key"), Some(&value), &[]);
        }
        builder.build()
    }

    fn roomy() -> AppendRules {
        let inflate = crate::InflateLimits { batch_bytes_max: 64 << 20, record_bytes_max: u32::MAX };
        AppendRules { batch_bytes_max: 16 << 20, segment_bytes: 1 << 30, inflate, ..rules() }
    }

    /// Returns the outcome, the turns of the loop, and whether a helper thread had to go on.
    fn check(bytes: &[u8], rules: AppendRules) -> (CheckOutcome, usize, bool) {
        let mut check = LongCheck::new(Bytes::copy_from_slice(bytes), None, rules, NOW);
        for turns in 1.. {
            match check.advance(&mut TURN_NANOS.clone()) {
                CheckProgress::Paused => continue,
                CheckProgress::Done => return (check.into_outcome(), turns, false),
                CheckProgress::TooLong => {
                    check.run();
                    return (check.into_outcome(), turns, true);
                }
            }
        }
        unreachable!()
    }

    #[test]
    fn a_loop_checks_usual_batches_in_slices_and_leaves_the_others_to_a_helper() {
        for codec in COMPRESSED {
            // Records and their size; the least number of turns, and whether a helper thread goes on.
            for (records, size, least, is_long) in
                [(8, 1000, 1, false), (1000, 1000, 4, false), (2, 600_000, 1, true), (90, 100_000, 1, true)]
            {
                let bytes = batch(codec, records, size);
                let (outcome, turns, has_helper) = check(&bytes, roomy());
                assert_eq!(outcome, Ok((None, check_batch(&bytes, &roomy(), NOW).unwrap())));
                assert!(turns >= least && has_helper == is_long, "{codec:?} {records}: {turns} {has_helper}");
                assert!(records > 8 || size > 1000 || turns == 1, "{codec:?}: a small batch takes one turn");
            }
        }
    }

    #[test]
    fn a_helper_writes_the_batch_in_the_codec_of_the_topic() {
        let rules = AppendRules { compression: Some(Codec::Zstd.into()), ..roomy() };
        let bytes = batch(Codec::Lz4, 300, 1000);
        let (rebuilt, checked) = check_and_rebuild(&bytes, None, &rules, NOW).unwrap();
        let (outcome, _, has_helper) = check(&bytes, rules);
        assert!(has_helper && outcome == Ok((Some(rebuilt), checked)));
    }

    #[test]
    fn slices_give_a_damaged_batch_the_verdict_of_one_call() {
        let mut random = Random::from_seed(2);
        let mut refused = 0;
        for codec in COMPRESSED {
            let good = batch(codec, 300, 1000);
            for round in 0..60 {
                let mut bytes = good.clone();
                let at = BATCH_HEADER_SIZE + random.below((bytes.len() - BATCH_HEADER_SIZE) as u64) as usize;
                if round % 3 == 0 {
                    bytes.truncate(at);
                } else {
                    bytes[at] ^= 1 << random.below(8);
                }
                seal(&mut bytes);
                let expected = check_batch(&bytes, &roomy(), NOW);
                refused += usize::from(expected.is_err());
                assert_eq!(check(&bytes, roomy()).0.map(|(_, checked)| checked), expected, "{codec:?} {round}");
            }
        }
        assert!(refused > 100, "{refused}");
    }

    #[test]
    fn slices_refuse_a_record_above_the_limit_and_one_beyond_the_count() {
        let good = batch(Codec::Lz4, 30, 1000);
        // Each record has 1,010 bytes: 1,000 for its value, and 10 for its key and its other fields.
        for record_bytes_max in 1008..1014 {
            let rules =
                AppendRules { inflate: crate::InflateLimits { record_bytes_max, ..roomy().inflate }, ..roomy() };
            assert_eq!(check(&good, rules).0.is_ok(), record_bytes_max >= 1010, "{record_bytes_max}");
        }
        let mut surplus = [&batch(Codec::Lz4, 29, 1000)[..BATCH_HEADER_SIZE], &good[BATCH_HEADER_SIZE..]].concat();
        seal(&mut surplus);
        let trailing = crate::InvalidBatch::Record { index: 29, error: crate::RecordError::Trailing };
        assert_eq!(check(&surplus, roomy()).0, Err(BatchRefusal::Invalid(trailing)));
    }

    #[test]
    fn streams_without_output_take_many_turns() {
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Zstd] {
            let good = batch(codec, 1, 10);
            let mut empty = Vec::new();
            Compression::from(codec).compress(&[], &mut empty);
            let mut bytes = [&good[..BATCH_HEADER_SIZE], &empty.repeat(10_000), &good[BATCH_HEADER_SIZE..]].concat();
            seal(&mut bytes);
            let (outcome, turns, _) = check(&bytes, roomy());
            assert!(outcome.is_ok() && turns >= 10, "{codec:?}: {turns} turns, {outcome:?}");
        }
    }

    fn seal(bytes: &mut [u8]) {
        let length = (bytes.len() - 12) as i32;
        bytes[8..12].copy_from_slice(&length.to_be_bytes());
        update_crc(bytes);
    }
}
