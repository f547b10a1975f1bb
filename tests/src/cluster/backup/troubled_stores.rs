//! A store that is full, and one that throttles.

use super::store::{BackupStore, Point};
use super::trials::Trials;
use crate::Result;
use crate::cluster::tier::setup::ensure;
use harness::memory_disk::MemoryDisk;
use harness::seaweed::Seaweed;
use harness::throttle::{Throttle, Throttling};

const DISK_MIB: u64 = 64;
/// The beginning of an object fits into the full disk, and no whole restore point does.
const LEFT_BYTES: u64 = 4096;

pub(super) fn full(trials: &mut Trials) -> Result<()> {
    let Some(disk) = MemoryDisk::mount(DISK_MIB)? else {
        println!("skipped: a file system for a full store cannot be mounted here (needs root)");
        return Ok(());
    };
    let store = BackupStore::directory(&disk.path().join("store"));
    let last = trials.back_up(&store)?;
    let ballast = disk.crowd("ballast", LEFT_BYTES)?;
    trials.load().wait_for(20)?;
    let error = store.command(trials.source(), "run").fails(1, "space")?;
    let mut run = store.start_continuous(trials.source(), "--interval 200ms")?;
    run.wait_for_failure()?;
    let newest = Point::of(&store.newest(trials.source())?)?;
    ensure(newest.number == last.number, format!("the full store has got {newest:?}"))?;
    store.verify(trials.source())?;

    std::fs::remove_file(ballast)?;
    run.wait_for_points(1)?;
    run.kill()?;
    trials.check(&store)?;
    println!("a backup has gone on when its store had room again; before, it said: {}", error.trim());
    Ok(())
}

pub(super) fn throttling(trials: &mut Trials, server: &mut Seaweed) -> Result<()> {
    let throttle = Throttle::start(server.address())?;
    server.use_relay(throttle.address());
    let impatient = BackupStore::bucket(server, "throttled").with_setting("tier.request_timeout_ms=1000");
    let mut run = impatient.start_continuous(trials.source(), "--interval 200ms")?;
    run.wait_for_points(1)?;
    throttle.set(Throttling::Everything);
    run.wait_for_failure()?;
    let error = impatient.command(trials.source(), "run").fails(1, "SlowDown")?;
    throttle.set(Throttling::Some);
    run.wait_for_points(5)?;
    run.kill()?;

    let store = BackupStore::bucket(server, "throttled");
    (0..3).try_for_each(|_| trials.back_up(&store).map(drop))?;
    trials.check(&store)?;
    println!("a backup and a restore have outlasted {}", throttle.summary());
    println!("  while the store refused everything, a backup said: {}", error.trim());
    Ok(())
}
