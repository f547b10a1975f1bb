//! The log: lines of text or JSON on the standard error, filtered by `POLLUX_LOG` and by later changes of levels.

mod json;
mod levels;
mod recent;
mod relay;
mod siblings;

pub use relay::wait_for_last_lines;
pub use siblings::join_node;

use crate::security::audit_log::AuditLayer;
use access::audit::AUDIT_TARGET;
use levels::ProcessLevels;
use recent::RememberingStderr;
use std::io;
use std::process::Stdio;
use std::sync::OnceLock;
use tracing_appender::non_blocking::{ErrorCounter, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::filter::{LevelFilter, Targets, filter_fn};
use tracing_subscriber::prelude::*;

/// Lines that may wait until the standard error takes them. Further lines are dropped. Each takes 32 bytes from the
/// start.
const WAITING_LINES_MAX: usize = 4096;

/// For the control plane, which serves the log of the whole node.
pub const ACCESS: daemon::LogAccess = daemon::LogAccess {
    levels: || ProcessLevels::get().current(),
    change_levels: siblings::change_levels,
    recent_lines: siblings::recent_lines,
};

static ERRORS: OnceLock<ErrorCounter> = OnceLock::new();

#[derive(clap::ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    #[default]
    Text,
    Json,
}

impl LogFormat {
    /// The value of `--log-format`.
    pub fn name(self) -> &'static str {
        match self {
            LogFormat::Text => "text",
            LogFormat::Json => "json",
        }
    }

    /// The standard error for a process of a node. JSON passes through the supervisor: libraries in C write plain text,
    /// and long lines of two processes could mix in a pipe.
    pub fn stderr_of_process(self, process: &'static str) -> io::Result<Stdio> {
        match self {
            LogFormat::Text => Ok(Stdio::inherit()),
            LogFormat::Json => relay::relayed(move |line| json::line_of_child(line, process, None)).map(Stdio::from),
        }
    }

    /// The standard error for a node of `start --nodes`. Each line gets the id of the node.
    pub fn stderr_of_node(self, node: u16) -> io::Result<io::PipeWriter> {
        relay::relayed(move |line| match self {
            LogFormat::Text => format!("node-{node} {line}\n"),
            LogFormat::Json => json::line_of_child(line, "supervisor", Some(node)),
        })
    }
}

/// Starts the log. The waiting lines are written when the guard is dropped. `reports_invalid` is set in one process of
/// a node, which logs the directives that are ignored.
pub fn start(format: LogFormat, process: &'static str, reports_invalid: bool) -> WorkerGuard {
    let (writer, guard) =
        NonBlockingBuilder::default().buffered_lines_limit(WAITING_LINES_MAX).finish(RememberingStderr);
    ERRORS.set(writer.error_counter()).expect("the log is started once");
    let (filter, invalid) = parse_filter(&std::env::var("POLLUX_LOG").unwrap_or_default());
    let lines = tracing_subscriber::fmt::layer().with_writer(writer).with_ansi(false).with_target(false);
    let lines = match format {
        LogFormat::Text => lines.boxed(),
        LogFormat::Json => {
            json::log_panics(process);
            lines.event_format(json::JsonFormat { process }).boxed()
        }
    };
    // The audit log has its own place, and does not depend on the filter.
    let lines = lines.with_filter(filter_fn(|event| event.target() != AUDIT_TARGET));
    tracing_subscriber::registry().with(lines).with(AuditLayer).with(ProcessLevels::start(&filter)).init();
    if reports_invalid && !invalid.is_empty() {
        tracing::error!(
            invalid = invalid.join(","),
            "directives in POLLUX_LOG are invalid and ignored; the levels are off, error, warn, info, debug and trace"
        );
    }
    guard
}

pub fn lines_dropped() -> u64 {
    ERRORS.get().map_or(0, |errors| errors.dropped_lines() as u64)
}

/// Returns the filter and the invalid directives. Without a valid directive, lines from `info` on are written. A module
/// that no directive covers keeps its warnings and errors.
fn parse_filter(text: &str) -> (Targets, Vec<String>) {
    let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
    let (valid, invalid): (Vec<&str>, Vec<&str>) = parts.partition(|part| is_valid(part));
    let filter: Targets = match valid.is_empty() {
        // That crate reports each retry. The tier process reports the failed request itself.
        true => Targets::new().with_default(LevelFilter::INFO).with_target("object_store", LevelFilter::WARN),
        false => valid.join(",").parse().expect("each directive is valid"),
    };
    let for_others = filter.default_level().unwrap_or(LevelFilter::WARN);
    (filter.with_default(for_others), invalid.into_iter().map(str::to_owned).collect())
}

/// `Targets` takes any word for a module, so a mistyped level would hide all lines. All our modules begin alike.
fn is_valid(directive: &str) -> bool {
    let is_complete = match directive.split_once('=') {
        Some((module, level)) => !module.is_empty() && !level.is_empty(),
        None => directive.parse::<LevelFilter>().is_ok() || directive.starts_with("pollux"),
    };
    is_complete && directive.parse::<Targets>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_invalid_directive_is_ignored() {
        const DEFAULT: &str = "object_store=warn,info";
        let read = |text: &str| {
            let (filter, invalid) = parse_filter(text);
            (filter.to_string(), invalid)
        };
        assert_eq!(read(""), (DEFAULT.to_owned(), vec![]));
        assert_eq!(read("warn, pollux_core=debug"), ("pollux_core=debug,warn".to_owned(), vec![]));
        assert_eq!(read("warn,pollux_core=loud"), ("warn".to_owned(), vec!["pollux_core=loud".to_owned()]));
        assert_eq!(read("warning"), (DEFAULT.to_owned(), vec!["warning".to_owned()]));
        assert_eq!(read("pollux_core"), ("pollux_core=trace,warn".to_owned(), vec![]));
        assert_eq!(read("info,="), ("info".to_owned(), vec!["=".to_owned()]));
        assert_eq!(read("pollux_core=loud"), (DEFAULT.to_owned(), vec!["pollux_core=loud".to_owned()]));
    }
}
