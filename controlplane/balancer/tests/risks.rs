//! Plans for brokers whose defaults differ.

use crate::planning::{BALANCE, REQUIRED, grown, seeds, troubled};
use balancer::{
    BalanceGoal, BrokerRole, DiskSpace, Hazard, Inventory, Obstacle, RecordRules, plan_assignments, plan_moves,
};

const USUAL: &str = "log.cleanup.policy=delete log.retention.hours=168 log.retention.bytes=-1 min.insync.replicas=1";
const SHORT: &str = "log.retention.hours=1";

fn value_in(settings: &str, name: &str) -> Option<String> {
    settings.split(' ').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
}

fn defaults(settings: &str) -> Option<RecordRules> {
    Some(RecordRules::of_broker(&|name| value_in(settings, name).or(value_in(USUAL, name))))
}

/// One partition lies on the first brokers. Broker 0 leads it, and is drained.
fn draining(replicas: usize, brokers: &[&str]) -> Inventory {
    let mut inventory = grown(replicas, brokers.len() - replicas, replicas, &[1 << 20]);
    inventory.brokers.iter_mut().zip(brokers).for_each(|(broker, settings)| broker.defaults = defaults(settings));
    inventory.brokers[0].role = BrokerRole::Emptied;
    inventory
}

#[test]
fn only_a_stricter_setting_in_force_holds_a_topic_back() {
    let compact = "cleanup.policy=compact";
    for (source, target, own, expected) in [
        ("log.retention.ms=-1", "", "", "retention.ms would be 604800000 instead of -1"),
        ("log.retention.hours=-1", "log.retention.minutes=1", "", "retention.ms would be 60000 instead of -1"),
        ("log.retention.ms=3600000", SHORT, "", ""),
        (SHORT, "", "", ""),
        ("", SHORT, "retention.ms=5", ""),
        ("", SHORT, compact, ""),
        ("", "log.retention.bytes=9", "retention.ms=-1", "retention.bytes"),
        ("", "log.cleanup.policy=delete,compact", "", "cleanup.policy"),
        ("log.cleanup.policy=compact", "", "", "cleanup.policy"),
        ("log.cleanup.policy=compact,delete", "", "", ""),
        ("", "log.cleaner.delete.retention.ms=1", compact, "delete.retention.ms"),
        ("", "log.cleaner.delete.retention.ms=1", "", ""),
        ("", "log.cleaner.min.compaction.lag.ms=0", compact, "min.compaction.lag.ms"),
        ("message.max.bytes=10", "message.max.bytes=9", "", "max.message.bytes"),
        ("", "max.decompressed.message.bytes=9", "", "max.decompressed.message.bytes"),
        ("", "max.decompressed.message.bytes=2147483639", "", ""),
        ("log.message.timestamp.type=LogAppendTime", "", "", "message.timestamp.type"),
        ("", "log.message.timestamp.before.max.ms=9", "", "message.timestamp.before.max.ms"),
        ("", "log.message.timestamp.after.max.ms=9", "", "message.timestamp.after.max.ms"),
        ("", "log.message.timestamp.after.max.ms=9", "message.timestamp.type=LogAppendTime", ""),
        ("", "min.insync.replicas=2", "", "min.insync.replicas"),
        ("min.insync.replicas=2", "", "", ""),
    ] {
        let mut inventory = draining(1, &[source, target]);
        let topic = inventory.partitions[0].name.topic.clone();
        inventory.topic_rules.insert(topic, RecordRules::of_topic(&|name| value_in(own, name)));
        let plan = plan_moves(&inventory, REQUIRED);
        let context = format!("{source} to {target} with {own}: {plan:?}");
        let held = usize::from(!expected.is_empty());
        assert_eq!([plan.risks.len(), plan.blocked.len(), plan.moves.len()], [held, held, 1 - held], "{context}");
        assert!(plan.risks.iter().all(|risk| risk.hazard.to_string().starts_with(expected)), "{context}");
        let forced = plan_moves(&inventory, BalanceGoal { takes_risks: true, ..REQUIRED });
        assert!(forced.moves.len() == 1 && forced.risks == plan.risks, "{context}");
    }
}

