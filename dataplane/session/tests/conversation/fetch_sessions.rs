//! Fetches with ids of topics that do not exist, or were deleted.

use super::*;
use common::{TOPIC, view_of};
use fetch_request::{FetchPartition, FetchTopic};

const VERSION: i16 = 13;
const STRANGER: TopicId = TopicId(Uuid(78));

fn of_topic(id: TopicId) -> FetchTopic {
    let partition = FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
    FetchTopic { topic_id: id.0, partitions: vec![partition], ..Default::default() }
}

fn fetch(session: (i32, i32), topics: &[TopicId]) -> FetchRequest {
    FetchRequest {
        max_wait_ms: 500,
        min_bytes: 1,
        max_bytes: 1 << 20,
        session_id: session.0,
        session_epoch: session.1,
        topics: topics.iter().copied().map(of_topic).collect(),
        ..Default::default()
    }
}

/// The session id, and the error of each topic.
fn session_and_errors(peer: &mut SimPeer) -> (i32, Vec<i16>) {
    let (_, ResponseKind::Fetch(response)) = answers(&peer.read(), &[(ApiKey::Fetch, VERSION)]).remove(0) else {
        panic!("a fetch response")
    };
    (response.session_id, response.responses.iter().map(|topic| topic.partitions[0].error_code).collect())
}

impl World {
    /// The core finds no record until the fetch's time is up.
    fn find_nothing(&mut self) {
        for _ in 0..2 {
            let found = self.commands.drain(..).find_map(|command| match command {
                Command::Fetch(fetch) => Some(fetch),
                _ => None,
            });
            let entries = vec![handoff::FetchedPartition {
                index: found.as_ref().expect("a fetch").entries[0].index,
                result: Ok(Default::default()),
            }];
            let outcome = Outcome::Fetched { request_id: found.expect("a fetch").request_id, spent: None, entries };
            self.with(|sessions, turn| sessions.on_outcome(turn, outcome));
            self.now.monotonic = self.now.monotonic + Duration::from_millis(501);
            self.settle();
        }
    }
}

/// Like Kafka, this looks up the name that the topic had.
#[test]
fn a_session_notices_that_its_topic_was_deleted_and_another_topic_has_the_name() {
    let mut world = World::new(SimFaults::none());
    let mut peer = world.connect();
    peer.write(&frame(VERSION, 0, &fetch((0, 0), &[TOPIC])));
    world.settle();
    world.find_nothing();
    let (session, errors) = session_and_errors(&mut peer);
    assert!(session != 0 && errors == [0], "{errors:?}");
    let topics = [vec![], vec![("t".to_owned(), STRANGER)], vec![("u".to_owned(), STRANGER)]];
    for (epoch, (topics, error)) in (1..).zip(topics.into_iter().zip([3, 103, 3])) {
        world.sessions.on_view(view_of(topics));
        peer.write(&frame(VERSION, epoch, &fetch((session, epoch), &[])));
        world.settle();
        assert_eq!(session_and_errors(&mut peer), (session, vec![error]));
        peer.write(&frame(VERSION, epoch, &fetch((0, -1), &[TOPIC])));
        world.settle();
        assert_eq!(session_and_errors(&mut peer), (0, vec![100]), "without a session, the name is not known");
    }
}

/// Otherwise a consumer of a deleted topic would send fetches without a pause.
#[test]
fn a_fetch_waits_for_records_of_other_topics_although_one_topic_is_unknown() {
    let mut world = World::new(SimFaults::none());
    let mut peer = world.connect();
    peer.write(&frame(VERSION, 1, &fetch((0, -1), &[STRANGER, TOPIC])));
    world.settle();
    assert!(matches!(&world.commands[..], [Command::Fetch(fetch)] if fetch.wait), "{:?}", world.commands);
    world.find_nothing();
    assert_eq!(session_and_errors(&mut peer), (0, vec![0, 100]));
}
