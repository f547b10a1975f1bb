//! The JSON and the exit codes of the everyday commands.

use super::Facts;
use super::json::{add, parse};
use crate::common::{PATIENCE, until};
use crate::promises::executable::Executable;
use admin_client::{Member, PartitionProducer, PartitionTransaction, PartitionsByName, Tasks, Transaction};
use client::TopicPartition;
use harness::process;
use serde_json::json;

const SETTINGS: [&str; 2] =
    ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"];

/// Commands with their arguments. Each finds what those before it have made, so that no list is empty.
const SUCCESSES: &[(&str, &str)] = &[
    ("cluster health", "--wait"),
    ("topic create", "t --set retention.ms=1d"),
    ("topic alter", "t --partitions 2 --set retention.ms=2d"),
    ("produce", "t --partition 0 --key-separator : --header name=value"),
    ("consume", "t --from start --count 2"),
    ("topic list", ""),
    ("topic describe", "t"),
    ("cluster balance", "--execute"),
    ("cluster replicate", "t --replicas 1 --execute"),
    ("cluster moves", "--cancel"),
    ("topic move", "t --to 1 --execute"),
    ("topic batches", "t --partition 0"),
    ("transaction producers", "t"),
    ("cluster elect", "t"),
    ("cluster features list", ""),
    ("cluster features downgrade", "share.version=1"),
    ("cluster features disable", "share.version"),
    ("cluster features upgrade", "share.version=2"),
    ("quota set", "u --producer-byte-rate 1MiB"),
    ("quota list", ""),
    ("quota delete", "u"),
    ("group seek", "g --to start --topic t --create"),
    ("group seek", "g --by 1"),
    ("group list", ""),
    ("group describe", "g"),
    ("group delete", "g"),
    ("topic trim", "t --before end"),
    ("cluster nodes", ""),
    ("cluster maintenance start", "1"),
    ("cluster maintenance list", ""),
    ("cluster may-stop", "1 --accept-unavoidable"),
    ("cluster maintenance end", "1"),
    ("migration step", ""),
    ("cluster clients", ""),
    ("cluster log-level", "info"),
    ("cluster bundle", ""),
    ("cluster drives", ""),
    ("cluster uncordon", "1"),
    ("cluster quorum", ""),
    ("cluster add-voter", "1 localhost:9093"),
    ("cluster remove-voter", "2"),
    ("cluster upgrade-quorum", ""),
    ("cluster unregister", "2"),
    ("cluster settings set", "log.retention.ms=3d"),
    ("cluster settings show", ""),
    ("cluster settings reset", "log.retention.ms"),
    ("user create", "u"),
    ("user password", "u"),
    ("user list", ""),
    ("user delete", "u"),
    ("user apply", "users.json"),
    ("user apply", "nobody.json --yes"),
    ("acl create", "u --producer --topic t"),
    ("acl list", ""),
    ("acl delete", "u"),
    ("topic delete", "t"),
];

const ENDINGS: &[&str] = &[
    "topic describe MISSING",
    "topic delete MISSING",
    "topic delete MISSING --if-exists",
    "topic list --command-config MISSING",
    "consume MISSING --until end",
    "group describe MISSING",
    "group delete MISSING",
    "group delete MISSING --if-exists",
    "group seek MISSING --to nonsense",
    "user delete MISSING",
    "migration check",
    "cluster may-stop 1",
    "cluster may-stop 7",
    "cluster maintenance start 7",
    "quota delete MISSING",
    "quota delete MISSING --if-exists",
    "cluster elect --all --unclean",
];

/// A record with text, and one with other bytes.
const INPUT: &[u8] = b"key:value\n\xff:\xff\n";

pub fn results(facts: &mut Facts) {
    let pollux = Executable::current().with(&SETTINGS);
    let data = tempfile::tempdir().expect("a folder");
    let mut node = pollux.start(data.path(), 1);
    let users = json!([{"name": "a", "password_file": "nobody.json", "acls": [{"producer": true, "topics": ["t"]}]}]);
    for (name, content) in [("users.json", users), ("nobody.json", json!([]))] {
        std::fs::write(data.path().join(name), content.to_string()).expect("a file");
    }
    let run = |line: &str| {
        let mut command = pollux.command(&line.split_whitespace().collect::<Vec<_>>());
        command.env_clear().env("POLLUX_BOOTSTRAP_SERVER", node.address().to_string());
        command.env("POLLUX_NEW_PASSWORD", "secret").current_dir(&data);
        process::run(command, line, INPUT, PATIENCE).expect("it ends")
    };
    for (command, arguments) in SUCCESSES {
        // A list may show a change only a moment later.
        let printed = until(command, || {
            let finished = run(&format!("{command} {arguments} --json"));
            assert!(finished.success, "{command}: {finished:?}");
            Some(finished.out).filter(|printed| printed.trim() != "[]")
        });
        printed.lines().for_each(|line| add(&format!("{command} "), &parse(line), facts));
    }
    facts.extend(ENDINGS.iter().map(|line| format!("exit {}: pollux {line}", run(line).code.expect("a code"))));
    node.stop();
    add("group describe .members[]", &json!(streams_member()), facts);
    add_transactions(facts);
}

/// No command begins a transaction.
fn add_transactions(facts: &mut Facts) {
    let partition = TopicPartition::new("t", 0);
    let transaction = Transaction {
        transactional_id: String::new(),
        state: "Ongoing".to_owned(),
        producer_id: 0,
        producer_epoch: 0,
        start_time: Some(0),
        timeout_ms: 0,
        partitions: [partition.clone()].into(),
    };
    add("transaction list ", &json!([transaction]), facts);
    for command in ["transaction describe ", "transaction terminate "] {
        add(command, &json!(transaction), facts);
    }
    let producer = PartitionProducer {
        partition,
        producer_id: 0,
        producer_epoch: 0,
        last_sequence: Some(0),
        last_timestamp: Some(0),
        coordinator_epoch: Some(0),
        start_offset: Some(0),
    };
    add("transaction abort ", &json!(producer), facts);
    let hanging = PartitionTransaction { producer, transactional_id: Some(String::new()), hanging: true };
    add("transaction hanging ", &json!([hanging]), facts);
}

/// Only a running application of Kafka Streams has all these fields.
fn streams_member() -> Member {
    let partitions = || PartitionsByName::from([("NAME".to_owned(), [0].into())]);
    Member {
        member_id: String::new(),
        instance_id: Some(String::new()),
        client_id: String::new(),
        host: String::new(),
        assignment: partitions(),
        tasks: Some(Tasks { active: partitions(), standby: partitions(), warmup: partitions() }),
    }
}
