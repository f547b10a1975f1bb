//! Decides the next step for one replica (controlplane/README.md rules 25 to 28). The controller carries out a request
//! later and without conditions, so each decision also mends what an earlier one may have left.

use super::case::Case;
use super::standing::{Place, Standing};
use base::Monotonic;
use link::RepairStep;
use mistakes::Mistake;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The replica stays where it is, and is not repaired now.
    Serve,
    /// Assign it to this node's directory. If it is there already, the request makes the controller elect a leader.
    Restore,
    /// As `Restore`, but the defect remains. The next repair begins after a pause.
    StepBack,
    /// Assign it to the offline directory for replicas that have dropped nothing.
    Withdraw,
    /// Assign it to the offline directory for replicas that may have dropped records.
    MarkRefilling,
    Repair,
    Drop,
    /// Only a registration as after an unclean shutdown takes a replica out of the ELR.
    LeaveElr,
    /// The partition has no leader, and this replica must not become it.
    Hold,
    /// Its drive has failed, and the metadata says all that there is to say.
    Offline,
    /// Create it on a working drive. The metadata keeps it offline already.
    Refill,
    /// Delete what the refill has stored, because the drive needs the room.
    GiveUp,
}

pub(super) struct Situation<'a> {
    pub case: &'a Case,
    pub standing: Standing<'a>,
    /// A replica that leaves an ISR of this size or less joins the ELR. 0 in a cluster without ELR.
    pub min_isr: usize,
    pub allows_unclean_election: bool,
    /// Whether no other partition would lose its leader through `Verdict::LeaveElr`. It visits all partitions.
    pub is_broker_dispensable: &'a dyn Fn() -> bool,
    pub drive: DriveTrouble,
    pub now: Monotonic,
}

/// What the drives of the node ask of the replica.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DriveTrouble {
    /// Its drive is ill, and enough other replicas are in sync.
    pub should_rest: bool,
    /// Its drive has failed long enough ago, and another one has room.
    pub may_refill: bool,
    /// Its refill leaves the new drive too little room.
    pub is_cramped: bool,
}

