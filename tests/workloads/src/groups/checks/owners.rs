//! Checks that no partition has two owners.
//!
//! A member owns a partition from the response that assigns it until the member has revoked it. Its claim counts while
//! its *lease* lasts, which is until the earliest time at which the coordinator may remove it for a timeout.

use crate::groups::terms::{Holdings, ModelGroup, Partition, Role, Seat};
use crate::groups::topics::Subscription;
use crate::{Checked, Situations, Violation};
use base::{Monotonic, SortedMap};
use wire::KafkaString;

/// What a member believes.
#[derive(Clone, Debug)]
pub struct Claim {
    pub member_id: KafkaString,
    pub epoch: i32,
    pub subscription: Subscription,
    pub owned: Holdings,
    pub is_revoking: bool,
    /// When the member sent the last request whose answer left it nothing to revoke.
    pub settled_at: Monotonic,
    pub lease_ends_at: Monotonic,
    pub is_classic: bool,
}

#[derive(Debug, Default)]
pub struct Owners {
    /// `None` while no member runs in the seat.
    claims: SortedMap<Seat, Option<Claim>>,
    last_owners: SortedMap<(ModelGroup, Partition), Seat>,
}

impl Owners {
    pub fn set(&mut self, seat: Seat, claim: Option<Claim>, situations: &mut Situations) {
        for (partition, _) in claim.iter().flat_map(|claim| &claim.owned).filter(|(_, role)| **role == Role::Active) {
            let had_it = self.claim_of(seat).is_some_and(|old| old.owned.get(partition) == Some(&Role::Active));
            if !had_it && self.last_owners.insert((seat.group, *partition), seat).is_some_and(|last| last != seat) {
                situations.count(&format!("hand-overs in the group {}", seat.group.id()));
            }
        }
        self.claims.insert(seat, claim);
    }

    /// Compares the claim of one seat with the others.
    pub fn check(&self, seat: Seat, now: Monotonic) -> Checked<()> {
        let Some(claim) = self.claim_of(seat).filter(|claim| now < claim.lease_ends_at) else { return Ok(()) };
        let rivals = self.members(seat.group).filter(|(other, rival)| *other != seat && now < rival.lease_ends_at);
        for (other, rival) in rivals {
            for (partition, role) in &claim.owned {
                let Some(rival_role) = rival.owned.get(partition) else { continue };
                let are_active = *role == Role::Active && *rival_role == Role::Active;
                if are_active || seat.process() == other.process() {
                    let what = if are_active { "has two owners" } else { "runs twice in one process" };
                    return Err(Violation(format!("{partition:?} {what}\n  {seat}: {claim:?}\n  {other}: {rival:?}")));
                }
            }
        }
        Ok(())
    }

    fn claim_of(&self, seat: Seat) -> Option<&Claim> {
        self.claims.get(&seat)?.as_ref()
    }

    pub fn members(&self, group: ModelGroup) -> impl Iterator<Item = (Seat, &Claim)> {
        let seats = self.claims.iter().filter(move |(seat, _)| seat.group == group);
        seats.filter_map(|(seat, claim)| Some((*seat, claim.as_ref()?)))
    }

    pub fn has_vacancy(&self) -> bool {
        self.claims.values().any(Option::is_none)
    }

    pub fn has_revocation(&self) -> bool {
        self.claims.values().flatten().any(|claim| claim.is_revoking)
    }
}
