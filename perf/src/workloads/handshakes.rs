//! Clients that connect again and again.

use super::figures::ClientResult;
use crate::client::{CallError, Connection, api_versions_request};
use harness::{NODE_PATIENCE, Result};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

const CLIENTS: usize = 8;

/// Each connection counts as a record. It has a full handshake, and one request that proves its success.
pub(super) fn window(broker: SocketAddr, time: Duration) -> Result<ClientResult> {
    let began = Instant::now();
    let client = || {
        let mut count = 0.0;
        while began.elapsed() < time {
            Connection::open(broker, NODE_PATIENCE)?.call(3, &api_versions_request())?;
            count += 1.0;
        }
        Ok(count)
    };
    let count = std::thread::scope(|scope| {
        let clients = [(); CLIENTS].map(|()| scope.spawn(client));
        clients.into_iter().map(|it| it.join().expect("no client panics")).sum::<std::result::Result<f64, CallError>>()
    })?;
    Ok(ClientResult::of_consumer(count, count / began.elapsed().as_secs_f64()))
}
