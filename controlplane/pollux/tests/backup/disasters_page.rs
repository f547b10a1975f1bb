//! Runs the commands of docs/backup.md as the page prints them.

use super::site::Site;
use crate::common::{PATIENCE, until};
use harness::process;
use std::path::Path;
use std::process::Command;

const PAGE: &str = include_str!("../../docs/backup.md");

/// The blocks of commands below a heading.
fn blocks(heading: &str) -> Vec<&'static str> {
    let section = PAGE.split("\n## ").find(|section| section.starts_with(heading)).expect(heading);
    section.split("```").skip(1).step_by(2).collect()
}

/// The page, with a count of the blocks that were run.
struct Page(usize);

impl Page {
    /// The page names the backup by a variable, and leaves the cluster to another.
    #[track_caller]
    fn run(&mut self, site: &Site, heading: &str, block: usize) -> String {
        let script = blocks(heading)[block];
        let executables = Path::new(env!("CARGO_BIN_EXE_pollux")).parent().unwrap();
        let mut shell = Command::new("/bin/sh");
        shell
            .args(["-ec", script])
            .current_dir(&site.folder)
            .env_clear()
            .env("PATH", executables)
            .env("BACKUP", "store");
        shell.env("POLLUX_BOOTSTRAP_SERVER", site.running.address().to_string());
        let finished = process::run(shell, script, b"", PATIENCE).unwrap();
        assert!(finished.success, "{script}: {finished:?}");
        self.0 += 1;
        finished.out
    }
}

#[test]
fn each_command_of_the_page_works() {
    let mut page = Page(0);
    let folder = tempfile::tempdir().unwrap();
    let site = Site::start(folder.path(), &[]);
    site.text("topic create orders other --partitions 2");
    site.produce("orders --partition 0", 0..10);
    site.text("group seek billing --topic orders --partition 0 --to 4 --create");
    let (orders, offsets) = (site.content("orders"), site.offsets("billing"));
    assert!(page.run(&site, "Before", 0).contains("is whole"));

    site.text("topic delete orders --yes");
    site.text("backup run store");
    page.run(&site, "A topic was deleted", 0);
    assert_eq!((&site.content("orders"), &site.offsets("billing")), (&orders, &offsets));

    // The page takes the records from the point 3.
    assert_eq!(site.json("backup run store")["point"], 3);
    site.text("topic alter orders --set retention.ms=1");
    until("the retention", || site.content("orders")[0].records.is_empty().then_some(()));
    site.text("backup run store");
    page.run(&site, "A wrong retention", 0);
    assert_eq!(site.content("orders-recovered"), orders);

    assert!(page.run(&site, "The backup is damaged", 0).contains("is whole"));

    let expected = site.content("orders-recovered");
    drop(site);
    let site = Site::start(folder.path(), &[]);
    page.run(&site, "All nodes are lost", 0);
    assert_eq!(site.content("orders-recovered"), expected);
    assert_eq!(page.0 * 2, PAGE.matches("```").count(), "the page has commands that this test does not run");
}
