//! A node with three log directories: moves between them, cordons, Kafka's tools, and a directory that has failed.

use crate::cases::case::CaseContext;
use crate::drives::{BrokerDrives, HELD_RECORDS, fail_drive, move_request};
use crate::node::BrokerOptions;
use crate::{Result, topics, wait};
use harness::scratch_folder;
use harness::topics::summed_offsets;
use serde_json::{Map, Value, json};
use std::time::Duration;
use wire::messages::IncrementalAlterConfigsRequest;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};

type Run = fn(&mut CaseContext<'_>) -> Result<Value>;

pub const CASES: &[(&str, Run)] = &[("trap/three-drives", three_drives)];

const PATIENCE: Duration = Duration::from_secs(60);
const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const CORDON: &str = "cordoned.log.dirs";
const TOPIC: &str = "moving";
const REASSIGN: &str = "reassign.ReassignPartitionsCommand";

struct Trial<'a, 'b> {
    context: &'a CaseContext<'b>,
    drives: BrokerDrives,
    node: i32,
    noted: Map<String, Value>,
}

fn three_drives(context: &mut CaseContext<'_>) -> Result<Value> {
    let mut node = context.own_node(&BrokerOptions { drives: Some(3), ..BrokerOptions::default() })?;
    let drives = BrokerDrives::new(node.address(), &node.log_dirs());
    let id = topics::broker_ids(&mut drives.raw())?[0];
    let mut trial = Trial { context, drives, node: id, noted: Map::new() };
    trial.drives.create_on(0, TOPIC, HELD_RECORDS)?;
    trial.wishes()?;
    trial.moves()?;
    trial.cordons()?;
    trial.tools()?;
    trial.drives.create_on(2, "lost", 1)?;
    trial.cordon("the drive that will fail", &[2])?;
    fail_drive(&mut *node, 2)?;
    trial.failure()?;
    node.kill(crate::node::ProcessesToKill::Everything)?;
    Ok(trial.noted.into())
}

impl Trial<'_, '_> {
    fn note(&mut self, label: &str, found: impl Into<Value>) {
        let known = self.noted.insert(label.to_owned(), found.into());
        assert!(known.is_none(), "two steps are called {label}");
    }

    fn ask(&mut self, label: &str, drive: usize, topic: &str) -> Result<()> {
        let code = self.drives.ask_to_move(&self.drives.paths[drive], topic)?;
        self.note(label, code);
        Ok(())
    }

    /// Asks for a drive, and notes where the replica and its copy are afterwards.
    fn steer(&mut self, label: &str, drive: usize, current: usize, future: Option<usize>) -> Result<()> {
        self.ask(label, drive, TOPIC)?;
        let found = self.drives.wait_for(TOPIC, current, future)?;
        self.note(&format!("{label}: then"), found);
        Ok(())
    }

    /// `None` deletes the setting. Returns the error code.
    fn set(&self, node: &str, name: &str, value: Option<&str>) -> Result<i16> {
        let config_operation = i8::from(value.is_none());
        let config =
            AlterableConfig { name: name.into(), config_operation, value: value.map(Into::into), ..Default::default() };
        let resource = AlterConfigsResource {
            resource_type: 4,
            resource_name: node.into(),
            configs: vec![config],
            ..Default::default()
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let response = self.drives.raw().connection()?.call(1, &request)?;
        Ok(response.responses.first().ok_or("IncrementalAlterConfigs has no result")?.error_code)
    }

    fn set_own(&self, name: &str, value: Option<&str>) -> Result<()> {
        match self.set(&self.node.to_string(), name, value)? {
            0 => Ok(()),
            code => Err(format!("{name}={value:?} got the error {code}").into()),
        }
    }

    /// Returns when the broker shows these cordons. It then knows all earlier settings too.
    fn cordon(&mut self, label: &str, cordoned: &[usize]) -> Result<()> {
        let list: Vec<&str> = cordoned.iter().map(|drive| self.drives.paths[*drive].as_str()).collect();
        self.set_own(CORDON, Some(&list.join(", ")))?;
        let found = self.drives.wait_until(label, TOPIC, |all| {
            all.iter().enumerate().all(|(drive, found)| found.is_cordoned == cordoned.contains(&drive))
        })?;
        self.note(&format!("cordon of {label}"), self.drives.summary(&found));
        Ok(())
    }

    /// A broker remembers the directory that was named for a replica which it does not have yet.
    fn wishes(&mut self) -> Result<()> {
        self.ask("before the topic exists", 0, "wished")?;
        topics::create(&mut self.drives.raw(), "wished", 1, &[])?;
        let found = self.drives.describe("wished")?;
        self.note("the wish is granted", self.drives.summary(&found));
        Ok(())
    }

    fn moves(&mut self) -> Result<()> {
        self.set_own(RATE, Some("1000"))?;
        self.cordon("the current drive", &[0])?;
        self.ask("the current drive with a cordon", 0, TOPIC)?;
        self.cordon("none", &[])?;
        self.steer("the current drive", 0, 0, None)?;
        self.steer("another drive", 1, 0, Some(1))?;
        self.steer("the same again", 1, 0, Some(1))?;
        self.steer("a third drive", 2, 0, Some(2))?;
        let paths = &self.drives.paths;
        let twice = move_request(&[(&paths[1], TOPIC, 0), ("/no/such", TOPIC, 0)]);
        let answer = self.drives.raw().ask(2, &twice.into())?;
        self.note("the last mention counts", answer);
        self.drives.wait_for(TOPIC, 0, Some(2))?;
        self.steer("back", 0, 0, None)
    }

    fn cordons(&mut self) -> Result<()> {
        let own = self.node.to_string();
        let path = self.drives.paths[1].clone();
        let wrong = ["/no/such".to_owned(), format!("{path}/"), format!("*,{path}"), format!("{path},{path}")];
        let codes = wrong.iter().map(|list| self.set(&own, CORDON, Some(list))).collect::<Result<Vec<_>>>()?;
        self.note("wrong cordons", codes);
        self.note("a cordon for all brokers", self.set("", CORDON, Some("*"))?);
        self.steer("a move before the cordons", 2, 0, Some(2))?;
        self.cordon("both other drives", &[2, 1])?;
        self.ask("a cordoned drive", 1, TOPIC)?;
        self.ask("a cordoned drive for an unknown topic", 1, "unknown")?;
        self.ask("the cordoned target of the running move", 2, TOPIC)?;
        for topic in ["new-1", "new-2"] {
            topics::create(&mut self.drives.raw(), topic, 1, &[])?;
            let found = self.drives.describe(topic)?;
            self.note(&format!("{topic} avoids the cordons"), self.drives.summary(&found));
        }
        self.cordon("the source of a move", &[0])?;
        self.steer("back to a cordoned drive", 0, 0, Some(2))?;
        self.set_own(RATE, None)?;
        let found = self.drives.wait_for(TOPIC, 2, None)?;
        self.note("the move ends without its throttle", found);
        self.cordon("none again", &[])
    }

    fn tool(&self, class: &str, line: &str) -> Result<(bool, String)> {
        let line = format!("--bootstrap-server {} {line}", self.drives.address);
        let words: Vec<&str> = line.split(' ').collect();
        let finished = self.context.java.borrow_mut().tool(&format!("org.apache.kafka.tools.{class}"), &words, "")?;
        Ok((finished.success, self.drives.without_paths(&finished.out)))
    }

    /// Repeats the tool until it prints the text.
    fn note_tool(&mut self, label: &str, class: &str, line: &str, awaited: &str) -> Result<()> {
        let (success, out) = wait::until_success(label, PATIENCE, || match self.tool(class, line)? {
            (success, out) if out.contains(awaited) => Ok((success, out)),
            (_, out) => Err(format!("{awaited:?} is missing in {out:?}").into()),
        })?;
        self.note(label, json!({ "success": success, "out": out.lines().collect::<Vec<_>>() }));
        Ok(())
    }

    fn note_log_dirs(&mut self, label: &str) -> Result<()> {
        let (_, out) = self.tool("LogDirsCommand", &format!("--describe --topic-list {TOPIC}"))?;
        let mut told: Value = serde_json::from_str(out.lines().last().unwrap_or_default())?;
        let directories = told["brokers"][0]["logDirs"].as_array_mut().ok_or("kafka-log-dirs lists directories")?;
        directories.sort_by_key(|directory| directory["logDir"].to_string());
        for replica in directories.iter_mut().filter_map(|it| it["partitions"].as_array_mut()).flatten() {
            // How far a copy has come depends on the time.
            if replica["isFuture"] == true {
                replica["size"] = Value::Null;
                replica["offsetLag"] = (replica["offsetLag"].as_i64() > Some(0)).into();
            }
        }
        self.note(label, told);
        Ok(())
    }

    /// The replica goes from the third drive to the second.
    fn tools(&mut self) -> Result<()> {
        let folder = scratch_folder("reassignment")?;
        let file = folder.path().join("plan.json");
        let entry =
            json!({ "topic": TOPIC, "partition": 0, "replicas": [self.node], "log_dirs": [self.drives.paths[1]] });
        std::fs::write(&file, json!({ "version": 1, "partitions": [entry] }).to_string())?;
        let action = |words: &str| format!("--reassignment-json-file {} {words}", file.display());
        // The tool starts a move right after it has set the throttle, which the broker may not know yet.
        self.set_own(RATE, Some("1000"))?;
        self.cordon("an idle drive", &[0])?;
        self.note_tool("execute", REASSIGN, &action("--execute --replica-alter-log-dirs-throttle 1000"), "")?;
        self.drives.wait_for(TOPIC, 2, Some(1))?;
        self.note_tool("verify during the move", REASSIGN, &action("--verify"), "")?;
        self.note_log_dirs("kafka-log-dirs during the move")?;
        self.note_tool("cancel", REASSIGN, &action("--cancel"), "")?;
        self.drives.wait_for(TOPIC, 2, None)?;
        self.note_tool("verify after the cancellation", REASSIGN, &action("--verify"), "")?;
        self.note_tool("execute again", REASSIGN, &action("--execute"), "")?;
        self.drives.wait_for(TOPIC, 1, None)?;
        self.note_tool("verify at the end", REASSIGN, &action("--verify"), "completed successfully")?;
        self.note_log_dirs("kafka-log-dirs at the end")?;
        self.drives.fill(TOPIC, 1)?;
        let offsets = summed_offsets(self.drives.address, TOPIC, 1)?;
        self.note("offsets after two moves", [offsets.start, offsets.end]);
        self.cordon("none after the tools", &[])
    }

    fn failure(&mut self) -> Result<()> {
        let found = self.drives.wait_until("the failure", TOPIC, |all| all[2].error_code != 0)?;
        self.note("a failed drive", self.drives.summary(&found));
        self.ask("to a failed drive", 2, TOPIC)?;
        self.ask("to a failed drive for an unknown topic", 2, "unknown")?;
        self.ask("from a failed drive", 0, "lost")?;
        self.note("from a failed drive to an unknown one", self.drives.ask_to_move("/no/such", "lost")?);
        self.note_log_dirs("kafka-log-dirs with a failed drive")
    }
}
