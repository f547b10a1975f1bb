//! Chooses the reading of a configuration from the setting `reading` and from what the data directory says.

use crate::input::findings::{Finding, Place};
use crate::input::reading::ConfigReading;
use crate::node::data_directory::HostPaths;
use std::path::PathBuf;

/// The data directory that each reading gives. None if that reading refuses the directory.
pub(crate) struct DirectoryByReading {
    pub kafka: Option<PathBuf>,
    pub legacy: Option<PathBuf>,
}

impl DirectoryByReading {
    /// Never chooses a reading that would start an empty node beside an existing one.
    pub(crate) fn choose(&self, set: Option<ConfigReading>, host: &HostPaths<'_>) -> Result<ConfigReading, Finding> {
        use ConfigReading::{Kafka, Legacy};
        let stored = |directory: &Option<PathBuf>| Some((host.stored_node)(directory.as_deref()?)?.reading);
        let shown = |directory: &Option<PathBuf>| directory.clone().unwrap_or_default().display().to_string();
        let moved = |directory: &Option<PathBuf>| {
            Err(Place::Whole.says(format!(
                "this node has its data in {}, but with this value of reading the variables name another directory; \
                 move the data there, or name the directory with --data",
                shown(directory)
            )))
        };
        match (set, stored(&self.kafka), stored(&self.legacy)) {
            (Some(Kafka), None, Some(Legacy)) => moved(&self.legacy),
            (Some(Legacy), Some(_), None) => moved(&self.kafka),
            (Some(reading), ..) => Ok(reading),
            (None, Some(Kafka), _) => Ok(Kafka),
            (None, _, Some(Legacy)) => Ok(Legacy),
            (None, Some(Legacy), _) => Err(Place::Whole.says(format!(
                "the node in {} has reading=legacy, but only with reading=kafka do the variables name that directory; \
                 set reading=kafka, or name the directory with --data",
                shown(&self.kafka)
            ))),
            (None, None, _) => Ok(Kafka),
        }
    }
}
