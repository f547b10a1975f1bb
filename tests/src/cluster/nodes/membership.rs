//! Adds, wipes and removes the members of a cluster. Nothing here starts a node, or tells the other nodes.

use super::plan::{Listeners, NodePlan, Quorum, Roles};
use super::{Cluster, VOTERS};
use crate::Result;
use crate::cluster::member::{Member, Product};
use crate::cluster::network::Network;
use crate::node::{common_settings, free_ports, secured_run};
use base::{Random, Uuid};
use std::net::{Ipv4Addr, SocketAddr};

const REPLICATED: [&str; 5] = [
    "default.replication.factor=3",
    "min.insync.replicas=2",
    "offsets.topic.replication.factor=3",
    "transaction.state.log.replication.factor=3",
    "transaction.state.log.min.isr=2",
];
/// Three nodes of Pollux share a small machine.
const SMALL: [&str; 6] =
    ["cores=1", "metrics=off", "size=2GiB", "lane_ring=32MiB", "tail_cache=32MiB", "read_cache=32MiB"];

impl Cluster {
    /// Configures and formats a member. `recover` starts it.
    pub fn add(&mut self, plan: &NodePlan) -> Result<()> {
        self.configure(plan)?;
        let mut flags = secured_run::format_arguments();
        let directory = |id: i32| Uuid::random(&mut Random::from_seed(id as u64));
        match (plan.roles, plan.quorum) {
            (Roles::Broker, _) | (_, Quorum::Static) => {}
            (_, Quorum::Standalone) => flags.push("--standalone".to_owned()),
            (_, Quorum::Joining) => flags.push("--no-initial-controllers".to_owned()),
            (_, Quorum::Initial) => {
                let voters = self.controller_list(1..=VOTERS, |id, at| format!("{id}@{at}:{}", directory(id)))?;
                flags.push(format!("--initial-controllers={voters}"));
            }
        }
        self.member(plan.id).format(&flags)
    }

    /// Writes the settings of a new or an existing member for its next start, and leaves its data as it is.
    pub fn configure(&mut self, plan: &NodePlan) -> Result<()> {
        let id = plan.id;
        let listeners = self.listeners(id)?;
        if let Err(position) = self.members.binary_search_by_key(&id, |member| member.id) {
            let member = Member {
                id,
                product: plan.product,
                program: None,
                address: listeners.broker,
                is_broker: true,
                controller: None,
                cluster_id: self.options.cluster_id.clone(),
                folder: self.scratch.path().join(format!("node-{id}")),
                prefix: self.network.as_ref().map(|network| network.prefix(id)).unwrap_or_default(),
                jvm_options: self.options.jvm_options.clone(),
                process: None,
                killed_planes: 0,
            };
            self.members.insert(position, member);
        }
        let member = self.member(id);
        member.product = plan.product;
        member.program.clone_from(&plan.program);
        member.is_broker = plan.roles != Roles::Controller;
        member.controller = (plan.roles != Roles::Broker).then_some(listeners.controller);
        let settings = self.settings_of(plan)?;
        self.member(id).write_settings(&settings)
    }

    /// Kills a member, and deletes its data. `add` formats it again.
    pub fn wipe(&mut self, id: i32) -> Result<()> {
        let member = self.member(id);
        member.kill()?;
        Ok(std::fs::remove_dir_all(member.data())?)
    }

    /// Wipes a member, and forgets it.
    pub fn remove(&mut self, id: i32) -> Result<()> {
        self.member(id).ensure_no_crash()?;
        self.wipe(id)?;
        self.members.retain(|member| member.id != id);
        Ok(())
    }

    /// Reserves the ports at the first call.
    pub(crate) fn listeners(&mut self, id: i32) -> Result<Listeners> {
        if let Some(known) = self.listeners.get(&id) {
            return Ok(*known);
        }
        let host = if self.network.is_some() { Network::address(id) } else { Ipv4Addr::LOCALHOST };
        let ports = free_ports(2)?;
        let listeners = Listeners { broker: (host, ports[0]).into(), controller: (host, ports[1]).into() };
        self.listeners.insert(id, listeners);
        Ok(listeners)
    }

    fn controller_list(
        &mut self,
        ids: impl IntoIterator<Item = i32>,
        entry: impl Fn(i32, SocketAddr) -> String,
    ) -> Result<String> {
        let entries = ids.into_iter().map(|id| Ok(entry(id, self.listeners(id)?.controller)));
        Ok(entries.collect::<Result<Vec<_>>>()?.join(","))
    }

    fn quorum_setting(&mut self, quorum: Quorum) -> Result<String> {
        let ids: Vec<i32> = match quorum {
            Quorum::Static | Quorum::Initial => (1..=VOTERS).collect(),
            _ => self.members.iter().filter(|member| member.controller.is_some()).map(|member| member.id).collect(),
        };
        let (name, list) = match quorum {
            Quorum::Static => ("voters", self.controller_list(ids, |id, address| format!("{id}@{address}"))?),
            _ => ("bootstrap.servers", self.controller_list(ids, |_, address| address.to_string())?),
        };
        Ok(format!("controller.quorum.{name}={list}"))
    }

    fn settings_of(&mut self, plan: &NodePlan) -> Result<Vec<String>> {
        let mut lines: Vec<String> = common_settings().iter().map(|(name, value)| format!("{name}={value}")).collect();
        lines.extend(REPLICATED.map(str::to_owned));
        if plan.product == Product::Pollux {
            lines.extend(SMALL.map(str::to_owned));
        }
        let Listeners { broker, controller } = self.listeners(plan.id)?;
        let (roles, listeners) = match plan.roles {
            Roles::Both => ("broker,controller", format!("PLAINTEXT://{broker},CONTROLLER://{controller}")),
            Roles::Broker => ("broker", format!("PLAINTEXT://{broker}")),
            Roles::Controller => ("controller", format!("CONTROLLER://{controller}")),
        };
        lines.push(format!("process.roles={roles}"));
        lines.push(format!("listeners={listeners}"));
        lines.push("controller.listener.names=CONTROLLER".to_owned());
        lines.push(self.quorum_setting(plan.quorum)?);
        lines.extend(self.options.settings.iter().chain(&plan.settings).cloned());
        Ok(lines)
    }
}
