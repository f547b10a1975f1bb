//! The executable `pollux`: its command line, the supervisor of a node's processes, and tools for operators.
//!
//! `pollux start` is the supervisor. It starts `pollux dataplane` and `pollux controlplane`, which do the work, and
//! `pollux tier-process` with tiered storage. This crate knows how to start them, and not how they work.
//! Invariant: the processes never outlive their supervisor.
//! Tests: next to the code, and `tests/`, which runs the executable.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod announcement;
mod cli;
mod cluster;
mod console;
mod device;
mod directories;
mod doctor;
mod drives;
mod host;
mod host_paths;
mod log_output;
mod manuals;
mod metadata_watch;
mod metrics_port;
mod namespace_tools;
mod node_ids;
mod own_executable;
mod port_tools;
mod processes;
mod quorum_recovery;
mod security;
mod settings_change;
mod standard_output;
mod start_checks;
mod start_error;
mod starter;
mod supervisor;
mod tables;
mod tier_store;
mod topic_names;
mod version;

use announcement::{Announcement, Audience};
use clap::CommandFactory;
use cli::{Cli, Command, FormatArgs, ProcessArgs, StartArgs};
use cluster::joining::join_if_new;
use cluster::membership::NewMember;
use console::beside_node::{NodeConsole, provide_metrics};
use directories::RunDirectory;
use rustix::fs::Mode;
use security::hidden_arguments::{hide_own_secrets, parse_command_line};
use settings::NodeConfig;
use settings_change::{ensure_no_node_is_left_behind, ensure_settings_are_meant, note_sources};
use standard_output::print_result;
use start_error::{StartError, system};
use std::net::SocketAddr;
use std::process::ExitCode;
use tracing_appender::non_blocking::WorkerGuard;

fn main() -> ExitCode {
    let hidden = hide_own_secrets().and_then(|()| security::kerberos_file::follow_java_option());
    // This also covers sockets from their first moment, and the files of DPDK and SPDK.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    let cli = parse_command_line::<Cli>();
    let _flush_on_exit = start_log(&cli.command);
    match hidden.and_then(|()| run(cli.command)) {
        Ok(code) => code,
        Err(error) => {
            tracing::error!("this process ends: {error}");
            error.exit_code()
        }
    }
}

fn run(mut command: Command) -> Result<ExitCode, StartError> {
    // Kubernetes gives users no way to raise the limit on open files of a container.
    // The console needs many files, because it connects to every broker for each visitor who has logged in.
    if host::container::is_container() || matches!(command, Command::Console(_)) {
        host::open_files::raise_file_limit();
    }
    if let Command::Start(args) = &mut command {
        args.node.chosen_cluster_id.clone_from(&args.cluster_id);
    }
    match command {
        Command::Start(args) if cluster::unformatted::must_wait(&args)? => cluster::unformatted::wait_and_start(&args),
        Command::Start(mut args) => {
            if args.console.console {
                provide_metrics(&mut args.node, args.nodes)?;
            }
            if args.nodes > 1 {
                return cluster::launcher::start(&args);
            }
            let expects_late_files = args.expect_late_files;
            let ended =
                start(args).map_err(|error| if expects_late_files { error.excusing_late_file() } else { error });
            log_output::wait_for_last_lines();
            ended
        }
        Command::Console(args) => console::process::run(&args.0),
        Command::Everyday(command) => Ok(terminal::exit_code(command.run())),
        Command::Backup(args) => Ok(terminal::exit_code(args.0.run(local_node(), daemon::serve_tool_metrics))),
        Command::Tier(args) => Ok(terminal::exit_code(args.0.run(local_node()))),
        Command::Format(args) => format(*args.0),
        Command::ReplaceDevice(args) => drives::commands::replace_device(&args),
        Command::Drive(args) => drives::commands::run(&args),
        Command::RecoverQuorum(args) => Ok(terminal::exit_code(quorum_recovery::run(&args))),
        Command::Dataplane(args) => run_prepared(args, processes::dataplane),
        Command::Controlplane(args) => run_prepared(args, processes::controlplane),
        Command::TierProcess(args) => processes::tier_process(&args),
        Command::Check(args) => Ok(namespace_tools::exit_code(namespace_tools::check(&args))),
        Command::Repair(args) => Ok(namespace_tools::exit_code(namespace_tools::repair(&args))),
        Command::Dump(args) => Ok(namespace_tools::exit_code(namespace_tools::dump(&args))),
        Command::Export(args) => Ok(namespace_tools::exit_code(namespace_tools::export(&args))),
        Command::Import(args) => Ok(namespace_tools::exit_code(namespace_tools::import(&args))),
        Command::Configure(args) => Ok(terminal::exit_code(host::configure::configure(&args))),
        Command::Doctor(args) => Ok(namespace_tools::exit_code(doctor::doctor(&args))),
        Command::Connections(args) => Ok(namespace_tools::exit_code(port_tools::connections(&args))),
        Command::Capture(args) => Ok(namespace_tools::exit_code(port_tools::capture(&args))),
        Command::Perf(args) => Ok(match perf_tool::run_perf(&args.command, &mut std::io::stdout().lock())? {
            true => ExitCode::SUCCESS,
            false => ExitCode::from(start_error::EXIT_FAILURE),
        }),
        Command::RandomUuid => print_result(base::Uuid::random(&mut directories::random()?)),
        Command::Completions { shell } => Ok(terminal::exit_code(manuals::print_completions(Cli::command(), shell))),
        Command::Man { directory } => Ok(terminal::exit_code(manuals::write_man_pages(Cli::command(), &directory))),
        Command::Version => print_result(version::line()),
        Command::Table { name } => match tables::table(&name) {
            Some(table) => print_result(table.trim_end()),
            None => Err(StartError::Invalid(format!("there is no table {name}"))),
        },
    }
}

