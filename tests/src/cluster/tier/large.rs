//! Writes ten times the namespace, reads it back, and restores it into a new cluster.

use super::client::{END, Isolation, LAST_TIERED, LOCAL_START, LOG_START, TopicClient};
use super::setup::{create_topic, ensure, remove_orphans, tier_tool, with_node};
use super::writer::Writer;
use crate::Result;
use crate::node::BrokerProcess;
use crate::node::seaweed::Seaweed;
use crate::subject::Pollux;

const TOPIC: &str = "large";
const VALUE_BYTES: usize = 512 << 10;
const NAMESPACES: usize = 10;
const SEGMENTS_A_NAMESPACE: usize = 16;

pub fn large(namespace_mib: u64, seed: u64) -> Result<String> {
    let server = Seaweed::start_new()?;
    let store = server.node_settings("original");
    let (writer, copied, seen) = with_node(&store, namespace_mib, |node| {
        let mut client = TopicClient::new(&[node.address()], TOPIC);
        let writer = fill(node, &mut client, (namespace_mib as usize) << 20, seed)?;
        let copied = client.offset(LAST_TIERED)? + 1;
        writer.ledger().verify(&mut client, 0..writer.ledger().end(), Isolation::Uncommitted)?;
        let seen = writer.ledger().verify(&mut client, 0..copied, Isolation::Committed)?;
        ensure(seen.aborted_records > 0, "no transaction was aborted")?;
        ensure(remove_orphans(node.address(), &store)? == 0, "there are orphans without a fault")?;
        Ok((writer, copied, seen))
    })?;
    let objects = server.objects()?;
    let source = store.iter().find_map(|setting| setting.strip_prefix("tier.store=")).ok_or("no tier.store")?;
    let new_store = server.node_settings("restored");
    with_node(&new_store, namespace_mib, |node| {
        let report = tier_tool(node.address(), &new_store, &["restore", TOPIC, "--from", source])?;
        let mut client = TopicClient::new(&[node.address()], TOPIC);
        let end = client.offset(END)?;
        ensure(end >= copied && report["partitions"][0]["end"] == end, format!("the log ends at {end}: {report}"))?;
        let restored = writer.ledger().verify(&mut client, 0..copied, Isolation::Committed)?;
        ensure(restored == seen, format!("the restored topic has {restored:?} instead of {seen:?}"))?;
        // The producers of the new cluster get the same ids as those in the restored records.
        let mut later = Writer::new(&[node.address()], TOPIC, 100, seed)?;
        (0..20).try_for_each(|_| later.write())?;
        let later_end = later.finish(0)?;
        later.ledger().verify(&mut client, end..later_end, Isolation::Committed)
    })?;
    let afterwards = server.objects()?.into_iter().filter(|(key, _)| !key.starts_with("restored/"));
    ensure(afterwards.eq(objects), "the restore has changed its source")?;
    Ok(format!(
        "{} MiB with {} aborted records went through a namespace of {namespace_mib} MiB, and the restored topic is equal",
        seen.bytes >> 20,
        seen.aborted_records
    ))
}

/// The topic has no retention, so only eviction makes room. The writer stays at most half a namespace ahead of the copies.
fn fill(node: &Pollux, client: &mut TopicClient, namespace_bytes: usize, seed: u64) -> Result<Writer> {
    let segment_bytes = (namespace_bytes / SEGMENTS_A_NAMESPACE).min(1 << 30);
    create_topic(node.address(), TOPIC, segment_bytes, &[])?;
    let mut writer = Writer::new(&[node.address()], TOPIC, VALUE_BYTES, seed)?;
    let batches = namespace_bytes / VALUE_BYTES;
    for _ in 0..NAMESPACES * batches {
        writer.write()?;
        client.wait_for(LAST_TIERED, writer.ledger().end() - batches as i64 / 2)?;
    }
    let rolled = writer.finish(segment_bytes)?;
    client.wait_for(LAST_TIERED, rolled - 1)?;
    let has_evicted = client.offset(LOCAL_START)? > 0 && node.metric("pollux_tier_evicted_segments_total")? > 0.0;
    ensure(has_evicted && client.offset(LOG_START)? == 0, "eviction has to move the local start, and only that")?;
    ensure(writer.refusals() == 0, format!("{} batches were refused, though copies kept up", writer.refusals()))?;
    Ok(writer)
}
