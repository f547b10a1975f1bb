//! A worker of Kafka Connect in distributed mode copies a file to a topic with exactly-once support for sources, and
//! copies that topic to another file.

use super::campaign::{Application, Campaign, STAGE_PATIENCE};
use super::instance::JavaProgram;
use super::records::{Order, Output, Values, is_complete};
use crate::cases::case::CaseContext;
use crate::{Result, wait};
use harness::{NODE_PATIENCE, free_ports, scratch_folder};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::ops::Range;
use std::process::Command;

const SETTINGS_FILE: &str = "worker.properties";
const SOURCE_FILE: &str = "source";
const SINK_FILE: &str = "sink";
const SETTINGS: &str = "\
exactly.once.source.support=enabled
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
plugin.discovery=service_load
config.storage.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
offset.storage.partitions=2
status.storage.partitions=1
session.timeout.ms=6000
heartbeat.interval.ms=500
scheduled.rebalance.max.delay.ms=0
consumer.isolation.level=read_committed
consumer.session.timeout.ms=6000
consumer.heartbeat.interval.ms=500
";

struct Worker {
    program: JavaProgram,
    prefix: String,
    scratch: tempfile::TempDir,
    rest_port: u16,
    source: File,
    lines: Vec<String>,
}

pub(super) fn file_to_file(context: &mut CaseContext<'_>) -> Result<Value> {
    let output = Output::create(context, "lines", 1, Order::Fixed)?;
    let mut campaign = Campaign::start(context, Worker::prepare(context)?, vec![output])?;
    campaign.application().create_connectors().map_err(|fault| campaign.explain(&fault))?;
    let result = campaign.run()?;
    campaign.application().wait_for_sink().map_err(|fault| campaign.explain(&fault))?;
    Ok(result)
}

impl Worker {
    fn prepare(context: &CaseContext<'_>) -> Result<Worker> {
        let scratch = scratch_folder("connect")?;
        let rest_port = free_ports(1)?[0];
        let prefix = context.prefix.clone();
        let mut settings = File::create(scratch.path().join(SETTINGS_FILE))?;
        writeln!(settings, "{SETTINGS}bootstrap.servers={}", context.address())?;
        writeln!(settings, "group.id={prefix}workers\nlisteners=http://127.0.0.1:{rest_port}")?;
        for store in ["config", "offset", "status"] {
            writeln!(settings, "{store}.storage.topic={prefix}{store}")?;
        }
        let program = JavaProgram::compile("connect", scratch.path())?;
        let source = File::create(scratch.path().join(SOURCE_FILE))?;
        Ok(Worker { program, prefix, scratch, rest_port, source, lines: Vec::new() })
    }

    fn create_connectors(&self) -> Result<()> {
        let topic = format!("{}lines", self.prefix);
        let source = json!({
            "connector.class": "LineSource",
            "file": self.scratch.path().join(SOURCE_FILE),
            "topic": topic,
            "exactly.once.support": "required",
            "transaction.boundary": "interval",
            "transaction.boundary.interval.ms": "100",
        });
        let sink =
            json!({ "connector.class": "LineSink", "file": self.scratch.path().join(SINK_FILE), "topics": topic });
        for (name, settings) in [("source", source), ("sink", sink)] {
            // The worker refuses requests while it starts, and during a rebalance.
            let mut last = String::new();
            wait::until("the worker to take a connector", STAGE_PATIENCE, || {
                last = self.put_connector(name, &settings).unwrap_or_else(|fault| fault.to_string());
                Ok(matches!(last.split(' ').nth(1), Some("200" | "201")).then_some(()))
            })
            .map_err(|fault| wait::reworded(&fault, format!("{fault}: {last}")))?;
        }
        Ok(())
    }

    /// Returns the status line of the response.
    fn put_connector(&self, name: &str, settings: &Value) -> Result<String> {
        let (mut stream, body) = (TcpStream::connect((Ipv4Addr::LOCALHOST, self.rest_port))?, settings.to_string());
        stream.set_read_timeout(Some(NODE_PATIENCE))?;
        let head = format!("PUT /connectors/{}{name}/config HTTP/1.0\r\nContent-Type: application/json", self.prefix);
        stream.write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())?;
        Ok(BufReader::new(stream).lines().next().ok_or("the worker closed the connection")??)
    }

    fn wait_for_sink(&self) -> Result<()> {
        let (path, expected) = (self.scratch.path().join(SINK_FILE), without_key(self.lines.clone()));
        wait::until("the sink to write all lines", STAGE_PATIENCE, || {
            let text = if path.exists() { fs::read_to_string(&path)? } else { String::new() };
            // A line is an offset and a value. The last one may be incomplete.
            let values = text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')?.split_once(' '));
            let found = without_key(values.map(|(_, value)| value.to_owned()).collect());
            let verdict = is_complete(&found, &expected, Order::Fixed);
            Ok(verdict.map_err(|fault| format!("the sink's file: {fault}"))?.then_some(()))
        })
    }
}

fn without_key(lines: Vec<String>) -> Values {
    Values::from([(String::new(), lines)])
}

impl Application for Worker {
    const INSTANCES: usize = 1;
    const KILLS: usize = 1;

    fn command(&self, _: usize) -> Result<Command> {
        let mut command = self.program.command("org.apache.kafka.connect.cli.ConnectDistributed")?;
        command.arg(self.scratch.path().join(SETTINGS_FILE));
        Ok(command)
    }

    /// Connect joins the names of the group and of the connector, and the number of the task.
    fn transactional_id(&self, _: usize, _: &str) -> Option<String> {
        Some(format!("{0}workers-{0}source-0", self.prefix))
    }

    fn feed(&mut self, steps: Range<u64>) -> Result<()> {
        let lines: Vec<String> = steps.map(|step| format!("line {step}")).collect();
        self.source.write_all((lines.join("\n") + "\n").as_bytes())?;
        self.lines.extend(lines);
        Ok(())
    }

    fn expected(&self) -> Vec<Values> {
        vec![without_key(self.lines.clone())]
    }
}
