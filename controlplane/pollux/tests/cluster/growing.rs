//! A lone node gains voters, and loses them again.

use super::{CLUSTER_ID, assert_refused, assert_succeeds, flags, metadata};
use crate::common::{Running, ports, until};
use crate::promises::executable::Executable;
use crate::promises::stored::{Ending, StoredDirectory};
use std::path::{Path, PathBuf};
use wire::messages::FindCoordinatorRequest;

/// A node with both roles.
struct Host {
    data: PathBuf,
    port: u16,
    controller: String,
    settings: Vec<String>,
}

impl Host {
    /// `first` is its only bootstrap server.
    fn new(folder: &Path, id: i32, first: Option<&Host>) -> Host {
        let (port, controller_port) = ports();
        let controller = format!("127.0.0.1:{controller_port}");
        let settings = vec![
            format!("id={id}"),
            format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://{controller}"),
            format!("controller.quorum.bootstrap.servers={}", first.map_or(&controller, |first| &first.controller)),
            "transaction.state.log.num.partitions=1".to_owned(),
        ];
        Host { data: folder.join(id.to_string()), port, controller, settings }
    }

    fn settings(&self) -> Vec<&str> {
        self.settings.iter().map(String::as_str).collect()
    }

    fn start(&self) -> Running {
        Running::start_on(&self.data, self.port, ports().0, &self.settings()).ready()
    }

    fn format_and_start(&self, flag: &str, cluster_id: &str) -> Running {
        assert_succeeds(&format!("format {flag} --cluster-id={cluster_id} {}", flags(&self.settings())), &self.data);
        self.start()
    }

    #[track_caller]
    fn expect(&self, line: &str, code: i32, text: &str) {
        let line = format!("{line} -b 127.0.0.1:{}", self.port);
        let ran = Executable::current().run(&line.split(' ').collect::<Vec<_>>());
        let printed = format!("{} {}", ran.out, ran.log).split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(ran.code == code && printed.contains(text), "{line}: {printed}");
    }
}

#[test]
fn a_node_of_the_first_release_grows_and_shrinks() {
    let folder = tempfile::tempdir().unwrap();
    let one = Host::new(folder.path(), 1, None);
    let [two, three] = [2, 3].map(|id| Host::new(folder.path(), id, Some(&one)));
    std::fs::rename(StoredDirectory { format: 1, ending: Ending::Killed }.unpack().path(), &one.data).unwrap();
    let first = one.start();
    let cluster_id = metadata(&mut first.client()).cluster_id.unwrap();
    one.expect("cluster remove-voter 1", 1, "the only voter");
    one.expect(&format!("cluster add-voter 2 {} --timeout 1s", two.controller), 1, "does not fetch");
    one.expect("cluster add-voter 2 localhost", 2, "HOST:PORT");

    let [_second, mut third] = [&two, &three].map(|host| host.format_and_start("-N", &cluster_id));
    one.expect("cluster quorum", 0, "3 observer");
    one.expect(&format!("cluster add-voter 2 {}", one.controller), 1, "the address of voter 1");
    one.expect(&format!("cluster add-voter 2 {}", two.controller), 0, "Added voter 2");
    one.expect(&format!("cluster add-voter 2 {}", two.controller), 0, "a voter already");
    two.expect(&format!("cluster add-voter 3 controller://{}", three.controller), 0, "Voters: 1,2,3");

    let request = FindCoordinatorRequest { key: "id".into(), key_type: 1, ..Default::default() };
    until("a coordinator", || (first.client().call(3, &request).unwrap().error_code == 0).then_some(()));
    one.expect("topic describe __transaction_state", 0, "min.insync.replicas topic 2");
    one.expect("cluster unregister 3 --broker", 1, "has 1 replica");
    one.expect("cluster unregister 3 --broker --force", 1, "stop it first");

    third.stop();
    one.expect("cluster remove-voter 2 --timeout 1s", 1, "no majority");
    one.expect("cluster unregister 3", 1, "is a voter");
    one.expect("cluster remove-voter 3", 0, "Removed voter 3");
    one.expect("cluster unregister 3 --force", 0, "Unregistered broker and controller 3");
}

#[test]
fn a_standalone_voter_hands_its_cluster_over_and_goes_on_as_an_observer() {
    let folder = tempfile::tempdir().unwrap();
    let mut one = Host::new(folder.path(), 1, None);
    let mut two = Host::new(folder.path(), 2, Some(&one));
    let mut first = one.format_and_start("--standalone", CLUSTER_ID);
    assert_refused(&format!("format -N {}", flags(&two.settings())), &two.data, "the same --cluster-id");
    let mut second = two.format_and_start("--no-initial-controllers", CLUSTER_ID);
    two.settings[2] = format!("controller.quorum.bootstrap.servers={}", two.controller);
    let start_alone = format!("start {}", flags(&two.settings()));
    assert_refused(&start_alone, &two.data, "name no other node");
    one.expect(&format!("cluster add-voter 2 {}", two.controller), 0, "Added voter 2");
    one.expect("cluster remove-voter 1", 0, "Voters: 2");
    first.stop();
    one.start().stop();

    one.settings[2] += &format!(",{}", two.controller);
    let mut first = one.start();
    one.expect("cluster quorum", 0, "1 observer");
    assert!(!first.log().contains("is ignored"), "{}", first.log());

    // The last voter needs no other node in its settings.
    two.expect("topic create kept --replication-factor 1", 0, "kept");
    first.stop();
    second.stop();
    let _second = two.start();
    two.expect("topic list", 0, "kept");
}
