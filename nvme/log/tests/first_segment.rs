//! A full namespace whose records are all in active segments takes appends again after a trim, or under a lower retention
//! (nvme/SPACE.md#within-a-segment).

use crate::cleaning::harness::new_node;
use crate::common::*;
use base::*;
use pollux_nvme_log::*;
use std::time::Duration;

const VALUE: usize = 100_000;
const SECOND: Duration = Duration::from_secs(1);

struct Full {
    node: Node,
    random: Random,
    slot: LogSlot,
    batches: Vec<Vec<u8>>,
}

fn deleting() -> LogConfig {
    LogConfig { deletes: true, ..LogConfig::default() }
}

impl Full {
    /// The batches are a minute apart, and the last one is hours old.
    fn new(config: LogConfig, batches_max: usize) -> Full {
        let mut random = Random::from_seed(1);
        let mut node = new_node(16, &options(1), &mut random);
        let slot = node.create(0, config);
        let mut full = Full { node, random, slot, batches: Vec::new() };
        while full.batches.len() < batches_max && full.append() {}
        full.node.settle();
        let (now, end) = (full.node.now, full.log().end());
        full.node.store().record_high_watermark(now, slot, end);
        full
    }

    fn append(&mut self) -> bool {
        let number = self.batches.len();
        let at = WallMillis(START.wall.0 - 60_000 * (1000 - number as i64));
        let batch = producer_batch(&mut self.random, 1, VALUE, at, (7, 0, number as i32), false);
        let appended = self.node.append(self.slot, &batch, 0);
        self.batches.extend(appended.iter().map(|appended| stamped(&batch, appended.first, 0)));
        appended.is_ok()
    }

    fn log(&self) -> &Partition {
        self.node.cores[0].store.partition(self.slot)
    }

    /// Appends, cuts the power, and expects all records from the log start on.
    fn go_on(mut self) -> Full {
        for _ in 0..6 {
            self.append();
            self.node.pass_time(SECOND / 2);
        }
        assert!((0..20).all(|_| self.append()), "the namespace stays full");
        self.node.settle();
        let start = self.log().log_start();
        let Full { node, mut random, batches, .. } = self;
        let (disk, mut now) = node.kill();
        disk.power_loss(&mut random);
        let mut node = open(&disk, &options(1), &mut random, &mut now);
        let (_, slot) = node.find(partition(0)).expect("it exists");
        assert!(node.read_all(0, slot, Offset(batches.len() as i64), 1 << 20) == batches[start.0 as usize..].concat());
        let full = Full { node, random, slot, batches };
        assert_eq!(full.log().segments().count(), 1);
        full
    }
}

#[test]
fn a_trim_frees_space_in_the_active_segment_and_a_truncation_still_finds_the_producer() {
    let mut full = Full::new(deleting(), usize::MAX);
    let end = full.log().end();
    full.node.store().set_log_start(full.slot, Offset(end.0 - 10)).unwrap();
    let mut full = full.go_on();
    assert_eq!(full.log().log_start(), Offset(end.0 - 10));
    let (now, to) = (full.node.now, Offset(end.0 - 2));
    full.node.store().truncate(now, full.slot, to).unwrap();
    full.node.pass_time(SECOND);
    let producer = full.log().producers().get(ProducerId(7)).expect("it has batches before the cut");
    assert_eq!((full.log().end(), producer.last_offset), (to, Offset(to.0 - 1)));
}

#[test]
fn a_lower_retention_frees_space_in_the_active_segment_and_keeps_what_it_must() {
    let by_size = LogConfig { retention_bytes: Some(30 * VALUE as u64), ..deleting() };
    let mut full = Full::new(deleting(), usize::MAX);
    let end = full.log().end().0;
    full.node.store().configure(full.slot, by_size).unwrap();
    assert!((end - 33..=end - 30).contains(&full.go_on().log().log_start().0));

    let by_age = LogConfig { retention_age: Some(60 * SECOND * (1000 - 50)), ..deleting() };
    let mut full = Full::new(deleting(), usize::MAX);
    full.node.store().configure(full.slot, by_age).unwrap();
    assert!((48..=51).contains(&full.go_on().log().log_start().0));
}

#[test]
fn with_plenty_of_space_a_segment_stays_whole() {
    let mut full = Full::new(LogConfig { retention_bytes: Some(1), ..deleting() }, 30);
    let size = full.log().size();
    full.node.store().set_log_start(full.slot, Offset(20)).unwrap();
    full.node.pass_time(301 * SECOND);
    assert_eq!((full.log().log_start(), full.log().size()), (Offset(20), size));
}
