//! The work of a login at a leader that must not run on the loop: PBKDF2, or waiting for an access token or a
//! ticket.

use net::StreamId;
use sasl::{ClientJob, ClientJobResult};

/// The core runs it on a helper thread that may block. `Replication::on_login_job` takes the result.
pub struct LoginJob {
    /// The result counts only while this stream is open.
    pub(crate) stream: StreamId,
    pub(crate) job: ClientJob,
    /// It may wait for the KDC.
    pub uses_kerberos: bool,
}

pub struct LoginJobResult {
    pub(crate) stream: StreamId,
    pub(crate) result: ClientJobResult,
}

impl LoginJob {
    pub fn run(self) -> LoginJobResult {
        LoginJobResult { stream: self.stream, result: self.job.run() }
    }
}
