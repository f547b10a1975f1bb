//! `pollux start --nodes`: runs one `pollux start` for each node of a cluster on this host, and merges their logs.
//! The nodes never outlive this process.

use super::local_nodes::LocalNodes;
use crate::announcement::{Announcement, Audience};
use crate::cli::{NodeArgs, SettingsConsent, StartArgs};
use crate::console::beside_node::NodeConsole;
use crate::directories::lock_data;
use crate::log_output::wait_for_last_lines;
use crate::node_ids::random_cluster_id;
use crate::own_executable::own_executable;
use crate::security::hidden_arguments::add_arguments;
use crate::settings_change::ensure_no_node_is_left_behind;
use crate::start_error::{EXIT_FAILURE, StartError, system};
use crate::starter::end_with_starter;
use crate::supervisor::{StopSignals, terminate};
use base::{FileError, SortedMap};
use std::io;
use std::net::SocketAddr;
use std::process::{ExitCode, Stdio};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::{mpsc, watch};

enum NodeEvent {
    Ready { node: u16, address: String, metrics: Option<SocketAddr> },
    Ended { node: u16, code: Option<i32> },
}

pub fn start(args: &StartArgs) -> Result<ExitCode, StartError> {
    // Each node logs the warnings about its own configuration.
    let config = args.node.config()?;
    ensure_no_node_is_left_behind(&args.node, &config)?;
    let local = LocalNodes::plan(&args.node, &config, args.nodes)?;
    let cluster_id = match &config.node.cluster_id {
        Some(given) => given.to_string(),
        None => random_cluster_id()?,
    };
    // Nodes with a directory have stored their id, and read the variables themselves.
    let passed_id = (args.node.ephemeral || args.cluster_id.is_some()).then_some(cluster_id.as_str());
    let _lock = if args.node.ephemeral {
        end_with_starter()?;
        None
    } else {
        let lock = lock_data(&config.data.directory)?;
        local.found_once(&config.data.directory, cluster_id.clone())?;
        local.remember_ports(&config.data.directory);
        lock
    };
    let console = NodeConsole::bind(&args.console, &args.node, &config)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(system("a runtime"))?;
    let code = runtime.block_on(async {
        let mut signals = StopSignals::new()?;
        let (events, mut inbox) = mpsc::unbounded_channel();
        // Dropping the sender stops all nodes.
        let (running, stopped) = watch::channel(());
        for (node, node_args) in (1..).zip(&local.nodes) {
            let log = args
                .node
                .log_format
                .stderr_of_node(node)
                .map_err(system("a pipe and a thread for the log of a node"))?;
            let child = spawn(node_args, passed_id, args.consent, log)?;
            tokio::spawn(watch_node(node, child, events.clone(), stopped.clone()));
        }
        drop(events);
        let code = tokio::select! {
            () = signals.received() => ExitCode::SUCCESS,
            code = follow(&mut inbox, args, console) => code,
        };
        drop(running);
        while inbox.recv().await.is_some() {}
        Ok::<_, StartError>(code)
    })?;
    // This ends the console.
    drop(runtime);
    wait_for_last_lines();
    tracing::info!("the cluster has stopped");
    Ok(code)
}

/// Announces the cluster when all nodes are ready. Returns if a node ends before that, or when the last one has ended.
async fn follow(
    inbox: &mut mpsc::UnboundedReceiver<NodeEvent>,
    args: &StartArgs,
    mut console: Option<NodeConsole>,
) -> ExitCode {
    let count = usize::from(args.nodes);
    let mut addresses = SortedMap::new();
    let mut all_metrics = Vec::new();
    while let Some(event) = inbox.recv().await {
        match event {
            NodeEvent::Ready { node, address, metrics } => {
                all_metrics.extend(metrics);
                addresses.insert(node, address);
                if addresses.len() == count {
                    let bootstrap = addresses.values().cloned().collect::<Vec<_>>().join(",");
                    tracing::info!(bootstrap, "the cluster is ready");
                    let audience = Audience::of(&args.node);
                    Announcement { audience, metrics: all_metrics.clone(), console: console.take() }
                        .make(Some(&bootstrap));
                }
            }
            NodeEvent::Ended { node, code } if addresses.len() < count => {
                tracing::error!(node, code, "a node could not start, and its log says why; stopping the others");
                let code = code.and_then(|code| u8::try_from(code).ok()).filter(|code| *code != 0);
                return ExitCode::from(code.unwrap_or(EXIT_FAILURE));
            }
            NodeEvent::Ended { node, code } => {
                tracing::warn!(node, code, "a node has ended; it stays down until the cluster is started again");
            }
        }
    }
    ExitCode::from(EXIT_FAILURE)
}

fn spawn(
    args: &NodeArgs,
    cluster_id: Option<&str>,
    consent: SettingsConsent,
    log: io::PipeWriter,
) -> Result<Child, StartError> {
    let executable = own_executable()?;
    let mut command = Command::new(&executable);
    add_arguments(command.arg("start").as_std_mut(), args.to_args());
    command.arg(format!("--launcher={}", std::process::id()));
    command.args(cluster_id.map(|id| format!("--cluster-id={id}")));
    command.args(consent.accept_new_settings.then_some("--accept-new-settings"));
    // Only this process gets the signals of the terminal.
    command.process_group(0).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log);
    Ok(command.spawn().map_err(FileError::on("starting", &executable))?)
}

async fn watch_node(
    node: u16,
    mut child: Child,
    events: mpsc::UnboundedSender<NodeEvent>,
    mut stopped: watch::Receiver<()>,
) {
    let mut lines = BufReader::new(child.stdout.take().expect("the standard output is piped")).lines();
    // Without a receiver, this process is about to end.
    let report = |event| drop(events.send(event));
    let status = loop {
        tokio::select! {
            Ok(Some(line)) = lines.next_line() => {
                let value: serde_json::Value = serde_json::from_str(&line).unwrap_or_default();
                if let Some(address) = value["bootstrap"].as_str() {
                    let metrics = value["metrics"].as_str().and_then(|text| text.parse().ok());
                    report(NodeEvent::Ready { node, address: address.to_owned(), metrics });
                }
            }
            status = child.wait() => break status,
            _ = stopped.changed() => {
                // The node's supervisor limits the time of its stop.
                terminate(&child);
                break child.wait().await;
            }
        }
    };
    report(NodeEvent::Ended { node, code: status.ok().and_then(|status| status.code()) });
}
