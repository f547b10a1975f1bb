//! Finds the functions, also inlined ones, that an instruction of the executable was compiled from, and the stage that
//! they belong to.

use crate::stages;
use addr2line::Context;
use addr2line::gimli::{Dwarf, EndianSlice, Error, RunTimeEndian, Section};
use object::{Object, ObjectSection};
use std::collections::HashMap;
use std::rc::Rc;

type Bytes<'a> = EndianSlice<'a, RunTimeEndian>;

/// A function in our sources that something is charged to.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Place {
    /// An index in [`stages::STAGES`].
    pub stage: usize,
    /// The source file, from the root of the repository, and the function's name.
    pub name: String,
}

/// The functions in our sources that an instruction was compiled from.
#[derive(Debug, Default)]
pub struct Frames {
    /// Each with its source file, the innermost first. Closures are left out.
    pub names: Vec<String>,
    /// Whether the last of them is the function that was not inlined.
    pub has_outermost: bool,
}

pub struct SourceLines<'a> {
    context: Context<Bytes<'a>>,
    /// What was found before.
    places: HashMap<u64, Option<Rc<Place>>>,
    frames: HashMap<u64, Rc<Frames>>,
}

impl<'a> SourceLines<'a> {
    /// Reads the line tables of an executable.
    pub fn parse(executable: &'a [u8]) -> Result<SourceLines<'a>, Box<dyn std::error::Error + Send + Sync>> {
        let file = object::File::parse(executable)?;
        let endian = if file.is_little_endian() { RunTimeEndian::Little } else { RunTimeEndian::Big };
        let sections = Dwarf::load(|id| {
            let data = file.section_by_name(id.name()).and_then(|section| section.data().ok());
            Ok::<_, Error>(EndianSlice::new(data.unwrap_or_default(), endian))
        })?;
        if sections.debug_line.reader().is_empty() {
            return Err(
                "the executable has no line tables: build it with CARGO_PROFILE_RELEASE_DEBUG=line-tables-only".into(),
            );
        }
        Ok(SourceLines { context: Context::from_dwarf(sections)?, places: HashMap::new(), frames: HashMap::new() })
    }

    /// Returns the innermost function that belongs to a stage. `None` if the instruction belongs to the stage of the
    /// caller.
    pub fn place(&mut self, address: u64) -> Option<Rc<Place>> {
        let context = &self.context;
        // An address without line tables is code of others.
        self.places.entry(address).or_insert_with(|| find(context, address).unwrap_or_default().map(Rc::new)).clone()
    }

    pub fn frames(&mut self, address: u64) -> Rc<Frames> {
        let find = || Rc::new(find_frames(&self.context, address).unwrap_or_default());
        Rc::clone(self.frames.entry(address).or_insert_with(find))
    }
}

fn find_frames(context: &Context<Bytes<'_>>, address: u64) -> Result<Frames, Error> {
    let mut frames = context.find_frames(address).skip_all_loads()?;
    let mut found = Frames::default();
    while let Some(frame) = frames.next()? {
        let path = frame.location.and_then(|location| location.file).and_then(stages::relative);
        let name = frame.function.as_ref().map(|function| function.demangle()).transpose()?.unwrap_or_default();
        let is_closure = name.ends_with('}');
        let name = short(&name);
        let path = path.filter(|_| !is_closure && !name.is_empty());
        found.has_outermost = path.is_some();
        found.names.extend(path.map(|path| format!("{path} {name}")));
    }
    Ok(found)
}

fn find(context: &Context<Bytes<'_>>, address: u64) -> Result<Option<Place>, Error> {
    let mut frames = context.find_frames(address).skip_all_loads()?;
    let mut nameless: Option<Place> = None;
    while let Some(frame) = frames.next()? {
        let Some(file) = frame.location.and_then(|location| location.file) else { continue };
        let name = frame.function.as_ref().map(|function| function.demangle()).transpose()?.unwrap_or_default();
        let name = short(&name);
        let (Some(stage), Some(path)) = (stages::find(file, &name), stages::relative(file)) else { continue };
        if let Some(closure) = &nameless
            && closure.name != path
        {
            break;
        }
        if !name.is_empty() {
            return Ok(Some(Place { stage, name: format!("{path} {name}") }));
        }
        // An inlined closure has no name of its own. The function around it follows, perhaps after some of others.
        nameless = Some(Place { stage, name: path.to_owned() });
    }
    Ok(nameless)
}

/// The name of a function without its path and without the types that it was compiled for. A closure has the name of
/// the function around it.
fn short(name: &str) -> String {
    let mut depth = 0;
    let name = name.replace("->", "");
    let plain = name.chars().filter(|letter| {
        depth += i32::from(*letter == '<');
        let is_outside = depth == 0;
        depth -= i32::from(*letter == '>');
        is_outside
    });
    let plain: String = plain.collect();
    plain.rsplit("::").find(|part| !part.is_empty() && !part.starts_with('{')).unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_lose_their_paths_and_types() {
        for (name, expected) in [
            ("data_core::turn::Core<S,N,O>::turn", "turn"),
            ("<net::KernelStreams as net::Streams>::poll", "poll"),
            ("next<Option<u8>, fn(u8) -> u8>", "next"),
            ("session::produce::read::{{closure}}::{closure#0}", "read"),
        ] {
            assert_eq!(short(name), expected, "{name}");
        }
    }
}
