//! A separate controller whose kernel has no route to the ports of the brokers.

use crate::common::until;
use harness::cluster::{Addressing, Cluster, ClusterOptions, NodePlan, Product, Quorum, Roles};
use harness::network_namespace::NetworkNamespace;
use std::process::Command;

const CONTROLLER: i32 = 1;
const SETTINGS: [&str; 4] =
    ["balance.auto=true", "balance.absence.ms=4000", "broker.heartbeat.interval.ms=200", "min.insync.replicas=1"];

#[test]
fn a_controller_without_a_route_fills_a_new_broker() {
    if !NetworkNamespace::new().is_ok_and(|made| made.run("ethtool --version").is_ok()) {
        return println!("skipped: links between network namespaces need root, iproute2 and ethtool");
    }
    let settings = SETTINGS.map(str::to_owned).into();
    let options =
        ClusterOptions { namespaces: Some(Addressing::Ipv4), settings, ..ClusterOptions::of(Product::Pollux) };
    let mut cluster = Cluster::empty(&options).unwrap();
    let plan = |id, roles| NodePlan {
        program: Some(env!("CARGO_BIN_EXE_pollux").into()),
        ..NodePlan::new(id, Product::Pollux, roles, Quorum::Standalone)
    };
    cluster.add(&plan(CONTROLLER, Roles::Controller)).unwrap();
    // The controller's settings are written, so it does not use its card. But it loses its route to the others.
    (1..=3).for_each(|id| cluster.network.as_mut().unwrap().add_card(id).unwrap());
    cluster.add(&plan(2, Roles::Broker)).unwrap();
    cluster.recover().unwrap();
    cluster.create_topic("t", 6, &[]).unwrap();

    let port = cluster.member(2).address.ip().to_string();
    let prefix = &cluster.member(CONTROLLER).prefix;
    let route = Command::new(&prefix[0]).args(&prefix[1..]).args(["ip", "route", "get", &port]).output().unwrap();
    assert!(String::from_utf8_lossy(&route.stderr).contains("No route to host"), "{route:?}");

    cluster.add(&plan(3, Roles::Broker)).unwrap();
    cluster.recover().unwrap();
    until("three partitions on the new broker", || {
        let partitions = cluster.partitions("t").ok()?;
        (partitions.iter().filter(|partition| partition.replica_nodes == [3]).count() == 3).then_some(())
    });
    cluster.ensure_no_crash().unwrap();
}
