//! Plays the steps of a script against a subject.

use super::link::Link;
use super::subject::{SETTINGS, Subject};
use super::text::{Fields, Outcome, Script, first_word, number, range, substitute};
use super::wire::{DECODED, stream_bytes};
use std::io::ErrorKind;

/// Microseconds in a millisecond.
const MS: i64 = 1000;
/// How long `acked` waits. RFC 9293, section 3.8.6.3, allows 500 ms, but neither subject needs more than this.
const ACK_DELAY_MAX: &str = "0..200";

pub fn play(script: &Script, subject: &mut dyn Subject) -> Outcome {
    script.settings.assert_known(SETTINGS);
    let now = subject.now();
    let link = Link::new(subject, &script.settings);
    let mut player = Player { link, last: now, mark: now, full: 0, sockets: Vec::new(), socket: 0, listens: false };
    let last_line = script.steps.last().expect("a script has steps").0;
    for (line, step) in script.steps.iter().chain([&(last_line, "quiet 0".to_owned())]) {
        if let Err(why) = player.step(step) {
            return Err(format!("{}\n{}\nline {line}: {why}\n", script.name, player.link.trace()));
        }
    }
    Ok(())
}

struct Player<'a> {
    link: Link<'a>,
    /// When the last step ended.
    last: i64,
    /// When the step `mark` ran.
    mark: i64,
    /// Where the step `fill` ended.
    full: i64,
    /// The next sequence numbers that the application reads and writes.
    sockets: Vec<(i64, i64)>,
    socket: usize,
    listens: bool,
}

/// When a frame has to come.
#[derive(Clone, Copy)]
struct Span {
    from: i64,
    earliest: i64,
    latest: i64,
}

