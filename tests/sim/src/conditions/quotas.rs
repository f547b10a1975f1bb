//! Quotas throttle the workloads until they have recovered from the faults. A greedy client presses against each kind.

use super::greedy::{Appetite, Greedy, TOPIC};
use super::operator::administer;
use super::requests::creation;
use crate::multi_node::probe::{PROBE_CLIENT_ID, Steered};
use crate::multi_node::security::WORKER;
use crate::multi_node::{ClusterScenario, World};
use crate::part::{Part, Required};
use base::Random;
use std::time::Duration;
use wire::messages::AlterClientQuotasRequest;
use wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use workloads::{Checked, VersionedRequest, pick};

pub const REQUIRED: Required = Required {
    usual: &[
        "throttled responses",
        "requests kept back by a throttle",
        Appetite::Produce.situation(),
        Appetite::Fetch.situation(),
        Appetite::RequestTime.situation(),
        Appetite::Mutations.situation(),
    ],
    rare: &[],
};

/// Each window lasts a second.
const WINDOWS: [u64; 2] = [5, 11];
/// Only a time that is longer than the windows shows whether a client gets too little.
const LONG_MEASUREMENT_ONE_IN: u64 = 4;
/// No client gets near this.
const AMPLE: f64 = 1e9;

/// The quotas that a seed may draw for the workloads. A quota applies to each client id on each broker.
fn workload_quotas(appetite: Appetite) -> &'static [f64] {
    match appetite {
        Appetite::Produce => &[3000.0, 10_000.0, AMPLE],
        // The quota of all windows must exceed the largest batch, or a consumer never gets that batch.
        Appetite::Fetch => &[10_000.0, 30_000.0, AMPLE],
        Appetite::RequestTime => &[0.03, 0.1],
        Appetite::Mutations => &[2.0],
    }
}

struct Quotas {
    span: Duration,
    greedy: Vec<Steered<Greedy>>,
    random: Random,
}

pub fn join(scenario: &mut ClusterScenario, mut random: Random) -> Box<dyn Part> {
    let windows = pick(&mut random, &WINDOWS);
    scenario.settings.extend([format!("quota.window.num={windows}"), format!("controller.quota.window.num={windows}")]);
    scenario.has_timed_turns = true;
    Box::new(Quotas { span: Duration::from_secs(windows + 1), greedy: Vec::new(), random })
}

impl Part for Quotas {
    fn start(&mut self, world: &mut World) -> Checked<()> {
        let mut entries = vec![
            entry(workloads_entity(world), |kind| Some(pick(&mut self.random, workload_quotas(kind)))),
            entry(client(Some(PROBE_CLIENT_ID)), |_| Some(AMPLE)),
        ];
        for own in Appetite::ALL {
            entries.push(entry(client(Some(own.key())), |kind| Some(if kind == own { own.quota() } else { AMPLE })));
        }
        tracing::info!(?entries, "QUOTAS");
        administer(world, "the quotas", vec![creation(TOPIC, 1, None), alter(entries)])?;
        let login = world.scenario.security.operator_login();
        self.greedy = Appetite::ALL.map(|kind| world.add_probe(Greedy::new(kind, login.clone(), self.span))).into();
        Ok(())
    }

    fn recover(&mut self, world: &mut World) -> Checked<()> {
        self.greedy.iter().for_each(|greedy| greedy.borrow_mut().measure_anew());
        if self.random.chance(1, LONG_MEASUREMENT_ONE_IN) {
            world.run_for(2 * self.span)?;
        }
        world.run_until("progress of each greedy client", |_| self.greedy.iter().all(|one| one.borrow().has_advanced()))
    }

    /// The audits read everything again, which would take minutes under the quotas.
    fn settle(&mut self, world: &mut World) -> Checked<()> {
        self.greedy.drain(..).try_for_each(|greedy| greedy.borrow().check_least_share(world.time()))?;
        administer(world, "the end of the quotas", vec![alter(vec![entry(workloads_entity(world), |_| None)])])
    }
}

fn entity(kind: &str, name: Option<&str>) -> EntityData {
    EntityData { entity_type: kind.into(), entity_name: name.map(Into::into), ..Default::default() }
}

/// `None` stands for each client id without an entry.
fn client(id: Option<&str>) -> Vec<EntityData> {
    vec![entity("client-id", id)]
}

fn workloads_entity(world: &World) -> Vec<EntityData> {
    let user = world.scenario.security.workload_login().map(|_| entity("user", Some(WORKER)));
    user.into_iter().chain(client(None)).collect()
}

/// `None` removes a quota.
fn entry(entity: Vec<EntityData>, mut quota: impl FnMut(Appetite) -> Option<f64>) -> EntryData {
    let op = |kind: Appetite| {
        let value = quota(kind);
        OpData {
            key: kind.key().into(),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
            ..Default::default()
        }
    };
    EntryData { entity, ops: Appetite::ALL.map(op).into(), ..Default::default() }
}

fn alter(entries: Vec<EntryData>) -> VersionedRequest {
    VersionedRequest::new(1, AlterClientQuotasRequest { entries, ..Default::default() })
}
