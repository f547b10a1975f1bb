//! Decides how to register a run of the data plane, so that it never leads a partition under an epoch of another run
//! (controlplane/README.md rule 3). Each run that serves has its own broker epoch, so the controller knows which was the last.

use crate::broker::older_copies::LastRun;
use crate::broker::requests::is_of_other_node;
use crate::broker::run_record::RunRecord;
use base::Uuid;
use image::BrokerRegistration;
use link::DataplaneHello;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// The same run is connected again. Its registration stays, and the broker is not fenced.
    Keep,
    /// The first run under a registration that has not served yet. The registration stays, because a recovered quorum
    /// has its broker in ISRs, and a new one would leave them. The broker is fenced until it has placed its replicas.
    Fence,
    /// The broker registers under another incarnation id. The old registration is fenced before.
    Register {
        /// The incarnation id that the run file has. The node failed before it could register under this id.
        chosen: Option<Uuid>,
        previous_epoch: Option<i64>,
    },
}

/// Decides from the broker's registration in the metadata, the last run of the data plane, and the hello of the run
/// that is connected now.
pub(crate) fn decide(
    registered: Option<&BrokerRegistration>,
    last: Option<&RunRecord>,
    hello: &DataplaneHello,
) -> Decision {
    let is_same_run = last.is_some_and(|last| last.run == hello.run_id);
    match (registered, last) {
        (None, Some(last)) if is_same_run => {
            Decision::Register { chosen: Some(last.incarnation), previous_epoch: None }
        }
        // The device was replaced.
        (Some(registered), _) if !is_same_run && is_of_other_node(registered, hello) => {
            Decision::Register { chosen: None, previous_epoch: None }
        }
        (Some(registered), Some(last)) if registered.incarnation == last.incarnation => match is_same_run {
            // After a controlled shutdown, a broker needs a new registration (KIP-631).
            true if !registered.in_controlled_shutdown => Decision::Keep,
            false if may_have_lost(registered, last, hello) => {
                Decision::Register { chosen: None, previous_epoch: None }
            }
            false if last.is_first_start && is_still_valid(registered, hello) => Decision::Fence,
            _ => Decision::Register { chosen: None, previous_epoch: Some(registered.epoch.0) },
        },
        // The run file was written for this run, but the node failed before the registration.
        (Some(_), Some(last)) if is_same_run => {
            Decision::Register { chosen: Some(last.incarnation), previous_epoch: last.previous_epoch }
        }
        // As before, and the data plane has restarted since without a loss. The stop of the old registration stays clean.
        (Some(registered), Some(last))
            if last.previous_epoch == Some(registered.epoch.0) && !may_have_lost(registered, last, hello) =>
        {
            Decision::Register { chosen: Some(last.incarnation), previous_epoch: last.previous_epoch }
        }
        // The broker is new, or its registration belongs to an unknown one, perhaps one of Apache Kafka.
        _ => Decision::Register { chosen: None, previous_epoch: None },
    }
}

/// The last run may have lost acknowledged records. Its replicas then have to leave the ISR and the eligible leader
/// replicas.
fn may_have_lost(registered: &BrokerRegistration, last: &RunRecord, hello: &DataplaneHello) -> bool {
    let was_unflushed = last.is_unflushed || (hello.durability_cache && !hello.clean_stop);
    let last_run = LastRun { registered: Some(registered), record: Some(last) };
    let is_copy = last_run.is_only_drive_older(hello) || last_run.has_copy_of_crashed_run(hello);
    hello.damaged || is_copy || (was_unflushed && hello.boot_id != last.boot_id)
}

