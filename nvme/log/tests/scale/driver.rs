//! Drives a store with one partition. A turn has all that the store does between two looks at the device: completions, the
//! calls of its owner, and both polls. The simulated device works outside of turns.

use super::meter::Meter;
use crate::common::*;
use base::*;
use nvme_device::sim::{SimDisk, SimOptions};
use pollux_nvme_log::*;
use std::ops::Range;
use std::time::Duration;

/// All sizes run in the same namespace.
const NAMESPACE_BYTES: u64 = 8 << 30;
const APPENDS_A_TURN: usize = 64;
const TURNS_MAX: usize = 10_000_000;

pub struct Driver {
    node: Node,
    slot: LogSlot,
    config: LogConfig,
    random: Random,
    meter: Meter,
    /// The events of the last turn.
    events: Vec<LogEvent>,
}

impl Driver {
    pub fn new(mut meter: Meter) -> Driver {
        let disk = SimDisk::new(SimOptions::new(NAMESPACE_BYTES / BLOCK_SIZE as u64), Random::from_seed(1));
        let (mut random, mut now) = (Random::from_seed(2), START);
        format(&disk, 2, 0, &mut random, &mut now);
        let mut node = meter.opening(|| open(&disk, &options(1), &mut random, &mut now));
        let config = LogConfig::default();
        let slot = node.store().create(now, partition(1), 0, config.clone()).expect("created");
        Driver { node, slot, config, random, meter, events: Vec::new() }
    }

    pub fn into_meter(self) -> Meter {
        self.meter
    }

    pub fn log(&self) -> &Partition {
        self.node.cores[0].store.partition(self.slot)
    }

    pub fn configure(&mut self, config: LogConfig) {
        self.node.store().configure(self.slot, config.clone()).expect("it exists");
        self.config = config;
    }

    /// The turns from now on count for this phase.
    pub fn enter(&mut self, phase: &'static str) {
        self.meter.enter(phase);
    }

    pub fn turn<R>(&mut self, calls: impl FnOnce(&mut Store, Now, LogSlot) -> R) -> R {
        let Driver { node, slot, meter, events, .. } = self;
        tick(&mut node.now, &node.disk);
        let Node { cores, slab_pool, now, .. } = node;
        let Core { store, queue, plan, .. } = &mut cores[0];
        let (now, mut completions) = (*now, Vec::new());
        queue.poll(now, usize::MAX, &mut completions);
        let result = meter.turn(|| {
            events.clear();
            completions.drain(..).for_each(|completion| store.on_completion(now, completion, events));
            store.record_high_watermark(now, *slot, store.partition(*slot).durable_end());
            let result = calls(store, now, *slot);
            store.poll(now, plan, events);
            store.poll_background(now, plan, events);
            while let Some(request) = store.take_slab_request() {
                slab_pool.on_request(now, request);
            }
            while let Some((_, reply)) = slab_pool.take_reply() {
                store.on_slab_reply(now, reply);
            }
            result
        });
        submit(&mut **queue, now, plan);
        result
    }

    pub fn until(&mut self, mut is_done: impl FnMut(&Driver) -> bool) {
        for _ in 0..TURNS_MAX {
            if is_done(self) {
                return;
            }
            self.turn(|_, _, _| ());
        }
        panic!("the store does not get there");
    }

    /// Appends the batch of each number.
    pub fn append(&mut self, numbers: Range<i64>, make: impl Fn(&mut Random, i64) -> Vec<u8>) {
        self.enter("appends");
        for first in numbers.clone().step_by(APPENDS_A_TURN) {
            let numbers = (first..numbers.end).take(APPENDS_A_TURN);
            let bytes: Vec<_> = numbers.map(|number| make(&mut self.random, number)).collect();
            let batches: Vec<_> = bytes.iter().map(|bytes| checked(bytes)).collect();
            let mut rest = &batches[..];
            while !rest.is_empty() {
                self.turn(|store, now, slot| {
                    while let Some((batch, later)) = rest.split_first() {
                        match store.append_batch(now, slot, batch, AppendMode::Leader { epoch: LeaderEpoch(0) }) {
                            Ok(_) => rest = later,
                            Err(AppendError::Pressure) => break,
                            Err(error) => panic!("an append has failed: {error}"),
                        }
                    }
                });
            }
        }
    }

