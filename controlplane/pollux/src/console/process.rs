//! The process `pollux console`.

use super::args::ConsoleArgs;
use crate::processes::end_with;
use crate::standard_output::print_event;
use crate::start_error::{StartError, system};
use crate::supervisor::StopSignals;
use std::net::TcpListener;
use std::os::fd::AsFd;
use std::process::ExitCode;
use web_console::ConsoleServer;

pub fn run(args: &ConsoleArgs) -> Result<ExitCode, StartError> {
    let socket = args.supervisor.map(join_node).transpose()?;
    let server = ConsoleServer::new(&args.options, socket).map_err(StartError::Invalid)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(system("a runtime"))?;
    let ended = runtime.block_on(async {
        let mut signals = StopSignals::new()?;
        let line = match args.json {
            true => serde_json::json!({ "console": server.url() }).to_string(),
            false => format!("The console is at {}", server.url()),
        };
        print_event(line);
        tokio::select! {
            () = signals.received() => Ok(()),
            ended = server.serve() => ended.map_err(system("the socket of the console")),
        }
    });
    // A call may still wait for the cluster.
    runtime.shutdown_background();
    ended.map(|()| ExitCode::SUCCESS)
}

/// Lets this process yield to the node, and returns the socket that the supervisor has bound.
fn join_node(supervisor: i32) -> Result<TcpListener, StartError> {
    end_with(supervisor)?;
    startup::keep_off_data_cores()?;
    // Linux then kills the console first when memory runs out. Other systems have no such file.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    Ok(std::io::stdin().as_fd().try_clone_to_owned().map_err(system("the socket of the console"))?.into())
}