/// Whether the broker was not shut down, and has the drives of its registration, without damage.
fn is_still_valid(registered: &BrokerRegistration, hello: &DataplaneHello) -> bool {
    let known = &registered.directories;
    let is_same = hello.working_drives().count() == known.len() && hello.working_drives().all(|id| known.contains(&id));
    let is_intact = hello.drives.iter().all(|drive| !drive.is_damaged);
    !registered.in_controlled_shutdown && is_intact && (is_same || known.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dataplane::link_end::tests::hello;
    use wire::messages::RegisterBrokerRecord;

    const EPOCH: i64 = 40;

    fn registered(incarnation: u128, in_controlled_shutdown: bool) -> BrokerRegistration {
        BrokerRegistration::from_record(&RegisterBrokerRecord {
            incarnation_id: Uuid(incarnation),
            broker_epoch: EPOCH,
            in_controlled_shutdown,
            ..Default::default()
        })
    }

    fn last(run: u128, incarnation: u128) -> RunRecord {
        let boot_id = "boot".to_owned();
        RunRecord {
            run: Uuid(run),
            boot_id,
            incarnation: Uuid(incarnation),
            previous_epoch: Some(7),
            ..RunRecord::default()
        }
    }

    #[test]
    fn a_clean_stop_of_a_run_that_never_registered_hides_no_power_cut() {
        let hello = DataplaneHello { boot_id: "later".to_owned(), durability_cache: true, clean_stop: true, ..run(3) };
        let decision =
            |is_unflushed| decide(Some(&registered(9, false)), Some(&RunRecord { is_unflushed, ..last(1, 9) }), &hello);
        assert_eq!(decision(true), Decision::Register { chosen: None, previous_epoch: None });
        assert_eq!(decision(false), new_incarnation(Some(EPOCH)));
    }

    #[test]
    fn a_crash_before_the_registration_keeps_a_clean_stop_clean() {
        let last = RunRecord { previous_epoch: Some(EPOCH), ..last(2, 10) };
        let expected = Decision::Register { chosen: Some(Uuid(10)), previous_epoch: Some(EPOCH) };
        assert_eq!(decide(Some(&registered(9, true)), Some(&last), &run(3)), expected);
    }

    fn run(id: u128) -> DataplaneHello {
        DataplaneHello { run_id: Uuid(id), boot_id: "boot".to_owned(), ..hello() }
    }

    fn new_incarnation(previous_epoch: Option<i64>) -> Decision {
        Decision::Register { chosen: None, previous_epoch }
    }

    #[test]
    fn each_combination_has_a_decision() {
        let (active, stopped) = (registered(1000, false), registered(1000, true));
        let (same, other, interrupted) = (last(1, 1000), last(2, 1000), last(1, 2000));
        let chosen = |previous_epoch| Decision::Register { chosen: Some(Uuid(2000)), previous_epoch };
        let cases = [
            (None, None, new_incarnation(None)),
            (None, Some(&interrupted), chosen(None)),
            (None, Some(&other), new_incarnation(None)),
            (Some(&active), None, new_incarnation(None)),
            (Some(&active), Some(&same), Decision::Keep),
            (Some(&active), Some(&other), new_incarnation(Some(EPOCH))),
            (Some(&active), Some(&interrupted), chosen(Some(7))),
            (Some(&active), Some(&last(2, 2000)), new_incarnation(None)),
            (Some(&stopped), Some(&same), new_incarnation(Some(EPOCH))),
            (Some(&stopped), Some(&other), new_incarnation(Some(EPOCH))),
        ];
        for (registered, last, expected) in cases {
            assert_eq!(decide(registered, last, &run(1)), expected, "{registered:?} {last:?}");
        }
    }

    #[test]
    fn a_first_start_keeps_its_registration_unless_it_has_other_drives_or_a_damaged_one() {
        let known = BrokerRegistration { directories: vec![Uuid(11), Uuid(12)], ..registered(1000, false) };
        let decision = |ids: &[u128], is_damaged| {
            let drives = ids.iter().map(|id| link::Drive { id: Uuid(*id), is_damaged, ..Default::default() }).collect();
            let first = RunRecord { is_first_start: true, ..last(2, 1000) };
            decide(Some(&known), Some(&first), &DataplaneHello { drives, ..run(1) })
        };
        assert_eq!(decision(&[12, 11], false), Decision::Fence);
        for (ids, is_damaged) in [(&[11, 12][..], true), (&[11, 13], false), (&[11], false), (&[11, 12, 13], false)] {
            assert_eq!(decision(ids, is_damaged), new_incarnation(Some(EPOCH)), "{ids:?}");
        }
    }

    #[test]
    fn a_run_after_a_loss_registers_as_unclean() {
        let (active, other, same) = (registered(1000, false), last(2, 1000), last(1, 1000));
        let damaged = DataplaneHello { damaged: true, ..run(1) };
        assert_eq!(decide(Some(&active), Some(&other), &damaged), new_incarnation(None));
        assert_eq!(
            decide(Some(&active), Some(&same), &damaged),
            Decision::Keep,
            "the decision was made when this run started"
        );
        let rebooted = DataplaneHello { durability_cache: true, boot_id: "another".into(), ..run(1) };
        assert_eq!(decide(Some(&active), Some(&other), &rebooted), new_incarnation(None));
        for kept in [
            DataplaneHello { clean_stop: true, ..rebooted.clone() },
            DataplaneHello { durability_cache: false, ..rebooted.clone() },
            DataplaneHello { boot_id: "boot".into(), ..rebooted.clone() },
        ] {
            assert_eq!(decide(Some(&active), Some(&other), &kept), new_incarnation(Some(EPOCH)), "{kept:?}");
        }
        let stopped = registered(1000, true);
        assert_eq!(decide(Some(&stopped), Some(&other), &rebooted), new_incarnation(None));
    }
}
