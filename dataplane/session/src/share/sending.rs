//! Addresses the notes and the commands about share sessions to their cores.

use crate::outputs::Effects;
use crate::share::notes::{Content, ShareSessionNote, ToConnection, ToRegistry, Verdict};
use base::CoreId;
use handoff::{Command, PendingRequestId, ShareCommand};

/// The core that has the registry.
const REGISTRY_CORE: CoreId = CoreId(0);

pub(super) fn tell_registry(effects: &mut Effects, connection: PendingRequestId, note: ToRegistry) {
    let note = ShareSessionNote { connection, content: Content::ToRegistry(note) };
    effects.outputs.share_notes.push((REGISTRY_CORE, note));
}

pub(super) fn tell_connection(effects: &mut Effects, connection: PendingRequestId, note: ToConnection) {
    let note = ShareSessionNote { connection, content: Content::ToConnection(note) };
    effects.outputs.share_notes.push((connection.core, note));
}

pub(super) fn tell_verdict(effects: &mut Effects, connection: PendingRequestId, verdict: Verdict) {
    tell_connection(effects, connection, ToConnection::Verdict(verdict));
}

pub(super) fn tell_all_cores(effects: &mut Effects, cores: u16, command: impl Fn() -> ShareCommand) {
    effects.outputs.commands.extend((0..cores).map(|core| (CoreId(core), Command::Share(command()))));
}
