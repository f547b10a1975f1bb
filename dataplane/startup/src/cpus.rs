//! Chooses the CPUs of the data cores, and keeps other threads off them.

use crate::affinity::{self, ThreadId};
use crate::cpu_claims::{ClaimPrefix, CpuClaim, CpuUse, HOST};
use crate::options::{DataplaneError, system};
use crate::topology::{Topology, within_quota};
use base::CORES_MAX;
use settings::Cores;
use std::cmp::Reverse;
use std::fmt;
use std::path::Path;
use std::str::FromStr;
use std::sync::OnceLock;

/// The CPUs of the data cores, and those of all other threads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CpuPlan {
    pub data: Vec<usize>,
    pub others: Vec<usize>,
    /// Other threads use the CPUs of the data cores, too, so the data cores never spin.
    pub crowded: bool,
}

impl CpuPlan {
    /// Each drive needs a core of its own. If there are too few, further cores share the CPUs of the others.
    pub fn for_drives(self, drives: usize) -> CpuPlan {
        let data = self.data.iter().copied().cycle().take(drives.max(self.data.len())).collect();
        CpuPlan { data, crowded: self.crowded || drives > self.data.len(), ..self }
    }
}

/// A plan, and the claims that keep the data cores of other nodes away from its CPUs.
#[derive(Debug)]
pub struct ClaimedCpus {
    pub plan: CpuPlan,
    _claims: Vec<CpuClaim>,
}

/// The CPUs that this process could use when it started. A plan restricts threads to fewer CPUs, so the process must
/// not ask again later.
#[derive(Clone, Debug)]
struct ProcessCpus {
    /// The CPUs of the affinity mask.
    cpus: Vec<usize>,
    /// How many CPUs the process can keep busy under the mask and its cgroup's CPU quota. At least one.
    quota: usize,
    topology: Topology,
}

/// Chooses and claims the CPUs of a node's data cores. If the settings do not name CPUs, it takes those that the data
/// cores of other nodes use least.
pub fn claim_cpus(cores: &Cores) -> Result<ClaimedCpus, DataplaneError> {
    choose(process_cpus()?, cores, HOST)
}

fn choose(process: &ProcessCpus, cores: &Cores, prefix: ClaimPrefix<'_>) -> Result<ClaimedCpus, DataplaneError> {
    let cpus = process.cpus.iter().map(|cpu| prefix.look(*cpu)).collect();
    let mut claims = Vec::new();
    let plan = choose_among(process, cores, cpus, |cpu| prefix.claim(cpu, &mut claims))?;
    Ok(ClaimedCpus { plan, _claims: claims })
}

/// `take` gives a CPU to a data core. It returns false if another node has just claimed that CPU.
fn choose_among(
    process: &ProcessCpus,
    cores: &Cores,
    mut cpus: Vec<CpuUse>,
    mut take: impl FnMut(&mut CpuUse) -> bool,
) -> Result<CpuPlan, DataplaneError> {
    check(process, cores)?;
    let count = count(process, cores, &cpus);
    let preferred = preferred_cpus(process, &cpus).unwrap_or_default();
    let rank = |cpu: &CpuUse| preferred.iter().position(|number| *number == cpu.number()).unwrap_or(usize::MAX);
    let mut data = Vec::new();
    while data.len() < count {
        let cpu = match cores {
            Cores::Cpus(wanted) => cpus.iter_mut().find(|cpu| cpu.number() == usize::from(wanted[data.len()])),
            // The CPU with the fewest data cores, and the last of these: the first CPUs serve more interrupts. More
            // data cores than CPUs are slow, but allowed for tests.
            _ => cpus.iter_mut().min_by_key(|cpu| (cpu.data_cores(), rank(cpu), Reverse(cpu.number()))),
        };
        let cpu = cpu.expect("a process has a CPU, and `check` has found the CPUs that the settings name");
        // If another node has just claimed this CPU, the loop chooses again.
        if take(cpu) {
            data.push(cpu.number());
        }
    }
    Ok(plan(process, &cpus, data))
}

/// The plan that a node would get on a host without other nodes. Claims nothing.
pub fn plan_cpus(cores: &Cores, cpus: Vec<usize>, topology: Topology) -> Result<CpuPlan, DataplaneError> {
    let quota = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let is_limited = process_cpus()?.cpus.len() > quota;
    let unused = cpus.iter().copied().map(CpuUse::unused).collect();
    let process = ProcessCpus { quota: if is_limited { quota } else { cpus.len() }, cpus, topology };
    choose_among(&process, cores, unused, |cpu| {
        cpu.add_own_core();
        true
    })
}

