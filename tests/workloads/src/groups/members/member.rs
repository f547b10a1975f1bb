//! What a member of any protocol knows: who it is, what it owns, and how long the coordinator must keep it.

use crate::dialect::Dialect;
use crate::groups::checks::{Claim, Ledger};
use crate::groups::scenario::Habits;
use crate::groups::terms::{Holdings, Partition, Role, Seat};
use crate::groups::topics::Subscription;
use crate::{Checked, Excuse, Violation, pick, some_time};
use base::{Monotonic, Random, SortedMap};
use std::time::Duration;
use wire::{ErrorCode, KafkaString};

/// A lease ends so much before its timeout, because the nodes' clocks drift and timers are rounded.
const LEASE_MARGIN: Duration = Duration::from_millis(20);
const NEVER: Monotonic = Monotonic(u64::MAX);

/// The surroundings of a member while it acts.
pub struct Turn<'a> {
    pub now: Monotonic,
    /// The faults have ended, so members stay and behave well.
    pub is_calm: bool,
    pub dialect: Dialect,
    pub habits: &'a Habits,
    pub ledger: &'a mut Ledger,
    pub random: &'a mut Random,
}

#[derive(Debug)]
pub struct Member {
    seat: Seat,
    is_static: bool,
    claim: Claim,
    /// The last assignment.
    target: Holdings,
    /// When the member gives up what it owns beyond `target`.
    revokes_at: Option<Monotonic>,
    /// For each partition that the member has ever owned, the epoch in which it last got it.
    acquired_in: SortedMap<Partition, i32>,
    /// A stray request may change the membership at any time. So the member has no lease.
    has_strays: bool,
}

impl Member {
    pub fn new(seat: Seat, is_static: bool, is_classic: bool, subscription: Subscription) -> Member {
        let claim = Claim {
            member_id: KafkaString::default(),
            epoch: 0,
            subscription,
            owned: Holdings::new(),
            is_revoking: false,
            settled_at: Monotonic::ZERO,
            lease_ends_at: Monotonic::ZERO,
            is_classic,
        };
        Member {
            seat,
            is_static,
            claim,
            target: Holdings::new(),
            revokes_at: None,
            acquired_in: SortedMap::new(),
            has_strays: false,
        }
    }

    pub fn seat(&self) -> Seat {
        self.seat
    }

    pub fn claim(&self) -> &Claim {
        &self.claim
    }

    pub fn group_id(&self) -> KafkaString {
        self.seat.group.id().into()
    }

    pub fn id(&self) -> KafkaString {
        self.claim.member_id.clone()
    }

    pub fn instance_id(&self) -> Option<KafkaString> {
        self.is_static.then(|| self.seat.to_string().into())
    }

    pub fn is_classic(&self) -> bool {
        self.claim.is_classic
    }

    pub fn has_lease(&self, now: Monotonic) -> bool {
        now < self.claim.lease_ends_at
    }

    pub fn revokes_at(&self) -> Option<Monotonic> {
        self.revokes_at
    }

    pub fn acquired_in(&self, partition: Partition) -> Option<i32> {
        self.acquired_in.get(&partition).copied()
    }

    pub fn has_strays(&self) -> bool {
        self.has_strays
    }

    pub fn expect_strays(&mut self, turn: &mut Turn<'_>) {
        turn.ledger.situations.excuse(Excuse::LATE_MEMBERSHIP);
        self.has_strays = true;
        self.claim.lease_ends_at = Monotonic::ZERO;
    }

    pub fn choose_id(&mut self, random: &mut Random) {
        self.set_id(format!("{:08x}-{}", random.next_u64() as u32, self.seat).into());
    }

    pub fn set_id(&mut self, id: KafkaString) {
        self.claim.member_id = id;
    }

    pub fn set_epoch(&mut self, epoch: i32) {
        self.claim.epoch = epoch;
    }

    pub fn subscribe(&mut self, subscription: Subscription) {
        self.claim.subscription = subscription;
    }

