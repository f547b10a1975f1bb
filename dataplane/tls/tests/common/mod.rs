//! Settings from few words, and handshakes in memory.

use pollux_tls::{Established, Handshake, Side, TlsError};
use settings::SecurityProperties;
use std::path::{Path, PathBuf};

pub fn golden(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/tls").join(name)
}

/// `words` are `name=value` without `ssl.`, between bars. `key` and `trust` name files. `¦` is a bar within a value.
pub fn properties(words: &str) -> SecurityProperties {
    let pairs = words.split('|').map(|word| match word.split_once('=').unwrap() {
        (store @ ("key" | "trust"), file) => (format!("ssl.{store}store.location"), golden(file).display().to_string()),
        (name, value) => (format!("ssl.{name}"), value.replace('¦', "|")),
    });
    SecurityProperties::of_client(pairs.chain([("security.protocol".into(), "SSL".into())])).unwrap()
}

/// The server's end and the client's end, or the first error.
pub fn connect_to(server: Side, client: &str, host: &str) -> Result<[Established; 2], TlsError> {
    let mut handshakes = [server, Side::client(properties(client), host)?].map(Handshake::new);
    let mut ends: [Option<Established>; 2] = [None, None];
    let mut flight = Vec::new();
    for side in [1, 0].repeat(4) {
        let bytes = std::mem::take(&mut flight);
        match &mut ends[side] {
            Some(end) => end.unread.extend(bytes),
            None => {
                handshakes[side].receive(&bytes);
                ends[side] = handshakes[side].step(&mut flight)?;
            }
        }
    }
    Ok(ends.map(|end| end.expect("the handshake has ended")))
}

/// The client's principal, or the first error.
pub fn outcome(server: &str, client: &str) -> String {
    match Side::server(properties(server)).and_then(|server| connect_to(server, client, "localhost")) {
        Ok([server, _]) => server.principal.unwrap().to_string(),
        Err(error) => error.to_string(),
    }
}

#[track_caller]
pub fn expect(server: &str, client: &str, text: &str) {
    let outcome = outcome(server, client);
    assert!(outcome.contains(text), "{server} with {client}: {outcome}");
}
