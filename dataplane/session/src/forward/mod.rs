//! Requests that go to the control plane, and their responses while it is down.

pub(crate) mod forwarded_requests;
pub(crate) mod link_credit;
pub(crate) mod unavailable_response;
