//! The series that a scrape asks for.

use hyper::Uri;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Series {
    All,
    /// Without topics, the lag of groups, and the metrics of clients.
    Node,
}

impl Series {
    /// Ignores other parameters than `series`.
    pub(crate) fn of(uri: &Uri) -> Option<Series> {
        match uri.query().unwrap_or_default().split('&').find_map(|parameter| parameter.strip_prefix("series=")) {
            None => Some(Series::All),
            Some("node") => Some(Series::Node),
            Some(_) => None,
        }
    }
}
