//! Reads every replica from its device, when the cluster is at rest.

use super::observer::Observer;
use crate::node::Node;
use base::{Offset, SortedMap};
use workloads::records::{Ledger, Log, RecordTopic};
use workloads::{Checked, Situations, Violation, compare_replicas};

/// Checks that each replica has all records of the ledger, and that the replicas of each partition are equal.
pub fn audit_replicas(brokers: &[&Node], observer: &mut Observer, ledger: &mut Ledger) -> Checked<()> {
    let mut devices = SortedMap::new();
    for node in brokers {
        devices.insert(node.options.identity.id, node.export()?);
    }
    let mut situations = Situations::default();
    for (id, state) in observer.metadata().newest_states() {
        let topic = observer.metadata().topic_name(id);
        let is_compacted = observer.metadata().is_compacted(id);
        let marks = || state.replicas.iter().filter_map(|node| observer.marks_of(id, *node));
        let start = marks().map(|marks| marks.start.max(marks.local_start)).max().unwrap_or(Offset(0));
        let remote_end = if marks().any(|marks| marks.local_start > marks.start) { start.0 } else { 0 };
        let bytes_of = |node| devices[node].get(&id).map_or(&[][..], Vec::as_slice);
        for (node, next) in state.replicas.iter().zip(state.replicas.iter().cycle().skip(1)) {
            let on_node = |what: String| observer.violation(id, &format!("on the device of node {}, {what}", node.0));
            if let Some(log) = Log::named(topic, id.index.0).filter(|log| log.topic != RecordTopic::Unclean) {
                let cleaned = ledger.audit(log, remote_end, bytes_of(node)).map_err(|Violation(what)| on_node(what))?;
                situations.raise("records removed by the cleaner", cleaned);
            }
            let compared = compare_replicas(bytes_of(node), bytes_of(next), start, is_compacted);
            let compared = compared.map_err(|Violation(what)| on_node(format!("{what} from node {next}")))?;
            situations.raise("batches compared between replicas", compared);
        }
    }
    observer.situations().add(&situations);
    Ok(())
}
