//! Runs the commands of controlplane/pollux/docs/lost-majority.md on real nodes.

use super::{describe_quorum, metadata};
use crate::common::records::{one_record, read};
use crate::common::{PATIENCE, until};
use base::{ProducerEpoch, ProducerId, Sequence, SortedMap, WallMillis};
use batch::{BatchBuilder, BatchProducer};
use harness::cluster::{Cluster, ClusterOptions, NodePlan, Product, Quorum, Roles};
use harness::process::{FinishedProcess, run};
use perf::client::{Connection, produce_request};
use serde_json::Value;
use std::process::Command;
use wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use wire::messages::{AddPartitionsToTxnRequest, EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest};

const MANUAL: &str = include_str!("../../docs/lost-majority.md");
const POLLUX: &str = env!("CARGO_BIN_EXE_pollux");
const SETTINGS: [&str; 8] = [
    "size=256MiB",
    "lane_ring=8MiB",
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=2",
    "broker.heartbeat.interval.ms=250",
    "broker.session.timeout.ms=3000",
    "replica.fetch.backoff.ms=20",
    "replica.fetch.wait.max.ms=100",
];

struct Site {
    cluster: Cluster,
    /// What the words of the manual stand for.
    words: SortedMap<&'static str, String>,
}

impl Site {
    fn new(more: &[&str]) -> Site {
        let settings = SETTINGS.iter().chain(more).map(|setting| (*setting).to_owned()).collect();
        let options = ClusterOptions { settings, ..ClusterOptions::of(Product::Pollux) };
        let words = [("/var/lib/pollux", "data".to_owned()), ("ID", options.cluster_id.clone())].into();
        Site { cluster: Cluster::empty(&options).unwrap(), words }
    }

    fn plan(id: i32, roles: Roles, quorum: Quorum) -> NodePlan {
        NodePlan { program: Some(POLLUX.into()), ..NodePlan::new(id, Product::Pollux, roles, quorum) }
    }

    /// Runs a command in the folder of a node, and as a client of that node.
    fn run(&mut self, id: i32, line: &str) -> FinishedProcess {
        let member = self.cluster.member(id);
        let mut command = Command::new(POLLUX);
        command.current_dir(&member.folder).env("POLLUX_BOOTSTRAP_SERVER", member.address.to_string());
        command.args(line.split(' ').map(|word| self.words.get(word).map_or(word, String::as_str)));
        run(command, line, b"", PATIENCE).expect("it ends")
    }

    #[track_caller]
    fn succeeds(&mut self, id: i32, line: &str) -> String {
        let ran = self.run(id, line);
        assert!(ran.success, "{}", self.cluster.explain(&format!("{line}: {}{}", ran.out, ran.err).into()));
        ran.out
    }

    #[track_caller]
    fn refuses(&mut self, id: i32, line: &str, reason: &str) {
        let ran = self.run(id, line);
        assert!(!ran.success && ran.err.contains(reason), "{line}: {}{}", ran.out, ran.err);
    }

    /// Runs a command that the manual must print, and adds `flags` to it.
    #[track_caller]
    fn as_printed(&mut self, id: i32, line: &str, flags: &str) -> String {
        assert!(MANUAL.lines().any(|it| it.trim().strip_prefix("pollux ") == Some(line)), "the manual lacks {line}");
        self.succeeds(id, format!("{line} {flags}").trim_end())
    }

    /// Runs a `create` of the manual, and notes its ticket and its cluster id.
    fn create(&mut self, id: i32, line: &str, flags: &str) -> Value {
        let plan = json(&self.as_printed(id, line, &format!("--yes --json {flags}")));
        self.words.insert("TICKET", plan["ticket"].as_str().unwrap().to_owned());
        self.words.insert("ID", plan["cluster_id"].as_str().unwrap().to_owned());
        plan
    }

    fn start(&mut self, ids: &[i32]) {
        ids.iter().for_each(|id| self.cluster.member(*id).launch().unwrap());
        ids.iter().for_each(|id| self.cluster.member(*id).wait_until_ready().unwrap());
    }

    fn client(&mut self, id: i32) -> Connection {
        Connection::open(self.cluster.member(id).address, PATIENCE).unwrap()
    }

    /// Asks these nodes in turn, until one gives a result.
    fn ask<T>(&mut self, ids: &[i32], what: &str, mut ask: impl FnMut(&mut Connection) -> Option<T>) -> T {
        let mut clients: Vec<Connection> = ids.iter().map(|id| self.client(*id)).collect();
        until(what, || clients.iter_mut().find_map(&mut ask))
    }

    fn append(&mut self, ids: &[i32], topic: &str, index: i32, batch: Vec<u8>) {
        let mut request = produce_request(topic, index, batch.into(), -1, PATIENCE / 2);
        request.transactional_id = Some("payer".into());
        self.ask(ids, "a leader", |node| {
            (node.call(9, &request).unwrap().responses[0].partition_responses[0].error_code == 0).then_some(())
        });
    }