impl Situation<'_> {
    pub fn decide(&self) -> Verdict {
        let Situation { case, standing, .. } = self;
        if Mistake::LastCopyEmptied.is_made() && case.defect().is_some() && standing.successors() == 0 {
            return Verdict::Drop;
        }
        match standing.place() {
            _ if standing.has_failed_drive() => self.on_failed_drive(),
            Place::Refilling if self.drive.is_cramped && self.is_spare() && !case.is_whole() => self.give_up(),
            _ if standing.is_only_replica() => self.stay_online(),
            _ if standing.partition.leader.is_none() => self.without_leader(),
            Place::Unsupported => self.without_directories(),
            // Without this mark in the metadata, the replica could be elected before it has caught up.
            Place::Own | Place::Withdrawn if self.needs_mark() && standing.follows() => Verdict::MarkRefilling,
            // A replica that rests fetches as one under repair, so that its leader does not take it back.
            Place::Withdrawn if self.is_resting() && self.is_spare() => Verdict::Repair,
            _ if self.is_resting() => Verdict::Withdraw,
            Place::Withdrawn | Place::Refilling if standing.follows() => self.while_offline(),
            // The record that moves the leadership follows the one with the directory. A new controller may lack it.
            Place::Withdrawn | Place::Refilling if !case.is_whole() && standing.successors() > 0 => self.go_offline(),
            _ if self.may_begin() => Verdict::Withdraw,
            _ => self.stay_online(),
        }
    }

    pub fn is_resting(&self) -> bool {
        self.drive.should_rest && self.case.is_whole()
    }

    /// Whether the metadata has to say that the replica may lack records. It says so of each older copy, so that the
    /// replicas of a partition know when all of them are such copies.
    fn needs_mark(&self) -> bool {
        self.case.is_older_copy() || (self.case.may_be_emptied() && self.standing.is_trusted())
    }

    /// Another replica leads, and does not wait for this one.
    fn is_spare(&self) -> bool {
        self.standing.follows() && !self.standing.is_in_isr()
    }

    /// Giving up deletes the new copy. The failed drive may have no old one, because the end of a move can count as a
    /// refill (`Evidence::is_refilling`). So the metadata must first stop naming that drive, which could otherwise
    /// return with an empty replica that a controller elects.
    fn give_up(&self) -> Verdict {
        if self.standing.is_beside_old_copy() { Verdict::MarkRefilling } else { Verdict::GiveUp }
    }

    /// The heartbeat takes only those replicas offline that the metadata assigns to the failed drive.
    fn on_failed_drive(&self) -> Verdict {
        let Situation { case, standing, .. } = self;
        let may_refill = self.drive.may_refill && self.is_spare();
        // The copy of an eligible leader replica may become the last one with all records. So the metadata keeps
        // naming the failed drive during the refill, and that copy can lead if the drive returns.
        let is_eligible = standing.is_in_elr() && !case.may_lack_records();
        match standing.place() {
            Place::Unsupported => Verdict::Offline,
            Place::Own if may_refill && is_eligible && standing.is_offline() => Verdict::Refill,
            Place::Refilling if may_refill => Verdict::Refill,
            // The drive may return with a part of the replica.
            Place::Refilling if standing.is_overlooked() && standing.successors() > 0 => Verdict::MarkRefilling,
            Place::Refilling => Verdict::Offline,
            _ if (may_refill && !is_eligible) || case.may_be_emptied() => Verdict::MarkRefilling,
            Place::Unassigned if Mistake::FailedDriveKeepsUnassigned.is_made() => Verdict::Offline,
            _ if standing.is_misplaced() || standing.is_overlooked() => Verdict::Restore,
            _ => Verdict::Offline,
        }
    }

    fn stay_online(&self) -> Verdict {
        let needs_election = self.standing.place() == Place::Own && self.standing.awaits_election();
        if self.standing.is_misplaced() || needs_election { Verdict::Restore } else { Verdict::Serve }
    }

    fn go_offline(&self) -> Verdict {
        if self.case.may_be_emptied() { Verdict::MarkRefilling } else { Verdict::Withdraw }
    }

    fn may_begin(&self) -> bool {
        let Situation { case, standing, now, .. } = self;
        if case.is_unfit() && standing.follows() {
            return true;
        }
        if case.defect().is_none() || standing.successors() == 0 {
            return false;
        }
        if case.is_unfit() || (standing.leads() && case.is_overdue(*now)) {
            return true;
        }
        let would_be_eligible = standing.is_trusted() && standing.successors() < self.min_isr;
        let is_in_vain = case.needs_drop() && would_be_eligible && self.others_can_fill_isr();
        case.is_due(*now) && !standing.is_other_under_repair() && !is_in_vain
    }

    /// The ELR empties by itself when the other replicas are in sync.
    fn others_can_fill_isr(&self) -> bool {
        self.standing.partition.replicas.len() > self.min_isr
    }

    fn without_leader(&self) -> Verdict {
        let Situation { case, standing, now, .. } = self;
        // An unfit leader would serve nobody, and keep the others from being elected.
        let is_allowed = self.allows_unclean_election && !standing.has_alternative();
        let is_as_good_as_any = case.is_older_copy() && standing.is_trusted() && standing.are_others_refilling();
        let is_last_resort = (is_allowed || is_as_good_as_any) && !case.is_unfit();
        match standing.place() {
            _ if !case.may_lack_records() || is_last_resort => self.stay_online(),
            // To the controller, it is a follower that lags.
            Place::Foreign | Place::Unassigned | Place::Unsupported if !standing.is_trusted() && !case.is_unfit() => {
                self.stay_online()
            }
            Place::Own | Place::Unassigned => self.go_offline(),
            Place::Withdrawn if self.needs_mark() => Verdict::MarkRefilling,
            _ if standing.is_beside_old_copy() => Verdict::Offline,
            _ if standing.blocks_last_leader() && case.is_stuck(*now) => Verdict::LeaveElr,
            _ => Verdict::Hold,
        }
    }

    fn while_offline(&self) -> Verdict {
        let Situation { case, standing, now, .. } = self;
        let may_return = !case.is_unfit() && !self.needs_mark();
        let must_wait = case.defect().is_some() && !standing.has_turn();
        if case.is_whole() {
            return Verdict::Restore;
        }
        if may_return && (must_wait || self.has_no_source()) {
            return Verdict::StepBack;
        }
        // The leader has added it again, on the strength of an earlier Fetch.
        if standing.is_in_isr() {
            return self.go_offline();
        }
        if must_wait {
            return Verdict::Serve;
        }
        if !case.needs_drop() {
            return Verdict::Repair;
        }
        if standing.is_in_elr() {
            return self.while_eligible();
        }
        if self.has_permit() && !case.is_stuck(*now) {
            return Verdict::Drop;
        }
        if !self.asks_for_permit() {
            return Verdict::Repair;
        }
        if standing.place() == Place::Refilling && case.is_excluded() {
            return Verdict::Drop;
        }
        Verdict::MarkRefilling
    }

    /// The replica has to drop records, but the cluster still counts it as a copy.
    fn while_eligible(&self) -> Verdict {
        let is_intact = !self.case.may_lack_records();
        if is_intact && self.others_can_fill_isr() {
            return Verdict::StepBack;
        }
        if !self.case.is_stuck(self.now) || self.case.paused_round().is_none() {
            return Verdict::Repair;
        }
        if is_intact && !(self.is_broker_dispensable)() {
            return Verdict::StepBack;
        }
        Verdict::LeaveElr
    }

    /// A leader cannot leave. A follower leaves the ISR when it has paused for `replica.lag.time.max.ms`.
    fn without_directories(&self) -> Verdict {
        let Situation { case, standing, now, .. } = self;
        if standing.leads() || case.is_whole() || !case.is_due(*now) {
            return Verdict::Serve;
        }
        if self.has_no_source() {
            return Verdict::StepBack;
        }
        if standing.is_in_isr() || !case.needs_drop() {
            return Verdict::Repair;
        }
        if self.asks_for_permit() || (self.has_permit() && !case.is_stuck(*now)) {
            return Verdict::Drop;
        }
        Verdict::Repair
    }

    fn has_no_source(&self) -> bool {
        self.case.is_blocked() && (self.standing.partition.replicas.len() == 2 || self.case.is_stuck(self.now))
    }

    fn has_permit(&self) -> bool {
        self.case.step() == RepairStep::Drop { leader_epoch: self.standing.partition.leader_epoch }
    }

    fn asks_for_permit(&self) -> bool {
        self.case.step() == RepairStep::Repair && self.case.paused_round().is_some() && self.standing.successors() > 0
    }
}
