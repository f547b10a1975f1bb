//! The namespaces that the releases of older media formats have written (tests/golden/README.md), and what they hold.

use crate::common::*;
use crate::model::{Op, State};
use base::SortedMap;
use base::*;
use batch::Batches;
use nvme_device::Medium;
use nvme_device::sim::{SimDisk, SimOptions};
use pollux_nvme_log::*;
use std::path::Path;
use std::process::Command;
use std::rc::Rc;

pub const FORMATS: [u32; 5] = [1, 2, 3, 4, 5];
/// The text file describes this topic after its transaction has got a marker, which the namespace does not have.
const LEFT_OPEN: &str = "left-open";
/// A client has read most records of this topic from the object store.
const TIERED: &str = "tiered";

pub struct Golden {
    pub name: String,
    pub format: u32,
    pub medium: Medium,
    /// What an opening without a cut finds. It agrees with what a client has read from the release.
    contents: Contents,
}

#[derive(PartialEq)]
struct Contents {
    logs: SortedMap<PartitionId, LogContents>,
    view: Option<SavedView>,
}

#[derive(PartialEq)]
struct LogContents {
    offsets: std::ops::Range<Offset>,
    batches: Vec<u8>,
    producers: Vec<ProducerState>,
    aborted: Vec<AbortedRange>,
    epochs: Vec<EpochStart>,
    segments: Vec<Segment>,
}

pub fn namespaces() -> Vec<Golden> {
    ["stopped", "killed"].into_iter().flat_map(|end| FORMATS.map(|format| Golden::load(format, end))).collect()
}

impl Golden {
    fn load(format: u32, end: &str) -> Golden {
        let name = format!("format-{format}-{end}");
        let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/data");
        let folder = tempfile::tempdir().expect("a folder");
        let mut tar = Command::new("tar");
        tar.arg("-xzf").arg(data.join(format!("{name}.tar.gz"))).arg("-C").arg(folder.path()).arg("./namespace");
        assert!(tar.status().expect("tar is installed").success(), "{name} can be unpacked");
        let file = std::fs::File::open(folder.path().join("namespace")).expect("it was unpacked");
        let medium = Medium::load(&file).expect("it can be read");
        let disk = SimDisk::from_medium(SimOptions::new(medium.blocks()), medium.clone(), Random::from_seed(1));
        let mut now = START;
        let mut node = open(&disk, &options(2), &mut Random::from_seed(2), &mut now);
        assert_eq!(node.report.raised_from, Some(format));
        let contents = Contents::read(&mut node);
        let text = std::fs::read_to_string(data.join(format!("{name}.txt"))).expect("the text file");
        contents.assert_as_told(&text);
        let is_local = |id: &PartitionId| !text.contains(&format!("topic {TIERED} id={}", id.topic));
        contents
            .logs
            .iter()
            .filter(|(id, _)| is_local(id))
            .for_each(|(id, log)| log.assert_producers_follow_from_batches(*id));
        Golden { name, format, medium, contents }
    }

    /// Returns how the node's contents differ, if they do.
    pub fn compare(&self, node: &mut Node) -> Result<(), String> {
        let found = Contents::read(node);
        match self.contents.logs.iter().find(|(id, log)| found.logs.get(id) != Some(log)) {
            Some((id, _)) => Err(format!("{}: partition {id} differs", self.name)),
            None if found != self.contents => Err(format!("{}: the view or the partitions differ", self.name)),
            None => Ok(()),
        }
    }
}

impl Contents {
    fn read(node: &mut Node) -> Contents {
        let mut logs = SortedMap::new();
        for core in 0..node.cores.len() {
            for (slot, id) in node.cores[core].store.slots().collect::<Vec<_>>() {
                let end = node.cores[core].store.partition(slot).end();
                let batches = node.read_all(core, slot, end, 1 << 20);
                let aborted = node.aborted(core, slot, Offset::ZERO..end);
                let log = node.cores[core].store.partition(slot);
                let contents = LogContents {
                    offsets: log.log_start()..end,
                    batches,
                    producers: log.producers().iter().cloned().collect(),
                    aborted,
                    epochs: log.epochs().starts().iter().copied().collect(),
                    segments: log.segments().map(|(segment, _)| *segment).collect(),
                };
                assert!(logs.insert(id, contents).is_none(), "one core has {id}");
            }
        }
        Contents { logs, view: node.view.clone() }
    }

    /// Compares the offsets of each partition in the text, and the checksum of each batch.
    fn assert_as_told(&self, text: &str) {
        let lines = |kind: &'static str| {
            let split = text.lines().map(|line| line.split(' ').collect::<Vec<_>>());
            split.filter(move |words| words[0] == kind)
        };
        assert!(lines("partition").count() > 0, "the text has partitions");
        for words in lines("partition").filter(|words| words[1] != format!("{TIERED}-0")) {
            let (topic, index) = words[1].rsplit_once('-').expect("a topic and an index");
            let id = lines("topic").find(|words| words[1] == topic).expect("the topic has a line")[2];
            let id = TopicId(id.trim_start_matches("id=").parse().expect("an id"));
            let log = &self.logs[&PartitionId { topic: id, index: PartitionIndex(index.parse().expect("an index")) }];
            let end = log.offsets.end.plus((topic == LEFT_OPEN).into());
            assert_eq!([words[2], words[4]], [format!("start={}", log.offsets.start), format!("end={end}")]);
            let told = lines("batch").filter(|batch| batch[1] == words[1]).map(|it| format!("{} {}", it[2], it[6]));
            let found = Batches::new(&log.batches).map(|batch| batch.expect("a whole batch"));
            let found = found.map(|it| format!("{} crc={:08x}", it.base_offset(), crc32c::crc32c(it.bytes())));
            assert_eq!(found.collect::<Vec<_>>(), told.collect::<Vec<_>>(), "{}", words[1]);
        }
    }
}

impl LogContents {
    fn assert_producers_follow_from_batches(&self, id: PartitionId) {
        let mut model = State::default();
        for batch in Batches::new(&self.batches) {
            model.apply(&Op::Append(Rc::new(batch.expect("a whole batch").bytes().to_vec())));
        }
        let (producers, aborted) = model.producers();
        assert_eq!(self.producers, producers.into_values().collect::<Vec<_>>(), "{id}");
        assert_eq!(self.aborted, aborted, "{id}");
    }
}
