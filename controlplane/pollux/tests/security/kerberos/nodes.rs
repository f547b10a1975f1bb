//! GSSAPI between the nodes of a cluster.

use super::{NodeFiles, expect, finished, kdc_with, pollux, write_client};
use crate::common::{Running, ports, until};
use harness::kdc::{Kdc, NODE_PRINCIPAL};
use std::fs;
use std::process::Command;

/// They have the topic `t`, with a leader on each of them, and renew all logins after 1.5 s.
fn two_voters(kdc: &Kdc) -> [Running; 2] {
    write_client(kdc, "alice", "alice", "");
    let (first, second) = ports();
    let nodes = [("one", 1), ("two", 2)].map(|(name, id)| {
        let settings = format!(
            "node.id={id}\ncontroller.quorum.voters=1@localhost:{first},2@127.0.0.1:{second}\n\
             min.insync.replicas=2\nconnections.max.reauth.ms=1500\nsasl.kerberos.ticket.renew.window.factor=0.4"
        );
        let files = NodeFiles::write(kdc, name, NODE_PRINCIPAL, &settings);
        expect(files.command(kdc, "format --cluster-id cG9sbHV4LXRlc3QtMDAwMA"), 0, "");
        files.spawn(files.command(kdc, "start"))
    });
    let nodes = nodes.map(Running::ready);
    expect(command(kdc, &nodes[0], "topic create t --partitions 2 --replication-factor 2"), 0, "");
    replicate(kdc, &nodes[0]);
    nodes
}

fn command(kdc: &Kdc, node: &Running, line: &str) -> Command {
    pollux(kdc, &format!("{line} -b {} --command-config alice.properties", node.address()))
}

/// A record needs both replicas.
fn replicate(kdc: &Kdc, node: &Running) {
    for line in ["produce t --partition 0", "produce t --partition 1"] {
        until("a replicated record", || finished(command(kdc, node, line), "a record\n").success.then_some(()));
    }
}

#[test]
fn nodes_renew_their_tickets_and_outlast_a_silent_kdc() {
    let Some(kdc) = kdc_with(&["alice"]) else { return };
    kdc.add(NODE_PRINCIPAL, &["-maxlife", "4s"]).unwrap();
    let nodes = two_voters(&kdc);
    let silence = kdc.pause().unwrap();
    until("a login without a ticket", || nodes.iter().find(|node| node.log().contains("in time; check the KDC")));
    assert!(nodes.iter().any(|node| node.metric("reauthentications_total") > 0));
    drop(silence);
    replicate(&kdc, &nodes[0]);
}

#[test]
fn a_node_drops_a_ticket_for_a_key_that_its_peer_has_replaced() {
    let Some(kdc) = kdc_with(&["alice", NODE_PRINCIPAL]) else { return };
    let nodes = two_voters(&kdc);
    kdc.change_key(NODE_PRINCIPAL, &kdc.file("new.keytab")).unwrap();
    fs::rename(kdc.file("new.keytab"), kdc.keytab(NODE_PRINCIPAL)).unwrap();
    until("a refused follower", || nodes.iter().find(|node| node.metric("logins_failed_total") > 0));
    replicate(&kdc, &nodes[0]);
}
