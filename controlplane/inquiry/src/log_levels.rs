//! The loggers of a node and their levels. A logger covers the modules whose names begin with its own name.

use base::SortedMap;
use serde::{Deserialize, Serialize};

/// It covers all modules, and always has a level.
pub const ROOT_LOGGER: &str = "root";

/// A later level lets more lines through.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LogLevel {
    /// Only the start can set it.
    Off,
    /// No line of Pollux has this level.
    Fatal,
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

impl LogLevel {
    /// The levels that a request may set, in the order of their names.
    pub const SETTABLE: [LogLevel; 6] =
        [LogLevel::Debug, LogLevel::Error, LogLevel::Fatal, LogLevel::Info, LogLevel::Trace, LogLevel::Warn];

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            LogLevel::Off => "OFF",
            LogLevel::Fatal => "FATAL",
            LogLevel::Error => "ERROR",
            LogLevel::Warn => "WARN",
            LogLevel::Info => "INFO",
            LogLevel::Debug => "DEBUG",
            LogLevel::Trace => "TRACE",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLevels {
    /// The number of changes since the node has started.
    changes: u64,
    root: LogLevel,
    /// A logger without a level has that of the next logger that covers it.
    loggers: SortedMap<String, Option<LogLevel>>,
}

impl Default for LogLevels {
    fn default() -> LogLevels {
        LogLevels::new(LogLevel::Info, [])
    }
}

impl LogLevels {
    /// If a name comes twice, the later entry counts.
    pub fn new(root: LogLevel, loggers: impl IntoIterator<Item = (String, Option<LogLevel>)>) -> LogLevels {
        LogLevels { changes: 0, root, loggers: loggers.into_iter().filter(|(name, _)| name != ROOT_LOGGER).collect() }
    }

    /// The root comes first.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        [ROOT_LOGGER].into_iter().chain(self.loggers.keys().map(String::as_str))
    }

    /// The level in force for a logger or a module.
    pub fn level_of(&self, module: &str) -> LogLevel {
        let covering = self.loggers.iter().rev().filter(|(name, _)| module.starts_with(*name));
        covering.filter(|_| module != ROOT_LOGGER).find_map(|(_, level)| *level).unwrap_or(self.root)
    }

    /// Does nothing to a logger that does not exist. The root cannot lose its level.
    pub fn set(&mut self, logger: &str, level: Option<LogLevel>) {
        self.changes += 1;
        match self.loggers.get_mut(logger) {
            Some(own) => *own = level,
            None if logger == ROOT_LOGGER => self.root = level.unwrap_or(self.root),
            None => {}
        }
    }

    pub fn is_newer_than(&self, other: &LogLevels) -> bool {
        self.changes > other.changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use LogLevel::{Debug, Error, Info, Warn};

    #[test]
    fn the_longest_name_with_a_level_decides() {
        let first = LogLevels::new(Info, ["r", "r_net", "r_node"].map(|name| (name.to_owned(), None)));
        let in_force = |levels: &LogLevels| ["root", "hyper", "r_net::sim", "r_node"].map(|it| levels.level_of(it));
        let mut levels = first.clone();
        levels.set("r", Some(Warn));
        levels.set("r_net", Some(Debug));
        assert_eq!(in_force(&levels), [Info, Info, Debug, Warn]);
        levels.set("r_net", None);
        levels.set(ROOT_LOGGER, Some(Error));
        assert_eq!(in_force(&levels), [Error, Error, Warn, Warn]);
        assert!(levels.is_newer_than(&first) && !first.is_newer_than(&levels));
    }
}
