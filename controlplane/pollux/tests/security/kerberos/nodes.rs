//! GSSAPI between the nodes of a cluster.

use super::{NodeFiles, expect, finished, kdc_with, pollux, write_client};
use crate::common::{Running, ports, until};
use harness::kdc::NODE_PRINCIPAL;
use std::fs;

#[test]
fn two_voters_replicate_beyond_their_first_tickets_a_silent_kdc_and_a_new_key() {
    let Some(kdc) = kdc_with(&["alice"]) else { return };
    kdc.add(NODE_PRINCIPAL, &["-maxlife", "4s"]).unwrap();
    write_client(&kdc, "alice", "alice", "");
    let (first, second) = ports();
    let nodes = [("one", 1), ("two", 2)].map(|(name, id)| {
        let settings = format!(
            "node.id={id}\ncontroller.quorum.voters=1@localhost:{first},2@127.0.0.1:{second}\n\
             min.insync.replicas=2\nconnections.max.reauth.ms=1500\nsasl.kerberos.ticket.renew.window.factor=0.4"
        );
        let files = NodeFiles::write(&kdc, name, NODE_PRINCIPAL, &settings);
        expect(files.command(&kdc, "format --cluster-id cG9sbHV4LXRlc3QtMDAwMA"), 0, "");
        files.spawn(files.command(&kdc, "start"))
    });
    let nodes = nodes.map(Running::ready);
    let command = |line| pollux(&kdc, &format!("{line} -b {} --command-config alice.properties", nodes[0].address()));
    expect(command("topic create t --partitions 2 --replication-factor 2"), 0, "");
    // Each partition has its leader on another node, and a record needs both replicas.
    let replicate = || {
        for line in ["produce t --partition 0", "produce t --partition 1"] {
            until("a replicated record", || finished(command(line), "a record\n").success.then_some(()));
        }
    };
    replicate();

    let silence = kdc.pause().unwrap();
    until("a login without a ticket", || nodes.iter().find(|node| node.log().contains("in time; check the KDC")));
    assert!(nodes.iter().all(|node| node.metric("reauthentications_total") > 0));
    kdc.change_key(NODE_PRINCIPAL, &kdc.file("new.keytab")).unwrap();
    fs::rename(kdc.file("new.keytab"), kdc.keytab(NODE_PRINCIPAL)).unwrap();
    drop(silence);
    replicate();
}
