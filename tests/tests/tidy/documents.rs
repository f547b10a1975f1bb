//! The documents: their lengths, that their indexes are complete, and that the rules and sections that the code cites
//! are there.

use crate::{none, packages, root, shown};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The longest that a document may be, in lines. Generated tables have documents of their own.
const LINES_MAX: &[(&str, usize)] = &[
    ("README.md", 150),
    ("controlplane/README.md", 250),
    ("dataplane/README.md", 250),
    ("nvme/README.md", 250),
    ("nvme/SPDK.md", 250),
    ("perf/README.md", 200),
    ("tests/README.md", 250),
];
const MANUAL: &str = "controlplane/pollux/docs";

/// Every text file that git knows.
pub fn texts() -> Vec<(PathBuf, String)> {
    let listed = Command::new("git").args(["ls-files", "-z"]).current_dir(root()).output().expect("git runs");
    let names = String::from_utf8(listed.stdout).expect("names are UTF-8");
    let wanted = ["rs", "md", "toml", "java", "schema", "txt"];
    let paths = names.split('\0').filter(|name| {
        let extension = Path::new(name).extension().and_then(|extension| extension.to_str()).unwrap_or_default();
        wanted.contains(&extension) || name.starts_with(".ci/")
    });
    let read = |name: &str| fs::read_to_string(root().join(name)).ok().map(|text| (root().join(name), text));
    let found: Vec<_> = paths.filter_map(read).collect();
    assert!(found.len() > 500, "git lists the files");
    found
}

/// The text with the lines of a comment or paragraph joined, since a citation may continue on the next line.
fn joined(text: &str) -> String {
    let mut all = String::with_capacity(text.len());
    for line in text.lines() {
        let line = line.trim_start();
        let bare = ["//!", "///", "//", "# "].iter().find_map(|mark| line.strip_prefix(mark)).unwrap_or(line);
        all.push(' ');
        all.push_str(&bare.trim().replace('`', ""));
    }
    all
}

/// The text with each link to a document written as a comment cites it: by its path from the root.
fn as_citations(document: &Path, text: &str) -> String {
    let mut parts = text.split("](");
    let mut cited = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (link, rest) = part.split_once(')').unwrap_or(("", part));
        cited.truncate(cited.rfind('[').unwrap_or(cited.len()));
        let name = link.split('#').next().unwrap_or(link);
        cited.extend(document.with_file_name(name).canonicalize().map(|target| shown(&target)));
        cited.push_str(rest);
    }
    cited
}

/// A heading as the address of its section.
pub fn anchor(heading: &str) -> String {
    let kept = heading.trim_start_matches('#').trim().chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.collect::<String>().to_lowercase().replace(' ', "-")
}

/// Why a citation of this document is wrong. `rest` is the text behind the document's name.
fn fault(document: &str, rest: &str) -> Option<String> {
    let Ok(text) = fs::read_to_string(root().join(document)) else {
        return Some("there is no such document".to_owned());
    };
    if let Some(section) = rest.strip_prefix('#') {
        let end = section.find(|c: char| !c.is_alphanumeric() && c != '-' && c != '_').unwrap_or(section.len());
        let headings = text.lines().filter(|line| line.starts_with('#')).map(anchor);
        return (!headings.collect::<BTreeSet<_>>().contains(&section[..end]))
            .then(|| format!("no section {}", &section[..end]));
    }
    let number = rest.strip_prefix(" rule ")?;
    let number = &number[..number.find(|c: char| !c.is_ascii_digit()).unwrap_or(number.len())];
    let rule = format!("{number}. ");
    (!text.lines().any(|line| line.starts_with(&rule))).then(|| format!("no rule {number}"))
}

