//! Consumers that ask for much data and never read it. The test looks at the bytes in their sockets without taking
//! them.

use crate::client::Connection;
use base::Random;
use harness::{Result, wait};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;
use wire::KafkaString;
use wire::messages::FetchRequest;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};

const PATIENCE: Duration = Duration::from_secs(30);
const MIB: u64 = 1 << 20;
/// Receive buffer of a consumer that does not read.
const RECEIVE_BUFFER: usize = 8 << 10;
/// Pause before each further request of the same consumer.
const NEXT_REQUEST: Duration = Duration::from_millis(20);
/// Time until every consumer has the first bytes of an answer, also on a slow machine.
const FIRST_BYTES: Duration = Duration::from_secs(120);
const ASKED_BYTES_MIN: i32 = 1 << 20;

/// A topic to fetch from. Each partition has at least `ASKED_BYTES_MIN` behind each of these offsets.
#[derive(Clone, Copy, Debug)]
pub struct FetchedTopic {
    pub topic: &'static str,
    pub partitions: i32,
    pub offsets: u64,
}

pub struct Consumers {
    stop: Arc<AtomicBool>,
    asking: JoinHandle<Result<Vec<Connection>>>,
}

impl Consumers {
    /// Starts the consumers and waits until each has the beginning of an answer. Then they go on sending requests.
    pub fn start(address: SocketAddr, count: usize, wanted: &[FetchedTopic], seed: u64) -> Result<Consumers> {
        let consumer = |number: usize| -> Result<Connection> {
            let stream = TcpStream::connect_timeout(&address, PATIENCE)?;
            rustix::net::sockopt::set_socket_recv_buffer_size(&stream, RECEIVE_BUFFER)?;
            let mut connection = Connection::over(stream, PATIENCE)?;
            ask(&mut connection, number, wanted, seed)?;
            Ok(connection)
        };
        let mut consumers = (0..count).map(consumer).collect::<Result<Vec<_>>>()?;
        let mut last = Tally::default();
        let holding = wait::until("every consumer to hold the beginning of an answer", FIRST_BYTES, || {
            last = Tally::of(&consumers)?;
            last.refuse_others()?;
            Ok((last.unread == count).then_some(()))
        });
        holding.map_err(|fault| format!("{fault}: {}", last.told()))?;
        let stop = Arc::new(AtomicBool::new(false));
        let (told, wanted) = (stop.clone(), wanted.to_vec());
        let asking = std::thread::spawn(move || {
            for number in (0..count).cycle() {
                if told.load(Ordering::Acquire) {
                    break;
                }
                ask(&mut consumers[number], number, &wanted, seed.wrapping_add(7))?;
                std::thread::sleep(NEXT_REQUEST);
            }
            Ok(consumers)
        });
        Ok(Consumers { stop, asking })
    }

    /// Stops the consumers and checks that each still has an answer that it has not read.
    pub fn finish(self) -> Result<()> {
        self.stop.store(true, Ordering::Release);
        let consumers = self.asking.join().map_err(|_| "a consumer panicked")??;
        let tally = Tally::of(&consumers)?;
        println!("  {}", tally.told());
        tally.refuse_others()?;
        match tally.unread == consumers.len() {
            true => Ok(()),
            false => Err(format!("not every consumer holds an unread answer: {}", tally.told()).into()),
        }
    }
}

/// What is in the sockets of the consumers.
#[derive(Clone, Debug, Default)]
struct Tally {
    /// Consumers that have the beginning of an answer, but not its end.
    unread: usize,
    /// Consumers that have less than the length field of an answer.
    nothing: usize,
    /// Consumers that have a whole answer, and the size of the largest of these. Such an answer is too small for this
    /// test.
    whole: usize,
    whole_most: u64,
    /// Connections that the node ended.
    ended: usize,
    /// Size of the first answers, and how much of it has arrived.
    owed: u64,
    there: u64,
}

impl Tally {
    fn of(consumers: &[Connection]) -> Result<Tally> {
        let mut tally = Tally::default();
        for consumer in consumers {
            tally.add(consumer.stream())?;
        }
        Ok(tally)
    }

