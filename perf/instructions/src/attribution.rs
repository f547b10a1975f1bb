//! Charges what a thread did to the functions of our sources that caused it. Nothing is counted twice or left out.

use crate::profile::{Call, FunctionId, Profile, Site};
use crate::source_lines::Place;
use base::SortedMap;
use std::collections::HashMap;
use std::rc::Rc;

/// What has passed through so many functions without finding a place went round in a recursion, and stays without.
const DEPTH_MAX: usize = 64;

/// What was charged to one place.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Charge {
    pub amount: f64,
    /// The part of `amount` that functions without a place did for this one, by the name of the function that it
    /// called.
    pub helpers: SortedMap<String, f64>,
}

/// Charges by place. Under `None` is what no known function caused.
pub type Bill = HashMap<Option<Rc<Place>>, Charge>;

struct Caller {
    function: FunctionId,
    place: Option<Rc<Place>>,
    weight: f64,
}

/// Charges each amount to the place of its site. If the site has none, its function is a helper: its callers pay in
/// proportion to the weights of their calls. If they are helpers too, their callers pay.
pub fn charge(
    profile: &Profile,
    amounts: &[(Site, u64)],
    weight: impl Fn(&Call) -> u64,
    place: &mut impl FnMut(Site) -> Option<Rc<Place>>,
) -> Bill {
    let mut bill = Bill::new();
    // What each function has to pass on to its callers.
    let mut open: SortedMap<FunctionId, f64> = SortedMap::new();
    for (site, amount) in amounts {
        match place(*site) {
            Some(place) => bill.entry(Some(place)).or_default().amount += *amount as f64,
            None => *open.entry(site.function).or_default() += *amount as f64,
        }
    }
    let mut callers: HashMap<FunctionId, Vec<Caller>> = HashMap::new();
    // A function that calls itself does not pay for itself.
    for call in profile.calls.iter().filter(|call| call.from.function != call.to && weight(call) > 0) {
        let caller = Caller { function: call.from.function, place: place(call.from), weight: weight(call) as f64 };
        callers.entry(call.to).or_default().push(caller);
    }
    for _ in 0..DEPTH_MAX {
        for (function, amount) in std::mem::take(&mut open) {
            let name = &profile.functions[function].name;
            let callers = callers.get(&function).map_or(&[][..], Vec::as_slice);
            if callers.is_empty() {
                bill.entry(None).or_default().add(name, amount);
            }
            let all: f64 = callers.iter().map(|caller| caller.weight).sum();
            for caller in callers {
                let share = amount * caller.weight / all;
                match &caller.place {
                    Some(place) => bill.entry(Some(Rc::clone(place))).or_default().add(name, share),
                    None => *open.entry(caller.function).or_default() += share,
                }
            }
        }
    }
    for (function, amount) in open {
        bill.entry(None).or_default().add(&profile.functions[function].name, amount);
    }
    bill
}

impl Charge {
    fn add(&mut self, helper: &str, amount: f64) {
        self.amount += amount;
        *self.helpers.entry(helper.to_owned()).or_default() += amount;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `receive` and `append` are ours, and call `grow` and `copy`, which are not. `grow` calls `copy`, too. Nobody is
    /// known to call `signal`.
    const DUMP: &str = "\
positions: instr line
events: Ir

ob=(1) /bin/pollux
fl=(1) net.rs
fn=(1) receive
0x100 7 5
cfn=(3) grow
calls=1 0x300 1
+4 8 50
fn=(2) append
0x200 3 10
cob=(2) /lib/libc.so
cfn=(4) copy
calls=3 0x900 1
+4 4 60
fn=(3) grow
0x300 1 20
cob=(2)
cfn=(4)
calls=1 0x900 1
* 2 30
ob=(2)
fn=(4) copy
0x900 1 88
+2 * 2
fn=(5) signal
0xa00 1 7
totals: 132
";

    fn place(site: Site) -> Option<Rc<Place>> {
        let place = |stage, name: &str| Some(Rc::new(Place { stage, name: name.to_owned() }));
        match site.address {
            0x100..0x200 => place(0, "receive"),
            0x200..0x300 => place(1, "append"),
            _ => None,
        }
    }

    fn amounts(bill: &Bill) -> SortedMap<&str, f64> {
        bill.iter()
            .map(|(place, charge)| (place.as_ref().map_or("nobody", |place| &*place.name), charge.amount))
            .collect()
    }

    #[test]
    fn helpers_are_paid_by_those_who_called_them() {
        let profile = Profile::parse(DUMP).expect("it follows the format");
        let bill = charge(&profile, &profile.counts, |call| call.cost, &mut place);
        // `copy` took 90: 60 for `append` and 30 for `grow`, which took 20 more, all for `receive`.
        assert_eq!(amounts(&bill), SortedMap::from([("receive", 55.0), ("append", 70.0), ("nobody", 7.0)]));
        let receive = bill.iter().find(|(place, _)| place.as_ref().is_some_and(|place| place.stage == 0));
        assert_eq!(
            receive.map(|(_, charge)| charge.helpers.clone()),
            Some(SortedMap::from([("grow".to_owned(), 50.0)]))
        );
    }

    #[test]
    fn calls_are_shared_by_their_number() {
        let profile = Profile::parse(DUMP).expect("it follows the format");
        let copies: Vec<(Site, u64)> =
            profile.calls.iter().filter(|call| call.to == 3).map(|call| (call.from, call.count)).collect();
        let bill = charge(&profile, &copies, |call| call.count, &mut place);
        assert_eq!(amounts(&bill), SortedMap::from([("receive", 1.0), ("append", 3.0)]));
    }

    #[test]
    fn functions_that_call_each_other_end() {
        let text = "fn=(1) a\n0x1 1 4\ncfn=(2) b\ncalls=1 0x2 1\n0x1 1 3\nfn=(2)\n0x2 1 2\ncfn=(1)\ncalls=1 0x1 1\n0x2 1 1\ntotals: 6\n";
        let profile = Profile::parse(text).expect("it follows the format");
        let bill = charge(&profile, &profile.counts, |call| call.cost, &mut |_| None);
        assert_eq!(amounts(&bill), SortedMap::from([("nobody", 6.0)]));
    }
}
