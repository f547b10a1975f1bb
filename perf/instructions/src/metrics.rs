//! The metrics of a node, with one sample for each core.

use base::SortedMap;
use harness::{Result, metric};
use std::net::{SocketAddr, TcpStream};

pub struct Metrics {
    /// Values by the name of their metric with its labels.
    samples: SortedMap<String, f64>,
}

impl Metrics {
    /// Where a node serves its metrics. The command line of its supervisor has that setting.
    pub fn address_of(dataplane: u32) -> Result<SocketAddr> {
        let command_line = |pid: &str| std::fs::read_to_string(format!("/proc/{pid}/cmdline"));
        let words = command_line(&dataplane.to_string())?;
        let supervisor = words.split('\0').skip_while(|word| *word != "--supervisor").nth(1);
        let words = command_line(supervisor.ok_or("the node has no supervisor")?)?;
        let address = words.split('\0').find_map(|word| word.strip_prefix("metrics="));
        Ok(address.ok_or("the node has no setting `metrics`")?.trim_matches('"').parse()?)
    }

    pub fn read(address: SocketAddr) -> Result<Metrics> {
        Ok(Metrics::parse(&metric::page(TcpStream::connect(address)?)?))
    }

    /// Reads the text format of Prometheus.
    pub fn parse(page: &str) -> Metrics {
        let lines = page.lines().filter(|line| line.starts_with("pollux_")).filter_map(|line| line.rsplit_once(' '));
        Metrics { samples: lines.filter_map(|(name, value)| Some((name.to_owned(), value.parse().ok()?))).collect() }
    }

    /// By how much each sample has grown.
    pub fn since(mut self, before: &Metrics) -> Metrics {
        for (name, value) in &mut self.samples {
            *value -= before.samples.get(name).unwrap_or(&0.0);
        }
        self
    }

    /// The values of a metric for all its labels. Fails if the node has no such metric.
    pub fn samples(&self, metric: &str) -> Result<Vec<f64>> {
        let named = self.samples.iter().filter(|(name, _)| name.split('{').next() == Some(metric));
        let values: Vec<f64> = named.map(|(_, value)| *value).collect();
        if values.is_empty() { Err(format!("the metrics have no {metric}").into()) } else { Ok(values) }
    }

    pub fn sum(&self, metric: &str) -> Result<f64> {
        Ok(self.samples(metric)?.iter().sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_is_by_label_and_a_name_must_match_whole() {
        let before = Metrics::parse("# HELP pollux_a 1\npollux_a{core=\"0\"} 5\npollux_ab 1\n");
        let growth = Metrics::parse("pollux_a{core=\"0\"} 7\npollux_a{core=\"1\"} 3\npollux_ab 9\n").since(&before);
        assert_eq!(growth.samples("pollux_a").ok(), Some(vec![2.0, 3.0]));
        assert_eq!(growth.sum("pollux_ab").ok(), Some(8.0));
        assert!(growth.sum("pollux_b").is_err());
    }
}
