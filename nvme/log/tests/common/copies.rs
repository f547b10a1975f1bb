//! Reads a rolled segment as a copy to an object store does.

use super::Node;
use base::ProducerId;
use pollux_nvme_log::*;

impl Node {
    /// Asks for all of them at once.
    pub fn ask_segment(
        &mut self,
        core: usize,
        slot: LogSlot,
        segment: &RolledSegment,
        requests: &[SegmentRequest],
    ) -> Result<Vec<SegmentAnswer>, ReadError> {
        let store = &mut self.cores[core].store;
        let tickets: Vec<_> =
            requests.iter().map(|it| store.read_segment(slot, segment.base..segment.end, *it)).collect();
        tickets.into_iter().map(|ticket| self.wait_segment(core, ticket)).collect()
    }

    pub fn wait_segment(&mut self, core: usize, wanted: ReadTicket) -> Result<SegmentAnswer, ReadError> {
        for _ in 0..100_000 {
            let is_wanted =
                |event: &mut LogEvent| matches!(event, LogEvent::SegmentRead { ticket, .. } if *ticket == wanted);
            if let Some(LogEvent::SegmentRead { result, .. }) = self.cores[core].events.extract_if(.., is_wanted).next()
            {
                return result;
            }
            self.turn();
        }
        panic!("a read of a segment does not end");
    }

    pub fn segment_bytes(
        &mut self,
        core: usize,
        slot: LogSlot,
        segment: &RolledSegment,
        window: usize,
    ) -> Result<Vec<u8>, ReadError> {
        let request =
            |position| SegmentRequest::Bytes { position, length: window.min((segment.bytes - position) as usize) };
        let requests: Vec<_> = (0..segment.bytes).step_by(window).map(request).collect();
        let mut bytes = Vec::new();
        for together in requests.chunks(4) {
            for answer in self.ask_segment(core, slot, segment, together)? {
                let SegmentAnswer::Bytes(buffers) = answer else { panic!("{answer:?}") };
                buffers.iter().for_each(|buffer| bytes.extend_from_slice(buffer));
            }
        }
        Ok(bytes)
    }

    /// The producers at the end of a segment, and its aborted transactions.
    pub fn segment_state(
        &mut self,
        core: usize,
        slot: LogSlot,
        segment: &RolledSegment,
        count_max: usize,
    ) -> (Vec<ProducerState>, Vec<AbortedRange>) {
        let mut producers = Vec::new();
        let mut aborted = Vec::new();
        let mut requests = vec![
            SegmentRequest::Producers { from: ProducerId(0), count_max },
            SegmentRequest::Aborted { from: segment.base, count_max },
        ];
        while !requests.is_empty() {
            for answer in self.ask_segment(core, slot, segment, &std::mem::take(&mut requests)).expect("it is there") {
                match answer {
                    SegmentAnswer::Producers { states, next } if states.len() <= count_max => {
                        producers.extend(states);
                        requests.extend(next.map(|from| SegmentRequest::Producers { from, count_max }));
                    }
                    SegmentAnswer::Aborted { ranges, next } if ranges.len() <= count_max => {
                        aborted.extend(ranges);
                        requests.extend(next.map(|from| SegmentRequest::Aborted { from, count_max }));
                    }
                    other => panic!("{other:?}"),
                }
            }
        }
        (producers, aborted)
    }
}
