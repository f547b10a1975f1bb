//! One process of an application, and what the broker says about its transactions.

use super::records::{Output, now};
use crate::Result;
use crate::jvm;
use base::SortedSet;
use harness::NODE_PATIENCE;
use harness::java::{compile, java_with_classes};
use harness::process::Process;
use harness::usage::PausedProcesses;
use perf::client::Connection;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use wire::ErrorCode;
use wire::messages::describe_producers_request::TopicRequest;
use wire::messages::describe_transactions_response::TransactionState;
use wire::messages::{DescribeProducersRequest, DescribeTransactionsRequest, FindCoordinatorRequest};

/// An instance works when it was seen in so many transactions. So it has recovered, and has ended some of them.
const TRANSACTIONS_AT_WORK: usize = 3;
/// The key type of a transactional id in FindCoordinator.
const TRANSACTION_KEY: i8 = 1;

/// The sources of an application.
pub(super) fn sources(name: &str) -> PathBuf {
    jvm::folder().join("conformance/applications").join(name)
}

/// A Java application that is compiled into a folder.
pub(crate) struct JavaProgram {
    sources: PathBuf,
    classes: PathBuf,
}

impl JavaProgram {
    pub(crate) fn compile(name: &str, scratch: &Path) -> Result<JavaProgram> {
        let program = JavaProgram { sources: sources(name), classes: scratch.join("classes") };
        compile(&program.sources, &program.classes)?;
        Ok(program)
    }

    pub(crate) fn command(&self, class: &str) -> Result<Command> {
        // The sources are on the class path for their resources.
        let mut command = java_with_classes(&jvm::quick_options(), &[], &[&self.classes, &self.sources])?;
        command.args(harness::secured_run::java_options()).arg(class);
        Ok(command)
    }
}

pub(super) struct Instance {
    process: Process,
    started_ms: i64,
    /// The start times of the transactions in which this process was seen.
    transactions: SortedSet<i64>,
}

impl Instance {
    pub(super) fn start(command: Command, log: &Path) -> Result<Instance> {
        let (started_ms, process) = (now()?.0, Process::start(command, "the application", log, false)?);
        Ok(Instance { process, started_ms, transactions: SortedSet::new() })
    }

    /// Returns whether the process has ended by itself. Fails if it has failed.
    pub(super) fn has_finished(&mut self) -> Result<bool> {
        match self.process.ended()? {
            Some(status) if !status.success() => Err(format!("an instance ended with {status}").into()),
            status => Ok(status.is_some()),
        }
    }

    pub(super) fn logged(&self) -> Result<String> {
        Ok(std::fs::read_to_string(self.process.log())?)
    }

    pub(super) fn log_tail(&self) -> String {
        self.process.tail()
    }

    /// Returns whether the process is in a transaction, and has ended others before.
    pub(super) fn is_at_work(&mut self, connection: &mut Connection, id: &str) -> Result<bool> {
        // An earlier process with the same id may have left a transaction open.
        let own = ongoing(connection, id)?.filter(|found| found.transaction_start_time_ms >= self.started_ms);
        self.transactions.extend(own.iter().map(|found| found.transaction_start_time_ms));
        Ok(own.is_some() && self.transactions.len() >= TRANSACTIONS_AT_WORK)
    }

    /// Kills the process if it has uncommitted records in the output. Returns whether it did.
    pub(super) fn kill_in_transaction(
        &mut self,
        connection: &mut Connection,
        id: &str,
        outputs: &[Output],
    ) -> Result<bool> {
        // The process stands still, so that it cannot commit between the look and the kill.
        let _paused = PausedProcesses::begin(vec![self.process.id()])?;
        let writers = open_writers(connection, outputs)?;
        let is_writing = ongoing(connection, id)?.is_some_and(|found| writers.contains(&found.producer_id));
        if is_writing {
            self.process.kill()?;
        }
        Ok(is_writing)
    }
}

fn ongoing(connection: &mut Connection, id: &str) -> Result<Option<TransactionState>> {
    let request = DescribeTransactionsRequest { transactional_ids: vec![id.into()], ..Default::default() };
    let mut states = connection.call(0, &request)?.transaction_states;
    if states.iter().any(|found| ErrorCode::from_code(found.error_code) == Some(ErrorCode::NotCoordinator)) {
        let find = FindCoordinatorRequest { key: id.into(), key_type: TRANSACTION_KEY, ..Default::default() };
        let found = connection.call(3, &find)?;
        if found.error_code == 0 {
            let coordinator: SocketAddr = format!("{}:{}", &*found.host, found.port).parse()?;
            states = Connection::open(coordinator, NODE_PATIENCE)?.call(0, &request)?.transaction_states;
        }
    }
    Ok(states.pop().filter(|found| found.error_code == 0 && &*found.transaction_state == "Ongoing"))
}

/// The producer ids that have records of an open transaction in the output.
fn open_writers(connection: &mut Connection, outputs: &[Output]) -> Result<SortedSet<i64>> {
    let topics = outputs.iter().map(|output| TopicRequest {
        name: output.topic().into(),
        partition_indexes: (0..output.partitions()).collect(),
        ..Default::default()
    });
    let response = connection.call(0, &DescribeProducersRequest { topics: topics.collect(), ..Default::default() })?;
    let producers = response.topics.iter().flat_map(|topic| &topic.partitions).flat_map(|it| &it.active_producers);
    Ok(producers.filter(|it| it.current_txn_start_offset >= 0).map(|it| it.producer_id).collect())
}
