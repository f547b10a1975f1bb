//! `pollux cluster drives`, `uncordon`, and `drain` and `balance` on a node with three drives.

use super::invocation::{Invocation, PATIENCE, expect_equal, expect_text};
use super::topics::column;
use crate::cases::case::{CaseContext, KafkaCannotRun};
use crate::cluster::command_line::invocation_at;
use crate::drives::{BrokerDrives, HELD_RECORDS, fail_drive};
use crate::node::{BrokerOptions, ProcessesToKill};
use crate::{Result, topics, wait};
use harness::process::Process;
use harness::scratch_folder;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

const LARGE: &str = "large";
const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

struct Operator {
    drives: BrokerDrives,
    node: i32,
}

pub(super) fn run(context: &mut CaseContext<'_>) -> Result<Value> {
    if context.broker.name() == "kafka" && !context.long {
        return Err(KafkaCannotRun("its node with three drives starts only with --long".to_owned()).into());
    }
    let mut node = context.own_node(&BrokerOptions { drives: Some(3), ..BrokerOptions::default() })?;
    let drives = BrokerDrives::new(node.address(), &node.log_dirs());
    let operator = Operator { node: topics::broker_ids(&mut drives.raw())?[0], drives };
    operator.balance()?;
    operator.refusals()?;
    operator.drives.create_on(0, LARGE, HELD_RECORDS)?;
    operator.interrupted_drains()?;
    operator.cordons()?;
    fail_drive(&mut *node, 2)?;
    operator.failure()?;
    if node.name() != "kafka" {
        operator.balance_beside_failed_drive()?;
        operator.metrics(&node.metrics_page()?)?;
    }
    node.kill(ProcessesToKill::Everything)?;
    Ok(json!("as expected"))
}

impl Operator {
    /// `$0`, `$1` and `$2` stand for the drives, and `$N` for the node.
    fn filled_in(&self, text: &str) -> String {
        let paths = self.drives.paths.iter().enumerate();
        paths.fold(text.replace("$N", &self.node.to_string()), |text, (at, path)| text.replace(&format!("${at}"), path))
    }

    fn cluster(&self, line: &str) -> Invocation {
        invocation_at(self.drives.address, &self.filled_in(&format!("cluster {line}")))
    }

    #[track_caller]
    fn expect_drives(&self, field: &str, expected: Value) -> Result<()> {
        expect_equal(column(&self.cluster("drives").json()?, field), expected)
    }

    fn has_throttle(&self) -> Result<bool> {
        Ok(self.cluster("settings --node $N").text()?.contains(RATE))
    }

    fn balance(&self) -> Result<()> {
        (0..6).try_for_each(|number| self.drives.create_on(0, &format!("t{number}"), 1))?;
        expect_text(&self.cluster("drives").text()?, &self.filled_in("$N $0 online no 6 0"))?;
        let plan = self.cluster("balance").text()?;
        expect_text(&plan, "The plan moves 4 replicas between drives")?;
        expect_text(&plan, "Nothing was changed")?;
        self.expect_drives("replica_count", json!([6, 0, 0]))?;
        expect_equal(&self.cluster("balance --execute").json()?["result"]["moved"], &json!(4))?;
        self.expect_drives("replica_count", json!([2, 2, 2]))?;
        expect_equal(&self.cluster("balance").json()?["drive_moves"], &json!([]))?;
        expect_equal(self.has_throttle()?, false)
    }

    fn refusals(&self) -> Result<()> {
        for (line, code, reason) in [
            ("drain $N --drive /no/such", 1, "has no drive /no/such; it has $0, $1, $2"),
            ("drain $N --drive $0,$1,$2 --execute", 1, "has no other drive that takes replicas"),
            ("drain $N --drive $0 --to-drive $0", 2, "take it out of --to-drive"),
            ("drain $N 99 --drive $0", 2, "name only one"),
            ("drain 99 --drive $0", 1, "node 99 is no running broker"),
            ("drives --node 99", 1, "node 99 is no running broker"),
            ("uncordon $N --drive /no/such", 1, "has no drive /no/such"),
        ] {
            self.cluster(line).fails(code, &self.filled_in(reason))?;
        }
        self.expect_drives("cordoned", json!([false, false, false]))
    }

