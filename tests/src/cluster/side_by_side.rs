//! A cluster of Apache Kafka and one of Pollux, which are measured in turn.
//!
//! The cluster that is not measured is idle. It cannot be stopped, because the sessions of its brokers would end.

use crate::Result;
use harness::cluster::{Cluster, ClusterOptions, Product};
use perf::compare::Comparison;

pub struct SideBySide {
    kafka: Cluster,
    pollux: Cluster,
}

impl SideBySide {
    pub fn start(options: impl Fn(Product) -> ClusterOptions) -> Result<SideBySide> {
        let kafka = Cluster::start_new(&options(Product::Kafka))?;
        let pollux = Cluster::start_new(&options(Product::Pollux))?;
        Ok(SideBySide { kafka, pollux })
    }

    pub(super) fn both(&mut self) -> [&mut Cluster; 2] {
        [&mut self.kafka, &mut self.pollux]
    }

    /// Measures so many pairs. Prints and returns the values and the ratio of each of the `figures`.
    pub(super) fn compare<const N: usize>(
        &mut self,
        title: &str,
        figures: [&'static str; N],
        pairs: usize,
        measure: impl Fn(&mut Cluster) -> Result<[f64; N]>,
    ) -> Result<Vec<Comparison>> {
        let mut sides = [Vec::new(), Vec::new()];
        for _ in 0..pairs {
            for (cluster, values) in self.both().into_iter().zip(&mut sides) {
                values.push(measure(cluster).map_err(|fault| cluster.explain(&fault))?);
            }
        }
        println!("{title}");
        let mut comparisons = Vec::new();
        for (index, name) in figures.into_iter().enumerate() {
            let [kafka, pollux] = sides.each_ref().map(|side| Vec::from_iter(side.iter().map(|values| values[index])));
            let comparison = Comparison::of_pairs(name, &kafka, &pollux).ok_or("--pairs must be at least 1")?;
            println!("  {comparison}");
            comparisons.push(comparison);
        }
        Ok(comparisons)
    }
}
