//! What the console keeps for one login: its credentials, its connections to the cluster, its charts and sizes.

use super::lock;
use super::slots::Slots;
use crate::charts::history::History;
use crate::failure::Failure;
use admin_client::RemoteSizes;
use client::{ClientConfig, Cluster, Properties};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// A browser sends so many requests at once.
const CALLS_MAX: usize = 6;
const EXPORTS_MAX: usize = 4;
/// Older connections are not used again. So the cluster checks the password anew, and a deleted user is soon out.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(120);

pub(crate) struct Session {
    user: Option<String>,
    config: ClientConfig,
    slots: Slots,
    exports: Slots,
    /// Each with the time at which it expires.
    idle: Mutex<Vec<(Cluster, Instant)>>,
    charts: Mutex<History>,
    remote_sizes: Mutex<RemoteSizes>,
}

impl Session {
    pub fn new(user: Option<String>, config: ClientConfig) -> Session {
        Session {
            user,
            config,
            slots: Slots::new(CALLS_MAX),
            exports: Slots::new(EXPORTS_MAX),
            idle: Mutex::default(),
            charts: Mutex::default(),
            remote_sizes: Mutex::default(),
        }
    }

    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    pub fn properties(&self) -> &Properties {
        self.config.properties()
    }

    pub fn slots(&self) -> &Slots {
        &self.slots
    }

    pub fn exports(&self) -> &Slots {
        &self.exports
    }

    pub fn charts(&self) -> MutexGuard<'_, History> {
        lock(&self.charts)
    }

    pub fn remote_sizes(&self) -> MutexGuard<'_, RemoteSizes> {
        lock(&self.remote_sizes)
    }

    /// Lends `work` a handle that has logged in. This blocks.
    pub fn with_cluster<T>(&self, work: impl FnOnce(&mut Cluster) -> Result<T, Failure>) -> Result<T, Failure> {
        let now = Instant::now();
        self.close_old_connections(now);
        let kept = lock(&self.idle).pop();
        let (mut cluster, expires) = match kept {
            Some(kept) => kept,
            None => (Cluster::connect(&self.config)?, now + CONNECTION_AGE_MAX),
        };
        let result = cluster.within(self.config.timeout(), work);
        match result {
            // While the cluster is down, a new handle fails at once, and an old one retries until the timeout.
            Err(Failure::Cluster(_)) => lock(&self.idle).clear(),
            _ => lock(&self.idle).push((cluster, expires)),
        }
        result
    }

    pub fn close_old_connections(&self, now: Instant) {
        lock(&self.idle).retain(|(_, expires)| now < *expires);
    }
}