    fn add(&mut self, stream: &TcpStream) -> Result<()> {
        let mut polled = [PollFd::new(stream, PollFlags::IN | PollFlags::RDHUP)];
        poll(&mut polled, Some(&Timespec::default()))?;
        let found = polled[0].revents();
        if found.intersects(PollFlags::RDHUP | PollFlags::HUP | PollFlags::ERR) {
            self.ended += 1;
            return Ok(());
        }
        let mut front = [0; 4 * RECEIVE_BUFFER];
        let count = match found.contains(PollFlags::IN).then(|| stream.peek(&mut front)) {
            None => 0,
            Some(Ok(count)) => count,
            Some(Err(error)) if error.kind() == ErrorKind::ConnectionReset => {
                self.ended += 1;
                return Ok(());
            }
            Some(Err(error)) => return Err(error.into()),
        };
        let Some(size) = front[..count].first_chunk().map(|size| i32::from_be_bytes(*size)) else {
            self.nothing += 1;
            return Ok(());
        };
        let size = u64::try_from(size)? + 4;
        self.owed += size;
        self.there += count as u64;
        match size > count as u64 {
            true => self.unread += 1,
            false => {
                self.whole += 1;
                self.whole_most = self.whole_most.max(size);
            }
        }
        Ok(())
    }

    /// Returns an error for findings that waiting cannot correct.
    fn refuse_others(&self) -> Result<()> {
        match self.ended + self.whole {
            0 => Ok(()),
            _ => Err(format!("consumers were ended, or given less than they asked for: {}", self.told()).into()),
        }
    }

    fn told(&self) -> String {
        let Tally { unread, nothing, whole, whole_most, ended, owed, there } = self;
        format!(
            "{unread} consumers hold an unread answer, {nothing} nothing, {whole} a whole one ({whole_most} bytes at most), \
             {ended} were ended; {} MiB are owed, {} MiB are in their sockets",
            owed / MIB,
            there / MIB
        )
    }
}

/// Sends one fetch request for a partition, from an offset to the end.
fn ask(connection: &mut Connection, number: usize, wanted: &[FetchedTopic], seed: u64) -> Result<()> {
    let mut random = Random::from_seed(seed ^ number as u64);
    let FetchedTopic { topic, partitions, offsets } = wanted[number % wanted.len()];
    let partition = FetchPartition {
        partition: (number / wanted.len()) as i32 % partitions,
        fetch_offset: random.below(offsets) as i64,
        partition_max_bytes: i32::MAX,
        ..Default::default()
    };
    let topic = FetchTopic { topic: KafkaString::from(topic), partitions: vec![partition], ..Default::default() };
    let request = FetchRequest {
        max_wait_ms: 30_000,
        min_bytes: ASKED_BYTES_MIN,
        max_bytes: i32::MAX,
        topics: vec![topic],
        ..Default::default()
    };
    connection.send(12, &request)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::net::TcpListener;

    /// A consumer's connection, and the node's end of it.
    fn pair() -> (Connection, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let stream = TcpStream::connect(listener.local_addr().expect("bound")).expect("connected");
        (Connection::over(stream, PATIENCE).expect("a connection"), listener.accept().expect("it came").0)
    }

    fn seen(consumer: &Connection, wanted: impl Fn(&Tally) -> usize) {
        let look = || {
            let mut tally = Tally::default();
            tally.add(consumer.stream())?;
            Ok((wanted(&tally) == 1).then_some(()))
        };
        wait::until("what the socket holds to be seen", PATIENCE, look).expect("it is seen");
    }

    #[test]
    fn what_a_socket_holds_is_told_without_taking_it() {
        let (consumer, mut node) = pair();
        seen(&consumer, |tally| tally.nothing);
        node.write_all(&[0, 0, 0, 8, 1, 2]).expect("sent");
        seen(&consumer, |tally| tally.unread);
        seen(&consumer, |tally| tally.unread);
        node.write_all(&[3, 4, 5, 6, 7, 8]).expect("sent");
        seen(&consumer, |tally| tally.whole);
        drop(node);
        seen(&consumer, |tally| tally.ended);
    }
}
