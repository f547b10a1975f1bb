//! The metrics of the groups that this node coordinates.

use crate::prometheus::Page;
use node::{GroupStatistics, LoadTimes};

pub(super) fn put_groups(page: &mut Page, statistics: &GroupStatistics) {
    let GroupStatistics { groups, rebalances, loads, members_bytes, share, .. } = statistics;
    page.begin(
        "groups",
        "gauge",
        "Groups that this node coordinates, by kind and state. The names are those of ListGroups.",
    );
    for group in groups {
        page.sample("groups", &format!("kind=\"{}\",state=\"{}\"", group.kind, group.state), group.count);
    }
    let help = "New generations of classic groups, and new epochs of consumer, streams and share groups, by kind.";
    page.begin("group_rebalances_total", "counter", help);
    page.sample("group_rebalances_total", "kind=\"classic\"", rebalances.classic);
    page.sample("group_rebalances_total", "kind=\"consumer\"", rebalances.consumer);
    page.sample("group_rebalances_total", "kind=\"streams\"", rebalances.streams);
    page.sample("group_rebalances_total", "kind=\"share\"", rebalances.share);

    let help = "Time to load one partition of the offsets topic. Quantile 1 is the longest load.";
    put_loads(page, "group_partition_load_seconds", help, loads);
    page.gauge(
        "group_members_bytes",
        "Memory that counts against the limit for the members of all groups.",
        members_bytes,
    );

    page.gauge("share_coordinator_partitions", "Share partitions whose state this node coordinates.", share.partitions);
    page.gauge(
        "share_coordinator_bytes",
        "Memory that counts against the limit of the share coordinator.",
        share.bytes,
    );
    page.begin("share_coordinator_writes_total", "counter", "Calls for which the share coordinator has made a record.");
    page.sample("share_coordinator_writes_total", "", share.writes);
    let help = "Time to load one partition of the share state topic. Quantile 1 is the longest load.";
    put_loads(page, "share_coordinator_load_seconds", help, &share.loads);
}

pub(super) fn put_loads(page: &mut Page, name: &str, help: &str, loads: &LoadTimes) {
    page.begin(name, "summary", help);
    page.sample(name, "quantile=\"1\"", loads.longest.as_secs_f64());
    page.sample(&format!("{name}_sum"), "", loads.total.as_secs_f64());
    page.sample(&format!("{name}_count"), "", loads.count);
}
