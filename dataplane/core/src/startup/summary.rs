//! The lines with which the data plane tells an operator how it runs. A first start logs at most eight lines in all.

use crate::startup::open::Shared;
use base::{BLOCK_SIZE, Durability};
use nvme_format::Superblock;

/// Logs where the data is, how much of it fits, what an acknowledgement promises, and the CPUs of the data cores.
pub(crate) fn log_summary(shared: &Shared, superblock: &Superblock) {
    let data = &shared.options.config.data;
    let geometry = shared.device.geometry();
    let blocks = if geometry.grows { superblock.map.blocks_max } else { geometry.blocks };
    let bytes = blocks * BLOCK_SIZE as u64;
    let size_limit = format!("{:.2} GiB ({bytes} bytes)", bytes as f64 / f64::from(1 << 30));
    if shared.options.ephemeral {
        tracing::info!(size_limit, "the data is in memory, and is lost when the node ends");
    } else {
        let directory = std::path::absolute(&data.directory).unwrap_or_else(|_| data.directory.clone());
        tracing::info!(?directory, device = shared.device.to_string(), size_limit, "opened the data");
        let large_folios = (data.durability == Durability::Cache).then_some(geometry.large_folios);
        tracing::info!(large_folios, "{}", promise(data.durability));
    }
    tracing::info!(cores = shared.plan.data.len(), cpus = ?shared.plan.data, "starting the data cores");
}

fn promise(durability: Durability) -> &'static str {
    match durability {
        Durability::Flush => "durability is flush: an acknowledged record is on the device, and survives a power cut",
        Durability::Cache => {
            "durability is cache: an acknowledged record survives the death of a process, but not a power cut"
        }
    }
}
