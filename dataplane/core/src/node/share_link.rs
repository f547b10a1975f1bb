//! Carries what share groups need between the control plane and the cores.

use crate::context::CoreContext;
use crate::mesh::message::{CoreMessage, StorageMessage};
use crate::node::control_plane_link::ControlPlaneLink;
use crate::node::coordinator_requests::CoordinatorRequests;
use handoff::{Command, Internal};
use link::{ShareAnswer, ShareCall, ShareToControlPlane, ShareToDataplane, ToControlPlane};
use net::Streams;
use offload::Offload;
use session::core_of_forward;
use share::SharePartitions;
use view::View;

/// While the control plane is away or does not read, the calls fail at once.
pub(crate) fn send_share_calls(
    core: &mut CoreContext<impl Streams, impl Offload>,
    link: &mut ControlPlaneLink,
    calls: Vec<ShareCall>,
) {
    if link.takes_questions() {
        link.stage(&ToControlPlane::Share(ShareToControlPlane::Calls(calls)));
    } else {
        calls.iter().for_each(|call| send_answer(core, SharePartitions::unanswered(call.id)));
    }
}

pub(crate) fn on_share_message(
    core: &mut CoreContext<impl Streams, impl Offload>,
    view: &View,
    requests: &mut CoordinatorRequests,
    message: ShareToDataplane,
) {
    match message {
        ShareToDataplane::Answers(answers) => answers.into_iter().for_each(|answer| send_answer(core, answer)),
        ShareToDataplane::ListEnds { id, partitions } => {
            for (to, command) in requests.list_ends_commands(view, id, partitions) {
                core.mesh.send(to, CoreMessage::Command(command));
            }
        }
        ShareToDataplane::Prune { partition, expected_epoch, before } => {
            let Some(owner) = view.core_of(partition) else { return };
            let prune = Internal::Prune { partition, expected_epoch, before };
            core.mesh.send(owner, CoreMessage::Command(Command::Internal(prune)));
        }
    }
}

fn send_answer(core: &mut CoreContext<impl Streams, impl Offload>, answer: ShareAnswer) {
    core.mesh.send(core_of_forward(answer.id), CoreMessage::Storage(StorageMessage::ShareAnswer(answer)));
}
