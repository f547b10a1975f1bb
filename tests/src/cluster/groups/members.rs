//! Commands `Rebalances.java`, which runs the members of all groups and checks what they see.

use crate::Result;
use crate::applications::JavaProgram;
use crate::process::Process;
use harness::cluster::Cluster;
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::process::ChildStdout;

/// The topic of `Load.java`.
const TOPIC: &str = "shared";
const PARTITIONS: i32 = 12;

#[derive(Clone, Copy)]
pub(super) struct Group {
    pub id: &'static str,
    /// The protocol of a member that joins, as `Group.java` names it.
    pub protocol: &'static str,
}

pub(super) struct Members {
    process: Process,
    answers: BufReader<ChildStdout>,
}

impl Members {
    /// Creates the topic, and starts the load. No group has a member yet.
    pub(super) fn start(cluster: &mut Cluster) -> Result<Members> {
        cluster.create_topic(TOPIC, PARTITIONS, &[])?;
        let scratch = cluster.scratch.path();
        let mut command = JavaProgram::compile("groups", scratch)?.command("Rebalances")?;
        command.arg(cluster.bootstrap()).arg(scratch.join("state"));
        let mut process = Process::start(command, "the members", &scratch.join("members.log"), true)?;
        let answers = BufReader::new(process.child().stdout.take().ok_or("the output is piped")?);
        Ok(Members { process, answers })
    }

    /// The groups take a step at the same time. Returns the result of each. The Java program keeps the deadline.
    pub(super) fn step(&mut self, step: &str, groups: &[Group]) -> Result<Vec<Value>> {
        let words: Vec<String> = groups.iter().map(|group| format!("{}:{}", group.id, group.protocol)).collect();
        writeln!(self.process.child().stdin.as_mut().ok_or("the input is piped")?, "{step} {}", words.join(" "))?;
        let mut line = String::new();
        if self.answers.read_line(&mut line)? == 0 {
            return Err(format!("--- the members\n{}\nthe step {step} has failed", self.process.tail()).into());
        }
        let results: Vec<Value> = serde_json::from_str(&line)?;
        assert_eq!(results.len(), groups.len());
        Ok(results)
    }

    /// Takes a step. After it, the description of each group must have the fields of `expected`.
    pub(super) fn step_to(&mut self, step: &str, groups: &[Group], expected: &Value) -> Result<()> {
        let fields = expected.as_object().expect("the caller names fields");
        for found in self.step(step, groups)? {
            if fields.iter().any(|(name, value)| found[name] != *value) {
                return Err(format!("after the step {step}, a group is {found} instead of {expected}").into());
            }
        }
        Ok(())
    }
}
