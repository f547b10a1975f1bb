//! Apache Kafka and Pollux copy a topic to a directory, and serve it from there.

use crate::backlog::{Backlog, PATIENCE, Transfer};
use crate::setup::Setup;
use harness::reference::Kafka;
use harness::subject::Pollux;
use harness::tier_directory::TierDirectory;
use harness::topics::delete_topic;
use harness::usage::PausedProcesses;
use harness::{BrokerProcess, Result, wait};
use perf::compare::{Comparison, judge};
use perf::cpu_time::CpuSample;
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::time::Instant;

#[derive(Debug)]
struct Round {
    copy: Transfer,
    /// Until the objects are on the device. Kafka's plugin does not wait for that.
    synced_mb_per_second: f64,
    read: Transfer,
}

struct Side {
    node: Box<dyn BrokerProcess>,
    store: TierDirectory,
    rounds: Vec<Round>,
}

/// Returns whether Pollux is better in each figure.
pub fn run(setup: &Setup) -> Result<bool> {
    let options = |store: &TierDirectory| setup.broker_options(store.broker_settings(), Vec::new());
    let store = TierDirectory::new()?;
    let kafka = Side { node: Box::new(Kafka::start_new(&options(&store))?), store, rounds: Vec::new() };
    let store = TierDirectory::new()?;
    let pollux = Side { node: Box::new(Pollux::start_new(&options(&store))?), store, rounds: Vec::new() };
    let mut sides = [kafka, pollux];
    for number in setup.rounds() {
        for index in if number % 2 == 0 { [0, 1] } else { [1, 0] } {
            let _other = PausedProcesses::begin(sides[1 - index].node.pids()?)?;
            let side = &mut sides[index];
            let round = side.measure(setup, number).map_err(|fault| format!("{fault}\n{}", side.node.log_tail()))?;
            println!("{number:2} {:6} {round:.2?}", side.node.name());
            side.rounds.extend((number > 0).then_some(round));
        }
    }
    let ratio = |name, figure: fn(&Round) -> f64| {
        let [kafka, pollux] = sides.each_ref().map(|side| side.rounds.iter().map(figure).collect::<Vec<_>>());
        let comparison = Comparison::of_pairs(name, &kafka, &pollux).expect("at least one pair has run");
        println!("{comparison}");
        comparison.ratio.median
    };
    let costs = [
        ("time of a copy", 1.0 / ratio("copy MB/s", |round| round.copy.mb_per_second)),
        ("time of a synced copy", 1.0 / ratio("synced MB/s", |round| round.synced_mb_per_second)),
        ("CPU time of a copy", ratio("copy CPU ms/MB", |round| round.copy.cpu_ms_per_mb)),
        ("time of a read", 1.0 / ratio("read MB/s", |round| round.read.mb_per_second)),
        ("CPU time of a read", ratio("read CPU ms/MB", |round| round.read.cpu_ms_per_mb)),
    ];
    sides.iter_mut().try_for_each(|side| side.node.stop())?;
    Ok(!costs.map(|(what, cost)| judge(&format!("the ratio of the {what}"), cost, 1.0)).contains(&false))
}

impl Side {
    fn measure(&self, setup: &Setup, number: i32) -> Result<Round> {
        let backlog = Backlog::write(self.node.address(), format!("round{number}"), setup)?;
        sync_file_system()?;
        let cpu = CpuSample::take(&self.node.pids()?)?;
        let began = Instant::now();
        backlog.begin_copy()?;
        // Unlike a request, a look at the directory costs the broker nothing.
        wait::until("the objects", PATIENCE, || {
            let stored: u64 = self.files(&backlog).iter().flat_map(|file| file.metadata()).map(|file| file.len()).sum();
            Ok((stored >= backlog.bytes()).then_some(()))
        })?;
        backlog.wait_for_copy()?;
        let copy = backlog.transfer(began.elapsed().as_secs_f64(), cpu.spent_since()?);
        sync_file_system()?;
        let synced_mb_per_second = backlog.megabytes() / began.elapsed().as_secs_f64();

        backlog.delete_locally()?;
        // Both brokers find the objects in the page cache, however they have written them.
        for file in self.files(&backlog) {
            io::copy(&mut File::open(file)?, &mut io::sink())?;
        }
        sync_file_system()?;
        let read = backlog.consume(self.node.as_ref())?;
        delete_topic(self.node.address(), &backlog.topic)?;
        wait::until("the deletion of the objects", PATIENCE, || Ok(self.files(&backlog).is_empty().then_some(())))?;
        Ok(Round { copy, synced_mb_per_second, read })
    }

    fn files(&self, backlog: &Backlog) -> Vec<PathBuf> {
        (0..backlog.partitions).flat_map(|index| self.store.files(&format!("{}-{index}", backlog.topic))).collect()
    }
}

fn sync_file_system() -> Result<()> {
    Ok(rustix::fs::syncfs(File::open(std::env::temp_dir())?)?)
}