/// How many data cores a node would get now. Claims nothing.
pub(crate) fn count_data_cores(cores: &Cores) -> Result<usize, DataplaneError> {
    let process = process_cpus()?;
    Ok(count(process, cores, &process.cpus.iter().map(|cpu| HOST.look(*cpu)).collect::<Vec<_>>()))
}

/// On a large host, the CPUs that data cores get first. Other nodes keep the physical cores that they use.
fn preferred_cpus(process: &ProcessCpus, cpus: &[CpuUse]) -> Option<Vec<usize>> {
    process.topology.data_cpus(&on_free_cores(process, cpus, CpuUse::has_other_nodes))
}

/// The CPUs that share no physical core with one that `is_used`.
fn on_free_cores(process: &ProcessCpus, cpus: &[CpuUse], is_used: fn(&CpuUse) -> bool) -> Vec<usize> {
    let used: Vec<usize> = cpus.iter().filter(|cpu| is_used(cpu)).map(CpuUse::number).collect();
    let is_free = |cpu: &usize| !used.iter().any(|other| process.topology.share_a_core(*cpu, *other));
    cpus.iter().map(CpuUse::number).filter(is_free).collect()
}

fn count(process: &ProcessCpus, cores: &Cores, cpus: &[CpuUse]) -> usize {
    let free = cpus.iter().filter(|cpu| !cpu.has_other_nodes()).count();
    match cores {
        Cores::Auto => match preferred_cpus(process, cpus) {
            Some(preferred) if process.quota < cpus.len() => preferred.len().min(within_quota(process.quota)),
            Some(preferred) => preferred.len(),
            None => free.min(process.quota).saturating_sub(1),
        }
        .clamp(1, CORES_MAX),
        Cores::Count(count) => usize::from(*count).max(1),
        Cores::Cpus(wanted) => wanted.len(),
    }
}

/// Refuses more data cores than possible, and CPUs that this process cannot use.
fn check(process: &ProcessCpus, cores: &Cores) -> Result<(), DataplaneError> {
    match cores {
        Cores::Count(count) if usize::from(*count) > CORES_MAX => {
            Err(DataplaneError::TooManyCores { wanted: usize::from(*count), most: CORES_MAX })
        }
        Cores::Cpus(wanted) => match wanted.iter().map(|cpu| usize::from(*cpu)).find(|cpu| !process.cpus.contains(cpu))
        {
            Some(cpu) => Err(DataplaneError::NoSuchCpu { cpu, allowed: process.cpus.clone() }),
            None => Ok(()),
        },
        _ => Ok(()),
    }
}

fn plan(process: &ProcessCpus, cpus: &[CpuUse], data: Vec<usize>) -> CpuPlan {
    let numbers =
        |matches: fn(&&CpuUse) -> bool| cpus.iter().filter(matches).map(CpuUse::number).collect::<Vec<usize>>();
    let shared = numbers(|cpu| cpu.has_this_node() && cpu.has_other_nodes());
    if !shared.is_empty() {
        tracing::warn!(
            cpus = ?shared,
            "data cores of other nodes on this host use the same CPUs; give each node its own with cores=[...]"
        );
    }
    if data.len() > process.quota && process.quota < process.cpus.len() {
        tracing::warn!(
            cores = data.len(),
            cpus = process.quota,
            "the CPU quota of this cgroup is too small for all data cores, so the kernel will pause them; set cores to fewer, \
             or raise the quota"
        );
    }
    let free = numbers(|cpu| cpu.data_cores() == 0);
    let crowded = !shared.is_empty() || free.is_empty() || data.len() >= process.quota;
    // A thread on the second CPU of a data core's physical core would slow that core down.
    let apart = on_free_cores(process, cpus, |cpu| cpu.data_cores() > 0);
    let others = match (free.is_empty(), process.topology.data_cpus(&process.cpus)) {
        (true, _) => numbers(|cpu| !cpu.has_this_node()),
        (false, Some(_)) if !apart.is_empty() => apart,
        (false, _) => free,
    };
    CpuPlan { data, others, crowded }
}

