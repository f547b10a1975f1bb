//! The table of `--print-metrics`, in the format of Kafka's tools.

use std::fmt::Write;

/// Each metric has the group, the name and the meaning that it has in Kafka's clients.
pub(crate) fn metrics_table(group: &str, client_id: &str, metrics: &[(&str, f64)]) -> String {
    let name = |name: &str| format!("{group}:{name}:{{client-id={client_id}}}");
    let width = metrics.iter().map(|(metric, _)| name(metric).len()).max().unwrap_or(0);
    let mut table = format!("\n{:<width$}   Value", "Metric Name");
    for (metric, value) in metrics {
        write!(table, "\n{:<width$} : {value:.3}", name(metric)).expect("writing to a string does not fail");
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_that_of_kafka() {
        let table = metrics_table("producer-metrics", "c", &[("batch-size-avg", 1878.7966), ("a", 0.0)]);
        let lines: Vec<&str> = table.lines().collect();
        assert_eq!(lines[..2], ["", "Metric Name                                     Value"]);
        assert_eq!(lines[2], "producer-metrics:batch-size-avg:{client-id=c} : 1878.797");
        assert_eq!(lines[3], "producer-metrics:a:{client-id=c}              : 0.000");
    }
}
