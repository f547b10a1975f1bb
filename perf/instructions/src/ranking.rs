//! The instructions of each function in one window: its own, and with all that it calls.
//!
//! A function of ours has its own line even where it was inlined. Inlined code of others belongs to the function of
//! ours around it.

use crate::profile::{FunctionId, Profile, Site};
use crate::source_lines::Frames;
use std::collections::HashMap;
use std::rc::Rc;

#[derive(Debug, Default)]
pub struct Ranking {
    /// The instructions of the whole window.
    pub total: f64,
    pub functions: Vec<RankedFunction>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct RankedFunction {
    pub name: String,
    pub own: f64,
    pub inclusive: f64,
}

impl Ranking {
    /// Divides all counts by `units`. `frames` tells the functions of ours that a site was compiled from.
    pub fn of(profile: &Profile, units: f64, frames: &mut impl FnMut(Site) -> Rc<Frames>) -> Ranking {
        // The functions at a site, from the innermost to the one that was not inlined.
        let mut names = |site: Site| {
            let frames = frames(site);
            let mut names = frames.names.clone();
            if !frames.has_outermost {
                names.push(profile.functions[site.function].name.clone());
            }
            names
        };
        let mut own: HashMap<String, u64> = HashMap::new();
        let mut inclusive: HashMap<String, u64> = HashMap::new();
        let mut outermost: HashMap<FunctionId, String> = HashMap::new();
        for (site, count) in &profile.counts {
            let names = names(*site);
            *own.entry(names[0].clone()).or_default() += count;
            outermost.entry(site.function).or_insert_with(|| names[names.len() - 1].clone());
            distinct(names).for_each(|name| *inclusive.entry(name).or_default() += count);
        }
        for call in &profile.calls {
            // If a function calls one of the same name, the instructions count there.
            let callers = distinct(names(call.from)).filter(|name| Some(name) != outermost.get(&call.to));
            callers.for_each(|name| *inclusive.entry(name).or_default() += call.cost);
        }
        let ranked = |(name, inclusive): (String, u64)| {
            let own = own.get(&name).copied().unwrap_or(0);
            RankedFunction { name, own: own as f64 / units, inclusive: inclusive as f64 / units }
        };
        Ranking { total: profile.total as f64 / units, functions: inclusive.into_iter().map(ranked).collect() }
    }

    /// The `count` functions with the highest `amount`, the highest first.
    pub fn highest(&self, count: usize, amount: fn(&RankedFunction) -> f64) -> Vec<&RankedFunction> {
        let mut functions: Vec<&RankedFunction> = self.functions.iter().collect();
        functions.sort_by(|a, b| amount(b).total_cmp(&amount(a)).then_with(|| a.name.cmp(&b.name)));
        functions.truncate(count);
        functions
    }
}

fn distinct(mut names: Vec<String>) -> impl Iterator<Item = String> {
    names.sort();
    names.dedup();
    names.into_iter()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inlined_functions_have_their_own_line_and_recursion_counts_once() {
        // `append` is inlined into `turn` and calls `copy`, which calls itself.
        let text = "fn=(1) _turn\n0x1 1 10\n0x2 1 4\ncfn=(2) copy\ncalls=1 0x9 1\n0x2 1 30\n\
                    fn=(2)\n0x9 1 30\ncfn=(2)\ncalls=1 0x9 1\n0x9 1 12\ntotals: 44\n";
        let profile = Profile::parse(text).expect("it follows the format");
        let ranking = Ranking::of(&profile, 2.0, &mut |site| {
            let names: &[&str] = match site.address {
                1 => &["turn"],
                2 => &["append", "turn"],
                _ => &[],
            };
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            Rc::new(Frames { has_outermost: !names.is_empty(), names })
        });
        let highest = ranking.highest(3, |function| function.inclusive);
        let lines: Vec<_> = highest.iter().map(|it| (&*it.name, it.own, it.inclusive)).collect();
        assert_eq!(lines, [("turn", 5.0, 22.0), ("append", 2.0, 17.0), ("copy", 15.0, 15.0)]);
        assert_eq!(ranking.highest(1, |function| function.own)[0].name, "copy");
    }
}
