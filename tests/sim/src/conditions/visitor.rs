//! What logins and ACLs share: a visitor tries all permits on all nodes all the time, while an operator changes some.

use super::CONDITION_WEIGHT;
use super::operator::{SuperUser, administer};
use super::permits::{Permit, Verdict};
use crate::multi_node::probe::{Call, Outcome, Probe, Sight, Steered};
use crate::multi_node::{CONTROLLER_PORT, ClusterScenario, Faults, World, index_of};
use crate::node::Node;
use crate::part::Part;
use base::{NodeId, Random};
use counters::Counter;
use std::collections::VecDeque;
use std::time::Duration;
use workloads::{Checked, VersionedRequest, pick, some_time};

const PAUSE: Duration = Duration::from_millis(150);
const SWEEP_PAUSE: Duration = Duration::from_millis(10);
/// A fault follows a change within this time.
const CHANGE_TIME_MAX: Duration = Duration::from_millis(1500);

/// The names under which a part counts its situations.
pub struct Terms {
    pub refused: &'static str,
    /// The data plane runs, but the node is not ready, for example because its control plane is down.
    pub tried_unready: &'static str,
    pub revoked: &'static str,
    pub granted: &'static str,
    pub counters: &'static [(Counter, &'static str)],
}

/// An admin request, and the permits that it turns into their opposite.
pub struct Change {
    pub request: VersionedRequest,
    pub permits: Vec<Permit>,
}

pub struct Rules {
    pub terms: &'static Terms,
    pub setup: Vec<VersionedRequest>,
    pub lasting: Vec<Permit>,
    pub changes: Vec<Change>,
    /// Looks for the effects of refused requests.
    pub audit: fn(&World) -> Checked<()>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Visit {
    permit: usize,
    node: NodeId,
}

struct Visitor {
    terms: &'static Terms,
    brokers: Vec<NodeId>,
    controllers: Vec<NodeId>,
    permits: Vec<Permit>,
    /// The permits of the newest change.
    focus: Vec<usize>,
    /// Each is repeated until the node gives the current verdict.
    sweep: VecDeque<Visit>,
    /// The audit of the replicas needs logs that stand still.
    rests_after_sweep: bool,
    last: Option<Visit>,
    random: Random,
}

impl Visitor {
    fn nodes_for(&self, permit: usize) -> Vec<NodeId> {
        if self.permits[permit].port == CONTROLLER_PORT { self.controllers.clone() } else { self.brokers.clone() }
    }

    /// Prefers the newest change, an open connection, which may remember a decision, and a node in trouble.
    fn some_visit(&mut self, sight: &Sight<'_>) -> Visit {
        if let Some(last) = self.last.filter(|last| self.focus.contains(&last.permit) && self.random.chance(1, 2)) {
            return last;
        }
        let permit = match !self.focus.is_empty() && self.random.chance(1, 3) {
            true => pick(&mut self.random, &self.focus),
            false => self.random.below(self.permits.len() as u64) as usize,
        };
        let nodes = self.nodes_for(permit);
        let unready = nodes.iter().copied().find(|node| is_unready(sight, *node) && self.random.chance(1, 2));
        Visit { permit, node: unready.unwrap_or_else(|| pick(&mut self.random, &nodes)) }
    }

    /// A changed permit is tried on every node, and each other one on some node.
    fn begin_sweep(&mut self) {
        self.rests_after_sweep = true;
        for permit in 0..self.permits.len() {
            let mut nodes = self.nodes_for(permit);
            if !self.permits[permit].is_changed() {
                nodes = vec![pick(&mut self.random, &nodes)];
            }
            self.sweep.extend(nodes.into_iter().map(|node| Visit { permit, node }));
        }
    }
}

fn is_unready(sight: &Sight<'_>, node: NodeId) -> bool {
    let machine = &sight.machines[index_of(node)];
    !machine.is_ready() && machine.data_plane().is_some_and(Node::is_running)
}

impl Probe for Visitor {
    fn pause(&self) -> Duration {
        if self.sweep.is_empty() || self.sweep.front() == self.last.as_ref() { PAUSE } else { SWEEP_PAUSE }
    }

    fn next_call(&mut self, sight: &mut Sight<'_>) -> Option<Call> {
        let visit =
            self.sweep.front().copied().or_else(|| (!self.rests_after_sweep).then(|| self.some_visit(sight)))?;
        if is_unready(sight, visit.node) {
            sight.observer.situations().count(self.terms.tried_unready);
        }
        let permit = &self.permits[visit.permit];
        let connects_anew = self.last.replace(visit) != Some(visit) || permit.is_about_login();
        let call = Call::new(visit.node, Some(permit.login.clone()), permit.request.clone());
        Some(Call { port: permit.port, connects_anew, ..call })
    }