    /// The checkpoint runs beside what follows.
    pub fn begin_checkpoint(&mut self) {
        self.node.store().checkpoint();
    }

    pub fn checkpoint(&mut self) {
        self.enter("checkpoints");
        self.begin_checkpoint();
        self.until(|driver| !driver.node.cores[0].store.is_checkpointing());
    }

    fn settle(&mut self) {
        self.until(|driver| {
            let Core { store, queue, plan, .. } = &driver.node.cores[0];
            let is_idle = plan.is_empty() && queue.in_flight() == 0 && store.is_at_rest();
            is_idle && driver.log().durable_end() == driver.log().end()
        });
    }

    /// Cuts the power when all records are durable, and opens the namespace again.
    pub fn crash(&mut self) {
        self.turn(|_, _, _| ());
        self.until(|driver| driver.log().durable_end() == driver.log().end());
        self.node.cores.clear();
        let Driver { node, random, meter, .. } = self;
        let (disk, mut now) = (node.disk.clone(), node.now);
        disk.power_loss(random);
        *node = meter.opening(|| open(&disk, &options(1), random, &mut now));
        self.slot = self.node.store().find(partition(1)).expect("recovered");
        self.configure(self.config.clone());
        self.enter("checkpoints");
        self.settle();
    }

    pub fn truncate(&mut self, to: i64) {
        self.enter("truncations");
        if self.turn(|store, now, slot| store.truncate(now, slot, Offset(to))) != Ok(TruncateOutcome::Done) {
            self.until(|driver| driver.events.iter().any(|event| matches!(event, LogEvent::Truncated { .. })));
        }
        assert_eq!(self.log().end(), Offset(to));
        self.settle();
    }

    /// Reads what the store asks for, until it has an answer.
    pub fn ask<R>(&mut self, question: impl Fn(&mut Store, LogSlot) -> Result<R, ReadPlan>) -> R {
        loop {
            match self.turn(|store, _, slot| question(store, slot).map_err(|plan| store.read(plan))) {
                Ok(answer) => return answer,
                Err(_) => self.until(|driver| driver.events.iter().any(|it| matches!(it, LogEvent::ReadDone { .. }))),
            }
        }
    }

    /// Visits the producers as they were at the end of a segment.
    pub fn producers_after(&mut self, segment: RolledSegment, mut visit: impl FnMut(&ProducerState)) {
        self.enter("copies");
        let mut page = Some(ProducerId(0));
        while let Some(from) = page {
            let request = SegmentRequest::Producers { from, count_max: 512 };
            self.turn(|store, _, slot| store.read_segment(slot, segment.base..segment.end, request));
            let is_answer = |event: &&LogEvent| matches!(event, LogEvent::SegmentRead { .. });
            self.until(|driver| driver.events.iter().any(|event| is_answer(&event)));
            let answer = self.events.iter().find(is_answer);
            let Some(LogEvent::SegmentRead { result: Ok(SegmentAnswer::Producers { states, next }), .. }) = answer
            else {
                panic!("{answer:?}")
            };
            states.iter().for_each(&mut visit);
            page = *next;
        }
    }

    pub fn expire_producers(&mut self, before: WallMillis) {
        self.enter("expiry");
        self.turn(|store, now, slot| store.expire_producers(now, slot, before));
        self.until(|driver| driver.node.cores[0].store.next_deadline().is_none_or(|at| at > driver.node.now.monotonic));
    }

    /// Lets retention delete all records, and the blocks of their extents return.
    pub fn retain_nothing(&mut self) {
        self.enter("retention");
        self.settle();
        self.configure(LogConfig { deletes: true, retention_age: Some(Duration::ZERO), ..self.config.clone() });
        self.node.now = advance(self.node.now, Duration::from_secs(3600));
        self.until(|driver| driver.log().log_start() == driver.log().end());
        self.checkpoint();
        self.checkpoint();
        assert_eq!((self.log().size(), self.log().segments().count()), (0, 1));
    }
}
