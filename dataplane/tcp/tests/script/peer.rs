//! The other end of one connection. Scripts count from the initial sequence numbers, and frames do not.

use super::text::{Fields, Outcome, number};
use super::wire::stream_bytes;

pub struct Peer {
    isn: i64,
    subject_isn: i64,
    /// The subject has sent a SYN in this incarnation of the connection.
    is_synchronized: bool,
    /// What the peer's next segment has, unless the script says otherwise.
    window: i64,
    timestamp: Option<i64>,
    subject_timestamp: i64,
    subject_first_timestamp: i64,
    subject_scale: i64,
    /// The last acknowledgement number of the subject, and the right edge of its window.
    acknowledged: i64,
    edge: i64,
    /// The end of the data that the subject has sent.
    sent: i64,
    /// The end of the data that the peer has sent, and its last acknowledgement number.
    next: i64,
    acked: i64,
}

pub fn distance(from: i64, to: i64) -> i64 {
    ((to - from) as i32).into()
}

/// Changes each number of a field.
fn translate(fields: &mut Fields, name: &str, change: impl Fn(i64) -> i64) {
    let block = |block: &str| block.split(':').map(|n| change(number(n)).to_string()).collect::<Vec<_>>().join(":");
    if let Some(value) = fields.get(name).map(|value| value.split(',').map(block).collect::<Vec<_>>().join(",")) {
        fields.set(name, value);
    }
}

impl Peer {
    pub fn new(isn: i64) -> Peer {
        Peer {
            isn,
            subject_isn: 0,
            is_synchronized: false,
            window: 65535,
            timestamp: None,
            subject_timestamp: 0,
            subject_first_timestamp: 0,
            subject_scale: 0,
            acknowledged: 0,
            edge: 0,
            sent: 1,
            next: 1,
            acked: 1,
        }
    }

    /// Begins a new incarnation of the connection, whose initial sequence number is higher by `step`.
    pub fn renumber(&mut self, step: i64) {
        *self = Peer::new(self.isn + step);
    }

    pub fn acknowledged(&self) -> i64 {
        self.acknowledged
    }

    pub fn edge(&self) -> i64 {
        self.edge
    }

    pub fn window_unit(&self) -> i64 {
        1 << self.subject_scale
    }

    pub fn sent(&self) -> i64 {
        self.sent
    }

    /// The value of a variable of the scripts.
    pub fn variable(&self, name: &str) -> Option<i64> {
        let all = [("edge", self.edge), ("sent", self.sent), ("next", self.next), ("acked", self.acked)];
        all.into_iter().find(|(known, _)| *known == name).map(|(_, value)| value)
    }

    pub fn subject_isn(&self) -> i64 {
        self.subject_isn
    }

    /// Completes a segment of the script, and makes its numbers absolute.
    pub fn complete(&mut self, segment: &mut Fields) {
        if segment.kind() == "S." && !segment.has("ws") {
            // The subject may scale its window only if both sides offer it.
            self.subject_scale = 0;
        }
        self.next = self.next.max(segment.number("seq").unwrap() + segment.number("len").unwrap());
        self.acked = segment.number("ack").unwrap_or(self.acked);
        segment.suggest("win", self.window);
        self.window = segment.number("win").unwrap();
        if let Some(timestamp) = self.timestamp {
            segment.suggest("ts", timestamp);
        }
        self.timestamp = segment.number("ts").or(self.timestamp);
        translate(segment, "echo", |echo| echo + self.subject_first_timestamp);
        segment.suggest("echo", self.subject_timestamp);
        translate(segment, "seq", |seq| seq + self.isn);
        translate(segment, "ack", |ack| ack + self.subject_isn);
        translate(segment, "sack", |edge| edge + self.subject_isn);
    }

    /// Makes the numbers of a segment of the subject relative, and checks its payload.
    pub fn interpret(&mut self, segment: &mut Fields, payload: &[u8]) -> Outcome {
        let is_syn = segment.kind().contains('S');
        if is_syn && !self.is_synchronized {
            self.is_synchronized = true;
            self.subject_isn = segment.number("seq").unwrap();
            self.subject_scale = segment.number("ws").unwrap_or(0);
            self.subject_first_timestamp = segment.number("ts").unwrap_or(0);
        }
        self.subject_timestamp = segment.number("ts").unwrap_or(self.subject_timestamp);
        translate(segment, "seq", |seq| distance(self.subject_isn, seq));
        translate(segment, "ack", |ack| distance(self.isn, ack));
        translate(segment, "sack", |edge| distance(self.isn, edge));
        translate(segment, "ts", |timestamp| distance(self.subject_first_timestamp, timestamp));
        translate(segment, "win", |window| if is_syn { window } else { window << self.subject_scale });
        if payload != stream_bytes(segment.number("seq").unwrap(), payload.len()) {
            return Err(format!("the subject sent the wrong bytes in: {segment}"));
        }
        Ok(())
    }

    /// Notes a segment of the subject that a step has taken.
    pub fn note(&mut self, segment: &Fields) {
        let value = |name| segment.number(name).unwrap();
        self.sent = self.sent.max(value("seq") + value("len"));
        if segment.has("ack") {
            (self.acknowledged, self.edge) = (value("ack"), value("ack") + value("win"));
        }
    }
}
