//! Runs one small program for each client library. It reads a list of jobs as JSON, each with `settings`, a `topic`
//! and `values`, and does them all at once. It writes each value, reads it back, and pauses. It prints a list with the
//! values that each job has read.

use super::login::{Login, Proof};
use super::secured_node::{BRIEF_SESSION, SecuredListener, SecuredNode, installed_file};
use super::tools::KafkaTools;
use crate::tools::need;
use crate::{Result, jvm};
use harness::process::{self, FinishedProcess};
use harness::{BrokerProcess, NODE_PATIENCE, succeeded};
use serde_json::json;
use std::process::Command;

/// The pause of the programs after each value.
const PAUSE_MILLIS: u128 = 100;
const REAUTHENTICATIONS: &str = "pollux_reauthentications_total";
/// A program may end while one of its connections logs in.
const CLIENT_HAS_LEFT: &str = "the connection has ended during the login";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Library {
    Java,
    Librdkafka,
    FranzGo,
}

impl Library {
    /// Each job lasts longer than its session.
    pub(super) fn check(self, node: &SecuredNode, logins: &[Login], tools: &mut KafkaTools) -> Result<()> {
        let mut logins = logins.to_vec();
        // librdkafka cannot use delegation tokens.
        logins.retain(|login| self != Library::Librdkafka || !matches!(login.proof, Proof::Token(_)));
        let values: Vec<_> = (0..BRIEF_SESSION.as_millis() / PAUSE_MILLIS + 2).map(|one| one.to_string()).collect();
        let mut admin = Login::admin().connect(node)?;
        let mut jobs = Vec::new();
        let mut with_sasl = 0.0;
        for mut login in logins {
            if login.mechanism().is_some() {
                login.listener = SecuredListener::Brief;
                with_sasl += 1.0;
            }
            let topic = format!("{}-{self:?}", login.user);
            let created = admin.call(7, &harness::topics::creation(&topic, 1, &[]))?;
            succeeded("CreateTopics", created.topics.first().map(|topic| topic.error_code))?;
            let settings =
                if self == Library::Java { login.java_settings(node) } else { login.librdkafka_settings(node) };
            jobs.push(json!({ "topic": topic, "values": values, "settings": settings }));
        }
        let before = node.pollux.metric(REAUTHENTICATIONS)?;
        let printed = need(self.run(&json!(jobs).to_string(), tools)?, "the program")?.out;
        if serde_json::from_str::<Vec<Vec<String>>>(&printed)? != vec![values; jobs.len()] {
            return Err(format!("the program has read {printed}").into());
        }
        // After a failed re-authentication, a client would connect again and go on.
        let mut failures = node.audit_log()?.into_iter().filter(|line| line["event"] == "failed_login");
        if let Some(failure) = failures.find(|line| line["reason"] != CLIENT_HAS_LEFT) {
            return Err(format!("a login was refused: {failure}").into());
        }
        let renewed = node.pollux.metric(REAUTHENTICATIONS)? - before;
        if renewed < with_sasl {
            return Err(format!("{with_sasl} jobs have re-authenticated only {renewed} times").into());
        }
        Ok(())
    }

    fn run(self, jobs: &str, tools: &mut KafkaTools) -> Result<FinishedProcess> {
        let command = match self {
            Library::Java => return tools.java().tool("Logins", &[], jobs),
            Library::FranzGo => Command::new(installed_file("franz-go-logins")?),
            Library::Librdkafka => {
                let mut command = Command::new(installed_file("python/bin/python")?);
                command.arg(jvm::folder().join("conformance/applications/python/logins.py"));
                command
            }
        };
        process::run(command, "the program", jobs.as_bytes(), 2 * NODE_PATIENCE)
    }
}
