//! The check of a topology against the topics of the cluster.

use pollux_assignors::{
    ConfiguredTopology, SubtopologyTasks, TaskId, TopologyError, configure_topology, describe_topology, required_topics,
};
use wire::messages::streams_group_topology_value::{
    CopartitionGroup, StreamsGroupTopologyValue as Topology, Subtopology, TopicConfig, TopicInfo,
};
use wire::{ErrorCode, KafkaString};

const SOURCES: &[(&str, u32)] = &[("clicks", 2), ("users", 3)];
const ALL_TOPICS: &[(&str, u32)] = &[("clicks", 2), ("users", 3), ("by-user", 3), ("store", 3)];

fn names(names: &[&str]) -> Vec<KafkaString> {
    names.iter().map(|&name| name.into()).collect()
}

fn internal(name: &str) -> TopicInfo {
    TopicInfo { name: name.into(), ..Default::default() }
}

fn reader(id: usize, sources: &[&str]) -> Subtopology {
    Subtopology { subtopology_id: id.to_string().into(), source_topics: names(sources), ..Default::default() }
}

/// Subtopology 0 repartitions `clicks`. Subtopology 1 joins them with `users`, and `change` alters it.
fn join(change: fn(&mut Subtopology)) -> Topology {
    let compact = TopicConfig { key: "cleanup.policy".into(), value: "compact".into(), ..Default::default() };
    let group = CopartitionGroup { source_topics: vec![0], repartition_source_topics: vec![0], ..Default::default() };
    let first = Subtopology { repartition_sink_topics: names(&["by-user"]), ..reader(0, &["clicks"]) };
    let mut second = Subtopology {
        repartition_source_topics: vec![internal("by-user")],
        state_changelog_topics: vec![TopicInfo {
            replication_factor: 2,
            topic_configs: vec![compact],
            ..internal("store")
        }],
        copartition_groups: vec![group],
        ..reader(1, &["users"])
    };
    change(&mut second);
    Topology { subtopologies: vec![second, first], ..Default::default() }
}

fn partitions_in(topics: &[(&str, u32)]) -> impl Fn(&str) -> Option<u32> {
    move |wanted| topics.iter().find(|(name, _)| *name == wanted).map(|&(_, count)| count)
}

fn configure(topology: &Topology, topics: &[(&str, u32)]) -> Result<ConfiguredTopology, TopologyError> {
    configure_topology(topology, &partitions_in(topics))
}

/// The code and the text of the status of a topology that is not ready.
fn status(topology: &Topology, topics: &[(&str, u32)]) -> String {
    let configured = configure(topology, topics).unwrap();
    assert_eq!(configured.task_counts(), []);
    let status = configured.problem.unwrap();
    format!("{} {}", status.status_code, status.status_detail)
}

fn refusal(topology: &Topology, topics: &[(&str, u32)]) -> String {
    let error = configure(topology, topics).unwrap_err();
    assert_eq!(error.code, ErrorCode::StreamsInvalidTopology);
    error.message.unwrap().to_string()
}

#[test]
fn a_topology_is_ready_when_its_internal_topics_exist() {
    let topology = join(|_| ());
    assert_eq!(Vec::from_iter(required_topics(&topology)), names(&["by-user", "clicks", "store", "users"]));
    let mut missing = configure(&topology, SOURCES).unwrap().topics_to_create;
    missing.sort_by_key(|topic| topic.name.clone());
    let shapes = missing.iter().map(|topic| (topic.name.as_str(), topic.num_partitions, topic.replication_factor));
    assert_eq!(Vec::from_iter(shapes), [("by-user", 3, -1), ("store", 3, 2)]);
    assert_eq!(missing[1].configs[0].value.as_deref(), Some("compact"));
    let expected = [
        SubtopologyTasks { id: "0".into(), tasks: 2, is_stateful: false },
        SubtopologyTasks { id: "1".into(), tasks: 3, is_stateful: true },
    ];
    assert_eq!(configure(&topology, ALL_TOPICS).unwrap().task_counts(), expected);
}

#[test]
fn the_description_gains_the_numbers_of_partitions() {
    let topology = join(|_| ());
    let mut expected = describe_topology(&topology);
    let second = &mut expected.subtopologies.as_mut().unwrap()[1];
    second.repartition_source_topics[0].partitions += 3;
    second.state_changelog_topics[0].partitions += 3;
    assert_eq!(configure(&topology, SOURCES).unwrap().describe(0), expected);
    assert_eq!(configure(&topology, &[]).unwrap().describe(0).subtopologies, Some(Vec::new()));
}