    fn producer(&mut self, ids: &[i32], name: Option<&str>) -> (i64, i16) {
        let find = FindCoordinatorRequest { key: "payer".into(), key_type: 1, ..Default::default() };
        self.ask(ids, "a coordinator", |node| (node.call(3, &find).unwrap().error_code == 0).then_some(()));
        let transactional_id = name.map(Into::into);
        let request = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 600_000, ..Default::default() };
        self.ask(ids, "a producer id", |node| {
            Some(node.call(4, &request).unwrap())
                .filter(|it| it.error_code == 0)
                .map(|it| (it.producer_id, it.producer_epoch))
        })
    }

    /// A new instance of the transactional producer writes one record. Returns its id and its epoch.
    fn pay(&mut self, ids: &[i32], value: &str, commits: bool) -> (i64, i16) {
        let (producer_id, producer_epoch) = self.producer(ids, Some("payer"));
        let topic = AddPartitionsToTxnTopic { name: "payments".into(), partitions: vec![0], ..Default::default() };
        let add = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: "payer".into(),
            v3_and_below_producer_id: producer_id,
            v3_and_below_producer_epoch: producer_epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        self.ask(ids, "a transaction", |node| {
            let topics = node.call(3, &add).unwrap().results_by_topic_v3_and_below;
            (topics[0].results_by_partition[0].partition_error_code == 0).then_some(())
        });
        let mut batch = BatchBuilder::new();
        batch.append(WallMillis(1), None, Some(value.as_bytes()), &[]);
        let id = ProducerId(producer_id);
        batch.producer(BatchProducer { id, epoch: ProducerEpoch(producer_epoch), base_sequence: Some(Sequence(0)) });
        self.append(ids, "payments", 0, batch.transactional(true).build());
        if commits {
            let transactional_id = "payer".into();
            let end =
                EndTxnRequest { transactional_id, producer_id, producer_epoch, committed: true, ..Default::default() };
            self.ask(ids, "a commit", |node| (node.call(3, &end).unwrap().error_code == 0).then_some(()));
        }
        (producer_id, producer_epoch)
    }

    /// Waits until a node serves exactly these records of each partition of "orders".
    fn expect_orders(&mut self, id: i32, expected: &[Vec<String>]) {
        let client = &mut self.client(id);
        for (index, values) in (0..).zip(expected) {
            let served =
                until("all records", || read(client, "orders", index, 0).ok().filter(|it| it.len() >= values.len()));
            let values: Vec<(i64, Vec<u8>)> = (0..).zip(values.iter().map(|it| it.clone().into_bytes())).collect();
            assert_eq!(served, values);
        }
    }

    fn add_orders(&mut self, ids: &[i32], orders: &mut [Vec<String>], count: usize) {
        for (index, values) in (0..).zip(orders) {
            for _ in 0..count {
                let value = format!("order {index}.{}", values.len());
                self.append(ids, "orders", index, one_record(value.as_bytes()));
                values.push(value);
            }
        }
    }

    fn leader_epochs(&mut self, id: i32) -> Vec<i32> {
        metadata(&mut self.client(id)).topics.iter().flat_map(|it| &it.partitions).map(|it| it.leader_epoch).collect()
    }

    fn group_offsets(&mut self, id: i32) -> Value {
        json(&self.succeeds(id, "group describe billing --json"))["offsets"].clone()
    }
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

const CREATE: &str = "recover-quorum create --config server.properties --lost-brokers 1,2";
const JOIN: &str = "recover-quorum join TICKET --config server.properties";

