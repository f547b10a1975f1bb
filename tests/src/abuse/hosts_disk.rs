//! Fills the file system of the host, below a namespace that grows and below the files of the quorum.

use super::full::{FilledTopic, fill, goes_on};
use super::{MIB, PATIENCE, delete_topic};
use crate::{Result, wait};
use harness::memory_disk::MemoryDisk;
use harness::subject::Pollux;
use harness::{BrokerOptions, BrokerProcess, EXIT_TEMPORARY, ProcessesToKill};
use perf::client::Connection;
use std::path::PathBuf;
use std::time::Duration;
use wire::messages::CreateTopicsRequest;

const SYSTEM_MIB: u64 = 1200;
/// Free space that the test leaves once the node runs: less than one step by which the namespace grows.
const LEFT: u64 = 16 * MIB;
/// More topics than fit into the reserve of the control plane, in case the node has made the reserve again.
const TOPICS_MAX: usize = 20_000;

fn reserve(mounted: &MemoryDisk) -> PathBuf {
    mounted.path().join("data/controlplane/reserve")
}

/// Leaves no space for the next start of a stopped node. A starting data plane replaces its file of counters, and
/// the control plane could take the space of the old file in between. A hard link keeps that space in use.
fn crowd_next_start(mounted: &MemoryDisk, name: &str) -> Result<PathBuf> {
    std::fs::hard_link(mounted.path().join("data/run/counters"), mounted.path().join(format!("{name}-counters")))?;
    mounted.crowd(name, 0)
}

pub fn run(own: &[String]) -> Result<()> {
    let Some(mounted) = MemoryDisk::mount(SYSTEM_MIB)? else {
        println!("skipped: a file system of its own cannot be mounted here (needs root)");
        return Ok(());
    };
    let own = [vec!["data.size=\"1000MiB\"".to_owned()], own.to_vec()].concat();
    let options = BrokerOptions { own, data: Some(mounted.path().join("data")), ..BrokerOptions::default() };
    let mut node = Pollux::start_new(&options)?;
    let mut topics = vec![FilledTopic::new(&node, "first")?, FilledTopic::new(&node, "second")?];
    start_on_the_reserve(&mut node, &mounted, &mut topics[0])?;
    // From here on, the namespace gets less space than it was promised.
    let somebody_elses = mounted.crowd("somebody-elses", LEFT)?;
    let namespace = mounted.path().join("data/namespace");
    wait::until("the capacity to be the size of the file", PATIENCE, || {
        let file_bytes = namespace.metadata()?.len() as f64;
        Ok((node.metric("pollux_namespace_capacity_bytes")? == file_bytes).then_some(()))
    })?;
    let text = fill(&mut topics)?;
    println!(
        "the host is full after {} and {} records, {} MiB are free: {text:?}",
        topics[0].acknowledged,
        topics[1].acknowledged,
        mounted.free()? / MIB
    );
    topics.iter().try_for_each(FilledTopic::verify)?;
    node.kill(ProcessesToKill::Everything)?;
    node.start()?;
    wait::until("the node to serve while its host is full", PATIENCE, || Ok(topics[0].read(0).ok().map(|_| ())))?;
    topics.iter().try_for_each(FilledTopic::verify)?;
    println!("killed and started while the host is full: all records are there");
    quorum(&node, &mounted)?;
    start_without_reserve(&mut node, &mounted)?;
    for topic in &topics {
        // The data plane accepts connections before it knows which partitions it leads.
        wait::until("its topics to be led again", PATIENCE, || Ok(topic.read(0).ok().map(|_| ())))?;
    }
    topics.iter().try_for_each(FilledTopic::verify)?;
    let gone = topics.swap_remove(0);
    delete_topic(node.address(), "first")?;
    let took = goes_on(&mut topics[0], 20)?;
    println!("a topic of {} records deleted: produce goes on after {took:.1?}", gone.acknowledged);
    // With free space in the file system, the namespace grows again.
    fill(&mut topics)?;
    std::fs::remove_file(somebody_elses)?;
    let took = goes_on(&mut topics[0], 300)?;
    println!("room on the host again: the namespace grows, produce goes on after {took:.1?}");
    topics[0].verify()?;
    node.stop()?;
    println!("no acknowledged record was lost");
    Ok(())
}

