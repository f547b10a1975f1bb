//! The JSON of `pollux recover-quorum`.

use super::Facts;
use super::json::{add, parse};
use crate::promises::executable::Executable;
use crate::promises::stored::{Ending, StoredDirectory};
use daemon::{LoweredMinIsr, PartitionAtRisk, PartitionFate};
use serde_json::json;

const LISTENERS: &str = "--set=listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093";
const PEERS: &str = "--set=controller.quorum.bootstrap.servers=127.0.0.1:9093,127.0.0.1:9094";

/// Works on two copies of one stopped node. No node starts, so nothing uses the addresses.
pub fn results(pollux: &Executable, facts: &mut Facts) {
    let copies = [(); 2].map(|()| StoredDirectory { format: 1, ending: Ending::Stopped }.unpack());
    let [first, second] = copies.each_ref().map(|copy| copy.path().to_str().expect("text"));
    let mut run = |words: &[&str]| {
        let outcome = pollux.run(&[&["recover-quorum", "--json"], words].concat());
        assert_eq!(outcome.code, 0, "{words:?}: {}", outcome.log);
        let result = parse(&outcome.out);
        add(&format!("recover-quorum {} ", words[0]), &result, facts);
        result
    };
    run(&["compare", first, &format!("{first}/missing")]);
    let plan = run(&["create", "--data", first, "--from", second, LISTENERS, "--yes"]);
    let ticket = plan["ticket"].as_str().expect("a ticket");
    std::fs::write(format!("{second}/controlplane/joined"), "").expect("written");
    run(&["join", ticket, "--data", second, LISTENERS, PEERS, "--yes"]);
    let stray = format!(
        "version=1\nrun={0}\nboot=\nincarnation={0}\nprevious.epoch=-1\nlineage=0 -1 1 0:{0}\n",
        base::Uuid(999)
    );
    std::fs::write(format!("{second}/controlplane/dataplane-run"), stray).expect("written");
    run(&["strays", "--data", second]);

    // A lone node has none of these.
    let lowered = LoweredMinIsr { topic: Some("t".to_owned()), before: Some("2".to_owned()), value: 1 };
    add("recover-quorum create ", &json!({ "lowered_min_isr": [lowered] }), facts);
    for fate in
        [PartitionFate::NoReplica, PartitionFate::Offline, PartitionFate::UncleanElection, PartitionFate::BelowMinIsr]
    {
        let partition = PartitionAtRisk { topic: "t".to_owned(), partition: 0, fate, surviving_replicas: vec![1] };
        add("recover-quorum create ", &json!({ "partitions_at_risk": [partition] }), facts);
    }
}