/// Moves the threads of this process off the CPUs of all data cores on the host. For processes without a plan.
pub fn keep_off_data_cores() -> Result<(), DataplaneError> {
    let (data, others): (Vec<usize>, Vec<usize>) =
        process_cpus()?.cpus.iter().partition(|cpu| HOST.look(**cpu).has_other_nodes());
    if data.is_empty() { Ok(()) } else { CpuPlan { data, others, crowded: true }.keep_off() }
}

fn process_cpus() -> Result<&'static ProcessCpus, DataplaneError> {
    static AT_START: OnceLock<ProcessCpus> = OnceLock::new();
    if let Some(cpus) = AT_START.get() {
        return Ok(cpus);
    }
    let cpus = affinity::allowed_cpus().map_err(system("read the affinity mask of this process"))?;
    let quota = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    Ok(AT_START.get_or_init(|| ProcessCpus { topology: Topology::read(Path::new("/"), &cpus), cpus, quota }))
}

/// The number of journal lanes in a new namespace: one for each CPU that the process can use, or one for each data core
/// if there are more data cores.
pub(crate) fn lanes_to_format(cores: &Cores) -> Result<u16, DataplaneError> {
    let process = process_cpus()?;
    check(process, cores)?;
    let asked = if let Cores::Count(count) = cores { *count } else { 0 };
    Ok(u16::try_from(process.cpus.len()).unwrap_or(u16::MAX).max(asked))
}

/// The supervisor passes the plan to its processes as text: the CPUs of the data cores, "/", the other CPUs, and "+" if
/// the plan is crowded. For example "3,2/0,1".
impl fmt::Display for CpuPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |cpus: &[usize]| cpus.iter().map(usize::to_string).collect::<Vec<_>>().join(",");
        write!(f, "{}/{}{}", list(&self.data), list(&self.others), if self.crowded { "+" } else { "" })
    }
}

impl FromStr for CpuPlan {
    type Err = String;

    fn from_str(text: &str) -> Result<CpuPlan, String> {
        let list = |text: &str| text.split(',').filter(|cpu| !cpu.is_empty()).map(str::parse).collect::<Result<_, _>>();
        let (lists, crowded) = text.strip_suffix('+').map_or((text, false), |lists| (lists, true));
        let (data, others) = lists.split_once('/').ok_or("a plan has two lists of CPUs")?;
        let parsed = |list: Result<Vec<usize>, std::num::ParseIntError>| list.map_err(|error| error.to_string());
        let plan = CpuPlan { data: parsed(list(data))?, others: parsed(list(others))?, crowded };
        if plan.data.is_empty() { Err("a plan has a data core".to_owned()) } else { Ok(plan) }
    }
}

/// The nice value of other threads on a host that has a single CPU for them and a data core.
const NICE_ON_A_SHARED_CPU: i32 = 10;

impl CpuPlan {
    /// Moves all current threads of this process off the CPUs of the data cores. If there are no other CPUs, lowers
    /// their priority. Threads that they start later inherit this.
    pub fn keep_off(&self) -> Result<(), DataplaneError> {
        self.place(None).and_then(|()| self.keep_others_off()).map_err(system("move threads off the data cores' CPUs"))
    }

    /// As `keep_off`, for every thread except the calling one, which becomes a data core.
    pub(crate) fn keep_others_off(&self) -> std::io::Result<()> {
        affinity::other_threads()?.into_iter().try_for_each(|thread| self.place(Some(thread)))
    }

    /// As `keep_off`, for one thread of this process. `None` is the calling thread.
    pub(crate) fn place(&self, thread: Option<ThreadId>) -> std::io::Result<()> {
        if self.others.is_empty() {
            affinity::lower_priority(thread, NICE_ON_A_SHARED_CPU)
        } else {
            affinity::restrict(thread, &self.others)
        }
    }
}

