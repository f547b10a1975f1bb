//! What one unit of a case costs: instructions by stage, memory allocations, and system calls.

use crate::attribution::{Bill, charge};
use crate::profile::{Profile, Site};
use crate::ranking::Ranking;
use crate::source_lines::{Place, SourceLines};
use crate::stages::{OTHER, STAGES};
use crate::system_calls::SystemCalls;
use harness::Result;
use std::rc::Rc;

/// The instructions of all stages.
pub const ALL: &str = "all";
pub const ALLOCATIONS: &str = "memory allocations";
pub const SYSTEM_CALLS: &str = "system calls";

/// The functions of the C library that allocate memory.
const ALLOCATORS: [&str; 6] = ["malloc", "calloc", "realloc", "posix_memalign", "aligned_alloc", "memalign"];

/// The costs of one case, in the order in which they are printed.
pub struct Costs {
    pub case: String,
    pub lines: Vec<Cost>,
    /// Only if it was asked for, because it takes time.
    pub ranking: Option<Ranking>,
}

/// The instructions of a stage, or one of the other two figures.
pub struct Cost {
    pub name: &'static str,
    pub amount: f64,
    /// The functions behind it, the most expensive one first.
    pub functions: Vec<FunctionCost>,
}

pub struct FunctionCost {
    pub name: String,
    pub amount: f64,
    /// Functions that belong to no stage, such as the allocator, and what they did for this one.
    pub helpers: Vec<(String, f64)>,
}

/// The executable that is measured.
pub struct Program<'a> {
    pub path: String,
    pub lines: SourceLines<'a>,
    pub system_calls: SystemCalls,
    /// Whether costs get a ranking of the functions.
    pub is_ranked: bool,
}

/// All names of [`Costs::lines`].
pub fn names() -> impl Iterator<Item = &'static str> {
    STAGES.iter().map(|stage| stage.name).chain([ALLOCATIONS, SYSTEM_CALLS])
}

/// Whether this is the name of a stage, whose cost is counted in instructions.
pub fn is_stage(name: &str) -> bool {
    STAGES.iter().any(|stage| stage.name == name)
}

impl Costs {
    /// The lowest costs of these windows. Each has the number by which its counts are divided.
    pub fn of_windows(case: &str, windows: &[(Profile, f64)], program: &mut Program<'_>) -> Result<Costs> {
        let costs = windows.iter().map(|(profile, units)| Costs::of(case.to_owned(), profile, *units, program));
        let costs: Vec<Costs> = costs.collect::<Result<_>>()?;
        let mut lowest = costs.into_iter().reduce(Costs::lowest).ok_or("a case has no window")?;
        let total = |(profile, units): &&(Profile, f64)| profile.total as f64 / units;
        let cheapest = windows.iter().min_by(|a, b| total(a).total_cmp(&total(b)));
        lowest.ranking = cheapest.filter(|_| program.is_ranked).map(|(profile, units)| {
            Ranking::of(profile, *units, &mut |site| {
                let is_ours = profile.functions[site.function].object == program.path;
                if is_ours { program.lines.frames(site.address) } else { Rc::default() }
            })
        });
        Ok(lowest)
    }

    fn of(case: String, profile: &Profile, units: f64, program: &mut Program<'_>) -> Result<Costs> {
        let mut place = |site: Site| {
            let is_ours = profile.functions[site.function].object == program.path;
            if is_ours { program.lines.place(site.address) } else { None }
        };
        let instructions = charge(profile, &profile.counts, |call| call.cost, &mut place);
        let allocations = charge(profile, &allocations(profile), |call| call.count, &mut place);
        let system_calls = charge(profile, &program.system_calls.counts(profile)?, |call| call.count, &mut place);
        let stage = |place: &Option<Rc<Place>>| place.as_ref().map_or(OTHER, |place| STAGES[place.stage].name);
        let mut costs: Vec<Cost> = Vec::new();
        for name in names().filter(|name| is_stage(name)) {
            costs.push(Cost::of(name, &instructions, units, |place| stage(place) == name));
        }
        costs.push(Cost::of(ALLOCATIONS, &allocations, units, |_| true));
        costs.push(Cost::of(SYSTEM_CALLS, &system_calls, units, |_| true));
        Ok(Costs { case, lines: costs, ranking: None })
    }

    /// Takes each cost from the window in which it was lowest, and the ranking from the cheaper window.
    pub fn lowest(self, other: Costs) -> Costs {
        let pairs = self.lines.into_iter().zip(other.lines);
        let lines = pairs.map(|(one, other)| if other.amount < one.amount { other } else { one });
        let ranking = self.ranking.into_iter().chain(other.ranking).min_by(|a, b| a.total.total_cmp(&b.total));
        Costs { case: self.case, lines: lines.collect(), ranking }
    }

    /// The instructions of all stages.
    pub fn total(&self) -> f64 {
        self.lines.iter().filter(|cost| is_stage(cost.name)).map(|cost| cost.amount).sum()
    }
}

/// How often each site allocates memory. The allocator calls itself, too, which is not counted.
fn allocations(profile: &Profile) -> Vec<(Site, u64)> {
    let allocates = |function: usize| ALLOCATORS.contains(&&*profile.functions[function].name);
    let calls = profile.calls.iter().filter(|call| allocates(call.to) && !allocates(call.from.function));
    calls.map(|call| (call.from, call.count)).collect()
}

impl Cost {
    fn of(name: &'static str, bill: &Bill, units: f64, includes: impl Fn(&Option<Rc<Place>>) -> bool) -> Cost {
        let mut functions: Vec<FunctionCost> = bill
            .iter()
            .filter(|(place, _)| includes(place))
            .map(|(place, charge)| {
                let mut helpers: Vec<(String, f64)> =
                    charge.helpers.iter().map(|(name, amount)| (name.clone(), amount / units)).collect();
                helpers.sort_by(|a, b| b.1.total_cmp(&a.1));
                let name = place.as_ref().map_or("no known function", |place| &place.name);
                FunctionCost { name: name.to_owned(), amount: charge.amount / units, helpers }
            })
            .collect();
        functions.sort_by(|a, b| b.amount.total_cmp(&a.amount).then_with(|| a.name.cmp(&b.name)));
        // The `sum` of nothing would be printed as -0.0.
        Cost { name, amount: functions.iter().fold(0.0, |sum, function| sum + function.amount), functions }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cost_is_the_lowest_of_all_windows() {
        let window = |amounts: [f64; 2]| {
            let cost = |(name, amount)| Cost { name, amount, functions: Vec::new() };
            Costs {
                case: "alone".to_owned(),
                lines: [OTHER, SYSTEM_CALLS].into_iter().zip(amounts).map(cost).collect(),
                ranking: None,
            }
        };
        let lowest = window([5.0, 2.0]).lowest(window([3.0, 4.0]));
        assert_eq!(lowest.lines.iter().map(|cost| cost.amount).collect::<Vec<_>>(), [3.0, 2.0]);
        assert_eq!(lowest.total(), 3.0);
    }

    #[test]
    fn the_allocators_own_calls_are_not_counted() {
        let text = "fn=(1) grow\n0x1 1 4\ncfn=(2) realloc\ncalls=3 0x2 1\n0x1 1 6\nfn=(2)\n0x2 1 2\ncfn=(3) malloc\n\
                    calls=1 0x3 1\n0x2 1 4\nfn=(3)\n0x3 1 4\ntotals: 10\n";
        let profile = Profile::parse(text).expect("it follows the format");
        assert_eq!(allocations(&profile), [(Site { function: 0, address: 1 }, 3)]);
    }
}
