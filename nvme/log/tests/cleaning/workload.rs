//! Random batches for a compacted log.

use super::harness::pick;
use crate::common::marker;
use base::*;
use batch::{BatchBuilder, BatchProducer, Codec, Compression, HeaderView};

/// Producers that write at the same time. The first `TRANSACTIONAL` of them use transactions.
const PRODUCERS: usize = 5;
const TRANSACTIONAL: usize = 2;

pub struct Workload {
    keys: u64,
    codecs: &'static [Codec],
    /// One of so many batches has large values.
    large_one_in: u64,
    /// Of 16 records, so many are tombstones.
    tombstones: u64,
    has_transactions: bool,
    producers: [BatchProducer; PRODUCERS],
}

impl Workload {
    pub fn new(random: &mut Random, codecs: &'static [Codec], large_one_in: u64) -> Workload {
        let producer = |id| BatchProducer { id: ProducerId(id as i64), epoch: ProducerEpoch(0), base_sequence: None };
        Workload {
            keys: pick(random, &[3, 20, 150, 1000]),
            codecs,
            large_one_in,
            tombstones: pick(random, &[1, 3, 8]),
            has_transactions: random.chance(1, 2),
            producers: std::array::from_fn(producer),
        }
    }

    /// Returns a batch whose timestamps lie shortly before `now`.
    pub fn batch(&mut self, random: &mut Random, now: WallMillis) -> Vec<u8> {
        let mut builder = BatchBuilder::new();
        builder.compression(Compression { codec: pick(random, self.codecs), level: None });
        if random.chance(1, 6) {
            builder.log_append_time(now);
        }
        let is_large = random.chance(1, self.large_one_in);
        let most = if is_large { 4 } else { pick(random, &[1, 1, 4, 4, 30]) };
        for _ in 0..=random.below(most) {
            self.add_record(&mut builder, random, now, is_large);
        }
        let index = random.below(2 * PRODUCERS as u64) as usize;
        if index < TRANSACTIONAL && self.has_transactions {
            if random.chance(1, 3) {
                return self.marker(random, self.producers[index].id, now);
            }
            let producer = self.take_sequences(index, builder.count());
            builder.transactional(true).producer(producer);
        } else if (TRANSACTIONAL..PRODUCERS).contains(&index) {
            self.maybe_restart(index, random);
            let producer = self.take_sequences(index, builder.count());
            builder.producer(producer);
        }
        builder.build()
    }

    /// Returns a marker that commits or aborts the producer's transaction. Some markers begin a new epoch.
    pub fn marker(&mut self, random: &mut Random, id: ProducerId, now: WallMillis) -> Vec<u8> {
        let producer = &mut self.producers[id.0 as usize];
        if random.chance(1, 3) {
            (producer.epoch.0, producer.base_sequence) = (producer.epoch.0 + 1, None);
        }
        marker(id.0, producer.epoch.0, random.chance(1, 2), now)
    }

    /// Sometimes gives an idempotent producer a new epoch, or replaces it by another one.
    fn maybe_restart(&mut self, index: usize, random: &mut Random) {
        let producer = &mut self.producers[index];
        match random.below(12) {
            0 => (producer.epoch.0, producer.base_sequence) = (producer.epoch.0 + 1, None),
            1 | 2 => (producer.id.0, producer.base_sequence) = (producer.id.0 + PRODUCERS as i64, None),
            _ => {}
        }
    }

    fn take_sequences(&mut self, index: usize, count: u32) -> BatchProducer {
        let producer = &mut self.producers[index];
        let first = producer.base_sequence.unwrap_or(Sequence(0));
        producer.base_sequence = Some(Sequence(first.0 + count as i32));
        BatchProducer { base_sequence: Some(first), ..*producer }
    }

    fn add_record(&self, builder: &mut BatchBuilder, random: &mut Random, now: WallMillis, is_large: bool) {
        let key = match random.below(self.keys) {
            0 => Vec::new(),
            number if number % 16 == 2 => format!("{number:0200}").into_bytes(),
            number => number.to_string().into_bytes(),
        };
        let most = if is_large { pick(random, &[8_000, 30_000, 100_000]) } else { pick(random, &[1, 20, 20, 300]) };
        let mut value = vec![b'v'; random.below(most) as usize];
        let incompressible = value.len() * 3 / 4;
        random.fill(&mut value[..incompressible]);
        let headers = [HeaderView { key: b"trace", value: Some(&key) }, HeaderView { key: b"", value: None }];
        builder.append(
            WallMillis(now.0 - random.below(200) as i64),
            (!random.chance(1, 30)).then_some(&key[..]),
            (!random.chance(self.tombstones, 16)).then_some(&value[..]),
            &headers[..pick(random, &[0, 0, 0, 1, 2])],
        );
    }
}
