//! Each way in which a command logs in.

use super::{NodeFiles, expect, kdc_with, pollux, write_client};
use std::fs;

const SETTINGS: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                        super.users=User:admin\nsasl.kerberos.principal.to.local.rules=RULE:[2:$1-$2]/L,DEFAULT";
/// Commands first ask for `broker/localhost`, as Java would, and then for this.
const BROKER: &str = "broker/127.0.0.1";
const SERVICE: &str = "sasl.kerberos.service.name=broker";

#[test]
fn commands_log_in_and_acls_see_the_mapped_name() {
    let Some(kdc) = kdc_with(&[BROKER, "admin", "Alice/Ops", "no/such/rule"]) else { return };
    let files = NodeFiles::write(&kdc, "node", BROKER, SETTINGS);
    let mut start = files.command(&kdc, "start");
    start.env("KRB5_CONFIG", "missing.conf").env("KAFKA_OPTS", "-Djava.security.krb5.conf=krb5.conf");
    let node = files.spawn(start).ready();
    let command = |line: &str| pollux(&kdc, &format!("{line} --bootstrap-server {}", node.address()));
    let with_file = |line: &str, name: &str| command(&format!("{line} --command-config {name}.properties"));
    let with_ticket = |line: &str| command(&format!("{line} --sasl-mechanism gssapi -X {SERVICE}"));

    write_client(&kdc, "admin", "admin", SERVICE);
    expect(with_file("acl create alice-ops --producer --consumer --topic orders --group g", "admin"), 0, "");
    expect(with_file("topic create orders", "admin"), 0, "");
    expect(with_ticket("topic list"), 1, "run kinit");
    kdc.kinit("Alice/Ops").unwrap();
    expect(with_ticket("produce orders"), 0, "");
    expect(with_ticket("topic create other"), 1, "");
    files.expect_audited(&kdc, "\"User:alice-ops\"");
    expect(with_ticket("topic list --user alice"), 2, "remove --user");
    expect(command("topic list --sasl-mechanism GSSAPI"), 1, "check sasl.kerberos.service.name");

    let write = |text: String| {
        fs::write(kdc.file("c.properties"), "security.protocol=SASL_PLAINTEXT\n".to_owned() + &text).unwrap()
    };
    write(format!(
        "{SERVICE}\nsasl.mechanisms=GSSAPI\nsasl.kerberos.keytab=admin.keytab\nsasl.kerberos.principal=admin"
    ));
    expect(with_file("perf produce --topic other --create-topic --num-records 3 --record-size 9", "c"), 0, "3 records");
    expect(with_file("backup run copy", "c"), 0, "");
    fs::rename(kdc.file("tickets"), kdc.file("own-tickets")).unwrap();
    let module = "com.sun.security.auth.module.Krb5LoginModule required useTicketCache=true serviceName=broker";
    write(format!("sasl.jaas.config={module} ticketCache=own-tickets;"));
    expect(with_file("consume orders --count 1", "c"), 0, "a record");

    write_client(&kdc, "unmapped", "no/such/rule", SERVICE);
    expect(with_file("topic list", "unmapped"), 1, "SASL_AUTHENTICATION_FAILED");
    files.expect_audited(&kdc, "one or two components");
}
