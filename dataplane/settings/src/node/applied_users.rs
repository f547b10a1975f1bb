//! The dynamic defaults of the cluster in which `pollux user apply` remembers the users and ACLs that it has created.

const PREFIX: &str = "applied.user.";

pub fn applied_user_setting(user: &str) -> String {
    format!("{PREFIX}{user}")
}

/// The user that a setting with this name is about.
pub fn applied_user(name: &str) -> Option<&str> {
    name.strip_prefix(PREFIX)
}
