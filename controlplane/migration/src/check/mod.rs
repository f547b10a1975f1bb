//! Reads a cluster of Apache Kafka, says what stands in the way, and makes the configuration of each new node.

mod controller_settings;
pub(crate) mod files;
mod findings;
mod source;
#[cfg(test)]
mod tests;
pub(crate) mod wishes;

use client::{ClientError, ClientResult, Cluster, ErrorKind};
use files::{NodeFile, node_files};
use findings::Findings;
use image::MetadataVersion;
use serde::Serialize;
use source::Source;
use wishes::{NewNode, Wishes};

/// A drain fills at most so many percent of the free space of a broker.
const FILLED_PERCENT: u64 = 90;

#[derive(Serialize)]
pub struct Assessment {
    pub cluster_id: Option<String>,
    /// The name of its metadata.version, such as `4.4-IV2`.
    pub release: String,
    /// The running brokers of Kafka.
    pub brokers: Vec<i32>,
    pub voters: Vec<i32>,
    pub topic_count: usize,
    pub partition_count: usize,
    /// The bytes of all replicas.
    pub size_bytes: u64,
    /// The free space that each new broker needs for an equal share.
    pub needed_bytes: u64,
    #[serde(flatten)]
    pub findings: Findings,
    /// Empty if the wishes name no node.
    pub nodes: Vec<NodeFile>,
}

/// Changes nothing. If the wishes name no node, the check assumes a new broker for each old one.
pub fn assess(cluster: &mut Cluster, wishes: Wishes) -> ClientResult<Assessment> {
    let mut source = Source::read(cluster)?;
    wishes.controller_template.iter().for_each(|file| source.add_controller_file(file));
    if source.brokers.is_empty() {
        let text = "no broker of Apache Kafka runs in this cluster; `pollux migration step` shows what is left to do";
        return Err(ClientError::new(ErrorKind::Refused, text));
    }
    Ok(Assessment::of(&source, wishes))
}

impl Assessment {
    fn of(source: &Source, mut wishes: Wishes) -> Assessment {
        let is_assumed = wishes.brokers.is_empty();
        if is_assumed {
            let free_ids = (0..).filter(|id| source.health.nodes.iter().all(|node| node.id != *id));
            let nodes = free_ids.map(|id| NewNode { id, host: format!("pollux-{id}") });
            wishes.brokers = nodes.take(source.brokers.len()).collect();
        }
        let files = node_files(source, &wishes);
        let size_bytes: u64 = source.health.nodes.iter().filter_map(|node| node.size_bytes).sum();
        let level = source.features.iter().find(|feature| feature.name == MetadataVersion::FEATURE);
        Assessment {
            cluster_id: source.health.cluster_id.clone(),
            release: MetadataVersion(level.map_or(0, |feature| feature.level)).to_string(),
            brokers: source.brokers.keys().copied().collect(),
            voters: source.voters.keys().copied().collect(),
            topic_count: source.health.topic_count,
            partition_count: source.health.partition_count,
            size_bytes,
            needed_bytes: size_bytes.div_ceil(FILLED_PERCENT * wishes.brokers.len() as u64) * 100,
            findings: Findings::of(source, &files),
            nodes: if is_assumed { Vec::new() } else { files },
        }
    }
}
