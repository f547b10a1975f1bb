//! Reads what callgrind has written about one thread: how often each instruction ran, and which function called which.
//! Valgrind's manual describes the format ("Callgrind Format Specification").

use std::collections::HashMap;
use std::str::SplitWhitespace;

/// An index in [`Profile::functions`].
pub type FunctionId = usize;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Function {
    pub name: String,
    /// The path of the executable or library.
    pub object: String,
}

/// An instruction of a function. The address is the one in the file of its object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Site {
    pub function: FunctionId,
    pub address: u64,
}

/// All calls from one site to one function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call {
    pub from: Site,
    pub to: FunctionId,
    pub count: u64,
    /// The instructions of the called function and of all that it called.
    pub cost: u64,
}

#[derive(Debug, Default)]
pub struct Profile {
    pub functions: Vec<Function>,
    /// How often each instruction ran. A site can occur several times.
    pub counts: Vec<(Site, u64)>,
    pub calls: Vec<Call>,
    /// The total that callgrind names.
    pub total: u64,
}

impl Profile {
    /// Reads a file that was written with `--dump-instr=yes`.
    pub fn parse(text: &str) -> Result<Profile, String> {
        let mut reader = Reader::default();
        for (number, line) in text.lines().enumerate() {
            reader.line(line).ok_or_else(|| format!("line {} is no line of callgrind: {line}", number + 1))?;
        }
        let profile = reader.profile;
        let counted: u64 = profile.counts.iter().map(|(_, count)| count).sum();
        if counted != profile.total {
            return Err(format!("{counted} instructions have an address, but {} ran", profile.total));
        }
        Ok(profile)
    }

    /// Joins the profiles of several threads. Each of them numbers the functions in its own way.
    pub fn sum(threads: Vec<Profile>) -> Profile {
        let mut sum = Profile::default();
        let mut known: HashMap<Function, FunctionId> = HashMap::new();
        for thread in threads {
            let id_in_sum = |function| {
                *known.entry(function).or_insert_with_key(|function| {
                    sum.functions.push(function.clone());
                    sum.functions.len() - 1
                })
            };
            let ids: Vec<FunctionId> = thread.functions.into_iter().map(id_in_sum).collect();
            let site = |site: Site| Site { function: ids[site.function], ..site };
            sum.counts.extend(thread.counts.into_iter().map(|(at, count)| (site(at), count)));
            let calls = thread.calls.into_iter();
            sum.calls.extend(calls.map(|call| Call { from: site(call.from), to: ids[call.to], ..call }));
            sum.total += thread.total;
        }
        sum
    }
}

#[derive(Default)]
struct Reader {
    profile: Profile,
    /// A name has a number, and is written out only where it occurs first. Objects and functions count separately.
    objects: HashMap<String, String>,
    functions: HashMap<String, FunctionId>,
    object: String,
    function: FunctionId,
    address: u64,
    callee_object: Option<String>,
    callee: FunctionId,
    /// The next line tells the cost of so many calls.
    calls: Option<u64>,
}

impl Reader {
    /// `None` if the line does not follow the format.
    fn line(&mut self, line: &str) -> Option<()> {
        if line.starts_with(|first: char| first.is_ascii_digit() || "+-*".contains(first)) {
            return self.cost(line.split_whitespace());
        }
        // Other lines hold source files and lines, which addresses tell better, and remarks.
        if let Some((key, value)) = line.split_once('=') {
            match key {
                "ob" => self.object = self.object_name(value),
                "cob" => self.callee_object = Some(self.object_name(value)),
                "fn" => self.function = self.function_id(value, self.object.clone()),
                "cfn" => {
                    let object = self.callee_object.take().unwrap_or_else(|| self.object.clone());
                    self.callee = self.function_id(value, object);
                }
                "calls" => self.calls = Some(value.split_whitespace().next()?.parse().ok()?),
                _ => {}
            }
        } else if let Some((key, value)) = line.split_once(": ") {
            match key {
                "positions" => value.starts_with("instr").then_some(())?,
                "events" => value.starts_with("Ir").then_some(())?,
                "totals" => self.profile.total = value.split_whitespace().next()?.parse().ok()?,
                _ => {}
            }
        }
        Some(())
    }

