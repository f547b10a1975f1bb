//! What the start and `pollux doctor` say about Kerberos, and that a node without it does not need its library.

use super::{NodeFiles, expect, kdc_with};
use harness::kdc::NODE_PRINCIPAL;
use std::fs;

#[test]
fn start_and_doctor_name_what_kerberos_lacks() {
    let Some(kdc) = kdc_with(&[NODE_PRINCIPAL]) else { return };
    let files = NodeFiles::write(&kdc, "node", NODE_PRINCIPAL, "");
    expect(files.command(&kdc, "doctor"), 0, "");
    fs::create_dir(kdc.file("broken")).unwrap();
    fs::write(kdc.file("broken/libgssapi_krb5.so.2"), "").unwrap();
    let module = |old, new| {
        format!(
            "listener.name.plaintext.gssapi.sasl.jaas.config={}",
            kdc.login_module(NODE_PRINCIPAL).replace(old, new)
        )
    };
    let harmless = || "cores=1".to_owned();
    for (variable, set, reason) in [
        (Some(("LD_LIBRARY_PATH", "broken")), harmless(), "install the package libgssapi-krb5-2"),
        (Some(("KRB5RCACHEDIR", "missing")), harmless(), "cannot write its replay cache missing/"),
        (Some(("KAFKA_OPTS", "-Djava.security.krb5.realm=OTHER.TEST")), harmless(), "set default_realm = OTHER.TEST"),
        (None, module(".keytab", ".missing"), "kafka-localhost.missing: No such file"),
        (None, module("kafka/localhost", "kafka/other"), "cannot find a key of kafka/other@POLLUX.TEST"),
        (None, module("useKeyTab=true", ""), "credentials are missing"),
        (None, "sasl.kerberos.principal.to.local.rules=RULE:[1:$1]x".to_owned(), "the rule RULE:[1:$1]x is invalid"),
    ] {
        for (line, code) in [("start", 78), ("doctor", 1)] {
            let mut command = files.command(&kdc, line);
            command.envs(variable).args(["--set", &set]);
            expect(command, code, reason);
        }
    }
    fs::remove_file(kdc.keytab(NODE_PRINCIPAL)).unwrap();
    expect(files.command(&kdc, "start --expect-late-files"), 75, "cannot read the keytab");

    // The JAAS file still has the module, and GSSAPI is still the default between nodes.
    let node = files.spawn(files.command(&kdc, "start --set sasl.enabled.mechanisms=SCRAM-SHA-256")).ready();
    for pid in node.process.pids().unwrap() {
        assert!(!fs::read_to_string(format!("/proc/{pid}/maps")).unwrap().contains("krb5"));
    }
}
