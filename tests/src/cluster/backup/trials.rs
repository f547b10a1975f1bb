//! Restores a backup into a new node, and audits the result against the load.

use super::logs::Restored;
use super::store::{BackupStore, Point};
use super::transfers::Transfers;
use crate::Result;
use base::Random;
use harness::subject::Pollux;
use harness::{BrokerOptions, BrokerProcess};
use std::net::SocketAddr;

/// A cluster under load, whose backups get faults.
pub(super) struct Trials {
    source: SocketAddr,
    load: Transfers,
    random: Random,
    audits: usize,
    transactions: usize,
}

/// Runs `trial` with the address of an empty node.
pub(super) fn with_target<T>(trial: impl FnOnce(SocketAddr) -> Result<T>) -> Result<T> {
    let own = ["cores=1", "size=1GiB", "lane_ring=8MiB"].map(str::to_owned).into();
    let mut node = Pollux::start_new(&BrokerOptions { own, ..Default::default() })?;
    let result =
        trial(node.address()).map_err(|fault| format!("--- the restored node\n{}\n{fault}", node.log_tail()))?;
    node.kill(harness::ProcessesToKill::Everything).map(|()| result)
}

impl Trials {
    pub(super) fn new(source: SocketAddr, load: Transfers, seed: u64) -> Trials {
        Trials { source, load, random: Random::from_seed(seed), audits: 0, transactions: 0 }
    }

    pub(super) fn source(&self) -> SocketAddr {
        self.source
    }

    pub(super) fn load(&mut self) -> &mut Transfers {
        &mut self.load
    }

    pub(super) fn random(&mut self) -> &mut Random {
        &mut self.random
    }

    /// Makes one restore point, with new transactions.
    pub(super) fn back_up(&mut self, store: &BackupStore) -> Result<Point> {
        self.load.wait_for(5)?;
        Point::of(&store.command(self.source, "run").json()?)
    }

    /// Returns the number of restored transactions.
    pub(super) fn audit(&mut self, target: SocketAddr, point: Point) -> Result<usize> {
        let restored = Restored::read(target)?;
        let transactions = self.load.ledger().audit(&restored, point)?;
        self.audits += 1;
        self.transactions += transactions;
        Ok(transactions)
    }

    /// The store must be without damage, and its newest restore point must be right.
    pub(super) fn check(&mut self, store: &BackupStore) -> Result<usize> {
        store.verify(self.source)?;
        with_target(|target| self.audit(target, Point::of(&store.restore(target, "")?)?))
    }

    pub(super) fn summary(&self) -> String {
        format!("{} restores had {} whole transactions with their offsets", self.audits, self.transactions)
    }
}
