//! A node that receives client telemetry: Pollux with its setting, or Apache Kafka with a plugin.

use super::case::CaseContext;
use crate::Result;
use crate::node::{BrokerOptions, BrokerProcess, java, scratch_folder};
use crate::tools::need;
use base::SortedMap;
use std::net::SocketAddr;

pub(crate) const PUSH_BYTES_MAX: usize = 200_000;

pub(crate) struct TelemetryNode {
    broker: Box<dyn BrokerProcess>,
    /// The class of Kafka's plugin, and the files that it writes.
    plugin: Option<tempfile::TempDir>,
}

impl TelemetryNode {
    pub fn start(context: &CaseContext<'_>) -> Result<TelemetryNode> {
        let own = ["client_telemetry=true", "metrics_names=true"].map(str::to_owned).into();
        let mut options = BrokerOptions { own, ..BrokerOptions::default() };
        options.settings.insert("telemetry.max.bytes".to_owned(), PUSH_BYTES_MAX.to_string());
        let plugin = (context.broker.name() == "kafka").then(|| scratch_folder("receiver")).transpose()?;
        if let Some(folder) = plugin.as_ref().map(tempfile::TempDir::path) {
            java::compile(&crate::jvm::folder().join("conformance/telemetry"), folder)?;
            std::fs::write(folder.join("points"), "")?;
            options.settings.insert("metric.reporters".to_owned(), "Receiver".to_owned());
            // The usual class path and main class follow these words, and so become arguments of the plugin's `main`.
            let words = [
                format!("-Dreceiver.folder={}", folder.display()),
                "-cp".to_owned(),
                format!("{}/*:{}", java::jars()?.display(), folder.display()),
                "Receiver".to_owned(),
            ];
            options.jvm_options = Some(java::quick_options().into_iter().chain(words).collect());
        }
        Ok(TelemetryNode { broker: context.own_node(&options)?, plugin })
    }

    pub fn address(&self) -> SocketAddr {
        self.broker.address()
    }

    /// Runs `kafka-client-metrics`, and returns the sorted lines of its output. Spaces separate the arguments.
    pub fn tool(&self, context: &CaseContext<'_>, arguments: &str) -> Result<Vec<String>> {
        let line = format!("--bootstrap-server {} {arguments}", self.address());
        let words: Vec<&str> = line.split(' ').collect();
        let finished = context.java.borrow_mut().tool("org.apache.kafka.tools.ClientMetricsCommand", &words, "")?;
        let mut lines: Vec<String> = need(finished, "kafka-client-metrics")?.out.lines().map(str::to_owned).collect();
        lines.sort();
        Ok(lines)
    }

    /// The sum of each metric of a client. Kafka's plugin has all pushes, so its gauges count once for each push.
    pub fn received(&self, client_id: &str) -> Result<SortedMap<String, f64>> {
        let page = match &self.plugin {
            Some(folder) => std::fs::read_to_string(folder.path().join("points"))?,
            None => self.broker.metrics_page()?,
        };
        let label = format!("client_id=\"{client_id}\"");
        let mut sums = SortedMap::new();
        for line in page.split_inclusive('\n').filter(|line| line.ends_with('\n') && line.contains(&label)) {
            let (name, rest) = line.split_once('{').ok_or("a series has labels")?;
            let (_, value) = rest.rsplit_once(' ').ok_or("a series has a value")?;
            *sums.entry(name.to_owned()).or_default() += value.trim().parse::<f64>()?;
        }
        Ok(sums)
    }

    /// Always true for Kafka, which does not tell a plugin when a connection ends.
    pub fn has_forgotten(&self, client_id: &str) -> Result<bool> {
        Ok(self.plugin.is_some()
            || self.received(client_id)?.is_empty() && self.broker.metric("pollux_controlplane_up")? == 1.0)
    }

    pub fn stop(mut self) -> Result<()> {
        self.broker.stop()
    }
}
