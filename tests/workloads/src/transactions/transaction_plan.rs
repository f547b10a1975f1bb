//! Chooses what a producer does in its next transaction.

use crate::transactions::layout::{OUTPUTS, TransactionProtocol, TransactionalIdOptions, inputs_of};
use crate::vocabulary::some_time;
use base::Random;
use std::collections::VecDeque;
use std::time::Duration;

/// Produce requests that a producer sends without waiting. A partition remembers five batches of each producer.
const PIPELINE_MAX: u64 = 3;
/// A producer gives up on a delayed request within this time. So a request with such a delay races with the abort.
pub(crate) const SHORT_DELAY_MAX: Duration = Duration::from_millis(5);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// InitProducerId. With `keeps_identity`, the request names the producer id and epoch so far (KIP-360).
    Initialize {
        keeps_identity: bool,
    },
    /// The next steps belong to a new transaction.
    Begin,
    AddPartitions(Vec<usize>),
    /// So many requests, each with a batch for each of the outputs.
    Produce {
        outputs: Vec<usize>,
        requests: u64,
    },
    AddOffsets,
    CommitOffsets(Vec<usize>),
    /// The network keeps the request of this step back, and the producer gives up on it.
    Delayed(Box<Step>),
    End {
        commits: bool,
    },
    Wait(Duration),
    /// The producer's process dies.
    Abandon,
}

pub(crate) fn plan_transaction(id: usize, options: TransactionalIdOptions, random: &mut Random) -> VecDeque<Step> {
    let is_old = options.protocol == TransactionProtocol::Old;
    let mut steps = VecDeque::new();
    let rounds = [0, 1, 1, 1, 1, 1, 2, 2][random.below(8) as usize];
    for _ in 0..rounds {
        let outputs = some_of(0..OUTPUTS.len(), random);
        steps.extend(is_old.then(|| Step::AddPartitions(outputs.clone())));
        let requests = if random.chance(1, 4) { 1 + random.below(PIPELINE_MAX) } else { 1 };
        steps.push_back(Step::Produce { outputs, requests });
    }
    if rounds == 0 || random.chance(2, 3) {
        steps.extend(is_old.then_some(Step::AddOffsets));
        steps.push_back(Step::CommitOffsets(some_of(inputs_of(id), random)));
    }
    let around_timeout = some_time(random, options.timeout * 2);
    match random.below(32) {
        0..=4 => steps.push_back(Step::End { commits: false }),
        5..=7 => {
            let last = steps.pop_back().expect("a transaction has a step");
            let pause = Step::Wait(some_time(random, SHORT_DELAY_MAX));
            steps.extend([Step::Delayed(Box::new(last)), pause, Step::End { commits: false }]);
            // Without a new epoch, the delayed request could become a part of the next transaction.
            steps.extend(is_old.then_some(Step::Initialize { keeps_identity: true }));
        }
        8 if options.lets_time_out => steps.extend([Step::Abandon, Step::Wait(around_timeout)]),
        8 => steps.push_back(Step::Abandon),
        9 if options.lets_time_out => {
            let at = 1 + random.below(steps.len() as u64) as usize;
            steps.insert(at, Step::Wait(around_timeout));
            steps.push_back(Step::End { commits: true });
        }
        10 if !is_old => steps = VecDeque::from([Step::End { commits: false }]),
        _ => steps.push_back(Step::End { commits: true }),
    }
    steps
}

/// Gives up on its writes after `patience`, aborts, and keeps its epoch, as librdkafka does. The next transaction has the
/// same partitions, writes nothing, and commits after `open_time`.
pub(crate) fn plan_impatient_transactions(id: usize, patience: Duration, open_time: Duration) -> VecDeque<Step> {
    let outputs: Vec<usize> = (0..OUTPUTS.len()).collect();
    let beginning = [Step::Begin, Step::AddPartitions(outputs.clone()), Step::AddOffsets];
    let writes = [Step::Produce { outputs, requests: 1 }, Step::CommitOffsets(inputs_of(id).collect())];
    let mut steps = VecDeque::from([Step::Initialize { keeps_identity: false }]);
    steps.extend(beginning.clone());
    steps.extend(writes.map(|write| Step::Delayed(Box::new(write))));
    steps.extend([Step::Wait(patience), Step::End { commits: false }]);
    steps.extend(beginning);
    steps.extend([Step::Wait(open_time), Step::End { commits: true }]);
    steps
}

/// Picks one or more.
fn some_of(all: std::ops::Range<usize>, random: &mut Random) -> Vec<usize> {
    let mask = 1 + random.below((1 << all.len()) - 1);
    all.clone().filter(|one| mask >> (one - all.start) & 1 == 1).collect()
}
