//! A producer that writes each key once, and soon afterwards its tombstone. A replica that misses a tombstone keeps
//! that key for ever.

use crate::multi_node::{ACKS_ALL, FLEETING, Pace, produce_to};
use batch::BatchBuilder;
use wire::ResponseKind;
use workloads::{Checked, ClientAction, ClientProgress, History, ModelClient, all_succeed, error_codes};

/// A key lives for so many batches.
const LIFE: u32 = 3;

#[derive(Debug)]
pub struct Eraser {
    pace: Pace,
    next_key: u32,
}

impl Eraser {
    pub fn new(pace: Pace) -> Eraser {
        Eraser { pace, next_key: LIFE }
    }
}

impl ModelClient for Eraser {
    fn next_action(&mut self, history: &mut History) -> ClientAction {
        if history.is_ending() {
            return ClientAction::Done;
        }
        self.pace.pause().unwrap_or_else(|| {
            let mut builder = BatchBuilder::new();
            builder.append(history.now().wall, Some(&self.next_key.to_be_bytes()), Some(b"alive"), &[]);
            builder.append(history.now().wall, Some(&(self.next_key - LIFE).to_be_bytes()), None, &[]);
            ClientAction::Send(vec![produce_to(FLEETING, 0, ACKS_ALL, builder.build().into())])
        })
    }

    fn on_responses(&mut self, responses: &[ResponseKind], _: &mut History) -> Checked<ClientProgress> {
        let [response] = responses else { return Ok(ClientProgress::Retry) };
        if !all_succeed("Produce with a tombstone", error_codes(response))? {
            return Ok(ClientProgress::Retry);
        }
        self.next_key += 1;
        Ok(ClientProgress::Made)
    }
}
