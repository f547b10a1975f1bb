//! The references of the documents: each is a relative link, and leads to a file, a folder or a section.

use crate::documents::{anchor, texts};
use crate::{none, root, shown};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};
use std::fs;
use std::path::Path;

/// A name between backquotes with one of these endings is a file of the repository.
const SOURCE_ENDINGS: [&str; 2] = [".md", ".rs"];

fn events(text: &str) -> Parser<'_> {
    Parser::new_ext(text, Options::ENABLE_TABLES)
}

fn sections(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut heading = None;
    for event in events(text) {
        match event {
            Event::Start(Tag::Heading { .. }) => heading = Some(String::new()),
            Event::Text(part) | Event::Code(part) => heading.iter_mut().for_each(|text| text.push_str(&part)),
            Event::End(TagEnd::Heading(_)) => found.extend(heading.take().as_deref().map(anchor)),
            _ => {}
        }
    }
    found
}

/// Why a link of the document leads nowhere.
fn broken(document: &Path, link: &str) -> Option<String> {
    if link.starts_with("https://") {
        return None;
    }
    if link.starts_with('/') {
        return Some(format!("the link {link} is not relative"));
    }
    let (name, section) = link.split_once('#').unwrap_or((link, ""));
    let target = if name.is_empty() { document.to_owned() } else { document.with_file_name(name) };
    if !target.exists() {
        return Some(format!("the link {link} leads to no file"));
    }
    let has_section = || sections(&fs::read_to_string(&target).unwrap_or_default()).iter().any(|one| one == section);
    (!section.is_empty() && !has_section()).then(|| format!("the link {link} leads to no section"))
}

/// Whether a text between backquotes names a file or folder of the repository.
fn is_reference(document: &Path, code: &str) -> bool {
    let name = code.split(['#', ' ']).next().unwrap_or(code);
    let is_source = SOURCE_ENDINGS.iter().any(|ending| name.ends_with(ending)) && !name.contains('*');
    // What a build makes is not in the repository, and a command only begins with a path.
    let is_path = name == code && name.contains('/') && !name.starts_with(['/', '~']) && !name.starts_with("target/");
    let is_there = || root().join(name).exists() || document.with_file_name(name).exists();
    is_source || (is_path && !name.ends_with('/') && !name.starts_with("./") && is_there())
}

fn faults(document: &Path, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut is_in_link = false;
    for event in events(text) {
        match event {
            Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                is_in_link = true;
                found.extend(broken(document, &dest_url));
            }
            Event::End(TagEnd::Link | TagEnd::Image) => is_in_link = false,
            Event::Code(code) if !is_in_link && is_reference(document, &code) => {
                found.push(format!("make `{code}` a link"));
            }
            _ => {}
        }
    }
    found
}

#[test]
fn every_reference_is_a_link_that_leads_somewhere() {
    let mut wrong = Vec::new();
    for (path, text) in texts().into_iter().filter(|(path, _)| path.extension().is_some_and(|ending| ending == "md")) {
        wrong.extend(faults(&path, &text).into_iter().map(|fault| format!("{}: {fault}", shown(&path))));
    }
    none("references in documents", &wrong);
}

#[test]
fn a_wrong_reference_is_found() {
    let document = root().join("nvme/README.md");
    let right = "[a](SPDK.md#rules), [`log/src`](log/src), [b](#media-format), `target/ci`, `a/b` and `.ci/run tests`";
    assert_eq!(faults(&document, right), [""; 0]);
    for wrong in
        ["[a](nothing.md)", "[a](SPDK.md#nothing)", "[a](/etc)", "`SPDK.md`", "`gone.rs`", "| a |\n|-|\n| `log/src` |"]
    {
        assert_eq!(faults(&document, wrong).len(), 1, "{wrong}");
    }
}
