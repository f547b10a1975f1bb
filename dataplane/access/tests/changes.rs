//! What a change of the ACLs costs while an older version of them is in use.

use base::Uuid;
use link::ViewAcl;
use pollux_access::{AclOperation, AclResourceType, Acls};

const LITERAL: i8 = 3;
const ALLOW: i8 = 3;

fn acl(topic: &str, user: &str) -> ViewAcl {
    ViewAcl {
        resource_type: AclResourceType::Topic as i8,
        resource_name: topic.to_owned(),
        pattern_type: LITERAL,
        principal: format!("User:{user}"),
        host: "*".to_owned(),
        operation: AclOperation::Read as i8,
        permission_type: ALLOW,
    }
}

/// The bytes that one new ACL and one removal allocate among so many others.
fn bytes_of_a_change(count: u128, acl_of: fn(&str) -> ViewAcl) -> u64 {
    let mut older = Acls::default();
    (0..count).for_each(|number| older.insert(Uuid(number), &acl_of(&number.to_string())));
    let mut newer = older.clone();
    let allocated = allocation_counter::measure(|| {
        newer.insert(Uuid(count), &acl_of("new"));
        newer.remove(Uuid(0));
    });
    assert!(newer != older);
    allocated.bytes_total
}

#[test]
fn a_change_does_not_copy_the_other_acls_of_its_name_or_its_principal() {
    let kinds: [fn(&str) -> ViewAcl; 2] = [|user| acl("shared", user), |topic| acl(topic, "alice")];
    for acl_of in kinds {
        let [few, many] = [500, 5000].map(|count| bytes_of_a_change(count, acl_of));
        assert!(many < 3 * few, "{few} bytes among 500 ACLs, and {many} among 5,000");
    }
}
