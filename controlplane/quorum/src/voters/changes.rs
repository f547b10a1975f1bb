//! Decides whether a leader may change the voters, and makes the control records for it.
//!
//! A change adds or removes one voter, so each majority of the old set shares a voter with each majority of the new one.
//! That does not hold across two changes. So a change waits until the one before is committed. The first change of an
//! epoch waits for the epoch's first record, which rules out the uncommitted changes of earlier leaders.

use crate::ids::{ReplicaKey, Voter, VoterSet};
use crate::records::ControlRecord;
use crate::replicated_log::ReplicatedLog;
use base::{NodeId, Now, Offset, SortedMap};
use mistakes::Mistake;

/// From this level of kraft.version on, the voters are in the log.
pub const DYNAMIC_KRAFT_VERSION: i16 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VoterChange {
    Add(Voter),
    Remove(ReplicaKey),
    /// A voter says where it listens and which levels it supports.
    Update(Voter),
    /// Raises kraft.version to `DYNAMIC_KRAFT_VERSION`, which moves the static voters into the log.
    RaiseVersion,
}

/// Why the voters stay as they are. Clients get these texts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VoterChangeError {
    #[error("This controller does not lead the quorum.")]
    NotLeader,
    #[error("The quorum has not committed its last election or change of voters yet. Try again.")]
    Busy,
    #[error("The voters are static, because kraft.version is 0. Raise that feature to 1 first.")]
    StaticVoters,
    #[error("The request needs the node id and the directory id of the voter.")]
    InvalidKey,
    #[error("The active controller has no controller listener. Restart it with one before you add a voter.")]
    LeaderWithoutListener,
    #[error("The voter needs an address for the listener {0}, on which the controllers reach each other.")]
    MissingListener(String),
    #[error("The quorum has the voter {0} already. To replace its directory, remove that voter first.")]
    Duplicate(ReplicaKey),
    #[error("{0} is not a voter. Check the node id and the directory id.")]
    NotFound(ReplicaKey),
    #[error("{0} is the only voter. Add another one first.")]
    LastVoter(ReplicaKey),
    #[error("{0} has not caught up with the metadata log. Check that it runs and has this directory id.")]
    Lagging(ReplicaKey),
    #[error("Controller {0} does not support kraft.version {1}.")]
    UnsupportedLevel(NodeId, i16),
    #[error("Voter {0} has not told the leader its directory id. All voters must run, in a release that does so.")]
    Unannounced(NodeId),
}

/// What a leader keeps about the changes of its epoch.
#[derive(Debug)]
pub(crate) struct VoterChanges {
    /// The leader. It has no endpoints if it has no controller listener.
    local: Voter,
    /// The offset of the last change, or else of the epoch's first record.
    last_offset: Offset,
    /// What static voters have said about themselves. The settings name neither directories nor levels.
    announced: SortedMap<NodeId, Voter>,
}

impl VoterChanges {
    pub(crate) fn new(local: Voter, epoch_start: Offset) -> VoterChanges {
        VoterChanges { local, last_offset: epoch_start, announced: SortedMap::new() }
    }

    pub(crate) fn are_committed(&self, log: &ReplicatedLog) -> bool {
        log.high_watermark() > Some(self.last_offset)
    }

    /// The records of a change. There are none if the log needs no change.
    pub(crate) fn records(
        &self,
        change: &VoterChange,
        log: &ReplicatedLog,
    ) -> Result<Vec<ControlRecord>, VoterChangeError> {
        self.check_form(change)?;
        if !self.are_committed(log) && !Mistake::OverlappingVoterChanges.is_made() {
            return Err(VoterChangeError::Busy);
        }
        let voters = log.voters();
        let level = log.voter_history().latest().kraft_version;
        let is_static = level < DYNAMIC_KRAFT_VERSION;
        let changed = match change {
            VoterChange::Add(_) | VoterChange::Remove(_) if is_static => return Err(VoterChangeError::StaticVoters),
            VoterChange::Add(voter) => {
                if let Some(known) = voters.get(voter.key.id) {
                    return Err(VoterChangeError::Duplicate(known.key));
                }
                check_level(voter, level)?;
                voters.with(voter)
            }
            VoterChange::Remove(key) if !voters.contains(key) => return Err(VoterChangeError::NotFound(*key)),
            VoterChange::Remove(key) if voters.is_only(key) => return Err(VoterChangeError::LastVoter(*key)),
            VoterChange::Remove(key) => VoterSet::new(voters.iter().filter(|it| it.key.id != key.id).cloned()),
            VoterChange::Update(voter) => {
                check_level(voter, level)?;
                if !voters.contains(&voter.key) {
                    return Err(VoterChangeError::NotFound(voter.key));
                }
                if is_static || voters.is_current(voter) {
                    return Ok(Vec::new());
                }
                voters.with(voter)
            }
            VoterChange::RaiseVersion if is_static => {
                let voters = ControlRecord::Voters(self.as_announced(voters)?);
                return Ok(vec![ControlRecord::KRaftVersion(DYNAMIC_KRAFT_VERSION), voters]);
            }
            VoterChange::RaiseVersion => return Ok(Vec::new()),
        };
        Ok(vec![ControlRecord::Voters(changed)])
    }

    /// Carries out a change. Returns the offset that has to be committed.
    pub(crate) fn append(
        &mut self,
        change: &VoterChange,
        log: &mut ReplicatedLog,
        now: Now,
    ) -> Result<Offset, VoterChangeError> {
        let records = self.records(change, log)?;
        if !records.is_empty() {
            log.append_controls(records, now);
            self.last_offset = Offset(log.next_offset().0 - 1);
        } else if let VoterChange::Update(voter) = change {
            self.announced.insert(voter.key.id, voter.clone());
        }
        Ok(self.last_offset)
    }

    fn check_form(&self, change: &VoterChange) -> Result<(), VoterChangeError> {
        let check_key = |key: &ReplicaKey| key.directory.filter(|_| key.id.0 >= 0).ok_or(VoterChangeError::InvalidKey);
        let voter = match change {
            VoterChange::Add(voter) | VoterChange::Update(voter) => voter,
            VoterChange::Remove(key) => return check_key(key).map(drop),
            VoterChange::RaiseVersion => return Ok(()),
        };
        check_key(&voter.key)?;
        let listener = &self.local.endpoints.first().ok_or(VoterChangeError::LeaderWithoutListener)?.listener;
        match voter.endpoint(listener) {
            Some(_) => Ok(()),
            None => Err(VoterChangeError::MissingListener(listener.to_string())),
        }
    }

    /// The static voters with their directories and levels.
    fn as_announced(&self, voters: &VoterSet) -> Result<VoterSet, VoterChangeError> {
        let mut announced = Vec::new();
        for configured in voters.iter() {
            let id = configured.key.id;
            let known = if id == self.local.key.id { Some(&self.local) } else { self.announced.get(&id) };
            let mut voter = known.ok_or(VoterChangeError::Unannounced(id))?.clone();
            check_level(&voter, DYNAMIC_KRAFT_VERSION)?;
            if voter.endpoints.is_empty() {
                voter.endpoints.clone_from(&configured.endpoints);
            }
            announced.push(voter);
        }
        Ok(VoterSet::new(announced))
    }
}

fn check_level(voter: &Voter, level: i16) -> Result<(), VoterChangeError> {
    let is_supported = (0..=level).contains(&voter.versions.min) && level <= voter.versions.max;
    if is_supported { Ok(()) } else { Err(VoterChangeError::UnsupportedLevel(voter.key.id, level)) }
}