    fn on_outcome(&mut self, _: &Call, outcome: Outcome, sight: &mut Sight<'_>) -> Checked<()> {
        let visit = self.last.expect("a call is a visit");
        let permit = &mut self.permits[visit.permit];
        let Some(verdict) = permit.judge(visit.node, &outcome)?.filter(|it| permit.is_current(*it)) else {
            return Ok(());
        };
        self.sweep.pop_front_if(|due| *due == visit);
        let situations = sight.observer.situations();
        match verdict {
            Verdict::Refused if permit.is_changed() => situations.count(self.terms.revoked),
            Verdict::Refused => situations.count(self.terms.refused),
            Verdict::Admitted => situations.count_if(permit.is_changed(), self.terms.granted),
        }
        Ok(())
    }
}

struct PlannedChange {
    request: VersionedRequest,
    permits: Vec<usize>,
}

pub struct Visits {
    setup: Vec<VersionedRequest>,
    planned: Vec<PlannedChange>,
    audit: fn(&World) -> Checked<()>,
    visitor: Steered<Visitor>,
    operators: Vec<Steered<SuperUser>>,
    random: Random,
}

impl Visits {
    pub fn new(rules: Rules, scenario: &ClusterScenario, mut random: Random) -> Visits {
        let mut permits = rules.lasting;
        let plan = |change: Change| {
            let first = permits.len();
            permits.extend(change.permits);
            PlannedChange { request: change.request, permits: (first..permits.len()).collect() }
        };
        let planned = rules.changes.into_iter().map(plan).collect();
        let visitor = Visitor {
            terms: rules.terms,
            brokers: scenario.brokers.clone(),
            controllers: scenario.controllers().collect(),
            permits,
            focus: Vec::new(),
            sweep: VecDeque::new(),
            rests_after_sweep: false,
            last: None,
            random: Random::from_seed(random.next_u64()),
        };
        let visitor = Steered::<Visitor>::new(visitor.into());
        Visits { setup: rules.setup, planned, audit: rules.audit, visitor, operators: Vec::new(), random }
    }

    fn order_change(&mut self, world: &mut World) -> Checked<()> {
        if self.planned.is_empty() {
            return Ok(());
        }
        let change = self.planned.swap_remove(self.random.below(self.planned.len() as u64) as usize);
        self.visitor.borrow_mut().focus.clone_from(&change.permits);
        world.run_for(2 * PAUSE)?;
        tracing::info!("FAULT the operator sends {:?}", change.request.body);
        change.permits.iter().for_each(|permit| self.visitor.borrow_mut().permits[*permit].change());
        let operator = SuperUser::start(world);
        operator.borrow_mut().order(change.request);
        self.operators.retain(|operator| !operator.borrow().is_idle());
        self.operators.push(operator);
        Ok(())
    }

    fn end_sweep(&self, world: &mut World) -> Checked<()> {
        world.run_until("the current credentials and rights on every node", |_| self.visitor.borrow().sweep.is_empty())
    }
}

impl Part for Visits {
    fn set_up(&mut self, world: &mut World) -> Checked<()> {
        administer(world, "the first credentials and rights", std::mem::take(&mut self.setup))
    }

    fn start(&mut self, world: &mut World) -> Checked<()> {
        world.add_steered(self.visitor.clone());
        Ok(())
    }

    fn plot(&mut self, world: &mut World) -> Checked<()> {
        self.order_change(world)
    }

    fn fault_weight(&self) -> usize {
        CONDITION_WEIGHT
    }

    fn strike(&mut self, world: &mut World, faults: &mut Faults) -> Checked<()> {
        self.order_change(world)?;
        world.run_for(some_time(&mut self.random, CHANGE_TIME_MAX))?;
        let visited = self.visitor.borrow().last.map(|visit| visit.node);
        let node = world.observer.active_controller().filter(|_| self.random.chance(1, 3)).or(visited);
        node.map_or(Ok(()), |node| faults.hit(world, node))
    }

    fn calm(&mut self, _: &mut World) -> Checked<()> {
        self.visitor.borrow_mut().begin_sweep();
        Ok(())
    }

    fn audit(&mut self, world: &mut World) -> Checked<()> {
        self.end_sweep(world)?;
        (self.audit)(world)
    }

    fn audit_after_restart(&mut self, world: &mut World) -> Checked<()> {
        self.calm(world)?;
        self.audit(world)
    }

    fn count(&mut self, world: &mut World) {
        world.count_totals(self.visitor.borrow().terms.counters);
    }
}