/// Other programs leave no space at all. The node is killed, starts again, and accepts records and topics.
fn start_on_the_reserve(node: &mut Pollux, mounted: &MemoryDisk, topic: &mut FilledTopic) -> Result<()> {
    goes_on(topic, 1)?;
    let reserve = || Ok::<_, std::io::Error>(std::fs::metadata(reserve(mounted))?.len());
    let whole = reserve()?;
    node.kill(ProcessesToKill::Everything)?;
    let crowd = crowd_next_start(mounted, "all-of-it")?;
    node.start().map_err(|fault| format!("no start on a full file system: {fault}\n{}", node.log_tail()))?;
    goes_on(topic, 3)?;
    topic.verify()?;
    create(node, "on-the-reserve")?;
    let log = node.logged()?;
    let told =
        log.lines().find(|line| line.contains("its reserve")).ok_or("it does not say that it needs the reserve")?;
    println!("killed and started with 0 bytes free, and served: {}", told.trim());
    std::fs::remove_file(crowd)?;
    wait::until("the reserve to be made again", PATIENCE, || Ok((reserve()? == whole).then_some(())))
}

/// Without the reserve, the control plane cannot append to the metadata log. It stops with an error, is started again
/// with a growing pause, and works when there is space. Clients can produce and fetch all the time.
fn quorum(node: &Pollux, mounted: &MemoryDisk) -> Result<()> {
    node.running()?.allow_restarts("controlplane", &[EXIT_TEMPORARY]);
    std::fs::remove_file(reserve(mounted))?;
    let crowd = mounted.crowd("more-of-it", 0)?;
    let mut failed = 0;
    for number in 0..TOPICS_MAX {
        if create(node, &format!("{}-{number}", "x".repeat(200))).is_err() {
            failed += 1;
            if failed > 3 {
                break;
            }
        }
    }
    if failed == 0 {
        return Err("topics could be created on a full disk without end".into());
    }
    let told = wait::until("the control plane to say why it stops", PATIENCE, || {
        let log = node.logged()?;
        let line = log.lines().find(|line| line.contains("No space left") || line.contains("StorageFull"));
        Ok(line.map(str::to_owned))
    })
    .map_err(|fault| format!("{fault}\n{}", node.log_tail()))?;
    println!("the control plane says: {}", told.trim());
    if !told.contains("make room") {
        return Err("it does not say what to do".into());
    }
    std::fs::remove_file(crowd)?;
    wait::until("admin to work again", Duration::from_secs(60), || Ok(create(node, "after").ok()))?;
    println!("admin works again once there is room");
    Ok(())
}

/// A node that starts without space and without a reserve logs the reason and tries again. The operator does not have
/// to start it again.
fn start_without_reserve(node: &mut Pollux, mounted: &MemoryDisk) -> Result<()> {
    let told = |log: &str| log.matches("make room on its file system").count();
    let before = told(&node.logged()?);
    node.kill(ProcessesToKill::Everything)?;
    // The control plane may not have made the reserve again yet.
    let _gone = std::fs::remove_file(reserve(mounted));
    let crowd = crowd_next_start(mounted, "the-rest")?;
    node.launch()?;
    node.running()?.allow_restarts("controlplane", &[EXIT_TEMPORARY]);
    wait::until("a start without room to say so", PATIENCE, || Ok((told(&node.logged()?) > before).then_some(())))
        .map_err(|fault| format!("{fault}\n{}", node.log_tail()))?;
    std::fs::remove_file(crowd)?;
    node.wait_until_ready()?;
    println!("started without room or reserve: it serves once there is some");
    Ok(())
}

fn create(node: &Pollux, name: &str) -> Result<()> {
    let request = CreateTopicsRequest { timeout_ms: 3000, ..harness::topics::creation(name, 1, &[]) };
    let mut connection = Connection::open(node.address(), Duration::from_secs(12))?;
    let answer = connection.call(7, &request)?;
    match answer.topics.first().map(|topic| topic.error_code) {
        Some(0 | 36) => Ok(()),
        code => Err(format!("CreateTopics answers {code:?}").into()),
    }
}
