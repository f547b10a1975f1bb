//! What a client sees of the cluster, and the requests that ask about it.

pub(crate) mod client_view;
pub(crate) mod own_answers;
pub(crate) mod recent_topics;
pub(crate) mod view_requests;
