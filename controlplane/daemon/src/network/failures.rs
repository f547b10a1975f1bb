//! When a connection with another node has failed, and what the log says about it.

use sasl::LOGIN_TIME_MAX;
use std::io;

/// Limits the time of a handshake or a login.
pub(super) async fn in_time<T>(what: &str, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(LOGIN_TIME_MAX, work).await.map_err(|_| {
        let seconds = LOGIN_TIME_MAX.as_secs();
        io::Error::other(format!("{what} took more than {seconds} s; check the peer's security protocol and its load"))
    })?
}

pub(super) fn is_hang_up(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset)
}

/// Why a connection has ended, for the log.
pub(super) fn describe(error: &io::Error) -> String {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(error) => format!("TLS has failed: {}", tls::explain(error)),
        None if error.kind() == io::ErrorKind::UnexpectedEof => "the other node closed the connection".to_owned(),
        None => error.to_string(),
    }
}