fn local_node() -> tier_tools::LocalNode {
    tier_tools::LocalNode { host: host_paths::host_paths(), is_container: host::container::is_container() }
}

fn start_log(command: &Command) -> WorkerGuard {
    let (format, process) = match command {
        Command::Start(args) if args.nodes > 1 => (args.node.log_format, "launcher"),
        Command::Start(args) => (args.node.log_format, "supervisor"),
        Command::Format(args) => (args.node.log_format, "format"),
        Command::ReplaceDevice(args) => (args.replacement.node.log_format, "format"),
        Command::Drive(args) => (args.node().log_format, "format"),
        Command::Dataplane(args) => (args.node.log_format, "dataplane"),
        Command::Controlplane(args) => (args.node.log_format, "controlplane"),
        Command::TierProcess(args) => (args.node.log_format, "tier-process"),
        Command::Console(args) => (args.log_format, "console"),
        _ => (log_output::LogFormat::Text, "tool"),
    };
    let is_part_of_node = matches!(command, Command::Dataplane(_) | Command::Controlplane(_) | Command::TierProcess(_));
    log_output::start(format, process, !is_part_of_node)
}

fn format(mut args: FormatArgs) -> Result<ExitCode, StartError> {
    let flag = args.cluster_id.as_deref().map(str::parse).transpose();
    args.node.chosen_cluster_id = flag.map_err(|reason| StartError::Invalid(format!("--cluster-id: {reason}")))?;
    args.node.formats = true;
    let written = args.node.written_config()?;
    ensure_no_node_is_left_behind(&args.node, &written)?;
    // This refusal says more than that of another cluster id.
    if !args.node.ephemeral && device::is_formatted(&written)? {
        crate::drives::preconditions::ensure_formattable(&written, &args.erase)?;
    }
    if args.no_initial_controllers {
        args.node = args.node.as_joining(&args.node.config()?).unwrap_or(args.node);
    }
    let config = args.node.config_with_warnings()?;
    security::checks::warn_of_readable_passwords(&config, &args.node.add_scram);
    args.node.chosen_data = Some(config.data.directory);
    processes::format(&args)
}

