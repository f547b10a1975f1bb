//! Why the control plane cannot start from a directory.

use quorum::QuorumLoadError;

#[derive(Debug, thiserror::Error)]
pub enum ControlPlaneStartError {
    #[error(transparent)]
    Load(#[from] QuorumLoadError),
    #[error(
        "this node is one of the voters {0}, but it is not configured as a controller with peers: give it the role \
         controller in process.roles, a controller listener, and the quorum settings of its cluster. If it was removed \
         from the voters while it was stopped, start it once as a controller, so that it learns of that"
    )]
    VoterWithoutListener(String),
    #[error(
        "the metadata log names the voters {0}, and this node and directory are none of them: set \
         controller.quorum.bootstrap.servers, or put back the meta.properties that belongs to this log"
    )]
    OtherVoters(String),
    #[error(transparent)]
    Records(image::MetadataLoadError),
}
