use super::*;
use crate::model_broker::{ModelBroker, split_frame};
use base::{SortedMap, WallMillis};

#[derive(Debug, Default)]
struct Outcome {
    delivered: usize,
    failed: SortedMap<String, usize>,
}

impl DeliverySink for Outcome {
    fn delivered(&mut self, records: &[RecordMark], _: Monotonic) {
        self.delivered += records.len();
    }

    fn failed(&mut self, records: &[RecordMark], reason: &str) {
        *self.failed.entry(reason.to_owned()).or_default() += records.len();
    }
}

fn append(producer: &mut Producer, now: Now, key: Option<&[u8]>, value: &[u8]) -> bool {
    producer.append(now, &NewRecord { number: 0, due: now.monotonic, key, value, headers: &[] })
}

fn at(millis: u64) -> Now {
    Now { monotonic: Monotonic(millis * 1_000_000), wall: WallMillis(millis as i64) }
}

/// Sends what is ready to broker 0 and passes on its answers.
fn exchange(producer: &mut Producer, model: &mut ModelBroker, now: Now, outcome: &mut Outcome) -> usize {
    let mut out = Vec::new();
    producer.advance(now.monotonic);
    producer.write_requests(0, now.monotonic, &mut out);
    let answers = model.answer_all(&out);
    for answer in &answers {
        producer.answered(0, answer, now.monotonic, outcome).expect("a good answer");
    }
    answers.len()
}

#[test]
fn records_wait_for_others_until_the_batch_is_full_or_the_linger_time_is_over() {
    let mut model = ModelBroker::new(1);
    let mut producer = model.producer(&["linger.ms=5", "batch.size=200"], 1);
    let mut outcome = Outcome::default();
    for number in 0..3 {
        assert!(append(&mut producer, at(0), None, format!("{number}").as_bytes()));
    }
    assert_eq!(exchange(&mut producer, &mut model, at(4), &mut outcome), 0);
    assert_eq!(exchange(&mut producer, &mut model, at(5), &mut outcome), 1);
    assert_eq!(outcome.delivered, 3);
    for number in 3..40 {
        assert!(append(&mut producer, at(6), None, format!("{number}").as_bytes()));
    }
    assert_eq!(exchange(&mut producer, &mut model, at(6), &mut outcome), 2, "two full batches");
    producer.flush(at(6).monotonic);
    assert_eq!(exchange(&mut producer, &mut model, at(6), &mut outcome), 1);
    assert!(producer.is_idle());
    assert_eq!(model.logs()[0], (0..40).collect::<Vec<u64>>());
}

#[test]
fn one_request_has_batches_of_several_partitions() {
    let mut model = ModelBroker::new(8);
    let mut producer = model.producer(&["linger.ms=5"], 1);
    let mut outcome = Outcome::default();
    for number in 0..100 {
        let text = format!("{number}");
        assert!(append(&mut producer, at(0), Some(text.as_bytes()), text.as_bytes()));
    }
    assert_eq!(exchange(&mut producer, &mut model, at(5), &mut outcome), 1);
    assert_eq!(outcome.delivered, 100);
    assert!(model.logs().iter().all(|log| log.len() > 5), "{:?}", model.logs());
}

#[test]
fn full_memory_refuses_records_until_others_were_acknowledged() {
    let mut model = ModelBroker::new(1);
    let mut producer = model.producer(&["linger.ms=0", "batch.size=100", "buffer.memory=250"], 1);
    let mut outcome = Outcome::default();
    let taken = (0..100).take_while(|n| append(&mut producer, at(0), None, n.to_string().as_bytes()));
    let taken = taken.count();
    assert!((6..20).contains(&taken), "{taken}");
    exchange(&mut producer, &mut model, at(0), &mut outcome);
    assert_eq!(outcome.delivered, taken);
    assert!(append(&mut producer, at(0), None, b"100"));
}

#[test]
fn a_refused_batch_fails_alone_and_the_next_ones_get_a_new_producer_id() {
    let mut model = ModelBroker::new(1);
    let mut producer = model.producer(&["linger.ms=0", "batch.size=1"], 1);
    let (mut outcome, mut out) = (Outcome::default(), Vec::new());
    for number in 0..3 {
        assert!(append(&mut producer, at(0), None, format!("{number}").as_bytes()));
    }
    producer.write_requests(0, at(0).monotonic, &mut out);
    let mut rest = &out[..];
    for error in [Some(ErrorCode::MessageTooLarge), None, None] {
        let (frame, after) = split_frame(rest).expect("three requests");
        let answer = model.answer(0, frame, error);
        producer.answered(0, &answer, at(1).monotonic, &mut outcome).expect("a good answer");
        rest = after;
    }
    assert_eq!(outcome.failed, SortedMap::from([("MESSAGE_TOO_LARGE".to_owned(), 1)]));
    assert_eq!(exchange(&mut producer, &mut model, at(2), &mut outcome), 0, "no id, no requests");
    assert!(producer.asks_for_identity() && !producer.asks_for_identity());
    producer.set_identity(ProducerId(2), ProducerEpoch(0), at(3).monotonic);
    assert_eq!(exchange(&mut producer, &mut model, at(3), &mut outcome), 1, "repeated batches go one at a time");
    assert_eq!(exchange(&mut producer, &mut model, at(3), &mut outcome), 1);
    assert_eq!((outcome.delivered, &model.logs()[0][..]), (2, &[1, 2][..]));
}