#[test]
fn a_shorter_expiry_holds_back_only_the_topic_of_its_coordinator() {
    for (topic, setting, held) in [
        ("__consumer_offsets", "offsets.retention.minutes", 1),
        ("__transaction_state", "transactional.id.expiration.ms", 1),
        ("orders", "offsets.retention.minutes", 0),
    ] {
        let mut inventory = draining(1, &[&format!("{setting}=10"), &format!("{setting}=9")]);
        inventory.partitions[0].name.topic = topic.into();
        assert_eq!(plan_moves(&inventory, REQUIRED).blocked.len(), held, "{topic}");
    }
}

#[test]
fn the_survivors_stand_for_a_dead_source() {
    let mut inventory = draining(2, &["", "", SHORT, ""]);
    inventory.brokers[0].defaults = None;
    inventory.partitions[0].state.leader = Some(1);
    inventory.partitions[0].state.in_sync = vec![1];
    assert!(plan_moves(&inventory, REQUIRED).moves[0].added().eq([3]));
    inventory.brokers[3].role = BrokerRole::Kept;
    assert_eq!(plan_moves(&inventory, REQUIRED).blocked[0].1, Obstacle::StricterSettings);
    inventory.brokers[1].defaults = defaults(SHORT);
    assert!(plan_moves(&inventory, REQUIRED).moves[0].added().eq([2]));
    inventory.brokers[1].defaults = None;
    let plan = plan_moves(&inventory, REQUIRED);
    assert!(plan.moves.is_empty() && plan.risks.first().unwrap().hazard == Hazard::Unknown);
}

#[test]
fn fewer_replicas_keep_the_one_with_the_history() {
    let mut inventory = draining(2, &["", SHORT]);
    inventory.partitions[0].wanted_replicas = Some(1);
    let plan = plan_moves(&inventory, REQUIRED);
    assert!(plan.moves.is_empty() && plan.blocked[0].1 == Obstacle::StricterSettings);
    inventory.brokers[0].role = BrokerRole::Open;
    assert_eq!(plan_moves(&inventory, REQUIRED).moves[0].to, [0]);
}

#[test]
fn no_plan_gives_a_stricter_broker_a_replica_or_a_leadership() {
    for (seed, mut random) in seeds() {
        let mut inventory = troubled(&mut random);
        let hours: Vec<u64> = inventory.brokers.iter().map(|_| random.below(3)).collect();
        for (broker, hours) in inventory.brokers.iter_mut().zip(&hours) {
            broker.defaults = defaults(&format!("log.retention.hours={hours}"));
        }
        for planned in plan_moves(&inventory, BALANCE).moves {
            let state = &inventory.partitions.iter().find(|it| it.name == planned.name).unwrap().state;
            let longest = planned.from.iter().map(|id| hours[*id as usize]).max().unwrap();
            let elected = Some(planned.to[0]).filter(|id| state.in_sync.contains(id) && state.leader != Some(*id));
            assert!(planned.added().chain(elected).all(|id| hours[id as usize] >= longest), "seed {seed}: {planned:?}");
        }
    }
}

#[test]
fn chosen_replicas_keep_their_order_and_are_checked() {
    let mut inventory = draining(2, &["", "", "", SHORT, ""]);
    inventory.brokers[0].role = BrokerRole::Open;
    inventory.brokers[4].space = Some(DiskSpace { free: 1000, total: 1 << 30 });
    inventory.partitions[0].state.in_sync = vec![0];
    let outcome = |replicas: &[i32], takes_risks| {
        let assignments = [(inventory.partitions[0].name.clone(), replicas.to_vec())].into();
        let plan = plan_assignments(&inventory, &assignments, takes_risks);
        (plan.moves.first().map(|it| it.to.clone()), plan.blocked.first().map(|(_, obstacle)| *obstacle))
    };
    assert_eq!(outcome(&[0, 1], false), (None, None));
    assert_eq!(outcome(&[2, 1, 0], false), (Some(vec![2, 1, 0]), None));
    assert_eq!(outcome(&[0], false), (Some(vec![0]), None));
    assert_eq!(outcome(&[1], false), (None, Some(Obstacle::NotInSync)));
    assert_eq!(outcome(&[2, 4], true), (None, Some(Obstacle::NoSpace)));
    assert_eq!(outcome(&[2, 3], false), (None, Some(Obstacle::StricterSettings)));
    assert_eq!(outcome(&[2, 3], true), (Some(vec![2, 3]), None));
}
