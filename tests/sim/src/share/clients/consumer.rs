//! A share consumer. Like Kafka's, it sends heartbeats and fetches from all brokers at the same time.

use super::connection::FetcherConnection;
use super::fetcher::{Fetcher, Role};
use super::member::{Heartbeats, Member};
use crate::multi_node::{Host, Machine, Shared, World};
use crate::share::checks::SharedLedger;
use crate::share::scenario::GroupRules;
use base::Random;

pub struct Consumer {
    member: Shared<Member>,
    first_connections: Vec<Host>,
    second_connections: Vec<Host>,
}

impl Consumer {
    pub fn start(
        rules: GroupRules,
        has_second_connections: bool,
        world: &mut World,
        ledger: &SharedLedger,
        random: &mut Random,
    ) -> Consumer {
        let member = Shared::new(Member::new(false, random));
        world.add_client(Box::new(Heartbeats::new(rules.name, member.clone())));
        let nodes: Vec<_> = world.machines.iter().map(Machine::id).collect();
        let mut first_connections = Vec::new();
        let mut second_connections = Vec::new();
        for node in nodes {
            let random = Random::from_seed(random.next_u64());
            let fetcher = Shared::new(Fetcher::new(node, rules, member.clone(), ledger.clone(), random));
            let mut connect =
                |role| world.add_client_of(vec![node], Box::new(FetcherConnection { fetcher: fetcher.clone(), role }));
            first_connections.push(connect(Role::First));
            second_connections.extend(has_second_connections.then(|| connect(Role::Second)));
        }
        Consumer { member, first_connections, second_connections }
    }

    /// The sessions outlast these connections.
    pub fn cut_second_connections(&self, world: &mut World) {
        self.second_connections.iter().for_each(|host| world.fabric.abort_all_of(*host));
    }

    /// Replaces the member by a new one. The old one leaves, or dies with its connections, or just falls silent.
    pub fn restart(&self, world: &mut World, random: &mut Random) {
        let leaves = random.chance(1, 3);
        let disconnects = !leaves && random.chance(2, 3);
        let mut member = self.member.lock();
        tracing::info!(leaves, disconnects, "FAULT ends the member {}", member.id);
        *member = Member::new(leaves, random);
        if disconnects {
            self.cut_second_connections(world);
            self.first_connections.iter().for_each(|host| world.fabric.abort_all_of(*host));
        }
    }
}
