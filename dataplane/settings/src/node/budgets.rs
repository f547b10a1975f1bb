//! The memory budgets of a node. Those that the user has not set grow with the number of data cores.

/// The sizes are memory budgets in bytes for the whole node. The cores share them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NetworkOptions {
    pub receive_budget: u64,
    /// Bytes that were sent through ports, and that clients have not acknowledged yet.
    pub unacknowledged_budget: u64,
    pub copy_out_window: u64,
    pub tail_cache: u64,
    pub read_cache: u64,
    /// The user has given neither cache a size, so the caches may grow with the memory of the host.
    pub caches_grow: bool,
    pub(crate) unset: UnsetBudgets,
    pub index_budget: u64,
    pub share_budget: u64,
    /// How long a core collects requests before it serves them.
    pub coalesce: std::time::Duration,
}

/// The budgets are sized for so many cores, and the caches for a quarter as many.
const CORES_OF_DEFAULTS: u64 = 8;
const CACHE_FACTOR: u64 = 4;
/// The number of caches in `GROWING`. If either has a size, neither grows.
const CACHES: usize = 2;
/// The keys of the budgets that grow, the caches first.
const GROWING: [&str; 6] =
    ["tail_cache", "read_cache", "receive_budget", "copy_out_window", "index_budget", "unacknowledged_budget"];

/// For each of `GROWING`, whether it has its default.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct UnsetBudgets([bool; GROWING.len()]);

impl UnsetBudgets {
    pub(crate) fn new(is_given: impl Fn(&str) -> bool) -> UnsetBudgets {
        UnsetBudgets(GROWING.map(|key| !is_given(key)))
    }
}

impl NetworkOptions {
    /// Raises the budgets that are not set for a node with `cores` data cores. Together they grow by at most `room`
    /// bytes. If that is too little, each gets the same share of its full growth.
    pub fn for_cores(mut self, cores: usize, room: u64) -> NetworkOptions {
        let cores = cores as u64;
        if cores <= CORES_OF_DEFAULTS {
            return self;
        }
        let budgets = [
            &mut self.tail_cache,
            &mut self.read_cache,
            &mut self.receive_budget,
            &mut self.copy_out_window,
            &mut self.index_budget,
            &mut self.unacknowledged_budget,
        ];
        let wanted: [u64; GROWING.len()] = std::array::from_fn(|number| {
            let is_cache = number < CACHES;
            let grows = self.unset.0[number] && (self.caches_grow || !is_cache);
            let factor = if is_cache { CACHE_FACTOR } else { 1 };
            let more = *budgets[number] / CORES_OF_DEFAULTS;
            if grows { more * factor * (cores - CORES_OF_DEFAULTS) } else { 0 }
        });
        let all = wanted.iter().sum::<u64>().max(1);
        for (budget, wanted) in budgets.into_iter().zip(wanted) {
            let granted = u128::from(wanted) * u128::from(room.min(all)) / u128::from(all);
            *budget += (granted as u64) >> 20 << 20;
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use crate::NodeConfig;

    fn mebibytes(text: &str, cores: usize, room_mib: u64) -> [u64; 4] {
        let network = NodeConfig::read("node.toml", text, &[]).unwrap().network.for_cores(cores, room_mib << 20);
        [network.tail_cache, network.read_cache, network.receive_budget, network.copy_out_window].map(|it| it >> 20)
    }

    #[test]
    fn budgets_grow_with_the_cores_as_far_as_there_is_room() {
        assert_eq!(mebibytes("", 8, 100_000), [96, 64, 64, 64]);
        assert_eq!(mebibytes("", 48, 100_000), [2016, 1344, 384, 384]);
        assert_eq!(mebibytes("", 48, 2240), [1056, 704, 224, 224]);
        assert_eq!(mebibytes("", 48, 0), [96, 64, 64, 64]);
    }

    #[test]
    fn a_budget_that_is_set_stays_and_so_does_the_other_cache() {
        let text = "[network]\ntail_cache = \"96MiB\"\nreceive_budget = \"8MiB\"";
        assert_eq!(mebibytes(text, 48, 100_000), [96, 64, 8, 384]);
        assert_eq!(mebibytes("[network]\nread_cache = \"32MiB\"", 48, 100_000), [96, 32, 384, 384]);
    }
}
