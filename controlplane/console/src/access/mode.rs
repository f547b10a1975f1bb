//! What the operator lets visitors do. The cluster checks the rights of each visitor in addition.

use crate::failure::Failure;
use client::ClientConfig;

#[derive(clap::Args, Clone, Copy, Debug)]
pub(crate) struct ModeOptions {
    /// Refuse every change, whatever rights a visitor has.
    #[arg(long)]
    read_only: bool,
    /// Let visitors delete and trim topics, and change users and ACLs, although the console has no login.
    #[arg(long, conflicts_with = "read_only")]
    allow_destructive: bool,
}

/// What a route does to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Reads,
    Changes,
    /// It deletes records, or decides who gets in.
    Destroys,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    ReadOnly,
    /// Refuses what destroys. It has the name of the option that would allow it.
    Careful(&'static str),
    Full,
}

impl ModeOptions {
    pub fn is_read_only(self) -> bool {
        self.read_only
    }

    pub fn mode(self, has_login: bool, is_beside_node: bool) -> Mode {
        match self {
            ModeOptions { read_only: true, .. } => Mode::ReadOnly,
            _ if has_login || self.allow_destructive => Mode::Full,
            _ if is_beside_node => Mode::Careful("--console-allow-destructive"),
            _ => Mode::Careful("--allow-destructive"),
        }
    }
}

impl Mode {
    pub fn permit(self, effect: Effect) -> Result<(), Failure> {
        match (self, effect) {
            (_, Effect::Reads) | (Mode::Full, _) | (Mode::Careful(_), Effect::Changes) => Ok(()),
            (Mode::ReadOnly, _) => Err(Failure::Disabled("This console is read-only.".into())),
            (Mode::Careful(option), Effect::Destroys) => Err(Failure::Disabled(format!(
                "This console has no login, so it does not delete or trim topics, or change users or ACLs. \
                 To allow that for all visitors, start it with {option}."
            ))),
        }
    }
}

/// In a read-only console, not even a route that is wrongly marked as reading can change the cluster.
pub(super) fn restrict(config: ClientConfig, is_read_only: bool) -> ClientConfig {
    if is_read_only { config.read_only() } else { config }
}
