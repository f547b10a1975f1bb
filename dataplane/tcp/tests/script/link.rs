//! The network between the script and its subject. It turns fields into frames and back, and answers ARP and Neighbor
//! Discovery.

use super::peer::{Peer, distance};
use super::subject::Subject;
use super::text::{Fields, Outcome};
use super::wire::{self, SUBJECT_PORT, is_tcp, stream_bytes};
use base::SortedMap;

pub struct Link<'a> {
    subject: &'a mut dyn Subject,
    settings: &'a Fields,
    /// What the frames of the script have unless they say otherwise.
    defaults: Fields,
    /// By port.
    peers: SortedMap<i64, Peer>,
    /// A frame that no step has taken yet, and when it came.
    waiting: Option<(i64, Fields)>,
    /// The application has read since the last frame of the script, so the subject may send a window update.
    may_update_window: bool,
    /// The sequence number of the subject's last SYN.
    last_isn: i64,
    start: i64,
    trace: Vec<String>,
}

impl<'a> Link<'a> {
    pub fn new(subject: &'a mut dyn Subject, settings: &'a Fields) -> Link<'a> {
        let defaults = Fields::parse("from=peer from_mac=peer to=subject to_mac=subject port=40000");
        let (peers, start, trace) = (SortedMap::new(), subject.now(), Vec::new());
        Link { subject, settings, defaults, peers, waiting: None, may_update_window: false, last_isn: 0, start, trace }
    }

    pub fn subject(&mut self) -> &mut dyn Subject {
        self.subject
    }

    pub fn defaults(&mut self) -> &mut Fields {
        &mut self.defaults
    }

    pub fn allow_window_updates(&mut self) {
        self.may_update_window = true;
    }

    /// The peer that has the default port.
    pub fn peer(&mut self) -> &mut Peer {
        self.peer_at(self.defaults.number("port").unwrap())
    }

    fn peer_at(&mut self, port: i64) -> &mut Peer {
        self.peers.entry(port).or_insert_with(|| Peer::new(self.settings.number("isn").unwrap_or(1_000_000)))
    }

    pub fn log(&mut self, what: &str) {
        self.trace.push(format!("{:10.1} {what}", (self.subject.now() - self.start) as f64 / 1000.0));
    }

    /// The last steps and frames.
    pub fn trace(&self) -> String {
        self.trace[self.trace.len().saturating_sub(24)..].join("\n")
    }

    pub fn send(&mut self, written: &Fields) {
        let frame = self.encode(written);
        self.subject.inject(frame);
    }

    pub fn send_burst(&mut self, written: impl Iterator<Item = Fields>) {
        let frames = written.map(|frame| self.encode(&frame)).collect();
        self.subject.inject_burst(frames);
    }

    fn encode(&mut self, written: &Fields) -> Vec<u8> {
        let mut frame = self.defaults.clone();
        frame.extend(written);
        let first = frame.number("seq").unwrap_or(0) + i64::from(frame.kind().contains('S'));
        let mut payload = stream_bytes(first, frame.number("len").unwrap_or(0) as usize);
        if frame.take("junk").is_some() {
            payload.iter_mut().for_each(|byte| *byte = !*byte);
        }
        frame.assert_known(wire::ENCODED);
        let port = frame.number("port").unwrap();
        if is_tcp(&frame) {
            frame.suggest("to_port", SUBJECT_PORT);
            self.peer_at(port).complete(&mut frame);
            self.may_update_window = false;
        } else if frame.kind() == "too-big" {
            frame.suggest("target", self.defaults.get("from").unwrap());
            frame.set("seq", frame.number("seq").unwrap() + self.peer_at(port).subject_isn());
            frame.extend(&Fields::parse("from=gateway from_mac=gateway"));
        }
        wire::encode(&frame, &payload, self.settings.has("ipv6"))
    }

    /// Adds the addresses that a frame of the subject must have, unless the script expects others.
    pub fn address(&self, expected: &mut Fields) {
        expected.assert_known(wire::DECODED);
        let default = |name| self.defaults.get(name).unwrap_or("!");
        expected.suggest("from_mac", "subject");
        expected.suggest("from", "subject");
        expected.suggest("to_mac", default("from_mac"));
        expected.suggest("vlan", default("vlan"));
        if !expected.kind().starts_with("arp") {
            expected.suggest("to", default("from"));
        }
        if is_tcp(expected) {
            expected.suggest("port", default("port"));
            expected.suggest("from_port", SUBJECT_PORT);
        }
    }

    /// The next frame that concerns the script, and when it came. Skips a window update unless it is `expected`.
    pub fn peek(&mut self, deadline: i64, expected: Option<&Fields>) -> Outcome<Option<(i64, Fields)>> {
        loop {
            if let Some((_, frame)) = self.waiting.clone() {
                let is_expected = expected.is_some_and(|expected| expected.check(&frame).is_ok());
                if is_expected || !self.is_window_update(&frame) {
                    return Ok(self.waiting.clone());
                }
                self.take();
            }
            let Some(bytes) = self.subject.next_frame(deadline) else { return Ok(None) };
            let (mut frame, payload) = wire::decode(&bytes)?;
            if let Some(isn) = frame.number("seq").filter(|_| frame.kind().starts_with('S')) {
                frame.set("isn_step", distance(std::mem::replace(&mut self.last_isn, isn), isn));
            }
            if is_tcp(&frame) {
                self.peer_at(frame.number("port").unwrap()).interpret(&mut frame, payload)?;
            }
            if frame.number("size") > self.settings.number("mtu").or(Some(1500)) {
                return Err(format!("the subject sent more than the MTU: {frame}"));
            }
            if !self.handles(&frame) {
                self.log(&format!("    subject: {frame}"));
                self.waiting = Some((self.subject.now(), frame));
            }
        }
    }

    /// Takes the frame that `peek` has shown.
    pub fn take(&mut self) {
        if let Some((_, frame)) = self.waiting.take().filter(|(_, frame)| is_tcp(frame)) {
            self.peer_at(frame.number("port").unwrap()).note(&frame);
        }
    }

    fn is_window_update(&mut self, frame: &Fields) -> bool {
        if !self.may_update_window || frame.kind() != "." || frame.get("len") != Some("0") {
            return false;
        }
        let value = |name| frame.number(name).unwrap();
        let peer = self.peer_at(value("port"));
        value("ack") == peer.acknowledged() && value("ack") + value("win") > peer.edge()
    }

    /// Answers or drops what a host sends by itself: address resolution, announcements and multicast reports.
    fn handles(&mut self, frame: &Fields) -> bool {
        let (kind, target) = (frame.kind(), frame.get("target").unwrap_or_default());
        let is_announcement =
            kind == "arp-request" && target == "subject" || kind == "advert" && !frame.has("solicited");
        let is_question = ["arp-request", "solicit"].contains(&kind) && !is_announcement;
        match self.settings.get("neighbors") {
            _ if kind == "report" => true,
            Some("all") => false,
            Some(_) if is_question => !["peer", "gateway"].contains(&target),
            Some(_) => is_announcement,
            None => {
                if is_question && ["peer", "gateway"].contains(&target) {
                    let answer = match kind {
                        "solicit" => format!("advert target={target} mac={target} solicited override"),
                        _ => "arp-reply target=subject".to_owned(),
                    };
                    self.send(&Fields::parse_frame(&format!("{answer} from={target} from_mac={target}")));
                }
                is_question || is_announcement
            }
        }
    }
}
