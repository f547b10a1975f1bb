//! Recognises the records of an end-to-end measurement, and collects how long they were on their way.

use crate::clock::due_at;
use crate::fetcher::RecordSink;
use crate::results::latencies::{Latencies, micros_between};
use base::Monotonic;
use batch::RecordView;

/// A value begins with the number of its record, as so many letters.
pub(crate) const NUMBER_SIZE: usize = 8;

/// Writes a number as letters, the lowest digit first. A shorter text gets as many digits as fit.
pub(crate) fn write_number(mut number: u64, text: &mut [u8]) {
    for letter in text.iter_mut().take(NUMBER_SIZE) {
        *letter = b'A' + (number % 26) as u8;
        number /= 26;
    }
}

/// `None` if these are not the letters of a number.
fn read_number(text: &[u8]) -> Option<u64> {
    text.iter().take(NUMBER_SIZE).rev().try_fold(0, |number, letter| {
        let digit = letter.checked_sub(b'A').filter(|digit| *digit < 26)?;
        Some(number * 26 + u64::from(digit))
    })
}

pub(crate) struct Arrivals {
    /// Records per second. `None` if they are sent one by one.
    rate: Option<f64>,
    sent: u64,
    received: u64,
    /// When the last record was due.
    last_due: Monotonic,
    last_arrival: Monotonic,
    /// In microseconds.
    last_latency: u64,
    latencies: Latencies,
    /// The last number in each partition. Numbers rise there.
    last_numbers: Vec<Option<u64>>,
    fault: Option<String>,
}

impl Arrivals {
    pub fn new(rate: Option<f64>, partitions: usize) -> Arrivals {
        Arrivals {
            rate,
            sent: 0,
            received: 0,
            last_due: Monotonic::ZERO,
            last_arrival: Monotonic::ZERO,
            last_latency: 0,
            latencies: Latencies::new(),
            last_numbers: vec![None; partitions],
            fault: None,
        }
    }

    /// The next record was sent.
    pub fn send(&mut self, due: Monotonic) {
        self.sent += 1;
        self.last_due = due;
    }

    pub fn sent(&self) -> u64 {
        self.sent
    }

    pub fn received(&self) -> u64 {
        self.received
    }

    pub fn are_complete(&self) -> bool {
        self.received == self.sent
    }

    /// In milliseconds.
    pub fn last_latency(&self) -> f64 {
        self.last_latency as f64 / 1e3
    }

    pub fn latencies(&self) -> &Latencies {
        &self.latencies
    }

    /// A record that was not sent here, or not now.
    pub fn fault(&self) -> Option<&str> {
        self.fault.as_deref()
    }

    /// When a record was last due or arrived.
    pub fn last_event(&self) -> Monotonic {
        self.last_due.max(self.last_arrival)
    }

    /// When the record with this number was due.
    fn due(&self, number: u64) -> Monotonic {
        self.rate.map_or(self.last_due, |rate| due_at(number, rate))
    }
}

impl RecordSink for Arrivals {
    fn fetched(&mut self, partition: i32, record: &RecordView<'_>, now: Monotonic) {
        let value = record.value.unwrap_or_default();
        let last = &mut self.last_numbers[partition as usize];
        let mut expected = [0; NUMBER_SIZE];
        write_number(self.sent.wrapping_sub(1), &mut expected);
        // Records that are sent one by one may be too small for their number.
        let found = match self.rate {
            None if self.received < self.sent && expected.starts_with(&value[..value.len().min(NUMBER_SIZE)]) => {
                Some(self.sent - 1)
            }
            None => None,
            Some(_) => {
                read_number(value).filter(|number| *number < self.sent && last.is_none_or(|last| last < *number))
            }
        };
        let Some(number) = found else {
            let text = String::from_utf8_lossy(&value[..value.len().min(40)]);
            let place = format!("at offset delta {} of partition {partition}", record.offset_delta);
            self.fault.get_or_insert(format!("The message value read [{text}] {place} did not match a value sent"));
            return;
        };
        *last = Some(number);
        self.last_latency = micros_between(self.due(number), now);
        self.latencies.record_micros(self.last_latency);
        (self.received, self.last_arrival) = (self.received + 1, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::WallMillis;
    use batch::{BatchBuilder, BatchView};

    fn arrive(arrivals: &mut Arrivals, number: u64, size: usize, at: u64) {
        let mut value = vec![b'Z'; size];
        write_number(number, &mut value);
        let mut builder = BatchBuilder::new();
        let bytes = builder.append(WallMillis(0), None, Some(&value), &[]).build();
        let batch = BatchView::parse_whole(&bytes).expect("a good batch");
        let record = batch.records().expect("uncompressed").next().expect("one").expect("good");
        arrivals.fetched(0, &record, Monotonic(at * 1_000_000));
    }

    #[test]
    fn numbers_survive_as_letters() {
        for number in [0, 25, 26, 1_000_000, 26u64.pow(8) - 1] {
            let mut text = *b"........rest";
            write_number(number, &mut text);
            assert_eq!(read_number(&text), Some(number));
        }
        assert_eq!(read_number(b"AAAA1AAA"), None);
    }

    #[test]
    fn latencies_count_from_the_schedule() {
        let mut arrivals = Arrivals::new(Some(1000.0), 1);
        (0..3).for_each(|n| arrivals.send(Monotonic(n * 1_000_000)));
        arrive(&mut arrivals, 0, 100, 5);
        arrive(&mut arrivals, 2, 100, 5);
        assert_eq!((arrivals.last_latency(), arrivals.latencies().max()), (3.0, 5.0));
        assert!(!arrivals.are_complete() && arrivals.fault().is_none());
        arrive(&mut arrivals, 2, 100, 6);
        assert!(arrivals.fault().expect("it came twice").contains("did not match"));
    }

    #[test]
    fn small_records_are_recognised_one_by_one() {
        let mut arrivals = Arrivals::new(None, 1);
        for number in 0..100 {
            arrivals.send(Monotonic(number * 10_000_000));
            arrive(&mut arrivals, number, 1, number * 10 + 2);
        }
        assert_eq!((arrivals.received(), arrivals.latencies().max()), (100, 2.0));
        arrive(&mut arrivals, 99, 1, 1000);
        assert!(arrivals.fault().is_some(), "nothing was sent");
    }
}