/// Does for a process without a supervisor what `start` does for its children.
fn run_prepared(
    mut args: ProcessArgs,
    process: fn(&ProcessArgs) -> Result<ExitCode, StartError>,
) -> Result<ExitCode, StartError> {
    if args.supervisor.is_some() {
        return process(&args);
    }
    let config = args.node.config_with_warnings()?;
    ensure_no_node_is_left_behind(&args.node, &config)?;
    ensure_settings_are_meant(&args.node, &config, args.consent)?;
    security::checks::ensure_usable(&config, &args.node.add_scram)?;
    if !args.node.ephemeral {
        crate::drives::preconditions::ensure_startable(&config)?;
    }
    join_if_new(&config)?;
    cluster::marks::mark_if_last_voter(&config)?;
    if !args.node.ephemeral {
        drives::creation::plan_drives(&config)?;
    }
    note_sources(&args.node, &config, args.consent)?;
    let data = config.data.directory;
    if let Some(cluster_id) = config.node.cluster_id {
        let run_dir = processes::run_directory(&args, &data)?;
        node_ids::reserve_cluster_id(cluster_id.text(), &data, run_dir.path())?;
    }
    args.node.chosen_data = Some(data);
    process(&args)
}

fn start(args: StartArgs) -> Result<ExitCode, StartError> {
    let StartArgs { node: mut args, cluster_id, consent, launcher, console, .. } = args;
    launcher.map(processes::end_with).transpose()?;
    let mut config = args.config_with_warnings()?;
    ensure_no_node_is_left_behind(&args, &config)?;
    let temporary = args.ephemeral.then(RunDirectory::temporary).transpose()?;
    let _lock = match &temporary {
        Some(directory) => {
            args.data = Some(directory.path().to_owned());
            config.data.directory = directory.path().to_owned();
            config.data.drives.used = vec![directory.path().to_owned()];
            if launcher.is_none() {
                starter::end_with_starter()?;
            }
            None
        }
        None => {
            let lock = directories::lock_data(&config.data.directory)?;
            crate::drives::preconditions::ensure_startable(&config)?;
            lock
        }
    };
    ensure_settings_are_meant(&args, &config, consent)?;
    security::checks::ensure_usable(&config, &args.add_scram)?;
    if let Some(reason) = tier_store::store_obstacle(&config) {
        return Err(StartError::Invalid(reason));
    }
    let console = NodeConsole::bind(&console, &args, &config)?;
    match cluster_id.filter(|_| launcher.is_some() && args.ephemeral) {
        // The launcher starts each voter of a temporary cluster only once.
        Some(cluster_id) => {
            processes::format_member_metadata(&config, NewMember::of_cluster(cluster_id.text())?, &args.add_scram)?
        }
        None => join_if_new(&config)?,
    }
    cluster::marks::mark_if_last_voter(&config)?;
    if !args.ephemeral {
        drives::creation::plan_drives(&config)?;
    }
    if launcher.is_none() {
        security::initial_users::warn_if_unused(&args.add_scram, &config)?;
    }
    note_sources(&args, &config, consent)?;
    args.keep_choices(&config);
    let data = config.data.directory.as_path();
    let run_dir = RunDirectory::of(data)?;
    let _socket = log_output::join_node(run_dir.path(), "supervisor");
    if let Some(cluster_id) = &config.node.cluster_id {
        node_ids::reserve_cluster_id(cluster_id.text(), data, run_dir.path())?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(system("a runtime"))?;
    runtime.block_on(async {
        let metrics = serve_metrics(&config, &run_dir).await?;
        let audience = if launcher.is_some() { Audience::Launcher } else { Audience::of(&args) };
        let announcement = Announcement { audience, metrics: metrics.into_iter().collect(), console };
        supervisor::Supervisor::new(args, run_dir.path().to_owned(), &config, announcement)?.run().await
    })
}

/// Returns the address, unless the node runs without metrics.
async fn serve_metrics(config: &NodeConfig, run_dir: &RunDirectory) -> Result<Option<SocketAddr>, StartError> {
    let Some(address) = config.node.metrics else { return Ok(None) };
    let served = metrics_port::serve(address, run_dir.path().to_owned()).await;
    if let Err(error) = &served {
        let reason = format!("metrics on {address}: {error}; choose another port (--set 'metrics=\"HOST:PORT\"')");
        if config.node.metrics_required {
            return Err(StartError::Invalid(format!("{reason}, or none (--set 'metrics=\"off\"')")));
        }
        tracing::warn!("the node runs without metrics: {reason}");
    }
    Ok(served.ok())
}
