//! The cases that must not share their brokers or their machine with others. They run at the end, one after the other,
//! on new brokers.

/// A name that ends with a slash stands for all versions of an API. The cases run in this order.
const WHOLE_BROKER: &[&str] = &[
    // These compare the list of all topics, also where a malformed request turns into a request for all. Other cases
    // leave different topics behind in the two brokers, so these come first.
    "raw/Metadata/",
    "raw/ElectLeaders/",
    "raw/DescribeLogDirs/",
    "raw/DescribeTopicPartitions/",
    "raw/ListPartitionReassignments/",
    "raw/ListConfigResources/",
    // These act on all topics, or describe them.
    "tools/leader-election",
    "tools/log-dirs-of-all",
    "java/admin/logDirectories",
    "java/admin/configResources",
    "java/admin/cluster",
    // These compare the settings of the broker.
    "raw/DescribeConfigs/",
    "java/admin/brokerSettings",
    "tools/configs",
    // This deletes the group with the empty name. Cases stay apart by a prefix in their names, which this one lacks.
    "raw/DeleteGroups/",
    // These change settings or features of the whole cluster.
    "raw/IncrementalAlterConfigs/",
    "raw/UpdateFeatures/",
    "java/admin/brokerSettingsReachTopics",
    "tools/features-and-versions",
    "tools/hanging-transaction",
    "trap/transaction-versions",
    "tools/configs-of-brokers",
];
/// These measure times, or load the whole machine. They come last.
const WHOLE_MACHINE: &[&str] = &[
    "tools/pollux-perf",
    "trap/silent-after-joining",
    "java/crowd/fiftyComeAndGo",
    "trap/idle-consumers",
    "trap/large-topics",
];

/// The place of a case among those that run alone. `None` if it may run beside others.
pub(super) fn rank(case: &str) -> Option<usize> {
    WHOLE_BROKER
        .iter()
        .chain(WHOLE_MACHINE)
        .position(|name| case == *name || (name.ends_with('/') && case.starts_with(name)))
}

/// Returns whether the result depends on the cases that have run before on the same broker.
pub(super) fn sees_other_cases(case: &str) -> bool {
    rank(case).is_some_and(|rank| rank < WHOLE_BROKER.len())
}

/// What begins each name that the case with this number creates.
pub(super) fn prefix(number: usize) -> String {
    format!("c{number:03}-")
}

/// Finds the prefix of another case in a result from which the case's own prefix is removed.
pub(super) fn foreign_prefix(result: &str) -> Option<&str> {
    let is_prefix = |word: &&str| word.ends_with('-') && word.bytes().skip(1).take(3).all(|byte| byte.is_ascii_digit());
    let starts = result.match_indices('c').map(|(at, _)| at);
    let words = starts.filter(|at| !result[..*at].ends_with(|before: char| before.is_alphanumeric() || before == '-'));
    words.filter_map(|at| result.get(at..at + prefix(0).len())).find(is_prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_all_topics_come_before_changes_of_the_cluster() {
        let ranks = ["raw/Metadata/v12", "raw/ElectLeaders/v0", "java/admin/brokerSettingsReachTopics"].map(rank);
        assert!(ranks[0].is_some() && ranks.is_sorted(), "{ranks:?}");
        assert_eq!(["raw/Produce/v9", "tools/configs-of-others"].map(rank), [None, None]);
    }

    #[test]
    fn a_name_of_another_case_is_found() {
        assert_eq!(foreign_prefix(&format!(r#"["own","{}topic"]"#, prefix(7))), Some("c007-"));
        assert_eq!(foreign_prefix(r#"["abc123-4", "1f-c123-4", "c12-", "céé", "c"]"#), None);
    }
}
