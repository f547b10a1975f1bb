//! Looks names up on threads of their own, so that a lookup outlives the connection that has asked for it.

use crate::known_name::KnownName;
use base::{Monotonic, SortedMap};
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::pin::pin;
use std::sync::{Arc, Condvar, LazyLock, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

/// Beyond this, the name with the oldest lookup is forgotten. So it also limits the threads.
const NAMES_MAX: usize = 4096;
/// How long a connection waits for the first addresses of a name. The C library needs 5 s for each silent name server.
pub const FIRST_ANSWER_WAIT: Duration = Duration::from_secs(30);

type LookUp = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;
type Entries = SortedMap<String, Entry>;

/// The address, if the host needs no lookup.
pub fn ip_literal(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

/// Clones share what they know.
#[derive(Clone)]
pub struct Resolver(Arc<Shared>);

struct Shared {
    look_up: Box<LookUp>,
    started_at: Instant,
    entries: Mutex<Entries>,
    lookup_ended: Condvar,
}

#[derive(Default)]
struct Entry {
    name: KnownName,
    /// The tasks that wait for the running lookup.
    tasks: Vec<Waker>,
}

impl Resolver {
    /// The resolver of this process. It asks the C library, so it obeys /etc/hosts and /etc/resolv.conf.
    pub fn system() -> &'static Resolver {
        static SYSTEM: LazyLock<Resolver> =
            LazyLock::new(|| Resolver::new(|host| Ok((host.trim_matches(['[', ']']), 0).to_socket_addrs()?.collect())));
        &SYSTEM
    }

    /// `look_up` may block.
    pub fn new(look_up: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static) -> Resolver {
        Resolver(Arc::new(Shared {
            look_up: Box::new(look_up),
            started_at: Instant::now(),
            entries: Mutex::default(),
            lookup_ended: Condvar::new(),
        }))
    }

    /// At least one address, in the order in which to try them. Blocks at most until the lookup has taken `patience`.
    pub fn addresses(&self, host: &str, port: u16, patience: Duration) -> io::Result<Vec<SocketAddr>> {
        if let Some(literal) = ip_literal(host) {
            return Ok(vec![SocketAddr::new(literal, port)]);
        }
        let wait = self.begin(host, patience);
        let is_running = |entries: &mut Entries| entries.get(host).is_some_and(|entry| entry.name.is_running());
        drop(self.0.lookup_ended.wait_timeout_while(self.entries(), wait, is_running));
        self.known(host, port)
    }

    /// The same for a task. `sleep` is the timer of its runtime.
    pub async fn addresses_async<F: Future<Output = ()>>(
        &self,
        host: &str,
        port: u16,
        sleep: impl FnOnce(Duration) -> F,
    ) -> io::Result<Vec<SocketAddr>> {
        if let Some(literal) = ip_literal(host) {
            return Ok(vec![SocketAddr::new(literal, port)]);
        }
        let wait = self.begin(host, FIRST_ANSWER_WAIT);
        if !wait.is_zero() {
            let mut timer = pin!(sleep(wait));
            let has_waited = poll_fn(|context| match self.wake_after_lookup(host, context.waker()) {
                true => timer.as_mut().poll(context),
                false => Poll::Ready(()),
            });
            has_waited.await;
        }
        self.known(host, port)
    }

    /// Further connections try this address after the others of the name (dataplane/NETWORK.md rule 12).
    pub fn on_failed(&self, host: &str, address: SocketAddr) {
        if let Some(entry) = self.entries().get_mut(host) {
            entry.name.on_failed(address);
        }
    }

    /// Begins a lookup if one is due. Returns how long to wait for it.
    fn begin(&self, host: &str, patience: Duration) -> Duration {
        let mut entries = self.entries();
        if entries.len() == NAMES_MAX && !entries.contains_key(host) {
            let idle = entries.iter().filter(|(_, entry)| !entry.name.is_running());
            let oldest = idle.min_by_key(|(_, entry)| entry.name.next_lookup_at()).map(|(host, _)| host.clone());
            let Some(oldest) = oldest else { return Duration::ZERO };
            entries.remove(&oldest);
        }
        let name = &mut entries.entry(host.to_owned()).or_default().name;
        let begins = name.begins_lookup(self.now());
        let wait = name.time_to_wait(self.now(), patience);
        drop(entries);
        if begins {
            let resolver = self.clone();
            let own_host = host.to_owned();
            let look_up = move || resolver.finish(&own_host, (resolver.0.look_up)(&own_host));
            if let Err(error) = std::thread::Builder::new().name("dns".to_owned()).spawn(look_up) {
                self.finish(host, Err(error));
            }
        }
        wait
    }

    fn finish(&self, host: &str, result: io::Result<Vec<SocketAddr>>) {
        let mut entries = self.entries();
        let entry = entries.get_mut(host).expect("a name stays while its lookup runs");
        let warning = entry.name.on_result(self.now(), result.map_err(|error| error.to_string()));
        let tasks = std::mem::take(&mut entry.tasks);
        drop(entries);
        self.0.lookup_ended.notify_all();
        tasks.into_iter().for_each(Waker::wake);
        if let Some(warning) = warning {
            tracing::warn!(host, "{warning}");
        }
    }

    /// Returns false if no lookup runs.
    fn wake_after_lookup(&self, host: &str, task: &Waker) -> bool {
        let mut entries = self.entries();
        let Some(entry) = entries.get_mut(host).filter(|entry| entry.name.is_running()) else { return false };
        if !entry.tasks.iter().any(|known| known.will_wake(task)) {
            entry.tasks.push(task.clone());
        }
        true
    }

    fn known(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        let entries = self.entries();
        let known = entries.get(host).map_or(Err("too many lookups run"), |entry| entry.name.addresses(port));
        known.map_err(|reason| io::Error::other(format!("DNS gives no address for {}: {reason}", host.escape_debug())))
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.0.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Monotonic {
        Monotonic::ZERO + self.0.started_at.elapsed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;
    use std::task::Context;

    #[test]
    fn a_lookup_outlives_its_callers_and_delays_no_other_name() {
        let (answer, answers) = mpsc::channel();
        let answers = Mutex::new(answers);
        let resolver = Resolver::new(move |host| match host {
            "slow" => answers.lock().unwrap().recv().map_err(io::Error::other),
            _ => Ok(vec!["127.0.0.1:0".parse().unwrap()]),
        });
        let first = |host, patience| resolver.addresses(host, 9, patience).map(|found| found[0].to_string());
        let error = first("slow", Duration::ZERO).unwrap_err();
        assert_eq!(error.to_string(), "DNS gives no address for slow: no name server has answered yet");
        let mut task = pin!(resolver.addresses_async("slow", 9, |_| std::future::pending()));
        let context = &mut Context::from_waker(Waker::noop());
        assert!(task.as_mut().poll(context).is_pending());
        assert_eq!(first("fast", FIRST_ANSWER_WAIT).unwrap(), "127.0.0.1:9");

        answer.send(vec!["[::1]:0".parse().unwrap()]).unwrap();
        drop(answer);
        while task.as_mut().poll(context).map(Result::unwrap).is_pending() {
            std::thread::yield_now();
        }
        assert_eq!(first("slow", FIRST_ANSWER_WAIT).unwrap(), "[::1]:9");
    }

    #[test]
    fn an_ip_address_needs_no_lookup() {
        let resolver = Resolver::new(|_| Err(io::ErrorKind::NotFound.into()));
        for (host, address) in [("::1", "[::1]:9"), ("[::1]", "[::1]:9"), ("127.0.0.1", "127.0.0.1:9")] {
            assert_eq!(resolver.addresses(host, 9, Duration::ZERO).unwrap(), [address.parse().unwrap()]);
        }
    }
}
