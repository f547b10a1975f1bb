//! Compares decisions with Kafka's StandardAuthorizer, and throttle times with its ClientQuotaManager. Needs Java, and a
//! folder with Kafka's jars: `KAFKA_LIBS=... cargo test -p pollux-access kafka -- --nocapture`.

use base::{Monotonic, Principal, Random, SortedMap, Uuid};
use link::ViewAcl;
use pollux_access::*;
use std::path::Path;
use std::process::Command;
use wire::ApiKey;

const ACL_SETS: u64 = 2000;
const QUOTA_SETS: u64 = 100;

const NAMES: &[&str] = &["*", "*", "a", "ab", "abc", "abd", "b", "a*", "aä", "aöb", "hard", "kafka", "kafka-cluster"];
const PRINCIPALS: &[&str] =
    &["User:alice", "User:alice", "User:alice", "User:*", "User:Alice", "Group:alice", "Group:*"];
const ADDRESSES: &[&str] = &["10.0.0.1", "10.0.0.0", "10.0.0.255", "10.0.1.1", "::ffff:10.0.0.1", "::1", "fd00::a"];
const HOSTS: &str = "10.0.0.1 10.0.0.01 localhost ::1 0:0:0:0:0:0:0:1 fd00:0:0:0:0:0:0:a FD00:0:0:0:0:0:0:A \
    0:0:0:0:0:ffff:a00:1 10.0.0.0/24 10.0.0.7/23 010.0.0.1/32 10.0.0.0/08 0.0.0.0/0 10.0.0.0/33 10.0.0.0/+8 10.0.0.0/008 \
    10.0.0/24 10.0.0.256/8 ::/0 FD00::/8 [fd00::]/64 fd00::%1/64 fd00::/+64 ::1/128 ::1/129 ::ffff:10.0.0.0/120 / ::/";

/// Commands for `Oracle.java`, each with our own answer.
#[derive(Default)]
struct Script(Vec<(String, String)>);

impl Script {
    fn tell(&mut self, command: String) {
        self.ask(command, "");
    }

    fn ask(&mut self, command: String, ours: impl ToString) {
        self.0.push((command, ours.to_string()));
    }
}

fn pick<T: Copy>(random: &mut Random, among: &[T]) -> T {
    among[random.below(among.len() as u64) as usize]
}

fn random_acl(random: &mut Random, resource_type: i8) -> ViewAcl {
    let hosts: Vec<&str> = HOSTS.split(' ').collect();
    let any_operation = 2 + random.below(14) as i8;
    ViewAcl {
        resource_type: pick(random, &[resource_type, resource_type, AclResourceType::Topic as i8]),
        resource_name: pick(random, NAMES).into(),
        pattern_type: pick(random, &[3, 4]),
        principal: pick(random, PRINCIPALS).into(),
        host: if random.chance(1, 2) { "*" } else { pick(random, &hosts) }.into(),
        operation: pick(random, &[2, 4, any_operation, any_operation]),
        permission_type: pick(random, &[2, 3, 3]),
    }
}

fn random_acls(script: &mut Script, random: &mut Random, resource_type: i8) -> Acls {
    let mut acls = Acls::default();
    let mut added = Vec::new();
    for _ in 0..random.below(24) {
        let acl = random_acl(random, resource_type);
        if !added.contains(&acl) {
            let id = added.len();
            let ViewAcl { resource_type, resource_name, pattern_type, principal, host, operation, permission_type } =
                &acl;
            let pattern = format!("{resource_type}|{resource_name}|{pattern_type}");
            script.tell(format!("add|{id}|{pattern}|{principal}|{host}|{operation}|{permission_type}"));
            acls.insert(Uuid(id as u128), &acl);
            added.push(acl);
        }
    }
    for id in (0..added.len()).filter(|_| random.chance(1, 5)) {
        script.tell(format!("remove|{id}"));
        acls.remove(Uuid(id as u128));
    }
    acls
}

