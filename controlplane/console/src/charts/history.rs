//! The recent points of one session's charts.

use super::scrape::{TIMEOUT, scrape};
use super::totals::Totals;
use base::SortedMap;
use serde_json::Value;
use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant, SystemTime};

/// A session scrapes at most so often, however many pages it has open.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// After a longer pause, an average would not show the present.
const INTERVAL_MAX: Duration = Duration::from_secs(90);
const SPAN: Duration = Duration::from_secs(600);
const PARALLEL_SCRAPES_MAX: usize = 32;
const ADDRESS_ADVICE: &str = "Each running node of Pollux serves metrics at the address in its setting \"metrics\". \
    Name these addresses with \"pollux console --metrics\", or with \"pollux start --console-metrics\". \
    Apache Kafka has no such address.";

struct Scrape {
    time: Instant,
    totals: Totals,
}

#[derive(Default)]
pub(crate) struct History {
    updated: Option<Instant>,
    /// By address.
    latest: SortedMap<String, io::Result<Scrape>>,
    points: VecDeque<(Instant, Value)>,
}

impl History {
    /// Adds a point, if one is due.
    pub fn update(&mut self, addresses: &[String]) {
        if self.updated.is_some_and(|updated| updated.elapsed() < INTERVAL_MIN) {
            return;
        }
        let scrapes = addresses.chunks(PARALLEL_SCRAPES_MAX).flat_map(scrape_in_parallel);
        let earlier = std::mem::replace(&mut self.latest, addresses.iter().cloned().zip(scrapes).collect());
        let mut rates = Totals::default();
        for (address, new) in &self.latest {
            if let (Some(Ok(old)), Ok(new)) = (earlier.get(address), new)
                && new.time - old.time <= INTERVAL_MAX
            {
                rates.add_rates(&old.totals, &new.totals, new.time - old.time);
            }
        }
        let now = Instant::now();
        self.updated = Some(now);
        self.points.retain(|(time, _)| now - *time < SPAN);
        if !rates.is_empty() {
            let unix_millis = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
            self.points.push_back((now, rates.point(unix_millis)));
        }
    }

    pub fn points(&self) -> Vec<&Value> {
        self.points.iter().map(|(_, point)| point).collect()
    }

    /// Says what to do if the charts lack one of the brokers.
    pub fn note(&self, brokers: usize) -> Option<String> {
        let covered = self.latest.values().flatten().count();
        let failure = self.latest.iter().find_map(|(address, scrape)| Some((address, scrape.as_ref().err()?)));
        let advice = match failure {
            Some((address, error)) if error.kind() == io::ErrorKind::TimedOut => {
                format!("{address} does not answer within {} s. Check that node and its network.", TIMEOUT.as_secs())
            }
            Some((address, error)) => {
                format!("The console cannot read the metrics at {address}: {error}. {ADDRESS_ADVICE}")
            }
            None if covered < brokers => ADDRESS_ADVICE.to_owned(),
            None => return None,
        };
        // The cluster does not list a broker that is down.
        let brokers = brokers.max(self.latest.len());
        Some(format!("The charts cover {covered} of {brokers} brokers. {advice}"))
    }
}

fn scrape_in_parallel(addresses: &[String]) -> Vec<io::Result<Scrape>> {
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for address in addresses {
            let work = || Ok(Scrape { time: Instant::now(), totals: scrape(address)? });
            threads.push(std::thread::Builder::new().spawn_scoped(scope, work));
        }
        threads.into_iter().map(|thread| thread?.join().expect("a scrape does not panic")).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frozen_node_is_not_blamed_on_the_options() {
        let frozen = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut history = History::default();
        history.update(&[frozen.local_addr().unwrap().to_string()]);
        let note = history.note(1).unwrap();
        assert!(note.contains("does not answer within 5 s") && !note.contains("--metrics"), "{note}");
        assert!(history.note(0).unwrap().contains("0 of 1 brokers"), "a fenced broker still counts");
        let request = io::read_to_string(frozen.accept().unwrap().0).unwrap();
        assert!(request.starts_with("GET /metrics?series=node "), "{request}");
    }
}
