//! The tool's end of the socket.

use crate::protocol::{CaptureOptions, Channel, ConnectionFilter, ConnectionRow, Query, Reply};
use base::ColdSort;
use std::io::{self, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A capture asks this often whether it is to end.
const END_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, thiserror::Error)]
pub enum InspectionError {
    #[error(
        "cannot connect to {}: {error}; name the data directory of a running node, and run this as the node's user. A node \
         without a [[port]] has no such socket: `ss` and `tcpdump` show its connections",
        path.display()
    )]
    Connect { path: PathBuf, error: io::Error },
    #[error("the node refuses: {0}")]
    Refused(String),
    #[error("the node's answer is incomplete: {0}; read the node's log, and try again")]
    Node(#[from] io::Error),
    #[error("cannot write the capture: {0}")]
    Output(io::Error),
}

/// Frames of one capture.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CaptureTotals {
    pub captured: u64,
    /// They met the filter, but the tool was too far behind.
    pub dropped: u64,
}

/// A connection to a node, for one query.
pub struct InspectionClient(Channel);

impl InspectionClient {
    pub fn connect(path: &Path) -> Result<InspectionClient, InspectionError> {
        let socket =
            UnixStream::connect(path).map_err(|error| InspectionError::Connect { path: path.into(), error })?;
        socket.set_read_timeout(Some(END_INTERVAL))?;
        Ok(InspectionClient(Channel::new(socket)))
    }

    /// The connections of all cores, ordered by their addresses. One that begins or ends meanwhile may be missing.
    pub fn connections(mut self, filter: ConnectionFilter) -> Result<Vec<ConnectionRow>, InspectionError> {
        self.ask(&Query::Connections(filter));
        let mut rows = Vec::new();
        loop {
            match self.next_reply()? {
                Some(Reply::Connections(page)) => rows.extend(page),
                Some(_) => break,
                None => {}
            }
        }
        rows.cold_sort_by_key(|row| (row.local, row.peer));
        Ok(rows)
    }

    /// Writes a pcap file to `out` until `is_to_end` returns true. Its first call comes when all cores capture.
    pub fn capture(
        mut self,
        options: CaptureOptions,
        out: &mut impl Write,
        mut is_to_end: impl FnMut() -> bool,
    ) -> Result<CaptureTotals, InspectionError> {
        self.ask(&Query::Capture(options));
        let (mut has_begun, mut is_ending) = (false, false);
        loop {
            match self.next_reply()? {
                Some(Reply::Pcap(bytes)) => {
                    out.write_all(&bytes).and_then(|()| out.flush()).map_err(InspectionError::Output)?;
                    has_begun = true;
                }
                Some(Reply::End { captured, dropped }) => return Ok(CaptureTotals { captured, dropped }),
                Some(_) | None => {}
            }
            if has_begun && !is_ending && is_to_end() {
                self.0.socket().shutdown(Shutdown::Write)?;
                is_ending = true;
            }
        }
    }

    fn ask(&mut self, query: &Query) {
        // This fails if the node has closed the socket. Reading then tells why.
        let _ = self.0.send(query);
    }

    fn next_reply(&mut self) -> Result<Option<Reply>, InspectionError> {
        match self.0.receive()? {
            Some(Reply::Refused(reason)) => Err(InspectionError::Refused(reason)),
            reply => Ok(reply),
        }
    }
}