fn add_acl_set(script: &mut Script, random: &mut Random) {
    use AclResource::*;
    let kinds: [fn(&'static str) -> AclResource<'static>; 7] =
        [Topic, Topic, Group, TransactionalId, DelegationToken, User, |_| Cluster];
    let resource = pick(random, &kinds);
    let resource_type = resource("").resource_type() as i8;
    let super_user = pick(random, &["User:root", "User:root", "User:Alice", "User:*"]);
    let allows_without_acl = random.chance(1, 3);
    script.tell(format!("authorizer|{super_user}|{allows_without_acl}"));
    let acls = random_acls(script, random, resource_type);
    let authorizer = Authorizer::standard([super_user.to_owned()], allows_without_acl).with_acls(&acls);
    for _ in 0..3 {
        let principal =
            Principal::new(pick(random, &["User", "User", "Group"]), pick(random, &["alice", "alice", "Alice"]));
        let address = pick(random, ADDRESSES);
        script.tell(format!("caller|{}|{}|{address}", principal.kind(), principal.name()));
        let caller = Caller { principal, address: address.parse().unwrap() };
        for _ in 0..3 {
            let resource = resource(pick(random, NAMES));
            let ours = authorizer.rights(ApiKey::Metadata, caller.clone()).authorized_operations(resource);
            script.ask(format!("operations|{resource_type}|{}", resource.name()), ours);
        }
        for (api, operation) in
            [(ApiKey::InitProducerId, AclOperation::Write), (ApiKey::Metadata, AclOperation::Describe)]
        {
            let ours = authorizer.rights(api, caller.clone()).allows_some(operation, AclResourceType::Topic);
            script.ask(format!("some|{}|{}", operation as i8, AclResourceType::Topic as i8), ours);
        }
    }
}

/// `-` leaves a part out of the entity, and `*` is its default.
fn random_quotas(script: &mut Script, random: &mut Random) -> Quotas {
    let mut quotas = Quotas::default();
    for (user, client) in
        ["alice", "*", "-"].into_iter().flat_map(|user| ["one", "*", "-"].map(|client| (user, client)))
    {
        let parts = [("client-id", client), ("user", user)].into_iter().filter(|(_, name)| *name != "-");
        let entity: Vec<_> =
            parts.map(|(kind, name)| (kind.to_owned(), (name != "*").then(|| name.to_owned()))).collect();
        // With an odd rate, no throttle time lies halfway between two milliseconds.
        let rate = 101 + 2 * random.below(500);
        quotas.apply(&entity, &[("consumer_byte_rate".into(), rate as f64)]);
        if !entity.is_empty() && random.chance(1, 3) {
            script.tell(format!("quota|{user}|{client}|{rate}"));
        } else {
            quotas.apply(&entity, pick(random, &[&[][..], &[("producer_byte_rate".into(), 1.0)]]));
        }
    }
    quotas
}

/// The quotas are those of Fetch, because Produce also has a debt, which Kafka lacks.
fn add_quota_set(script: &mut Script, random: &mut Random, windows: QuotaWindows) {
    let quotas = random_quotas(script, random);
    let mut ledger = QuotaLedger::new(windows);
    let command = pick(random, &["use", "try"]);
    let mut millis = 0;
    for _ in 0..100 {
        millis += if random.chance(1, 30) { random.below(15_000) } else { random.below(500) };
        let now = Monotonic(1_000_000 * millis);
        let user = pick(random, &["alice", "alice", "bob"]);
        let client = pick(random, &["one", "one", "two", ""]);
        let amount = random.below(2000) as f64;
        let ours = quotas.find(QuotaKind::Fetch, user, client).map_or(0, |quota| {
            let throttle_ms = ledger.throttle_ms(now, quota, amount);
            if throttle_ms == 0 || command == "use" {
                ledger.add(now, QuotaUse { quota, amount });
            }
            throttle_ms
        });
        script.ask(format!("{command}|{user}|{client}|{amount}|{millis}"), ours);
    }
}

fn whole_script() -> Script {
    let mut script = Script::default();
    for host in HOSTS.split(' ').filter(|host| host.contains('/')) {
        script.ask(format!("network|{host}"), check_acl_host(host).is_ok());
    }
    let random = &mut Random::from_seed(1);
    (0..ACL_SETS).for_each(|_| add_acl_set(&mut script, random));
    for (count, seconds) in [(11, 1), (3, 2)] {
        let set = [format!("quota.window.num={count}"), format!("quota.window.size.seconds={seconds}")];
        let windows = QuotaWindows::of(&settings::NodeConfig::laptop(&set).unwrap().broker);
        for _ in 0..QUOTA_SETS / 2 {
            script.tell(format!("windows|{count}|{seconds}"));
            add_quota_set(&mut script, random, windows);
        }
    }
    script
}

#[test]
fn random_acls_and_quotas_have_the_same_effect_as_in_kafka() {
    let Some(libs) = std::env::var_os("KAFKA_LIBS") else {
        println!("skipped: KAFKA_LIBS does not name a folder of Apache Kafka 4.4's jars");
        return;
    };
    let Script(lines) = whole_script();
    let file = tempfile::NamedTempFile::new().unwrap();
    let commands: Vec<&str> = lines.iter().map(|(command, _)| command.as_str()).collect();
    std::fs::write(&file, commands.join("\n")).unwrap();
    let run = Command::new("java")
        .args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"])
        .arg(Path::new(&libs).join("*"))
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/Oracle.java"))
        .arg(file.path())
        .output()
        .expect("java runs");
    assert!(run.status.success(), "{}", String::from_utf8_lossy(&run.stderr));
    let answers = String::from_utf8(run.stdout).unwrap();
    assert_eq!(answers.lines().count(), lines.len());
    let mut set_begins = 0;
    let mut counts: SortedMap<&str, [usize; 2]> = SortedMap::new();
    for (at, ((command, ours), theirs)) in lines.iter().zip(answers.lines()).enumerate() {
        let kind = command.split('|').next().unwrap();
        if ["authorizer", "windows", "network"].contains(&kind) {
            set_begins = at;
        }
        assert_eq!(ours, theirs, "ours and Kafka's, after\n{}", commands[set_begins..=at].join("\n"));
        if !theirs.is_empty() {
            counts.entry(kind).or_default()[usize::from(!["0", "false"].contains(&theirs))] += 1;
        }
    }
    println!("answers that are 0 or false, and others: {counts:?}");
    assert!(counts.values().all(|[no, yes]| no.min(yes) * 5 > no + yes), "both answers are frequent");
}
