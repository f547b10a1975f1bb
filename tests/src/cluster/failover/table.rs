//! Runs the chosen faults against each product, prints their figures, and judges those of Pollux.

use super::failure::Failure;
use super::nodes::{Equipment, Nodes};
use super::row::{self, Figure, RowOptions};
use super::{clients, probes};
use crate::Result;
use clap::ValueEnum;
use harness::cluster::{ClusterOptions, Product};
use perf::compare::spread;

#[derive(Clone, clap::Args)]
pub struct Failover {
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(i32).range(3..))]
    partitions: i32,
    /// Failures of each kind for each product. The median is judged
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pairs: u32,
    /// The faults, with commas between them [default: all]
    #[arg(long, value_enum, value_delimiter = ',')]
    rows: Vec<Failure>,
    /// Measure only this product
    #[arg(long, value_enum)]
    only: Option<Product>,
    #[command(flatten)]
    row: RowOptions,
}

impl Failover {
    pub fn measure(&self, options: impl Fn(Product) -> ClusterOptions) -> Result<()> {
        let mut failed = Vec::new();
        for product in self.only.map_or(vec![Product::Pollux, Product::Kafka], |only| vec![only]) {
            let mut kept = None;
            for failure in self.failures(product) {
                let title = format!("{product:?} {}", failure.to_possible_value().expect("none is hidden").get_name());
                println!("{title}");
                let runs = (0..self.pairs).map(|_| self.run_once(&mut kept, options(product), failure));
                let runs = runs.collect::<Result<Vec<_>>>().inspect_err(|fault| println!("{fault}"));
                if !runs.is_ok_and(|runs| self.report(product, &runs)) {
                    failed.push(title);
                }
            }
        }
        if failed.is_empty() { Ok(()) } else { Err(format!("missed or failed: {}", failed.join(", ")).into()) }
    }

    fn failures(&self, product: Product) -> impl Iterator<Item = Failure> {
        let chosen = if self.rows.is_empty() { Failure::value_variants() } else { &self.rows };
        chosen.iter().copied().filter(move |failure| failure.is_possible(product))
    }

    /// Pollux gets new nodes each time, because it remembers faults. Those of Kafka are `kept`, with their warm JVMs.
    fn run_once(&self, kept: &mut Option<Nodes>, options: ClusterOptions, failure: Failure) -> Result<Vec<Figure>> {
        let is_new = kept.is_none();
        let mut nodes = kept.take().map_or_else(|| self.format(options, failure), Ok)?;
        let outcome = self.prepare(&mut nodes, is_new).and_then(|()| row::measure(&mut nodes, failure, self.row));
        if outcome.is_ok() && nodes.cluster().product() == Product::Kafka {
            *kept = Some(nodes);
            return outcome;
        }
        let verdict = nodes.cluster().kill_all();
        outcome.and_then(|figures| verdict.map(|()| figures)).map_err(|fault| nodes.cluster().explain(&fault))
    }

    fn format(&self, mut options: ClusterOptions, failure: Failure) -> Result<Nodes> {
        options.pollux_settings.extend(failure.pollux_settings().iter().map(ToString::to_string));
        let product = options.product;
        let needs_disks = |failure: Failure| failure.equipment(product) == Equipment::Disks;
        // The nodes of Kafka serve all rows.
        let keeps_disks = product == Product::Kafka && self.failures(product).any(needs_disks);
        Nodes::format(&options, if keeps_disks { Equipment::Disks } else { failure.equipment(product) })
    }

    fn prepare(&self, nodes: &mut Nodes, is_new: bool) -> Result<()> {
        nodes.cluster().recover()?;
        if is_new {
            nodes.cluster().create_topic(clients::TOPIC, clients::PARTITIONS as i32, &[])?;
            probes::create_topics(nodes.cluster(), self.partitions)?;
        }
        Ok(())
    }

    /// Prints each figure with its value in each run. Returns whether all goals hold.
    fn report(&self, product: Product, runs: &[Vec<Figure>]) -> bool {
        let mut holds = true;
        for (index, Figure { name, unit, .. }) in runs[0].iter().enumerate() {
            let values = Vec::from_iter(runs.iter().map(|run| run[index].value));
            let goals = Vec::from_iter(runs.iter().filter_map(|run| run[index].goal));
            print!("  {name:24}");
            for value in &values {
                let text =
                    if value.is_finite() { format!("{value:.2} {unit}") } else { format!("over {} s", self.row.cap) };
                print!("{text:>12}");
            }
            if let (Product::Pollux, Some(value), Some(goal)) = (product, spread(&values), spread(&goals)) {
                let is_held = value.median <= goal.median;
                print!("   {}: at most {:.1} {unit}", if is_held { "held" } else { "MISSED" }, goal.median);
                holds &= is_held;
            }
            println!();
        }
        holds
    }
}
