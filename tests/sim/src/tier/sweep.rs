//! A consumer that reads each offset of a partition at rest, from the log start to the end.

use batch::Batches;
use std::ops::Range;
use wire::ResponseKind;
use wire::messages::FetchRequest;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use workloads::{
    Checked, ClientAction, ClientProgress, History, ModelClient, VersionedRequest, Violation, all_succeed,
};

#[derive(Debug)]
pub struct Sweep {
    topic: String,
    partition: i32,
    unread: Range<i64>,
}

impl Sweep {
    pub fn new(topic: &str, partition: i32, offsets: Range<i64>) -> Sweep {
        Sweep { topic: topic.to_owned(), partition, unread: offsets }
    }
}

impl ModelClient for Sweep {
    fn next_action(&mut self, _: &mut History) -> ClientAction {
        if self.unread.is_empty() {
            return ClientAction::Done;
        }
        let partitions = vec![FetchPartition {
            partition: self.partition,
            fetch_offset: self.unread.start,
            partition_max_bytes: 1000,
            ..Default::default()
        }];
        let topics = vec![FetchTopic { topic: self.topic.as_str().into(), partitions, ..Default::default() }];
        ClientAction::Send(vec![VersionedRequest::new(12, FetchRequest { topics, ..Default::default() })])
    }

    fn on_responses(&mut self, responses: &[ResponseKind], _: &mut History) -> Checked<ClientProgress> {
        let [ResponseKind::Fetch(response)] = responses else { return Ok(ClientProgress::Retry) };
        let what = format!("a Fetch from {} of {}-{}", self.unread.start, self.topic, self.partition);
        let mut progress = ClientProgress::Retry;
        for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
            all_succeed(&what, [data.error_code])?;
            for batch in Batches::new(data.records.as_deref().unwrap_or_default()).map_while(Result::ok) {
                let offsets = batch.base_offset().0..batch.next_offset().0;
                if !offsets.contains(&self.unread.start) || batch.check_crc().is_err() {
                    return Err(Violation(format!("{what} gets a damaged or misplaced batch at {offsets:?}")));
                }
                self.unread.start = offsets.end;
                progress = ClientProgress::Made;
            }
        }
        Ok(progress)
    }
}