impl Player<'_> {
    fn step(&mut self, step: &str) -> Outcome {
        if let Some((count, steps)) = step.strip_prefix("repeat ").map(first_word) {
            return (0..number(count)).try_for_each(|_| steps.split(';').try_for_each(|step| self.step(step.trim())));
        }
        let step = substitute(step, |name| self.variable(name));
        self.link.log(&step);
        let (verb, rest) = first_word(&step);
        match verb {
            ">" => return self.expect(Fields::parse_frame(rest)).map(drop),
            ">?" => return self.allow(Fields::parse_frame(rest)),
            ">>" => return self.expect_data(rest),
            "acked" => return self.expect_ack(rest),
            "<" => self.link.send(&Fields::parse_frame(rest)),
            "burst" => self.link.send_burst(rest.split(';').map(str::trim).map(Fields::parse_frame)),
            "quiet" => self.quiet(number(rest))?,
            "ignore" => self.ignore(rest)?,
            "mark" => self.mark = self.last,
            "default" => self.link.defaults().extend(&Fields::parse(rest)),
            "renumber" => self.link.peer().renumber(number(rest)),
            "open" => self.open(rest)?,
            "fill" => self.fill()?,
            "drain" => self.drain(rest)?,
            "state" => Fields::parse(rest).check(&self.link.subject().state())?,
            "socket" => self.socket = number(rest) as usize,
            _ => self.call(verb, rest)?,
        }
        self.last = self.link.subject().now();
        Ok(())
    }

    fn variable(&mut self, name: &str) -> i64 {
        match name {
            "full" => self.full,
            "port" => self.link.defaults().number("port").unwrap(),
            _ => self.link.peer().variable(name).unwrap_or_else(|| self.link.subject().long_timer(name)),
        }
    }

    /// Takes the field `after` or `since`. Without both, the frame has to come at once.
    fn span(&mut self, expected: &mut Fields) -> Span {
        let (from, times) = match expected.take("since") {
            Some(times) => (self.mark, times),
            None => (self.last, expected.take("after").unwrap_or("0".to_owned())),
        };
        let (low, high) = range(&times);
        let (early, late) = (self.link.subject().tolerance(low * MS).0, self.link.subject().tolerance(high * MS).1);
        let earliest = if low == 0 { i64::MIN } else { from + low * MS - early };
        Span { from, earliest, latest: from + high * MS + late }
    }

    fn take(&mut self, span: Span, expected: &Fields) -> Outcome<Fields> {
        let Some((at, frame)) = self.link.peek(span.latest, Some(expected))? else {
            return Err(format!("the subject sent nothing within {} ms", (span.latest - span.from) / MS));
        };
        expected.check(&frame)?;
        if !(span.earliest..=span.latest).contains(&at) {
            return Err(format!("the frame came after {} ms", (at - span.from) / MS));
        }
        self.link.take();
        self.last = self.last.max(at);
        Ok(frame)
    }

    fn expect(&mut self, mut expected: Fields) -> Outcome<Fields> {
        let span = self.span(&mut expected);
        self.link.address(&mut expected);
        self.take(span, &expected)
    }

    fn allow(&mut self, mut expected: Fields) -> Outcome {
        let span = self.span(&mut expected);
        self.link.address(&mut expected);
        match self.link.peek(span.latest, Some(&expected))? {
            Some((_, frame)) if expected.check(&frame).is_ok() => self.take(span, &expected).map(drop),
            _ => Ok(()),
        }
    }

    /// Segments that continue each other, however they are cut.
    fn expect_data(&mut self, text: &str) -> Outcome {
        let (bytes, rest) = first_word(text);
        let (first, end) = bytes.split_once(':').expect("the step has the form FIRST:END");
        let (mut next, (low, high)) = (number(first), range(end));
        let mut expected = Fields::parse(rest);
        let mut wants_fin = expected.take("fin").is_some();
        let mut span = self.span(&mut expected);
        expected.suggest("kind", if wants_fin { ".|F." } else { "." });
        self.link.address(&mut expected);
        while next < low || wants_fin || next < high && self.link.peek(span.latest, None)?.is_some() {
            expected.set("seq", next);
            let segment = self.take(span, &expected)?;
            let (len, is_fin) = (segment.number("len").unwrap(), segment.kind() == "F.");
            next += len;
            if next > high || if is_fin { next < low } else { len == 0 } {
                return Err(format!("the subject sent: {segment}"));
            }
            wants_fin &= !is_fin;
            span = self.span(&mut Fields::default());
        }
        Ok(())
    }

    /// An acknowledgement, which may be delayed, and which lower ones may precede.
    fn expect_ack(&mut self, text: &str) -> Outcome {
        let (ack, rest) = first_word(text);
        let mut expected = Fields::parse(rest);
        expected.suggest("after", ACK_DELAY_MAX);
        let span = self.span(&mut expected);
        let mut any = Fields::parse(&format!("kind=. len=0 ack=..{ack}"));
        self.link.address(&mut any);
        expected.assert_known(DECODED);
        loop {
            let segment = self.take(span, &any)?;
            if segment.get("ack") == Some(ack) {
                return expected.check(&segment);
            }
        }
    }

    fn quiet(&mut self, time: i64) -> Outcome {
        let deadline = self.link.subject().now() + time * MS;
        self.link.peek(deadline, None)?.map_or(Ok(()), |(_, frame)| Err(format!("the subject sent: {frame}")))
    }

    /// Drops frames for a time. They must have the fields that follow the time.
    fn ignore(&mut self, text: &str) -> Outcome {
        let (time, rest) = first_word(text);
        let (deadline, allowed) = (self.link.subject().now() + number(time) * MS, Fields::parse(rest));
        allowed.assert_known(DECODED);
        while let Some((_, frame)) = self.link.peek(deadline, None)? {
            allowed.check(&frame)?;
            self.link.take();
        }
        Ok(())
    }

    /// A passive open. The fields are those of the SYN, and `rtt`.
    fn open(&mut self, text: &str) -> Outcome {
        let mut syn = Fields::parse_frame(&format!("S 0 mss=1000 {text}"));
        let rtt = syn.take("rtt").unwrap_or("0".to_owned());
        self.step("listen")?;
        self.link.send(&syn);
        let steps = ["> S. 0 ack=1", &format!("quiet {rtt}"), "< . 1 ack=1", "accept"];
        steps.into_iter().try_for_each(|step| self.step(step))
    }

    /// Sends data within the subject's window until that is zero.
    fn fill(&mut self) -> Outcome {
        self.full = self.link.peer().acknowledged();
        while self.full < self.link.peer().edge() {
            let (first, ack) = (self.full, self.link.peer().sent());
            if first > 1_000_000 {
                return Err("the window does not close".to_owned());
            }
            for _ in 0..2 {
                let end = self.link.peer().edge().min(self.full + 1000);
                if end > self.full {
                    self.step(&format!("< . {}:{end} ack={ack}", self.full))?;
                }
                self.full = end;
            }
            let edge = self.link.peer().edge();
            self.step("acked $full")?;
            // A scaled window may be rounded down (RFC 7323, section 2.4).
            if self.link.peer().edge() + self.link.peer().window_unit() <= edge {
                return Err("the subject has shrunk its window".to_owned());
            }
        }
        Ok(())
    }

    /// Acknowledges each segment at once, until all of `FIRST:END` has come.
    fn drain(&mut self, text: &str) -> Outcome {
        let (mut next, end) = range(&text.replace(':', ".."));
        while next < end {
            let segment = self.expect(Fields::parse(&format!("kind=. len=1.. seq=..{next}")))?;
            next = next.max(segment.number("seq").unwrap() + segment.number("len").unwrap());
            self.step(&format!("< . {} ack={next}", segment.number("ack").unwrap()))?;
        }
        Ok(())
    }

    /// What the application does.
    fn call(&mut self, verb: &str, argument: &str) -> Outcome {
        match verb {
            "listen" if std::mem::replace(&mut self.listens, true) => {}
            "listen" => self.link.subject().listen(),
            "accept" => match (self.link.subject().accept(), argument) {
                (true, "") => self.add_socket(),
                (false, "none") => {}
                (found, _) => return Err(format!("accept found {} connection", if found { "a" } else { "no" })),
            },
            "connect" => {
                let defaults = self.link.defaults().clone();
                self.link.subject().connect(defaults.get("from").unwrap(), defaults.number("port").unwrap() as u16);
                self.add_socket();
            }
            "read" => return self.read(argument),
            "write" => return self.write(argument),
            "shutdown" => self.link.subject().shutdown(self.socket),
            "close" => self.link.subject().close(self.socket),
            _ => panic!("there is no step `{verb}`"),
        }
        Ok(())
    }

    fn add_socket(&mut self) {
        self.socket = self.sockets.len();
        self.sockets.push((1, 1));
    }

    fn read(&mut self, argument: &str) -> Outcome {
        self.link.allow_window_updates();
        let Ok(len) = argument.parse::<usize>() else {
            let found = match self.link.subject().read(self.socket, &mut [0]).map_err(|error| error.kind()) {
                Ok(0) => "end",
                Ok(_) => "data",
                Err(ErrorKind::WouldBlock) => "none",
                Err(ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) => "reset",
                Err(ErrorKind::ConnectionRefused) => "refused",
                Err(ErrorKind::TimedOut) => "timeout",
                Err(other) => return Err(format!("read failed with {other}")),
            };
            return argument.split('|').any(|wanted| wanted == found).then_some(()).ok_or(format!("read gave {found}"));
        };
        let (mut bytes, mut filled) = (vec![0; len], 0);
        while filled < len {
            match self.link.subject().read(self.socket, &mut bytes[filled..]) {
                Ok(count @ 1..) => filled += count,
                other => return Err(format!("read gave {other:?} after {filled} bytes")),
            }
        }
        let next = &mut self.sockets[self.socket].0;
        *next += len as i64;
        (bytes == stream_bytes(*next - len as i64, len)).then_some(()).ok_or("read gave the wrong bytes".to_owned())
    }

    fn write(&mut self, argument: &str) -> Outcome {
        let len = if argument == "fails" { 1 } else { number(argument) };
        let next = &mut self.sockets[self.socket].1;
        let result = self.link.subject().write(self.socket, &stream_bytes(*next, len as usize));
        *next += len;
        (result.is_err() == (argument == "fails")).then_some(()).ok_or(format!("write gave {result:?}"))
    }
}