/// Citations such as `nvme/README.md rule 6` or `nvme/README.md#commit-policy` that lead nowhere.
fn wrong_citations(text: &str) -> Vec<String> {
    let mut wrong = Vec::new();
    for (at, name) in text.match_indices("README.md").chain(text.match_indices("SPDK.md")) {
        let path = |c: char| c.is_alphanumeric() || "/-_.".contains(c);
        let start = text[..at].rfind(|c| !path(c)).map_or(0, |before| before + 1);
        let (document, rest) = (&text[start..at + name.len()], &text[at + name.len()..]);
        let cites = rest.starts_with('#') || rest.starts_with(" rule ");
        if cites && let Some(fault) = fault(document, rest) {
            wrong.push(format!("{document}: {fault}"));
        }
    }
    // A rule without its document is a riddle.
    for (at, found) in text.match_indices("rule ").chain(text.match_indices("rules ")) {
        let numbered = text[at + found.len()..].starts_with(|c: char| c.is_ascii_digit());
        if numbered && !text[..at].ends_with(".md ") {
            wrong.push(format!("{:?} does not name the document", text[at..].chars().take(12).collect::<String>()));
        }
    }
    wrong
}

#[test]
fn citations_lead_somewhere() {
    let mut wrong = Vec::new();
    for (path, text) in texts() {
        let name = shown(&path);
        if name.starts_with("tests/tests/tidy") {
            continue;
        }
        let cited = if name.ends_with(".md") { as_citations(&path, &joined(&text)) } else { joined(&text) };
        wrong.extend(wrong_citations(&cited).into_iter().map(|fault| format!("{name}: {fault}")));
        if text.contains("shared/design") || text.contains("design 0") {
            wrong.push(format!("{name}: refers to a document outside the repository"));
        }
    }
    none("citations", &wrong);
}

#[test]
fn a_wrong_citation_is_found() {
    assert_eq!(wrong_citations("see nvme/README.md rule 6 and nvme/README.md#commit-policy."), Vec::<String>::new());
    let wrong = wrong_citations("nvme/README.md rule 99, nvme/README.md#nothing, no/README.md rule 1, (rule 6)");
    assert_eq!(wrong.len(), 4, "{wrong:?}");
}

#[test]
fn documents_are_short() {
    let long = LINES_MAX.iter().filter_map(|(document, most)| {
        let lines = fs::read_to_string(root().join(document)).expect("the document is there").lines().count();
        (lines > *most).then(|| format!("{document}: {lines} lines, at most {most} may be"))
    });
    none("documents that are too long", &long.collect::<Vec<_>>());
}

/// Those of the paths with whose link no row of a table in the document begins.
fn without_row(document: &Path, text: &str, paths: impl Iterator<Item = PathBuf>) -> Vec<String> {
    let subject = |line: &str| {
        let (_, rest) = line.strip_prefix("| [")?.split_once("](")?;
        document.with_file_name(rest.split_once(')')?.0).canonicalize().ok()
    };
    let listed: BTreeSet<PathBuf> = text.lines().filter_map(subject).collect();
    paths.filter(|path| !listed.contains(path)).map(|path| shown(&path)).collect()
}

fn assert_rows(document: &Path, paths: impl Iterator<Item = PathBuf>) {
    let text = fs::read_to_string(document).expect("the document is there");
    none(&format!("give each of these a row in {}", shown(document)), &without_row(document, &text, paths));
}

#[test]
fn the_indexes_have_every_page() {
    for folder in [MANUAL, "perf"].map(|name| root().join(name)) {
        let index = folder.join("README.md");
        let files = fs::read_dir(folder).expect("the folder can be read").map(|entry| entry.expect("an entry").path());
        assert_rows(&index, files.filter(|path| *path != index && path.extension().is_some_and(|end| end == "md")));
    }
}

#[test]
fn the_map_has_every_crate() {
    let folders = packages().into_iter().map(|package| package.folder.canonicalize().expect("the folder is there"));
    assert_rows(&root().join(MANUAL).join("contributing.md"), folders);
}

#[test]
fn a_missing_row_is_found() {
    let text = "| [`log`](../nvme/log) | uses [`plan`](plan) |\nSee [`tools`](tools).";
    let paths = ["nvme/log", "nvme/plan", "nvme/tools"].into_iter().map(|name| root().join(name));
    assert_eq!(without_row(&root().join("nvme/README.md"), text, paths), ["nvme/plan", "nvme/tools"]);
}
