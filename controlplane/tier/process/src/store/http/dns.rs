//! Gives the HTTP client the addresses of a store (dataplane/NETWORK.md#dns).

use names::Resolver;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use std::sync::atomic::{AtomicUsize, Ordering};

/// The HTTP client does not say which address has failed. So each connection begins with the next address, which also
/// spreads the load over the servers of a store.
#[derive(Debug, Default)]
pub(super) struct StoreResolver {
    connections: AtomicUsize,
}

impl Resolve for StoreResolver {
    fn resolve(&self, host: Name) -> Resolving {
        let turn = self.connections.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move {
            let mut addresses = Resolver::system().addresses_async(host.as_str(), 0, tokio::time::sleep).await?;
            let passed = turn % addresses.len();
            addresses.rotate_left(passed);
            Ok(Box::new(addresses.into_iter()) as Addrs)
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
            assert!(resolver.resolve("localhost".parse().unwrap()).await.unwrap().next().unwrap().ip().is_loopback());
        }
        // No name server is asked for a name with a zero byte.
        let error = resolver.resolve("a\0b".parse().unwrap()).await.err().unwrap().to_string();
        assert!(error.starts_with(r"DNS gives no address for a\0b"), "{error}");
    }
}