#[test]
fn the_last_of_three_nodes_serves_all_records_and_old_voters_cannot_disturb_it() {
    let all = [1, 2, 3];
    let mut site = Site::new(&[]);
    all.iter().for_each(|id| site.cluster.add(&Site::plan(*id, Roles::Both, Quorum::Initial)).unwrap());
    site.cluster.recover().unwrap();
    site.cluster.create_topic("orders", 3, &[]).unwrap();
    site.cluster.create_topic("payments", 1, &[]).unwrap();
    let mut orders = vec![Vec::new(); 3];
    site.add_orders(&all, &mut orders, 10);
    site.succeeds(3, "group seek billing --to start --topic orders --create");
    site.succeeds(3, "group seek billing --by 7");
    let offsets = site.group_offsets(3);
    assert_eq!(offsets.as_array().map(Vec::len), Some(3), "{offsets}");
    site.pay(&all, "committed", true);
    let payer = site.pay(&all, "open", false);
    site.cluster.recover().unwrap();
    site.refuses(3, &format!("{CREATE} --yes"), "already running");
    site.cluster.kill_all().unwrap();

    assert!(site.as_printed(3, "recover-quorum compare /var/lib/pollux", "").contains("1,2,3"));
    assert!(site.as_printed(3, &format!("{CREATE} --dry-run"), "").contains("Below min.insync.replicas"));
    site.refuses(3, CREATE, "confirm with --yes");
    site.refuses(3, &format!("{CREATE},3"), "names this node");
    site.refuses(3, &format!("{CREATE},9"), "no broker 9");
    let plan = site.create(3, &format!("{CREATE} --lower-min-isr"), "");
    assert!(plan["partitions_at_risk"] == json("[]") && plan["warnings"].to_string().contains("revoked"), "{plan}");
    assert_eq!(site.create(3, &format!("{CREATE} --lower-min-isr"), ""), plan, "a repetition changes nothing");
    assert!(site.succeeds(3, CREATE).contains("start the backup again in a new directory or prefix"));
    site.start(&[3]);
    site.expect_orders(3, &orders);
    assert_eq!(site.group_offsets(3), offsets);
    let successor = site.pay(&[3], "later", true);
    assert!(successor.0 == payer.0 && successor.1 > payer.1, "{successor:?} after {payer:?}");
    let payments = "consume payments --from start --count 2 --read-committed";
    assert_eq!(site.succeeds(3, payments), "committed\nlater\n");
    site.succeeds(3, "group seek billing --by 1");

    old_voters_return(&mut site, &mut orders);
    grow_to_three(&mut site, &mut orders);
    site.cluster.member(3).stop().unwrap();
    site.add_orders(&[1, 2], &mut orders, 1);
    assert_eq!(site.succeeds(1, payments), "committed\nlater\n");
    site.cluster.kill_all().unwrap();
    for partition in ["orders-0", "orders-1", "orders-2"] {
        let [replaced, joined] = [1, 2].map(|id| site.cluster.member(id).stored_batches(partition).unwrap());
        assert!(replaced == joined && !String::from_utf8_lossy(&joined).contains("astray"), "{partition}");
    }
}

/// Nodes 1 and 2 have their old addresses, elect a leader, and take records.
fn old_voters_return(site: &mut Site, orders: &mut [Vec<String>]) {
    let before = describe_quorum(&mut site.client(3));
    site.start(&[1, 2]);
    (0..3).for_each(|index| site.append(&[1, 2], "orders", index, one_record(b"astray")));
    site.add_orders(&[3], orders, 2);
    site.expect_orders(3, orders);
    let after = describe_quorum(&mut site.client(3));
    assert_eq!((after.leader_id, after.leader_epoch), (3, before.leader_epoch));
    assert!(after.current_voters.len() == 1 && after.observers.is_empty(), "{after:?}");
    let known = metadata(&mut site.client(3));
    assert!(known.brokers.len() == 1 && known.cluster_id.as_deref() == Some(&*site.words["ID"]), "{known:?}");
    assert!(known.topics.iter().flat_map(|it| &it.partitions).all(|it| it.isr_nodes == [3]), "{known:?}");
    assert!(before.leader_epoch > describe_quorum(&mut site.client(1)).leader_epoch);
    assert!(site.leader_epochs(3).iter().min() > site.leader_epochs(1).iter().max());
    assert!(site.producer(&[3], None).0 > site.producer(&[1], None).0 + 1_000_000);
    [1, 2].into_iter().for_each(|id| site.cluster.member(id).kill().unwrap());
}

/// Node 1 comes back empty, and node 2 with its data.
fn grow_to_three(site: &mut Site, orders: &mut [Vec<String>]) {
    site.cluster.wipe(1).unwrap();
    site.as_printed(1, "format --config server.properties --cluster-id ID --no-initial-controllers", "");
    site.refuses(2, &format!("{JOIN} --yes"), "is newer than that of the recovery");
    site.as_printed(2, JOIN, "--yes --accept-loss");
    site.start(&[1, 2]);
    for (name, id) in [("pollux-1:9093", 1), ("pollux-2:9093", 2)] {
        site.words.insert(name, site.cluster.member(id).controller.unwrap().to_string());
        site.as_printed(3, &format!("cluster add-voter {id} {name}"), "");
    }
    site.as_printed(3, "cluster health --wait --timeout 1h", "");
    site.as_printed(3, "cluster settings set min.insync.replicas=2", "");
    site.as_printed(3, "topic alter __transaction_state --set min.insync.replicas=2", "");
    site.add_orders(&[1, 2, 3], orders, 1);
}

