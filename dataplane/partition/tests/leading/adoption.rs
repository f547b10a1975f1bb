//! A leader that continues after restored segments.

use super::*;
use crate::tiering::call;
use link::TierStep;

#[test]
fn restored_records_are_committed_at_once_and_everyone_who_waits_learns_of_them() {
    for (epoch, epochs) in [(0, vec![(0, 0)]), (2, vec![(0, 0), (2, 90)])] {
        let adopt = TierStep::Adopt { log_start: Offset::ZERO, end: Offset(90) };
        let node = &mut leader(&[1, 2]);
        assert_eq!(call(node, 0, adopt.clone()), None, "the topic is not tiered");
        let config = vec![("remote.storage.enable".into(), "true".into())];
        node.assign(ReplicaAssignment { config, ..state(epoch, 1, &[1, 2]) });
        assert!(node.copy(2, 0).is_watched);
        let consumer = node.fetch_command(vec![entry(P, 0, 1000)], true);
        node.run_fetch(consumer).unwrap();

        let survey = call(node, epoch, adopt.clone()).unwrap();
        assert_eq!([survey.local_start, survey.last_stable_offset, survey.end], [Offset(90); 3]);
        assert_eq!(Vec::from_iter(survey.epochs.iter().map(|start| (start.epoch.0, start.offset.0))), epochs);
        assert!(node.news_for(2).contains(&FollowerNews::AskAgain));
        assert!(
            node.outcomes.iter().any(|it| matches!(it, Outcome::FetchProgress { entries, .. } if entries[0].urgent))
        );
        assert_eq!(call(node, epoch, adopt), None, "the log has records");

        let end = |node: &mut Node| crate::fetch::list(node, P, OffsetQuery::Latest).map(|listed| listed.offset);
        assert_eq!(end(node), Err(ListOffsetsError::OffsetNotAvailable), "a follower in sync is still empty");
        node.copy(2, 90);
        assert_eq!(end(node), Ok(Some(Offset(90))));

        assert!(node.copy(3, 0).is_moved_to_tier);
        assert!(node.proposal().is_none());
        node.copy(3, 90);
        assert_eq!(members(&node.proposal().unwrap()), [1, 2, 3]);
        assert_eq!(node.produce(Acks::Leader, P, batch(1, 10)).unwrap().base_offset, Offset(90));
    }
}
