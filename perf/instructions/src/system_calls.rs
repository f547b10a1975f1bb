//! Tells which instructions enter the kernel.

use crate::profile::{Profile, Site};
use harness::Result;
use object::{Architecture, Object, ObjectSection, SectionKind};
use std::collections::HashMap;
use std::path::Path;

/// Clocks are read without entering the kernel, except under Valgrind.
const CLOCK: &str = "clock_gettime";

/// The code of one executable or library.
struct Code {
    /// Each section with the address of its first byte.
    sections: Vec<(u64, Vec<u8>)>,
    system_call: &'static [u8],
}

#[derive(Default)]
pub struct SystemCalls {
    /// The files that were read before, by their path.
    objects: HashMap<String, Option<Code>>,
}

impl SystemCalls {
    /// Returns how often each instruction that enters the kernel ran.
    pub fn counts(&mut self, profile: &Profile) -> Result<Vec<(Site, u64)>> {
        let mut found = Vec::new();
        for (site, count) in &profile.counts {
            let function = &profile.functions[site.function];
            if function.name.contains(CLOCK) {
                continue;
            }
            let code = match self.objects.get(&function.object) {
                Some(code) => code,
                None => {
                    // Callgrind also names code without a file, which Valgrind itself has put there.
                    let path = Path::new(&function.object);
                    let code = path.is_file().then(|| Code::read(path)).transpose()?;
                    self.objects.entry(function.object.clone()).or_insert(code)
                }
            };
            if code.as_ref().is_some_and(|code| code.is_system_call(site.address)) {
                found.push((*site, *count));
            }
        }
        Ok(found)
    }
}

impl Code {
    fn read(path: &Path) -> Result<Code> {
        let bytes = std::fs::read(path)?;
        let file = object::File::parse(&*bytes)?;
        let code = file.sections().filter(|section| section.kind() == SectionKind::Text);
        let sections = code.map(|section| Ok((section.address(), section.data()?.to_vec())));
        Ok(Code {
            sections: sections.collect::<object::Result<_>>()?,
            system_call: match file.architecture() {
                Architecture::X86_64 => &[0x0f, 0x05],
                Architecture::Aarch64 => &[0x01, 0x00, 0x00, 0xd4],
                other => return Err(format!("cannot tell the system calls of {other:?}").into()),
            },
        })
    }

    fn is_system_call(&self, address: u64) -> bool {
        let from = |(begin, code): &(u64, Vec<u8>)| {
            let at = usize::try_from(address.checked_sub(*begin)?).ok()?;
            code.get(at..)?.get(..self.system_call.len()).map(|bytes| bytes == self.system_call)
        };
        self.sections.iter().find_map(from).unwrap_or(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_system_call_is_told_by_its_address() {
        let code = Code { sections: vec![(0x40, vec![0x90, 0x0f, 0x05]), (0x50, vec![0x0f])], system_call: &[0x0f, 5] };
        let calls: Vec<u64> = (0x3f..0x60).filter(|address| code.is_system_call(*address)).collect();
        assert_eq!(calls, [0x41]);
    }
}