    /// Sends the signal to a drain whose throttle holds the large replica. Returns the exit code.
    fn interrupt_drain(&self, signal: Signal) -> Result<Option<i32>> {
        let folder = scratch_folder("drain")?;
        let command = self.cluster("drain $N --drive $0/ --to-drive $1 --execute --throttle 1KiB").command()?;
        let mut drain = Process::start(command, "a drain", &folder.path().join("log"), false)?;
        self.drives.wait_for(LARGE, 0, Some(1))?;
        kill_process(Pid::from_child(drain.child()), signal)?;
        Ok(wait::until("the end of the drain", PATIENCE, || drain.ended())?.code())
    }

    fn interrupted_drains(&self) -> Result<()> {
        expect_equal(self.interrupt_drain(Signal::INT)?, Some(1))?;
        self.expect_drives("incoming", json!([[], [], []]))?;
        self.expect_drives("cordoned", json!([true, false, false]))?;
        expect_equal(self.has_throttle()?, false)?;

        expect_equal(self.interrupt_drain(Signal::KILL)?, None)?;
        expect_text(&self.cluster("drives").text()?, &self.filled_in("$N large 0 $0 $1"))?;
        expect_equal(self.has_throttle()?, true)?;
        expect_text(&self.cluster("moves --cancel").text()?, "Cancelled")?;
        self.expect_drives("incoming", json!([[], [], []]))?;

        self.interrupt_drain(Signal::KILL)?;
        self.cluster("moves --wait --throttle none").text()?;
        self.drives.wait_for(LARGE, 1, None)?;
        self.cluster("drain $N --drive $0 --to-drive $1 --execute").text()?;
        self.expect_drives("replica_count", json!([0, 5, 2]))?;
        expect_equal(self.has_throttle()?, false)
    }

    fn cordons(&self) -> Result<()> {
        let plan = self.cluster("balance").json()?;
        expect_equal(column(&plan["drive_moves"], "to"), json!(vec![&self.drives.paths[2]; 4]))?;
        self.cluster("drain $N --drive $2 --execute").text()?;
        self.expect_drives("cordoned", json!([true, false, true]))?;
        let report = self.cluster("drain $N --drive $1 --to-drive $0 --execute").json()?;
        expect_equal(column(&report["uncordon_drives"], "name"), json!([self.drives.paths[0]]))?;
        self.expect_drives("replica_count", json!([7, 0, 0]))?;
        self.expect_drives("cordoned", json!([false, true, true]))?;
        self.cluster("settings set cordoned.log.dirs=* --node $N").text()?;
        self.cluster("uncordon $N --drive $1").text()?;
        self.expect_drives("cordoned", json!([true, false, true]))?;
        self.cluster("uncordon $N").text()?;
        self.expect_drives("cordoned", json!([false, false, false]))?;
        self.drives.move_to(2, "t0")
    }

    fn failure(&self) -> Result<()> {
        self.drives.wait_until("the failure", LARGE, |all| all[2].error_code != 0)?;
        self.expect_drives("state", json!(["online", "online", "failed"]))?;
        let health = self.cluster("health").run()?;
        expect_equal(health.code, Some(1))?;
        expect_text(&health.out, &self.filled_in("problem: $2 of node $N is offline"))?;
        self.cluster("drain $N --drive $2").fails(1, "nothing can be copied from it").map(drop)
    }

    /// Kafka starts no move while one of its directories is offline.
    fn balance_beside_failed_drive(&self) -> Result<()> {
        self.cluster("balance --execute").text()?;
        self.expect_drives("replica_count", json!([1, 5, null]))
    }

    fn metrics(&self, page: &str) -> Result<()> {
        let samples = [
            "pollux_offline_log_directories 1\n",
            "pollux_ready 1\n",
            "pollux_drive_failed{drive=\"$0\"} 0\n",
            "pollux_drive_failed{drive=\"$2\"} 1\n",
            "pollux_drive_replicas{drive=\"$1\"} 5\n",
            "pollux_drive_capacity_bytes{drive=\"$1\"}",
        ];
        samples.iter().try_for_each(|sample| expect_text(page, &self.filled_in(sample)))
    }
}