    /// A line with the address, the source line and a count.
    fn cost(&mut self, mut words: SplitWhitespace<'_>) -> Option<()> {
        self.address = position(words.next()?, self.address)?;
        let count = words.nth(1)?.parse().ok()?;
        let from = Site { function: self.function, address: self.address };
        match self.calls.take() {
            Some(calls) => self.profile.calls.push(Call { from, to: self.callee, count: calls, cost: count }),
            None => self.profile.counts.push((from, count)),
        }
        Some(())
    }

    fn object_name(&mut self, value: &str) -> String {
        let (number, name) = numbered(value);
        match name {
            Some(name) => self.objects.entry(number.to_owned()).insert_entry(name.to_owned()).get().clone(),
            None => self.objects.get(number).cloned().unwrap_or_default(),
        }
    }

    fn function_id(&mut self, value: &str, object: String) -> FunctionId {
        let (number, name) = numbered(value);
        let functions = &mut self.profile.functions;
        *self.functions.entry(number.to_owned()).or_insert_with(|| {
            functions.push(Function { name: name.unwrap_or_default().to_owned(), object });
            functions.len() - 1
        })
    }
}

/// Splits `(12) malloc` into the number and the name, which is there only once. Without a number, the name stands for
/// it.
fn numbered(value: &str) -> (&str, Option<&str>) {
    match value.strip_prefix('(').and_then(|rest| rest.split_once(')')) {
        Some((number, name)) => (number, Some(name.trim()).filter(|name| !name.is_empty())),
        None => (value, Some(value)),
    }
}

/// A position is absolute, relative to the one before, or the same (`*`).
fn position(word: &str, before: u64) -> Option<u64> {
    let number = |text: &str| match text.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16).ok(),
        None => text.parse().ok(),
    };
    match word.split_at_checked(1)? {
        ("*", "") => Some(before),
        ("+", more) => before.checked_add(number(more)?),
        ("-", less) => before.checked_sub(number(less)?),
        _ => number(word),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_relative_and_names_are_written_once() {
        let text = "version: 1\npositions: instr line\nevents: Ir\n\nob=(1) /bin/a\nfl=(1) a.rs\nfn=(1) main\n0x10 3 7\n\
                    cob=(2) /lib/c\ncfi=(2) c.c\ncfn=(2) copy\ncalls=2 0x90 5\n+4 +1 20\nfi=(2)\n-2 * 1\n\n\
                    ob=(2)\nfl=(2)\nfn=(2)\n0x90 5 18\n* 6 2\n\ntotals: 28\n";
        let profile = Profile::parse(text).expect("it follows the format");
        let function = |name: &str, object: &str| Function { name: name.to_owned(), object: object.to_owned() };
        assert_eq!(profile.functions, [function("main", "/bin/a"), function("copy", "/lib/c")]);
        let site = |function, address| Site { function, address };
        assert_eq!(profile.counts, [(site(0, 0x10), 7), (site(0, 0x12), 1), (site(1, 0x90), 18), (site(1, 0x90), 2)]);
        assert_eq!(profile.calls, [Call { from: site(0, 0x14), to: 1, count: 2, cost: 20 }]);
    }

    #[test]
    fn threads_share_their_functions_in_a_sum() {
        let threads = [
            "fn=(1) copy\n0x9 1 5\ntotals: 5\n",
            "fn=(1) help\n0x1 1 2\ncfn=(2) copy\ncalls=1 0x9 1\n0x1 1 3\nfn=(2)\n0x9 1 3\ntotals: 5\n",
        ];
        let sum = Profile::sum(threads.map(|text| Profile::parse(text).expect("it follows the format")).into());
        assert_eq!(sum.functions.iter().map(|function| &*function.name).collect::<Vec<_>>(), ["copy", "help"]);
        let site = |function, address| Site { function, address };
        assert_eq!(sum.counts, [(site(0, 9), 5), (site(1, 1), 2), (site(0, 9), 3)]);
        assert_eq!(sum.calls, [Call { from: site(1, 1), to: 0, count: 1, cost: 3 }]);
        assert_eq!(sum.total, 10);
    }

    #[test]
    fn a_file_without_addresses_or_with_lost_lines_is_refused() {
        for text in ["positions: line\n", "fn=(1) a\n0x1 1 5\ntotals: 6\n", "fn=(1) a\n0x1 x\n", "calls=many\n"] {
            assert!(Profile::parse(text).is_err(), "{text}");
        }
    }
}
