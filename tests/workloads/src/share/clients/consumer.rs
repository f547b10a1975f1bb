//! A share consumer. Like Kafka's, it sends heartbeats and fetches from all brokers at the same time.

use super::connection::FetcherConnection;
use super::fetcher::{Fetcher, Role};
use super::member::{Heartbeats, Member};
use crate::dialect::Dialect;
use crate::share::checks::SharedLedger;
use crate::share::scenario::GroupRules;
use crate::vocabulary::fork;
use crate::{Participant, Shared};
use base::{NodeId, Random};

pub struct Consumer {
    name: String,
    rules: GroupRules,
    member: Shared<Member>,
    /// Setting such a flag cuts a connection.
    first_connections: Vec<Shared<bool>>,
    second_connections: Vec<Shared<bool>>,
}

impl Consumer {
    pub fn new(rules: GroupRules, index: u32, random: &mut Random) -> Consumer {
        Consumer {
            name: format!("the share consumer {}-{index}", rules.name),
            rules,
            member: Shared::new(Member::new(false, random)),
            first_connections: Vec::new(),
            second_connections: Vec::new(),
        }
    }

    pub fn start(
        &mut self,
        brokers: &[NodeId],
        has_second_connections: bool,
        ledger: &SharedLedger,
        random: &mut Random,
    ) -> Vec<Participant> {
        let dialect = Dialect::some(random);
        let heartbeats = Heartbeats::new(self.rules.name, self.member.clone(), ledger.clone());
        let mut clients = vec![Participant::new(&self.name, heartbeats).speaking(dialect).staying()];
        for &node in brokers {
            let fetcher =
                Shared::new(Fetcher::new(node, self.rules, dialect, self.member.clone(), ledger.clone(), fork(random)));
            let mut connect = |role| {
                let connection = FetcherConnection { fetcher: fetcher.clone(), role };
                // The node may lead nothing. The audit shows that the group has advanced.
                let mut client = Participant::new(format!("{} at node {}", self.name, node.0), connection).occasional();
                let disconnects = client.disconnects.get_or_insert_default().clone();
                clients.push(client.speaking(dialect).at(node).staying());
                disconnects
            };
            self.first_connections.push(connect(Role::First));
            self.second_connections.extend(has_second_connections.then(|| connect(Role::Second)));
        }
        clients
    }

    /// The sessions outlast these connections.
    pub fn cut_second_connections(&self) {
        self.second_connections.iter().for_each(|disconnects| *disconnects.lock() = true);
    }

    /// Replaces the member by a new one. The old one leaves, or dies with its connections, or just falls silent.
    pub fn restart(&self, random: &mut Random) {
        let leaves = random.chance(1, 3);
        let disconnects = !leaves && random.chance(2, 3);
        let mut member = self.member.lock();
        tracing::info!(leaves, disconnects, "FAULT ends the member {}", member.id);
        *member = Member::new(leaves, random);
        if disconnects {
            self.cut_second_connections();
            self.first_connections.iter().for_each(|disconnects| *disconnects.lock() = true);
        }
    }
}