#[test]
fn tasks_read_the_partitions_that_their_topics_have() {
    let configured = configure(&join(|second| second.source_topics.push("clicks".into())), ALL_TOPICS).unwrap();
    let tasks =
        [("1", 2), ("1", 0), ("0", 2), ("gone", 0)].map(|(id, partition)| TaskId { subtopology: id.into(), partition });
    let found = configured.partitions_of(tasks.iter(), &partitions_in(ALL_TOPICS));
    let mut found: Vec<_> = found.iter().map(|topic| format!("{} {:?}", topic.topic, topic.partitions)).collect();
    found.sort();
    assert_eq!(found, ["by-user [0, 2]", "clicks [0]", "users [0, 2]"]);
}

#[test]
fn a_status_says_which_topics_do_not_fit() {
    let many_sources = join(|second| second.source_topics = names(&["e", "d", "b", "a"]));
    assert_eq!(status(&many_sources, &[]), "1 Source topics a, b, clicks and 2 additional topics are missing.");
    let two_stores = join(|second| second.state_changelog_topics = vec![internal("a"), internal("p")]);
    // Java's hash map lists "p" before "a".
    assert_eq!(status(&two_stores, ALL_TOPICS), "3 Internal topics are missing: p, a");
    assert_eq!(
        status(&join(|_| ()), &[SOURCES, &[("store", 4)]].concat()),
        "2 Existing topic store has different number of partitions: expected 3, found 4"
    );
    assert_eq!(
        status(&join(|second| second.repartition_source_topics[0].partitions = 5), SOURCES),
        "2 Number of partitions [5] of repartition topic [by-user] doesn't match number of partitions [3] of the \
         source topic."
    );
    let unequal = join(|second| {
        second.source_topics.push("clicks".into());
        second.copartition_groups[0].source_topics.push(1);
    });
    assert_eq!(
        status(&unequal, SOURCES),
        "2 Following topics do not have the same number of partitions: [{clicks=2, users=3}]"
    );
}

#[test]
fn a_topology_that_contradicts_itself_is_refused() {
    let topologies = [
        Topology { epoch: -1, ..join(|_| ()) },
        join(|second| second.subtopology_id = "0".into()),
        join(|second| second.copartition_groups[0].source_topics.push(1)),
        join(|second| second.copartition_groups[0].repartition_source_topics.push(-1)),
        join(|second| second.state_changelog_topics.push(internal("store"))),
        join(|second| second.state_changelog_topics[0].topic_configs.extend_from_within(..)),
        join(|second| second.repartition_source_topics.push(TopicInfo { partitions: -1, ..internal("other") })),
    ];
    for topology in topologies {
        let error = configure(&topology, SOURCES).unwrap_err();
        assert_eq!(error.code, ErrorCode::UnknownServerError);
        assert!(error.message.unwrap().starts_with("The topology contradicts itself."));
    }
    assert_eq!(refusal(&join(|second| *second = reader(1, &[])), SOURCES), "No source topics found for subtopology 1");
    let unwritten = join(|second| second.repartition_source_topics.push(internal("other")));
    assert!(refusal(&unwritten, SOURCES).ends_with("never used as a sink topic."));
}

#[test]
fn a_long_loop_needs_one_source_topic() {
    const LENGTH: usize = 2000;
    let link = |id| Subtopology {
        repartition_source_topics: vec![internal(&format!("link-{}", (id + 1) % LENGTH))],
        repartition_sink_topics: vec![format!("link-{id}").into()],
        ..reader(id, &[])
    };
    let mut topology = Topology { subtopologies: (0..LENGTH).map(link).collect(), ..Default::default() };
    assert!(refusal(&topology, SOURCES).contains("There may be loops"));
    topology.subtopologies[7].source_topics.push("users".into());
    let missing = configure(&topology, SOURCES).unwrap().topics_to_create;
    assert_eq!(missing.iter().filter(|topic| topic.num_partitions == 3).count(), LENGTH);
}

#[test]
fn tasks_and_messages_have_limits() {
    let topology = Topology { subtopologies: vec![reader(0, &["a"]), reader(1, &["a"])], ..Default::default() };
    assert_eq!(configure(&topology, &[("a", 500_000)]).unwrap().problem, None);
    assert_eq!(refusal(&topology, &[("a", 500_001)]), "The topology has 1000002 tasks, and the limit is 1000000.");
    let long_id =
        join(|second| *second = Subtopology { subtopology_id: "€".repeat(10_922).into(), ..reader(1, &[]) });
    assert!(refusal(&long_id, SOURCES).len() <= i16::MAX as usize);
}
