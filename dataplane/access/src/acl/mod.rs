//! Access control lists (ACLs), with the meaning that Kafka's StandardAuthorizer gives them.

pub(crate) mod acls;
pub(crate) mod host;
mod rule;
pub(crate) mod terms;
