//! Builds the broker's life cycle at a start, from the run file and the metadata log.

use crate::broker::life_cycle::LifeCycle;
use crate::broker::requests::BrokerIdentity;
use crate::broker::run_record::RunRecord;
use crate::broker::unserved_tail::UnservedTail;
use crate::metadata::pipeline::MetadataPipeline;
use base::{Now, Random};
use quorum::LoadReport;

pub(crate) fn load_life_cycle(
    identity: BrokerIdentity,
    run_file: Option<&[u8]>,
    metadata: &MetadataPipeline,
    report: &LoadReport,
    now: Now,
    random: Random,
) -> LifeCycle {
    let record = run_file.map(RunRecord::read);
    let stored = record.as_ref().and_then(|record| record.unserved);
    let unserved = UnservedTail::at_load(stored, metadata.quorum().log_end().offset, report, now.wall);
    LifeCycle::new(identity, record, metadata.is_sole_voter().then_some(unserved), random)
}
