//! What an operator does with the three drives of a broker, while Apache's controllers lead and clients work.

use super::operator::pollux;
use crate::Result;
use crate::cluster::command_line::{invocation, output_of};
use crate::cluster::load::Load;
use crate::commands::invocation::{expect_equal, expect_text};
use crate::commands::topics::column;
use crate::drives::{BrokerDrives, bring_back, take_away};
use crate::topics::wait_until_usable;
use harness::cluster::{Cluster, eventually};
use harness::topics::{assigned, create, creation, summed_offsets};
use serde_json::{Value, json};

pub(super) const DRIVES: usize = 3;
/// Its only replica is on the drive that goes missing.
const SOLE: &str = "on-the-last-drive";
/// It has a replica on each drive.
const SPREAD: &str = "on-each-drive";

fn drives_of(cluster: &mut Cluster, id: i32) -> BrokerDrives {
    let member = cluster.member(id);
    BrokerDrives::new(member.address, &member.log_dirs)
}

fn shown(cluster: &Cluster, id: i32, field: &str) -> Result<Value> {
    Ok(column(&invocation(cluster, &format!("cluster drives --node {id}")).json()?, field))
}

/// The broker must have replicas on each of its drives. The last one keeps its cordon.
pub(super) fn empty_last_drive(cluster: &mut Cluster, id: i32) -> Result<()> {
    let last = drives_of(cluster, id).paths.swap_remove(DRIVES - 1);
    let counts = shown(cluster, id, "replica_count")?;
    if (0..DRIVES).any(|drive| counts[drive].as_u64() < Some(1)) {
        return Err(format!("node {id} leaves a drive empty: {counts}").into());
    }
    expect_text(&output_of(cluster, &format!("cluster drain {id} --drive {last} --execute"))?, "between drives")?;
    expect_equal(&shown(cluster, id, "replica_count")?[DRIVES - 1], &json!(0))?;
    expect_equal(shown(cluster, id, "cordoned")?, json!([false, false, true]))
}

/// Comes before the load. When Apache Kafka 4.4 moves a replica, open transactions may end with INVALID_TXN_STATE.
pub(super) fn empty_drive_of_kafka(cluster: &mut Cluster, id: i32) -> Result<()> {
    let topic = creation(SPREAD, DRIVES as i32, &[("min.insync.replicas", "1")]);
    create(&mut cluster.connect()?, &assigned(topic, vec![vec![id]; DRIVES]))?;
    wait_until_usable(&mut drives_of(cluster, id).raw(), SPREAD, DRIVES as i32)?;
    empty_last_drive(cluster, id)?;
    pollux(cluster, &format!("cluster uncordon {id}"))?;
    pollux(cluster, &format!("topic delete {SPREAD} --yes"))
}

/// Follows `empty_last_drive`. The controller has to know the drive of a replica, to take away only its leader.
pub(super) fn start_without_last_drive(cluster: &mut Cluster, load: &mut Load, id: i32) -> Result<()> {
    let drives = drives_of(cluster, id);
    let last = &drives.paths[DRIVES - 1];
    create(&mut cluster.connect()?, &assigned(creation(SOLE, 1, &[("min.insync.replicas", "1")]), [vec![id]]))?;
    wait_until_usable(&mut drives.raw(), SOLE, 1)?;
    expect_equal(&shown(cluster, id, "replica_count")?[DRIVES - 1], &json!(0))?;
    drives.fill(SOLE, 2)?;
    pollux(cluster, &format!("cluster uncordon {id} --drive {last}"))?;
    drives.move_to(DRIVES - 1, SOLE)?;

    cluster.member(id).stop()?;
    let away = take_away(last)?;
    cluster.member(id).launch()?;
    cluster.member(id).wait_until_ready()?;
    eventually(|| expect_equal(shown(cluster, id, "state")?, json!(["online", "online", "failed"])))?;
    load.wait_for_progress()?;
    eventually(|| expect_equal(cluster.partitions(SOLE)?[0].leader_id, -1))?;

    cluster.member(id).stop()?;
    bring_back(last, &away)?;
    cluster.recover()?;
    drives.wait_for(SOLE, DRIVES - 1, None)?;
    eventually(|| expect_equal(summed_offsets(drives.address, SOLE, 1)?, 0..2))?;
    pollux(cluster, &format!("topic delete {SOLE} --yes"))
}