#[test]
fn a_new_voter_recovers_from_an_old_copy_and_the_broker_keeps_what_that_lacks() {
    const STRAYS: &str = "recover-quorum strays --config server.properties";
    let mut site = Site::new(&["log.retention.check.interval.ms=50"]);
    site.cluster.add(&Site::plan(1, Roles::Controller, Quorum::Standalone)).unwrap();
    site.cluster.add(&Site::plan(4, Roles::Broker, Quorum::Joining)).unwrap();
    site.start(&[1, 4]);
    site.cluster.create_topic("orders", 1, &[("retention.ms", "1")]).unwrap();
    site.cluster.member(4).stop().unwrap();
    let copied = site.cluster.scratch.path().join("copy");
    let mut copy = Command::new("cp");
    copy.arg("-r").arg(site.cluster.member(4).data().join("controlplane"));
    assert!(copy.arg(&copied).status().unwrap().success());
    site.start(&[4]);
    site.succeeds(4, "topic alter orders --set retention.ms=-1");
    site.cluster.create_topic("late", 1, &[("retention.ms", "-1")]).unwrap();
    let mut orders = vec![Vec::new()];
    site.add_orders(&[4], &mut orders, 3);
    site.append(&[4], "late", 0, one_record(b"unknown to the copy"));
    site.cluster.kill_all().unwrap();
    site.cluster.remove(1).unwrap();
    site.words.insert("copy-of-controlplane", copied.display().to_string());

    site.cluster.configure(&Site::plan(7, Roles::Controller, Quorum::Standalone)).unwrap();
    site.cluster.configure(&Site::plan(4, Roles::Broker, Quorum::Joining)).unwrap();
    site.refuses(4, "recover-quorum create --config server.properties", "must be a controller");
    site.as_printed(7, "format --config server.properties --cluster-id ID --standalone", "");
    site.create(7, "recover-quorum create --config server.properties --from copy-of-controlplane", "");
    let ticket_of = |fields: &str| format!("{:08x}:{fields}", checksum::crc32c(fields.as_bytes()));
    let foreign = ticket_of("1:2:3:AAAAAAAAAAAAAAAAAAAAAw:other");
    site.refuses(4, &JOIN.replace("TICKET", &foreign), "check the ticket");
    let mistyped = site.words["TICKET"].replace(&site.words["ID"], "AAAAAAAAAAAAAAAAAAAAAw");
    site.refuses(4, &JOIN.replace("TICKET", &mistyped), "mistyped");
    site.as_printed(4, JOIN, "--yes --accept-loss");
    // A kill before the last step leaves this.
    let metadata = site.cluster.member(4).data().join("controlplane");
    std::fs::rename(metadata.join("before-recovery-1"), metadata.join("recovery.pending")).unwrap();
    site.refuses(4, "start --config server.properties", "was interrupted");
    site.as_printed(4, JOIN, "--yes");
    let rival = ticket_of(mistyped.split_once(':').unwrap().1);
    site.refuses(4, &format!("{} --yes --accept-loss", JOIN.replace("TICKET", &rival)), "gives out again");
    assert!(site.run(4, "drive list --config server.properties").err.contains("this list does not count"));
    site.refuses(4, "drive replace data --config server.properties", "does not know which of its replicas");
    site.start(&[7, 4]);
    site.expect_orders(4, &orders);
    site.cluster.member(4).restart().unwrap();
    site.cluster.member(4).stop().unwrap();
    assert!(site.cluster.member(4).logged().unwrap().contains("the node keeps its records"));

    let strays = json(&site.as_printed(4, STRAYS, "--json"));
    assert_eq!(strays["partitions"][0]["name"], "late-0", "{strays}");
    site.words.insert("PARTITION", strays["partitions"][0]["id"].as_str().unwrap().to_owned());
    site.as_printed(4, "export /var/lib/pollux PARTITION saved.log", "");
    let saved = std::fs::read(site.cluster.member(4).folder.join("saved.log")).unwrap();
    assert!(String::from_utf8_lossy(&saved).contains("unknown to the copy"));
    site.refuses(4, &format!("{STRAYS} --free --yes orders-0"), "no stray partition orders-0");
    site.as_printed(4, &format!("{STRAYS} --free"), "--yes");
    site.start(&[4]);
    the_older_retention_waits_for_consent(&mut site, &orders);
    site.cluster.member(4).stop().unwrap();
    assert!(!site.succeeds(4, "dump data partitions").contains(&site.words["PARTITION"][..22]));
}

/// The recovered metadata keeps the records of "orders" for 1 ms. Node 4 has started three times since.
fn the_older_retention_waits_for_consent(site: &mut Site, orders: &[Vec<String>]) {
    assert!(site.run(4, "cluster health --json").out.contains("deletion is paused"));
    site.expect_orders(4, orders);
    site.as_printed(4, "cluster settings reset maintenance.deletion.paused", "");
    let client = &mut site.client(4);
    until("the deletion", || {
        read(client, "orders", 0, 0).err().filter(|code| *code == wire::ErrorCode::OffsetOutOfRange.code())
    });
    assert!(!site.run(4, "cluster health --json").out.contains("deletion is paused"));
}
