//! A share consumer. Like Kafka's, it sends heartbeats and fetches from all brokers at the same time.

use super::fetcher::Fetcher;
use super::member::{Heartbeats, Member};
use crate::multi_node::{Host, Machine, Shared, World};
use crate::share::checks::SharedLedger;
use crate::share::scenario::GroupRules;
use base::Random;

pub struct Consumer {
    member: Shared<Member>,
    fetchers: Vec<Host>,
}

impl Consumer {
    pub fn start(rules: GroupRules, world: &mut World, ledger: &SharedLedger, random: &mut Random) -> Consumer {
        let member = Shared::new(Member::new(false, random));
        world.add_client(Box::new(Heartbeats::new(rules.name, member.clone())));
        let nodes: Vec<_> = world.machines.iter().map(Machine::id).collect();
        let start_fetcher = |node| {
            let random = Random::from_seed(random.next_u64());
            world.add_client_of(vec![node], Box::new(Fetcher::new(node, rules, member.clone(), ledger.clone(), random)))
        };
        Consumer { fetchers: nodes.into_iter().map(start_fetcher).collect(), member }
    }

    /// Replaces the member by a new one. The old one leaves, or dies with its connections, or just falls silent.
    pub fn restart(&self, world: &mut World, random: &mut Random) {
        let leaves = random.chance(1, 3);
        let disconnects = !leaves && random.chance(2, 3);
        let mut member = self.member.lock();
        tracing::info!(leaves, disconnects, "FAULT ends the member {}", member.id);
        *member = Member::new(leaves, random);
        if disconnects {
            self.fetchers.iter().for_each(|host| world.fabric.abort_all_of(*host));
        }
    }
}
