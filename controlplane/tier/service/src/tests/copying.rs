//! The order of writes and deletions, and the memory of a copy.

use super::segments::Draft;
use crate::bucket::{Bucket, BucketError, BucketReply, Upload};
use crate::copy::{Source, copy_segment};
use crate::delete::delete_segment;
use base::LeaderEpoch;
use bytes::Bytes;
use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use std::cell::RefCell;
use std::future::ready;
use std::ops::Range;
use std::rc::Rc;
use tier_format::{Layout, parse_aborted, parse_producers};
use tier_link::{CopyOrder, LocalAnswer, LocalRequest, ProducersPage};

const PART_BYTES: usize = 1_000_000;

struct Change {
    /// The suffix of a key, `part` or `complete`.
    name: String,
    pieces: Vec<Bytes>,
    answer: Option<oneshot::Sender<()>>,
}

/// Answers in rounds, which shows which changes are under way together.
#[derive(Clone, Default)]
struct Recorder(Rc<RefCell<Vec<Change>>>);

impl Recorder {
    /// Fails the changes named `failing`. Returns the names of each round, and whether the work has succeeded.
    fn rounds(&self, mut work: LocalBoxFuture<'_, Result<(), String>>, failing: &str) -> (Vec<String>, bool) {
        let mut rounds = Vec::new();
        loop {
            if let Some(result) = (0..100).find_map(|_| work.as_mut().now_or_never()) {
                return (rounds, result.is_ok());
            }
            let mut names = Vec::new();
            for change in self.0.borrow_mut().iter_mut() {
                let Some(answer) = change.answer.take() else { continue };
                names.push(change.name.clone());
                if change.name != failing {
                    answer.send(()).unwrap();
                }
            }
            assert!(!names.is_empty(), "the work hangs");
            names.sort();
            rounds.push(names.join(" "));
        }
    }

    fn contents(&self, name: &str) -> Vec<Vec<u8>> {
        self.0.borrow().iter().filter(|change| change.name == name).map(|change| change.pieces.concat()).collect()
    }

    fn copy(&self, layout: Layout, draft: &Draft, failing: &str) -> (Vec<String>, bool) {
        let segment = draft.segment.clone();
        let epochs = draft.state.epochs.clone();
        let order = CopyOrder { segment, epochs, leader_epoch: LeaderEpoch(0), index_interval: 0, partition_count: 1 };
        self.rounds(copy_segment(self, layout, "cluster", &order, draft).boxed_local(), failing)
    }
}

impl Bucket for Recorder {
    fn get(&self, _: &str, _: Option<Range<u64>>) -> BucketReply<Bytes> {
        unreachable!("copies and deletions read nothing")
    }

    fn put(&self, key: &str, pieces: Vec<Bytes>) -> BucketReply<()> {
        let (answer, reply) = oneshot::channel();
        self.0.borrow_mut().push(Change { name: key.rsplit('.').next().unwrap().into(), pieces, answer: Some(answer) });
        reply.map(|result| result.map_err(|_| BucketError::Failed("refused".into()))).boxed_local()
    }

    fn begin_upload(&self, _: &str) -> BucketReply<Box<dyn Upload>> {
        ready(Ok(Box::new(self.clone()) as Box<dyn Upload>)).boxed_local()
    }

    fn delete(&self, key: &str) -> BucketReply<()> {
        self.put(key, Vec::new())
    }
}

impl Upload for Recorder {
    fn part_bytes(&self) -> usize {
        PART_BYTES
    }

    fn put_part(&mut self, pieces: Vec<Bytes>) -> BucketReply<()> {
        self.put("part", pieces)
    }

    fn complete(self: Box<Self>) -> BucketReply<()> {
        self.put("complete", Vec::new())
    }
}

/// Each page has one item.
impl Source for Draft {
    fn ask(&self, request: LocalRequest) -> LocalBoxFuture<'_, Result<(LocalAnswer, Bytes), String>> {
        let mut payload = Bytes::new();
        let answer = match request {
            LocalRequest::Probe => LocalAnswer::Present,
            LocalRequest::Producers { from } => {
                let mut rest = self.state.producers.iter().copied().filter(|it| it.id >= from);
                let producers = Vec::from_iter(rest.next());
                LocalAnswer::Producers(ProducersPage { producers, next: rest.next().map(|it| it.id) })
            }
            LocalRequest::Aborted { from } => {
                let mut rest = self.state.aborted.iter().copied().filter(|it| it.marker >= from);
                let transactions = Vec::from_iter(rest.next());
                LocalAnswer::Aborted { transactions, next: rest.next().map(|it| it.marker) }
            }
            LocalRequest::Bytes { position, length } => {
                payload = self.log[position as usize..][..length as usize].to_vec().into();
                LocalAnswer::Bytes
            }
        };
        ready(Ok((answer, payload))).boxed_local()
    }
}

#[test]
fn a_long_log_goes_in_three_parts_at_a_time_and_a_failure_prevents_the_manifest() {
    let draft = Draft::at(0).batches(10, 950_000);
    let three = "part part part";
    let rounds = [three, three, three, "part", "checksums complete indexes", "rsm-manifest"].map(String::from);
    let store = Recorder::default();
    assert_eq!(store.copy(Layout::Aiven, &draft, ""), (rounds.to_vec(), true));
    assert!(store.contents("part").iter().eq(draft.log.chunks(PART_BYTES)));
    for (failing, count) in [("part", 1), ("complete", 5), ("checksums", 5), ("rsm-manifest", 6)] {
        let store = Recorder::default();
        assert_eq!(store.copy(Layout::Aiven, &draft, failing), (rounds[..count].to_vec(), false));
    }
}

#[test]
fn the_snapshot_is_written_last_and_deleted_first() {
    let draft = Draft::at(5).begin(1).begin(2).abort(1).abort(2);
    let others = "index leader_epoch_checkpoint log timeindex txnindex";
    let store = Recorder::default();
    assert_eq!(store.copy(Layout::Local, &draft, "").0, [&format!("checksums {others}"), "snapshot"]);
    assert_eq!(parse_producers(&store.contents("snapshot")[0]).unwrap(), draft.state.producers);
    assert_eq!(parse_aborted(&store.contents("txnindex")[0]).unwrap(), draft.state.aborted);
    let deletion = delete_segment(&store, Layout::Local, &draft.segment).boxed_local();
    assert_eq!(store.rounds(deletion, "").0, ["snapshot", others, "checksums"]);
}

#[test]
fn nothing_is_written_if_the_log_contradicts_its_metadata() {
    let changes: [fn(&mut Draft); 3] =
        [|it| it.segment.may_have_aborts = false, |it| it.segment.end.0 -= 1, |it| it.segment.bytes -= 1];
    for change in changes {
        let mut draft = Draft::at(0).begin(1).abort(1);
        change(&mut draft);
        assert_eq!(Recorder::default().copy(Layout::Local, &draft, ""), (Vec::new(), false));
    }
}
