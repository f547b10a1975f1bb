//! Why a command fails, and the exit codes that tell the supervisor and service managers whether to try again.

use base::FileError;
use std::path::PathBuf;
use std::process::ExitCode;

/// The data is damaged. Starting again would fail in the same way.
pub const EXIT_CORRUPTION: u8 = 65;
/// The configuration is invalid (EX_CONFIG). Starting again would fail in the same way.
pub const EXIT_CONFIG: u8 = 78;
/// A later start may succeed (EX_TEMPFAIL), for example when a full file system has room again.
pub const EXIT_TEMPORARY: u8 = 75;
/// The NVMe device was lost (EX_UNAVAILABLE). The next process waits for it, so it should start soon.
pub const EXIT_DEVICE_LOST: u8 = 69;
/// Any other error that a process reports before it ends. A panic or a signal gives another code.
pub const EXIT_FAILURE: u8 = 1;

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("{0}")]
    Config(#[from] settings::ConfigError),
    #[error("{0}")]
    ConfigFile(FileError),
    #[error("{0}")]
    File(#[from] FileError),
    #[error(
        "a node is already running on {}{}: stop it, or give this node another directory (--data)",
        directory.display(), holder.map(|pid| format!(" (process {pid})")).unwrap_or_default()
    )]
    Running { directory: PathBuf, holder: Option<u32> },
    #[error("{0}")]
    Dataplane(#[from] startup::DataplaneError),
    #[error("{0}")]
    ControlPlane(#[from] daemon::DaemonError),
    #[error("{0}")]
    Tier(#[from] tier_process::TierProcessError),
    #[error("{0}")]
    Tool(#[from] nvme_tools::ToolError),
    #[error("{0}")]
    Inspection(#[from] inspect::InspectionError),
    #[error("{0}")]
    Perf(#[from] perf_tool::PerfError),
    #[error("{} was taken away while the node ran; put it back (the node creates no new one, and keeps trying)", .0.display())]
    TakenAway(PathBuf),
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    LateFile(String),
    #[error("the system refused {what}: {error}")]
    System { what: &'static str, error: std::io::Error },
}

/// For `map_err`, if the error is not about a file.
pub fn system(what: &'static str) -> impl FnOnce(std::io::Error) -> StartError {
    move |error| StartError::System { what, error }
}

impl StartError {
    /// Makes a refusal temporary if a missing file is among its reasons. The reasons come from many readers as text, and
    /// each quotes the error of the system.
    pub fn excusing_late_file(self) -> StartError {
        let missing = std::io::Error::from(rustix::io::Errno::NOENT).to_string();
        match self {
            StartError::Config(settings::ConfigError { reason }) | StartError::Invalid(reason)
                if reason.contains(&missing) =>
            {
                StartError::LateFile(reason)
            }
            other => other,
        }
    }

    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(match self {
            StartError::Config(_) | StartError::ConfigFile(_) | StartError::Invalid(_) => EXIT_CONFIG,
            StartError::ControlPlane(daemon::DaemonError::Refused(_)) => EXIT_CONFIG,
            StartError::Tier(tier_process::TierProcessError::Store(_)) => EXIT_CONFIG,
            StartError::Dataplane(error) if error.is_final() => EXIT_CORRUPTION,
            StartError::Dataplane(startup::DataplaneError::DeviceLost(_)) => EXIT_DEVICE_LOST,
            StartError::Dataplane(startup::DataplaneError::PortLost { .. }) => EXIT_DEVICE_LOST,
            // The control plane's files were in order when it started.
            StartError::ControlPlane(daemon::DaemonError::Fault(_)) => EXIT_TEMPORARY,
            // The node goes on when the directory is back.
            StartError::TakenAway(_) => EXIT_TEMPORARY,
            StartError::LateFile(_) => EXIT_TEMPORARY,
            _ => EXIT_FAILURE,
        })
    }
}
