//! Follows `controlplane/pollux/docs/cluster.md` under load.

mod old_node;
mod operator;

use crate::Result;
use crate::cluster::load::Load;
use harness::cluster::{Cluster, ClusterOptions};
use operator::Operator;

#[derive(Clone, Copy, clap::Args)]
pub struct Growth {
    /// How often the active controller is removed and added. Every fourth time, it is also killed in between
    #[arg(long, default_value_t = 20)]
    rounds: u32,
    /// How many nodes are wiped, and how many devices are replaced
    #[arg(long, default_value_t = 3)]
    losses: u32,
    /// Leave out the round with kafka-metadata-quorum
    #[arg(long)]
    no_kafka_tool: bool,
}

impl Growth {
    pub fn run(self, mut options: ClusterOptions, rate: u32) -> Result<()> {
        options.cluster_id = old_node::cluster_id()?;
        let mut cluster = if options.static_voters { Cluster::start_new(&options)? } else { Cluster::empty(&options)? };
        let outcome = match options.static_voters {
            true => self.begin_static(&mut cluster, rate),
            false => self.begin_alone(&mut cluster, rate),
        };
        outcome.and_then(|load| load.verify(&mut cluster)).map_err(|fault| cluster.explain(&fault))
    }

    fn begin_static(self, cluster: &mut Cluster, rate: u32) -> Result<Load> {
        let mut operator = Operator::under_load(cluster, rate)?;
        operator.upgrade_quorum()?;
        self.change(operator)
    }

    fn begin_alone(self, cluster: &mut Cluster, rate: u32) -> Result<Load> {
        cluster.configure(&operator::plan(1))?;
        let first = cluster.member(1);
        let address = first.address;
        first.add_setting(&format!("listeners=PLAINTEXT://{address}"))?;
        old_node::unpack(&first.data())?;
        cluster.recover()?;
        let before = old_node::contents(address)?;
        let mut operator = Operator::under_load(cluster, rate)?;
        operator.grow()?;
        let load = self.change(operator)?;
        if old_node::contents(address)? != before {
            return Err("the records or the offsets of the old release have changed".into());
        }
        println!("the records and the offsets of the old release are unchanged");
        Ok(load)
    }

    fn change(self, mut operator: Operator<'_>) -> Result<Load> {
        for round in 1..=self.rounds {
            operator.remove_and_add_active(round % 4 == 0)?;
        }
        if !self.no_kafka_tool {
            operator.use_kafka_tool()?;
        }
        for id in (1..=3).cycle().take(self.losses as usize) {
            operator.replace_node(id, id != 2)?;
            operator.replace_device(id % 3 + 1)?;
        }
        Ok(operator.into_load())
    }
}
