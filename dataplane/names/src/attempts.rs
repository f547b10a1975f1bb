//! Tries the addresses of a name in turn (dataplane/NETWORK.md rule 12).

use crate::resolver::{FIRST_ANSWER_WAIT, Resolver};
use std::io;
use std::net::TcpStream;
use std::time::{Duration, Instant};

const ATTEMPT_TIME_MIN: Duration = Duration::from_secs(1);
/// `dial` begins no further round over silent addresses after this time.
const ROUNDS_TIME_MAX: Duration = Duration::from_secs(5);

/// How long an address may take to accept a connection. It grows, so that a slow peer is reached in the end.
pub fn attempt_time(has_tried_for: Duration) -> Duration {
    (has_tried_for / 2).max(ATTEMPT_TIME_MIN)
}

#[derive(Debug)]
pub enum DialError<E> {
    /// The name has no address, or none accepts a connection.
    Connect(io::Error),
    /// The first error of an address that has accepted the connection.
    Greeting(E),
}

/// Returns the first connection that `greet` takes. It blocks. `patience` limits the wait for silent addresses.
pub fn dial<T, E>(
    resolver: &Resolver,
    host: &str,
    port: u16,
    patience: Duration,
    mut greet: impl FnMut(TcpStream) -> Result<T, E>,
) -> Result<T, DialError<E>> {
    let mut first_attempt_at = None;
    loop {
        let addresses = resolver.addresses(host, port, FIRST_ANSWER_WAIT).map_err(DialError::Connect)?;
        let began = *first_attempt_at.get_or_insert_with(Instant::now);
        let time = attempt_time(began.elapsed()).min(patience);
        let mut refusal = None;
        let mut connect_error = None;
        for address in addresses {
            match TcpStream::connect_timeout(&address, time).map(&mut greet) {
                Ok(Ok(connection)) => return Ok(connection),
                Ok(Err(error)) => refusal = refusal.or(Some(error)),
                Err(error) => connect_error = connect_error.filter(is_silence).or(Some(error)),
            }
            resolver.on_failed(host, address);
        }
        if let Some(refusal) = refusal {
            return Err(DialError::Greeting(refusal));
        }
        let error = connect_error.expect("a name has an address");
        if !is_silence(&error) || began.elapsed() + ATTEMPT_TIME_MIN > patience.min(ROUNDS_TIME_MAX) {
            return Err(DialError::Connect(error));
        }
    }
}

fn is_silence(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::TimedOut
}

/// Other systems have only one loopback address.
#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;
    use std::net::{SocketAddr, TcpListener};

    #[test]
    fn a_closed_port_and_a_wrong_peer_are_passed_and_remembered() {
        let right = TcpListener::bind("127.0.7.3:0").unwrap();
        let right = right.local_addr().unwrap();
        let _wrong = TcpListener::bind(("127.0.7.2", right.port())).unwrap();
        let resolver = Resolver::new(|_| Ok([1, 2, 3].map(|last| SocketAddr::from(([127, 0, 7, last], 0))).into()));
        let patience = Duration::from_secs(30);
        for greetings in [2, 1] {
            let mut count = 0;
            let greet = |stream: TcpStream| {
                count += 1;
                if stream.peer_addr().unwrap() == right { Ok(()) } else { Err("another node") }
            };
            dial(&resolver, "peer", right.port(), patience, greet).unwrap();
            assert_eq!(count, greetings);
        }
        let refused = dial(&resolver, "peer", right.port(), patience, |_| Err::<(), _>("another node"));
        assert!(matches!(refused, Err(DialError::Greeting("another node"))));
    }
}
