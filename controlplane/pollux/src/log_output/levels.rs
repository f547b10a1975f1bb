//! The levels that filter the log of this process. They change at run time. A thread that logs reads them without a lock.

use access::audit::AUDIT_TARGET;
use inquiry::{LogLevel, LogLevels, ROOT_LOGGER};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Mutex, OnceLock};
use tracing::subscriber::Interest;
use tracing::{Metadata, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Context, Layer};

/// The crates that log in a node. The first name covers all of ours.
const LOGGERS: [&str; 23] = [
    "pollux",
    "pollux_access",
    "pollux_coordinators",
    "pollux_daemon",
    "pollux_data_core",
    "pollux_dpdk_sys",
    "pollux_inspect",
    "pollux_names",
    "pollux_net",
    "pollux_node",
    "pollux_nvme_device",
    "pollux_partition",
    "pollux_port",
    "pollux_quorum",
    "pollux_replication",
    "pollux_sasl",
    "pollux_share",
    "pollux_telemetry",
    "pollux_tier_manager",
    "pollux_tier_process",
    "pollux_tier_service",
    "pollux_tls",
    "object_store",
];

/// A threshold is a position in this list.
const FILTERS: [(LogLevel, LevelFilter); 6] = [
    (LogLevel::Off, LevelFilter::OFF),
    (LogLevel::Error, LevelFilter::ERROR),
    (LogLevel::Warn, LevelFilter::WARN),
    (LogLevel::Info, LevelFilter::INFO),
    (LogLevel::Debug, LevelFilter::DEBUG),
    (LogLevel::Trace, LevelFilter::TRACE),
];

static LEVELS: OnceLock<ProcessLevels> = OnceLock::new();

pub(super) struct ProcessLevels {
    current: Mutex<LogLevels>,
    /// For each logger. A longer name comes before its prefixes. The last one is the root, whose prefix is empty.
    thresholds: Vec<(String, AtomicU8)>,
}

impl ProcessLevels {
    /// A module that a directive names becomes a logger too.
    fn new(directives: &Targets) -> ProcessLevels {
        let level = |filter| FILTERS.iter().find(|(_, known)| *known == filter).map(|(level, _)| *level);
        let named = directives.iter().map(|(module, filter)| (module.to_owned(), level(filter)));
        let loggers = LOGGERS.into_iter().map(|name| (name.to_owned(), None)).chain(named);
        let first = LogLevels::new(directives.default_level().and_then(level).unwrap_or(LogLevel::Info), loggers);
        let prefixes = first.names().map(|name| if name == ROOT_LOGGER { "" } else { name });
        let mut thresholds: Vec<_> =
            prefixes.map(|prefix| (prefix.to_owned(), AtomicU8::new(threshold(first.level_of(prefix))))).collect();
        thresholds.reverse();
        ProcessLevels { current: Mutex::new(first), thresholds }
    }

    pub(super) fn start(directives: &Targets) -> &'static ProcessLevels {
        LEVELS.get_or_init(|| ProcessLevels::new(directives))
    }

    pub(super) fn get() -> &'static ProcessLevels {
        LEVELS.get().expect("the log has started")
    }

    pub(super) fn current(&self) -> LogLevels {
        self.current.lock().expect("a panic ends the process").clone()
    }

    /// Puts the levels in force, unless newer ones are.
    pub(super) fn adopt(&self, levels: &LogLevels) {
        let mut current = self.current.lock().expect("a panic ends the process");
        if levels.is_newer_than(&current) {
            current.clone_from(levels);
            for (prefix, value) in &self.thresholds {
                value.store(threshold(levels.level_of(prefix)), Ordering::Relaxed);
            }
            // Each place that logs remembers whether it is on.
            tracing::callsite::rebuild_interest_cache();
        }
    }

    fn filter_of(&self, module: &str) -> LevelFilter {
        // The audit log does not depend on the levels.
        if module == AUDIT_TARGET {
            return LevelFilter::INFO;
        }
        let covering = self.thresholds.iter().find(|(prefix, _)| module.starts_with(prefix));
        filter(&covering.expect("the root covers all modules").1)
    }

    fn lets_through(&self, place: &Metadata<'_>) -> bool {
        *place.level() <= self.filter_of(place.target())
    }
}

fn threshold(level: LogLevel) -> u8 {
    // FATAL lets no line through.
    FILTERS.iter().position(|(known, _)| *known == level).unwrap_or(0) as u8
}

fn filter(threshold: &AtomicU8) -> LevelFilter {
    FILTERS[usize::from(threshold.load(Ordering::Relaxed))].1
}

impl<S: Subscriber> Layer<S> for &'static ProcessLevels {
    fn register_callsite(&self, place: &'static Metadata<'static>) -> Interest {
        if self.lets_through(place) { Interest::always() } else { Interest::never() }
    }

    fn enabled(&self, place: &Metadata<'_>, _: Context<'_, S>) -> bool {
        self.lets_through(place)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        self.thresholds.iter().map(|(_, threshold)| filter(threshold)).chain([self.filter_of(AUDIT_TARGET)]).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_replaces_the_directives_of_the_start() {
        let levels = ProcessLevels::new(&"error,pollux=warn,pollux_node::health=trace".parse().unwrap());
        let modules = ["hyper", "pollux_node::admin", "pollux_node::health::pace", AUDIT_TARGET];
        let in_force = || modules.map(|module| levels.filter_of(module).to_string());
        assert_eq!(in_force(), ["error", "warn", "trace", "info"]);
        let first = levels.current();
        let mut changed = first.clone();
        changed.set(ROOT_LOGGER, Some(LogLevel::Fatal));
        changed.set("pollux_node", Some(LogLevel::Debug));
        changed.set("pollux_node::health", None);
        for news in [changed, first] {
            levels.adopt(&news);
            assert_eq!(in_force(), ["off", "debug", "debug", "info"]);
        }
    }
}
