//! Gives the HTTP client the addresses of a store (dataplane/NAMES.md).

use names::Resolver;
use object_store::client::{DnsFuture, DnsResolver};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The HTTP client does not say which address has failed. So each connection begins with the next address, which also
/// spreads the load over the servers of a store.
#[derive(Debug, Default)]
pub(super) struct StoreResolver {
    connections: AtomicUsize,
}

impl DnsResolver for StoreResolver {
    fn resolve(&self, host: &str) -> DnsFuture {
        let host = host.to_owned();
        let turn = self.connections.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move {
            let addresses = Resolver::system().addresses_async(&host, 0, tokio::time::sleep).await?;
            let (passed, next) = addresses.split_at(turn % addresses.len());
            Ok(next.iter().chain(passed).map(SocketAddr::ip).collect())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_name_gets_its_addresses_and_an_error_names_dns() {
        let resolver = StoreResolver::default();
        for _ in 0..3 {
            assert!(resolver.resolve("localhost").await.unwrap()[0].is_loopback());
        }
        // No name server is asked for a name with a zero byte.
        let error = resolver.resolve("a\0b").await.unwrap_err().to_string();
        assert!(error.starts_with(r"DNS gives no address for a\0b"), "{error}");
    }
}
