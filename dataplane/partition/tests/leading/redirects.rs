//! Consumers in the rack of node 2.

use super::*;

fn is_redirected(node: &mut Node, offset: i64) -> bool {
    let command = node.fetch_command(vec![entry(P, offset, 1 << 20)], false);
    let answer = node.run_fetch(Fetch { read_from: ReadFrom::Nearest(nodes(&[2]).into()), ..command }).unwrap();
    assert_eq!(answer.preferred_replica.is_none(), answer.bytes > 0);
    assert!(answer.ends_wait);
    answer.preferred_replica.is_some()
}

#[test]
fn the_leader_serves_an_offset_with_which_consumers_keep_coming_back() {
    let mut node = leader(&[1, 2]);
    node.append(3);
    node.copy(2, 3);
    node.turns(200);
    for offset in [0, 3] {
        assert!((0..20).all(|_| is_redirected(&mut node, offset)), "many consumers may start together");
    }
    assert!(is_redirected(&mut node, 1));
    node.seconds(2);
    assert!(is_redirected(&mut node, 1), "one return proves nothing");
    assert!(is_redirected(&mut node, 3), "consumers wait at the end of the log");
    assert!(!is_redirected(&mut node, 0));
    assert!(is_redirected(&mut node, 0), "the follower gets its next chance");
}
