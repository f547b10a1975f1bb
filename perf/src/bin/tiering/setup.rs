//! The sizes of a measurement, and the options of its nodes.

use base::SortedMap;
use harness::secured_run::texts_of;
use harness::{BrokerOptions, java};
use std::num::NonZeroU16;

/// The namespace of Pollux has so many MiB beside one and a half times the topic.
const SPARE_MIB: u32 = 512;

#[derive(clap::Args)]
pub struct Setup {
    /// The MiB of the topic, in records of 1 KiB
    #[arg(long, default_value = "512")]
    pub mib: NonZeroU16,
    #[arg(long, default_value = "4")]
    pub partitions: NonZeroU16,
    #[arg(long, default_value = "64")]
    pub segment_mib: NonZeroU16,
    /// The batch.size of the producer
    #[arg(long, default_value_t = 131_072)]
    pub batch_bytes: u32,
    /// How often each side is measured
    #[arg(long, default_value = "5")]
    pub pairs: NonZeroU16,
    /// Pairs that run first and do not count
    #[arg(long, default_value_t = 3)]
    pub warm_up: u16,
    /// A setting of Pollux as KEY=VALUE
    #[arg(long = "set")]
    settings: Vec<String>,
}

impl Setup {
    /// The numbers of all pairs. Those from 1 on count.
    pub fn rounds(&self) -> impl Iterator<Item = i32> {
        1 - i32::from(self.warm_up)..=self.pairs.get().into()
    }

    /// `settings` are for both brokers, and `own` only for Pollux.
    pub fn broker_options(&self, mut settings: SortedMap<String, String>, mut own: Vec<String>) -> BrokerOptions {
        settings.extend(texts_of(&[
            // A copy may wait so long before it begins, and that time is measured.
            ("remote.log.manager.task.interval.ms", "20"),
            // A broker is stopped while the other one is measured.
            ("broker.session.timeout.ms", "3600000"),
            ("log.segment.delete.delay.ms", "0"),
        ]));
        own.push(format!("size={}MiB", u32::from(self.mib.get()) * 3 / 2 + SPARE_MIB));
        own.extend(self.settings.iter().cloned());
        BrokerOptions { settings, own, jvm_options: Some(java::kafka_options()), ..BrokerOptions::default() }
    }
}
