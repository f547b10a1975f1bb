//! What a process knows about one host name, without I/O (dataplane/NETWORK.md rule 10).

use base::Monotonic;
use std::net::SocketAddr;
use std::time::Duration;

/// After this time of a lookup, connections go on with the last good answer.
pub const FRESH_ANSWER_WAIT: Duration = Duration::from_millis(200);
/// A result serves further connections for this long, so that retries do not flood the name server.
const REUSE_TIME: Duration = Duration::from_millis(100);
/// The log names a lookup that takes this long.
const SLOW_LOOKUP: Duration = Duration::from_secs(1);
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub struct KnownName {
    /// The last good answer, in the order in which to try it. The ports are 0.
    addresses: Vec<SocketAddr>,
    /// Why the last lookup has failed.
    error: Option<String>,
    running_since: Option<Monotonic>,
    next_lookup_at: Monotonic,
    /// The last lookup took longer than `FRESH_ANSWER_WAIT`.
    was_late: bool,
    next_report_at: Monotonic,
}

impl KnownName {
    /// A connection needs the name. Returns whether a lookup has to begin.
    pub fn begins_lookup(&mut self, now: Monotonic) -> bool {
        let begins = !self.is_running() && now >= self.next_lookup_at;
        if begins {
            self.running_since = Some(now);
        }
        begins
    }

    pub fn is_running(&self) -> bool {
        self.running_since.is_some()
    }

    pub fn next_lookup_at(&self) -> Monotonic {
        self.next_lookup_at
    }

    /// How much longer a connection waits for the lookup. Without any address, the lookup may take `patience`.
    pub fn time_to_wait(&self, now: Monotonic, patience: Duration) -> Duration {
        let Some(since) = self.running_since else { return Duration::ZERO };
        let limit = match self.addresses.is_empty() {
            true => patience,
            false if self.was_late => Duration::ZERO,
            false => patience.min(FRESH_ANSWER_WAIT),
        };
        limit.saturating_sub(now.since(since))
    }

    /// Returns a warning for the log. A name without any address gets none, because the caller reports that error.
    pub fn on_result(&mut self, now: Monotonic, result: Result<Vec<SocketAddr>, String>) -> Option<String> {
        let took = now.since(self.running_since.take().expect("a lookup has begun"));
        self.next_lookup_at = now + REUSE_TIME;
        self.was_late = took > FRESH_ANSWER_WAIT;
        self.error = None;
        match result {
            Ok(found) if found.is_empty() => self.error = Some("the name has no IP address".to_owned()),
            Ok(found) => self.replace_addresses(&found),
            Err(error) => self.error = Some(error),
        }
        let warning = match &self.error {
            _ if now < self.next_report_at => return None,
            Some(error) if !self.addresses.is_empty() => {
                format!("a DNS lookup has failed, so connections use the last addresses of the name: {error}")
            }
            _ if took >= SLOW_LOOKUP => {
                format!("a DNS lookup took {} ms; check each name server in /etc/resolv.conf", took.as_millis())
            }
            _ => return None,
        };
        self.next_report_at = now + REPORT_INTERVAL;
        Some(warning)
    }

    /// New addresses come first. The others keep their order, which remembers their failures.
    fn replace_addresses(&mut self, found: &[SocketAddr]) {
        self.addresses.retain(|known| found.contains(known));
        for address in found.iter().rev() {
            if !self.addresses.contains(address) {
                self.addresses.insert(0, *address);
            }
        }
    }

    pub fn on_failed(&mut self, address: SocketAddr) {
        self.addresses.sort_by_key(|known| known.ip() == address.ip());
    }

    /// At least one address, or why there is none.
    pub fn addresses(&self, port: u16) -> Result<Vec<SocketAddr>, &str> {
        if self.addresses.is_empty() {
            return Err(self.error.as_deref().unwrap_or("no name server has answered yet"));
        }
        let mut addresses = self.addresses.clone();
        addresses.iter_mut().for_each(|address| address.set_port(port));
        Ok(addresses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: Duration = Duration::from_secs(30);

    fn at(millis: u64) -> Monotonic {
        Monotonic::ZERO + Duration::from_millis(millis)
    }

    fn hosts(numbers: &[u8]) -> Vec<SocketAddr> {
        numbers.iter().map(|number| SocketAddr::from(([127, 0, 0, *number], 0))).collect()
    }

    #[test]
    fn only_the_first_connection_waits_for_a_slow_name_server() {
        let mut name = KnownName::default();
        assert!(name.begins_lookup(at(0)));
        assert!(!name.begins_lookup(at(2000)));
        assert_eq!(name.time_to_wait(at(2000), PATIENCE), Duration::from_secs(28));
        assert!(name.on_result(at(5000), Ok(hosts(&[1]))).unwrap().contains("a DNS lookup took 5000 ms"));
        assert!(!name.begins_lookup(at(5099)));
        assert!(name.begins_lookup(at(5100)));
        assert_eq!(name.time_to_wait(at(5100), PATIENCE), Duration::ZERO);
        assert_eq!(name.addresses(0), Ok(hosts(&[1])));
        assert_eq!(name.on_result(at(10_100), Ok(hosts(&[2]))), None, "the log has just named DNS");
        assert_eq!(name.addresses(0), Ok(hosts(&[2])));
    }

    #[test]
    fn a_failed_lookup_keeps_the_last_good_answer() {
        let mut name = KnownName::default();
        assert!(name.begins_lookup(at(0)));
        assert_eq!(name.on_result(at(1), Err("unknown".into())), None);
        assert_eq!(name.addresses(0), Err("unknown"));
        assert!(name.begins_lookup(at(1000)));
        name.on_result(at(1001), Ok(hosts(&[1])));
        for (millis, result) in [(100_000, Err("unknown".into())), (200_000, Ok(Vec::new()))] {
            assert!(name.begins_lookup(at(millis)));
            assert_eq!(name.time_to_wait(at(millis), PATIENCE), FRESH_ANSWER_WAIT);
            assert!(name.on_result(at(millis), result).unwrap().contains("a DNS lookup has failed"));
            assert_eq!(name.addresses(0), Ok(hosts(&[1])));
        }
    }

    #[test]
    fn new_addresses_come_first_and_failed_ones_last() {
        let mut name = KnownName::default();
        assert!(name.begins_lookup(at(0)));
        name.on_result(at(0), Ok(hosts(&[1, 2, 2, 3])));
        name.on_failed(([127, 0, 0, 1], 9092).into());
        assert_eq!(name.addresses(0), Ok(hosts(&[2, 3, 1])));
        assert!(name.begins_lookup(at(1000)));
        name.on_result(at(1000), Ok(hosts(&[1, 3, 4])));
        assert_eq!(name.addresses(0), Ok(hosts(&[4, 3, 1])));
    }
}
