//! What a data plane finds when it examines itself. Each `ToDataplane::Ping` begins a *round* over all cores. Waits
//! are counted in rounds, so a pause of the whole process does not add to them.

use crate::DriveVitals;
use base::{NodeId, SortedSet};
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vitals {
    /// Rounds that a core has not answered.
    pub core_rounds: u32,
    /// Rounds for which clients have waited for one request to the drive.
    pub drive_rounds: u32,
    /// Rounds for which a flush of the page cache has run. No client waits for it.
    pub flush_rounds: u32,
    /// The time of a journal commit that has ended in this round.
    pub commit_time: Option<Duration>,
    /// The namespace has refused records, and has no room to spare yet.
    pub is_full: bool,
    /// A network port has no link.
    pub is_link_down: bool,
    /// That port has the inter-broker listener.
    pub is_cut_from_brokers: bool,
    /// The brokers that fetch from this one.
    pub followers: SortedSet<NodeId>,
    /// One for each drive, if the node has several. The fields above then tell only what all working drives share.
    pub drives: Vec<DriveVitals>,
}

impl Vitals {
    /// Adds the findings of another core.
    pub fn merge(&mut self, other: &Vitals) {
        self.core_rounds = self.core_rounds.max(other.core_rounds);
        self.drive_rounds = self.drive_rounds.max(other.drive_rounds);
        self.flush_rounds = self.flush_rounds.max(other.flush_rounds);
        self.commit_time = self.commit_time.into_iter().chain(other.commit_time).min();
        self.is_full |= other.is_full;
        self.is_link_down |= other.is_link_down;
        self.is_cut_from_brokers |= other.is_cut_from_brokers;
        self.followers.extend(&other.followers);
    }
}