/// Restricts the calling thread to one CPU.
pub(crate) fn pin(cpu: usize) {
    if let Err(error) = affinity::restrict_this_thread(&[cpu]) {
        tracing::warn!(cpu, %error, "cannot restrict a data core to its CPU; the kernel may move it, which makes it slower");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(cpus: usize, quota: usize) -> ProcessCpus {
        ProcessCpus { cpus: (0..cpus).collect(), quota, topology: Topology::default() }
    }

    fn data(claimed: &ClaimedCpus) -> &[usize] {
        &claimed.plan.data
    }

    #[test]
    fn nodes_take_free_cpus_first_and_then_the_least_used() {
        let name = format!("pollux-test-spread-{}", std::process::id());
        let prefix = ClaimPrefix(&name);
        let host = process(4, 4);
        let start = |cores: Cores| choose(&host, &cores, prefix).expect("a plan");
        let first = start(Cores::Count(2));
        assert_eq!(first.plan, CpuPlan { data: vec![3, 2], others: vec![0, 1], crowded: false });
        let second = start(Cores::Auto);
        assert_eq!(second.plan, CpuPlan { data: vec![1], others: vec![0], crowded: false });
        let third = start(Cores::Auto);
        assert_eq!(data(&third), [0], "the only free CPU");
        assert!(third.plan.crowded && third.plan.others == [1, 2, 3], "{:?}", third.plan);
        let fourth = start(Cores::Auto);
        assert!(fourth.plan.crowded && data(&fourth) == [3], "{:?}", fourth.plan);
        let fifth = start(Cores::Auto);
        assert_eq!(data(&fifth), [2], "CPU 3 has two data cores already");
        // Settings can name CPUs, and other nodes then avoid these.
        drop((second, third, fourth, fifth));
        let wished = start(Cores::Cpus(vec![3, 1]));
        assert!(wished.plan.crowded && data(&wished) == [3, 1], "{:?}", wished.plan);
        assert_eq!(data(&start(Cores::Auto)), [0]);
        drop((first, wished));
        assert_eq!(data(&start(Cores::Auto)), [3, 2, 1], "claims end with their node");
    }

    #[test]
    fn a_cpu_quota_limits_the_data_cores() {
        let name = format!("pollux-test-quota-{}", std::process::id());
        let prefix = ClaimPrefix(&name);
        let cores = |quota| choose(&process(8, quota), &Cores::Auto, prefix).expect("a plan").plan;
        assert_eq!([1, 2, 4, 8].map(|quota| cores(quota).data.len()), [1, 1, 3, 7]);
        assert!(cores(1).crowded && !cores(2).crowded);
        let asked = choose(&process(8, 1), &Cores::Count(2), prefix).expect("a plan").plan;
        assert!(asked.crowded && asked.data == [7, 6], "the settings ask for two: {asked:?}");
    }

    #[test]
    fn a_large_host_gives_each_data_core_a_physical_core() {
        let name = format!("pollux-test-large-{}", std::process::id());
        let (cpus, topology) = crate::topology::tests::host(2, 28);
        let process = |quota| ProcessCpus { cpus: cpus.clone(), quota, topology: topology.clone() };
        let plan = |cores, quota| choose(&process(quota), &cores, ClaimPrefix(&name)).expect("a plan").plan;
        let auto = plan(Cores::Auto, 112);
        assert_eq!(auto.data, Vec::from_iter((4..28).chain(32..56).rev()));
        assert_eq!(auto.others, Vec::from_iter([0, 28, 56, 84].into_iter().flat_map(|first| first..first + 4)));
        assert!(!auto.crowded);
        assert_eq!([4, 32].map(|quota| plan(Cores::Auto, quota).data.len()), [3, 28]);
        assert_eq!(plan(Cores::Count(3), 112).data, [55, 54, 53]);
        assert_eq!(plan(Cores::Count(100), 112).data.len(), 100, "a count keeps its meaning");
        assert_eq!(plan(Cores::Cpus(vec![60, 4]), 112).data, [60, 4]);
    }

    #[test]
    fn more_cores_than_cpus_share_them() {
        let name = format!("pollux-test-more-{}", std::process::id());
        let prefix = ClaimPrefix(&name);
        let plan = choose(&process(2, 2), &Cores::Count(20), prefix).expect("a plan").plan;
        assert_eq!(plan.data, [1, 0].repeat(10));
        assert!(plan.crowded && plan.others.is_empty());
    }

    #[test]
    fn a_plan_survives_its_text() {
        for (text, data, others, crowded) in
            [("3,2/0,1", vec![3, 2], vec![0, 1], false), ("0/+", vec![0], Vec::new(), true)]
        {
            let plan = CpuPlan { data, others, crowded };
            assert_eq!(plan.to_string(), text);
            assert_eq!(text.parse(), Ok(plan));
        }
        assert!(["", "/1", "1", "a/b"].iter().all(|text| text.parse::<CpuPlan>().is_err()));
    }
}
