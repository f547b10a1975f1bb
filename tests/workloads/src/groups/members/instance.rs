//! An application instance. It starts a member, which leaves or dies after some time, and then starts the next one.

use super::classic::Classic;
use super::consumer::Consumer;
use super::heartbeats::{Heartbeats, accepted_epoch};
use super::life::Life;
use super::member::{Member, Turn};
use super::streams::StreamThread;
use crate::dialect::Dialect;
use crate::groups::checks::SharedLedger;
use crate::groups::scenario::Habits;
use crate::groups::terms::{ModelGroup, Seat};
use crate::groups::topics::{ORDERS, RETURNS, Subscription};
use crate::{Checked, ClientAction, ClientProgress, History, ModelClient, pick, some_time};
use base::{Monotonic, Random};
use std::time::Duration;
use wire::{ApiKey, ResponseKind};

/// The migrating group changes its preferred protocol at this interval.
const MIGRATION_INTERVAL_MS: u64 = 7000;

/// The members of one seat.
#[derive(Debug)]
struct Succession {
    seat: Seat,
    is_static: bool,
    life: Option<Life>,
    /// When the member ends, or the next one starts.
    changes_at: Monotonic,
    /// No earlier member can still hold the instance id.
    is_instance_free: bool,
    /// Until this time, a stray request of a member in this seat may arrive.
    strays_until: Monotonic,
}

impl Succession {
    fn start(&mut self, turn: &mut Turn<'_>) -> Life {
        let group = self.seat.group;
        let prefers_classic = (turn.now.millis() / MIGRATION_INTERVAL_MS).is_multiple_of(2);
        let is_classic = group == ModelGroup::Migrating && turn.random.chance(if prefers_classic { 7 } else { 2 }, 8);
        let life_max = match group {
            ModelGroup::Migrating if !is_classic => Duration::from_millis(MIGRATION_INTERVAL_MS),
            _ => turn.habits.life_max,
        };
        self.changes_at = turn.now + some_time(turn.random, life_max);
        let subscription = match group {
            ModelGroup::Streams => Subscription::to_names(&turn.habits.application.inputs()),
            _ if turn.habits.varies_subscriptions => Subscription::some(!is_classic, turn.random),
            _ => Subscription::to_names(&[ORDERS, RETURNS]),
        };
        let mut member = Member::new(self.seat, self.is_static, is_classic, subscription);
        // A stray of an earlier member has the same instance id.
        if self.is_static && turn.now < self.strays_until {
            member.expect_strays(turn);
        }
        if is_classic {
            return Life::new(member, Box::new(Classic::default()));
        }
        member.choose_id(turn.random);
        let is_instance_free = std::mem::take(&mut self.is_instance_free) || !self.is_static;
        match group {
            ModelGroup::Streams => Life::new(member, Box::new(Heartbeats::new(StreamThread, is_instance_free))),
            _ => Life::new(member, Box::new(Heartbeats::new(Consumer::some(turn), is_instance_free))),
        }
    }

    fn next_action(&mut self, turn: &mut Turn<'_>) -> ClientAction {
        // Nobody knows what the strays have done to the member. A new one can be checked again.
        if self.life.take_if(|life| life.member().has_strays() && self.strays_until <= turn.now).is_some() {
            self.changes_at = turn.now;
        }
        let is_due = self.changes_at <= turn.now;
        if let Some(life) = self.life.take_if(|_| is_due && !turn.is_calm) {
            let absence_max = Duration::from_millis(pick(turn.random, &[50, 1000, 5000]));
            self.changes_at = turn.now + some_time(turn.random, absence_max);
            let farewell = life.farewell(turn).filter(|_| turn.random.chance(4, 5));
            tracing::debug!("MEMBER {} ends", self.seat);
            turn.ledger.situations.count(if farewell.is_some() { "members that left" } else { "members that died" });
            return farewell.map_or(ClientAction::Idle, |request| ClientAction::Send(vec![request]));
        }
        if self.life.is_none() && (is_due || turn.is_calm) {
            self.life = Some(self.start(turn));
        }
        self.life.as_mut().map_or(ClientAction::Idle, |life| life.next_action(turn))
    }

    fn on_response(&mut self, response: Option<&ResponseKind>, turn: &mut Turn<'_>) -> Checked<ClientProgress> {
        let Some(life) = &mut self.life else {
            self.is_instance_free = response.and_then(accepted_epoch).is_some() && self.strays_until == Monotonic::ZERO;
            return Ok(ClientProgress::Made);
        };
        let progress = life.on_response(response, turn)?;
        self.publish(turn);
        turn.ledger.owners.check(self.seat, turn.now)?;
        Ok(progress)
    }

    fn on_stray(&mut self, until: Monotonic, turn: &mut Turn<'_>) {
        self.strays_until = self.strays_until.max(until);
        self.is_instance_free = false;
        turn.ledger.strays_until = turn.ledger.strays_until.max(until);
        if let Some(life) = &mut self.life {
            life.expect_strays(turn);
        }
    }

    fn publish(&self, turn: &mut Turn<'_>) {
        let claim = self.life.as_ref().map(|life| life.member().claim().clone());
        turn.ledger.owners.set(self.seat, claim, &mut turn.ledger.situations);
    }
}

#[derive(Debug)]
pub struct Instance {
    succession: Succession,
    habits: Habits,
    dialect: Dialect,
    ledger: SharedLedger,
    random: Random,
}

impl Instance {
    pub fn new(seat: Seat, habits: Habits, dialect: Dialect, ledger: SharedLedger, mut random: Random) -> Instance {
        let is_static = random.chance(1, 3);
        let succession = Succession {
            seat,
            is_static,
            life: None,
            changes_at: Monotonic::ZERO,
            is_instance_free: true,
            strays_until: Monotonic::ZERO,
        };
        Instance { succession, habits, dialect, ledger, random }
    }

    fn take_turn<T>(&mut self, history: &History, act: impl FnOnce(&mut Succession, &mut Turn<'_>) -> T) -> T {
        let mut turn = Turn {
            now: history.true_time(),
            is_calm: history.is_ending(),
            dialect: self.dialect,
            habits: &self.habits,
            ledger: &mut self.ledger.lock(),
            random: &mut self.random,
        };
        act(&mut self.succession, &mut turn)
    }
}

impl ModelClient for Instance {
    fn on_stray(&mut self, api: ApiKey, until: Monotonic, history: &mut History) {
        // These change no membership, and the ledger expects an unanswered commit at any later time.
        if !matches!(api, ApiKey::Heartbeat | ApiKey::OffsetCommit | ApiKey::OffsetFetch) {
            self.take_turn(history, |succession, turn| succession.on_stray(until, turn));
        }
    }

    fn next_action(&mut self, history: &mut History) -> ClientAction {
        self.take_turn(history, |succession, turn| {
            let action = succession.next_action(turn);
            if let ClientAction::Send(requests) = &action {
                tracing::debug!("MEMBER {} sends {:?}", succession.seat, requests[0].body);
            }
            succession.publish(turn);
            action
        })
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        tracing::debug!("MEMBER {} gets {responses:?}", self.succession.seat);
        self.take_turn(history, |succession, turn| succession.on_response(responses.first(), turn))
    }
}
