//! A request for metrics or readiness.

use tokio::io::{AsyncRead, AsyncReadExt};

const REQUEST_BYTES_MAX: usize = 8 << 10;

/// What a scrape asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Series {
    All,
    /// Without topics, the lag of groups, and the metrics of clients.
    Node,
}

impl Series {
    /// Ignores other parameters than `series`.
    pub(crate) fn of_query(query: &str) -> Option<Series> {
        match query.split('&').find_map(|parameter| parameter.strip_prefix("series=")) {
            None => Some(Series::All),
            Some("node") => Some(Series::Node),
            Some(_) => None,
        }
    }
}

/// Reads a request up to the empty line after its headers. Returns `None` if it is longer than the limit.
pub(crate) async fn read_request_head<S: AsyncRead + Unpin>(stream: &mut S) -> std::io::Result<Option<Vec<u8>>> {
    let mut head = Vec::with_capacity(1024);
    while head.len() < REQUEST_BYTES_MAX {
        if stream.read_buf(&mut head).await? == 0 {
            return Ok(Some(head));
        }
        if head.windows(4).any(|four| four == b"\r\n\r\n") || head.windows(2).any(|two| two == b"\n\n") {
            return Ok(Some(head));
        }
    }
    Ok(None)
}

/// The method, the path and the query.
pub(crate) fn request_line(head: &[u8]) -> (&str, &str, &str) {
    let line = head.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let mut words = std::str::from_utf8(line).unwrap_or_default().split_ascii_whitespace();
    let method = words.next().unwrap_or_default();
    let target = words.next().unwrap_or_default();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    (method, path, query)
}

pub(crate) fn asks_for_all_series(head: &[u8]) -> bool {
    let (_, path, query) = request_line(head);
    path == "/metrics" && Series::of_query(query) == Some(Series::All)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_request_line_can_be_read() {
        assert_eq!(request_line(b"GET /metrics?x=1 HTTP/1.1\r\nHost: a\r\n\r\n"), ("GET", "/metrics", "x=1"));
        assert_eq!(request_line(b""), ("", "", ""));
        assert_eq!(request_line(b"GET"), ("GET", "", ""));
        assert_eq!(request_line(&[0xFF, b'\n']), ("", "", ""));
    }
}
