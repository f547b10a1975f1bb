//! The server of the web console, as its pages and its operator use it.

mod browsing;
mod decoding;
mod life;
mod managing;
mod rights;
mod visitor;

use crate::common::{Running, until};
use admin_client::{GroupKind, Seek, SeekTarget};
use client::{ClientConfig, Cluster, CoordinatorType, Properties, SeekPosition, Subject, Target};
use serde_json::Value;
use std::path::Path;
use std::process::Command;
use visitor::Visitor;
use wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use wire::messages::{AddPartitionsToTxnRequest, InitProducerIdRequest};

const SMALL_NODE: &str = "start --ephemeral --console --set cores=1 --set offsets.topic.num.partitions=1 \
                          --set transaction.state.log.num.partitions=1";

/// Runs the executable in the folder.
fn run(folder: &Path, line: &str) -> Running {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pollux"));
    command.args(line.split(' ')).current_dir(folder).env("TMPDIR", folder).env("NODE_SECRET", "canary");
    Running::spawn(command, 0, 0)
}

/// A field of the line that a process prints when it is ready.
fn announced(process: &Running, field: &str) -> String {
    let line: Value =
        until("a line of JSON", || process.log().lines().find_map(|line| serde_json::from_str(line).ok()));
    line[field].as_str().expect("an address").to_owned()
}

fn visit(process: &Running) -> Visitor {
    Visitor::new(&announced(process, "console"))
}

#[track_caller]
fn assert_refused(folder: &Path, line: &str, reason: &str) {
    let mut process = run(folder, line);
    assert_eq!(process.wait_for_failure(), 78, "{line}");
    assert!(process.log().contains(reason), "{line}");
}

fn connect(node: &Running, properties: Option<&Path>) -> Cluster {
    let bootstrap = format!("bootstrap.servers={}", announced(node, "bootstrap"));
    Cluster::connect(&ClientConfig::new(Properties::read(properties, &[bootstrap]).unwrap()).unwrap()).unwrap()
}

/// Makes the group `billing` at the start of the topic `orders`, and the open transaction `payment`.
fn add_group_and_transaction(cluster: &mut Cluster) {
    let topics = [("orders".to_owned(), [].into())].into();
    let target = SeekTarget::To(SeekPosition::Start);
    let plan = admin_client::plan_seek(
        cluster,
        &Seek { group: "billing".into(), target, topics, create: Some(GroupKind::Classic) },
    );
    admin_client::apply_seek(cluster, &plan.unwrap()).unwrap();

    let coordinator = Target::Coordinator(CoordinatorType::Transaction, "payment");
    let transactional_id = Some("payment".into());
    let request = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 600_000, ..Default::default() };
    let producer = cluster.retry(|cluster| {
        let response = cluster.call(coordinator, 2, &request)?;
        client::check(response.error_code, None, Subject::Cluster).map(|()| response)
    });
    let producer = producer.unwrap();
    let topic = AddPartitionsToTxnTopic { name: "orders".into(), partitions: vec![0], ..Default::default() };
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: "payment".into(),
        v3_and_below_producer_id: producer.producer_id,
        v3_and_below_producer_epoch: producer.producer_epoch,
        v3_and_below_topics: vec![topic],
        ..Default::default()
    };
    until("an open transaction", || {
        cluster.call(coordinator, 3, &request).unwrap();
        admin_client::open_transactions(cluster).unwrap().pop()
    });
}
