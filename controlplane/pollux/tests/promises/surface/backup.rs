//! The JSON of `pollux backup`.

use super::Facts;
use super::json::{add, parse};
use crate::backup::site::Site;
use crate::backup::stored::add_format_1;
use crate::tier_tools::node::{files, flip_last_byte};

pub fn results(facts: &mut Facts) {
    let folder = tempfile::tempdir().expect("a folder");
    let site = Site::start(folder.path(), &[]);
    add_format_1(&site);
    let mut run = |name: &str, line: &str| {
        add(&format!("backup {name} "), &parse(&site.run(&format!("backup {line} --json"), "").out), facts);
    };
    run("list", "list store");
    run("list --point", "list store --point 3");
    run("restore", "restore store --dry-run --accept-new-readers");
    run("restore", "restore store --accept-new-readers");
    run("run", "run other --topic plain --topic missing");
    files(&folder.path().join("store/packs")).iter().for_each(|pack| flip_last_byte(pack));
    run("verify", "verify store");
    run("restore", "restore store --topic state=damaged --accept-new-readers --accept-gaps");
}
