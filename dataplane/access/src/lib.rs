//! Who may do what, and how much: ACLs, quotas and the audit log.
#![forbid(unsafe_code)]