    /// Takes new partitions at once, and needs time to give up old ones.
    pub fn assign(&mut self, target: Holdings, turn: &mut Turn<'_>) {
        for (partition, role) in &target {
            let before = self.claim.owned.get(partition).copied();
            if before == Some(Role::Active) {
                continue;
            }
            self.claim.owned.insert(*partition, *role);
            if *role == Role::Active {
                self.acquired_in.insert(*partition, self.claim.epoch);
                let Subscription { names, pattern } = &self.claim.subscription;
                let is_matched = !pattern.is_empty() && !names.contains(&partition.topic);
                turn.ledger.situations.count_if(is_matched, "partitions assigned for a pattern");
                turn.ledger.situations.count_if(before.is_some(), "standby tasks that became active");
            }
        }
        self.target = target;
        self.claim.is_revoking = self.claim.owned != self.target;
        self.revokes_at = self.claim.is_revoking.then(|| self.revokes_at.unwrap_or_else(|| self.some_revocation(turn)));
    }

    fn some_revocation(&self, turn: &mut Turn<'_>) -> Monotonic {
        // Only the new protocols remove a member that sends heartbeats and never revokes.
        if !turn.is_calm && !self.is_classic() && turn.random.chance(1, 25) {
            return NEVER;
        }
        let most = Duration::from_millis(if turn.is_calm { 20 } else { pick(turn.random, &[0, 20, 500, 1500]) });
        turn.now + some_time(turn.random, most)
    }

    /// Ends the revocation if it is due. Returns whether it has done so.
    pub fn revoke(&mut self, now: Monotonic) -> bool {
        let is_due = self.revokes_at.take_if(|at| *at <= now).is_some();
        if is_due {
            self.claim.owned = self.target.clone();
            self.claim.is_revoking = false;
        }
        is_due
    }

    /// The coordinator has accepted a request that was sent at this time. So the session timeout began later. If the
    /// member has nothing to revoke, any rebalance timeout begins later, too.
    pub fn renew_lease(&mut self, sent_at: Monotonic, habits: &Habits) {
        if self.has_strays {
            return;
        }
        if !self.claim.is_revoking {
            self.claim.settled_at = sent_at;
        }
        let session_ends_at = sent_at + (habits.session_timeout - LEASE_MARGIN);
        let rebalance_ends_at = self.claim.settled_at + (habits.rebalance_timeout - LEASE_MARGIN);
        self.claim.lease_ends_at = session_ends_at.min(rebalance_ends_at);
    }

    /// As `renew_lease`, for a response that does not prove the membership. A lease that has ended stays so.
    pub fn extend_lease(&mut self, sent_at: Monotonic, turn: &mut Turn<'_>) {
        let has_ended = !self.has_lease(turn.now);
        self.renew_lease(sent_at, turn.habits);
        if has_ended {
            turn.ledger.situations.excuse(Excuse::BLIND_HEARTBEAT);
            self.claim.lease_ends_at = Monotonic::ZERO;
        }
    }

    pub fn on_fenced(&mut self, error: ErrorCode, turn: &mut Turn<'_>) -> Checked<()> {
        if self.has_lease(turn.now) {
            return Err(self.violation(&format!("is fenced with {error:?} before any timeout")));
        }
        turn.ledger.situations.excuse(Excuse::EXPIRED_LEASE);
        turn.ledger.situations.count_if(self.revokes_at == Some(NEVER), "members fenced because they never revoked");
        self.lose_all();
        Ok(())
    }

    pub fn lose_all(&mut self) {
        self.target.clear();
        self.revokes_at = None;
        self.claim.owned.clear();
        self.claim.is_revoking = false;
        self.claim.epoch = 0;
        self.claim.settled_at = Monotonic::ZERO;
        self.claim.lease_ends_at = Monotonic::ZERO;
    }

    pub fn violation(&self, what: &str) -> Violation {
        Violation(format!("{} {what}\n  {:?}", self.seat, self.claim))
    }
}