#[test]
fn batches_that_nobody_takes_expire() {
    let model = ModelBroker::new(1);
    let mut producer = model.producer(&["delivery.timeout.ms=1000"], 1);
    let mut outcome = Outcome::default();
    assert!(append(&mut producer, at(500), None, b"1"));
    producer.expire(at(1400).monotonic, &mut outcome);
    assert!(outcome.failed.is_empty());
    producer.expire(at(1501).monotonic, &mut outcome);
    assert_eq!(outcome.failed.values().sum::<usize>(), 1);
    assert!(producer.is_idle());
}

#[test]
fn without_acknowledgements_written_records_are_delivered() {
    let model = ModelBroker::new(1);
    let mut producer = model.producer(&["acks=0", "linger.ms=0"], 1);
    let (mut outcome, mut out) = (Outcome::default(), Vec::new());
    assert!(append(&mut producer, at(0), None, b"1"));
    producer.write_requests(0, at(0).monotonic, &mut out);
    producer.written(0, at(0).monotonic, &mut outcome);
    assert_eq!((outcome.delivered, producer.is_idle()), (1, true));
}

/// One broker of the model with the requests that are on their way to it.
#[derive(Default)]
struct Wire {
    bytes: Vec<u8>,
}

/// Errors, lost connections and moving leaders, in random order.
fn run_with_faults(seed: u64) {
    const RECORDS: u64 = 300;
    let mut random = Random::from_seed(seed);
    let mut model = ModelBroker::new(3);
    let codec = ["none", "lz4"][random.below(2) as usize];
    let compression = format!("compression.type={codec}");
    let mut producer = model.producer(&["linger.ms=1", "batch.size=120", "retry.backoff.ms=3", &compression], seed);
    let (mut outcome, mut wires, mut next) = (Outcome::default(), [Wire::default(), Wire::default()], 0);
    for step in 0..100_000 {
        let now = at(step);
        while next < RECORDS && random.chance(9, 10) {
            let text = next.to_string();
            let key = random.chance(1, 2).then_some(text.as_bytes());
            if !append(&mut producer, now, key, text.as_bytes()) {
                break;
            }
            next += 1;
        }
        producer.advance(now.monotonic);
        if random.chance(1, 20) {
            model.move_leader(random.below(3) as usize, &mut producer, now.monotonic);
        }
        for lane in 0..producer.lanes() {
            let wire = &mut wires[producer.broker(lane) as usize];
            producer.write_requests(lane, now.monotonic, &mut wire.bytes);
            while let Some((frame, rest)) = split_frame(&wire.bytes).filter(|_| random.chance(2, 3)) {
                let error = random.chance(1, 10).then_some(ErrorCode::NotEnoughReplicas);
                let answer = model.answer(producer.broker(lane), frame, error);
                wire.bytes = rest.to_vec();
                if random.chance(1, 15) {
                    // The broker has appended the batches, and nobody hears of it.
                    wire.bytes.clear();
                    producer.disconnected(lane, now.monotonic, &mut outcome);
                } else {
                    producer.answered(lane, &answer, now.monotonic, &mut outcome).expect("a good answer");
                }
            }
        }
        if next == RECORDS && producer.is_idle() {
            break;
        }
    }
    assert_eq!((outcome.delivered as u64, outcome.failed), (RECORDS, SortedMap::new()), "seed {seed}");
    let mut all: Vec<u64> = model.logs().iter().flatten().copied().collect();
    all.sort_unstable();
    assert_eq!(all, (0..RECORDS).collect::<Vec<_>>(), "seed {seed}: every record once");
    assert!(model.logs().iter().all(|log| log.is_sorted()), "seed {seed}: {:?}", model.logs());
}

#[test]
fn no_fault_loses_doubles_or_reorders_records() {
    (0..300).for_each(run_with_faults);
}

#[test]
fn a_throttle_time_does_not_count_towards_the_request_timeout() {
    let mut model = ModelBroker::new(1);
    let mut producer = model.producer(&["linger.ms=0", "batch.size=1", "request.timeout.ms=1000"], 1);
    assert!([b"0", b"1"].iter().all(|value| append(&mut producer, at(0), None, *value)));
    let mut out = Vec::new();
    producer.write_requests(0, at(0).monotonic, &mut out);
    let mut answer = model.answer_all(&out)[0].to_vec();
    answer.last_chunk_mut::<5>().unwrap()[..4].copy_from_slice(&5000_i32.to_be_bytes());
    producer.answered(0, &answer, at(0).monotonic, &mut Outcome::default()).unwrap();
    assert_eq!([6000, 6001].map(|millis| producer.is_overdue(0, at(millis).monotonic)), [false, true]);
}
