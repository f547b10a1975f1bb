//! The settings of Kafka's StandardAuthorizer.

use crate::java;
use crate::value::SettingTexts;

pub(crate) const AUTHORIZER_CLASS: &str = "authorizer.class.name";
pub(crate) const SUPER_USERS: &str = "super.users";
pub(crate) const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AuthorizerSettings {
    /// Principals such as `User:admin`, who may do everything.
    pub super_users: Vec<String>,
    pub allow_everyone_if_no_acl_found: bool,
}

impl AuthorizerSettings {
    /// None if the file names no authorizer.
    pub(crate) fn read(file: &SettingTexts) -> Option<AuthorizerSettings> {
        let text = |name: &str| file.get(name).map_or("", |text| java::trim(text));
        let super_users = text(SUPER_USERS).split(';').map(java::trim).filter(|user| !user.is_empty());
        (!text(AUTHORIZER_CLASS).is_empty()).then(|| AuthorizerSettings {
            super_users: super_users.map(str::to_owned).collect(),
            allow_everyone_if_no_acl_found: text(ALLOW_EVERYONE).eq_ignore_ascii_case("true"),
        })
    }
}
