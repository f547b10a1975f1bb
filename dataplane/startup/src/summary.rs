//! The lines with which the data plane tells an operator how it runs. A first start logs at most eight lines in all.

use crate::open_drives::StartedDrive;
use crate::shared::Shared;
use base::{BLOCK_SIZE, Durability};

/// Logs where the data is, how much of it fits, what an acknowledgement promises, and the CPUs of the data cores.
pub(crate) fn log_summary(shared: &Shared, drives: &[StartedDrive]) {
    let data = &shared.options.config.data;
    let present = || drives.iter().filter(|drive| !drive.is_absent);
    for StartedDrive { options, device, opened, .. } in present() {
        let geometry = device.geometry();
        let blocks = if geometry.grows { opened.superblock.map.blocks_max } else { geometry.blocks };
        let bytes = blocks * BLOCK_SIZE as u64;
        let size_limit = format!("{:.2} GiB ({bytes} bytes)", bytes as f64 / f64::from(1 << 30));
        if shared.options.ephemeral {
            tracing::info!(size_limit, "the data is in memory, and is lost when the node ends");
        } else {
            let directory = std::path::absolute(&options.name).unwrap_or_else(|_| options.name.clone().into());
            tracing::info!(?directory, device = device.to_string(), size_limit, "opened the data");
        }
    }
    if !shared.options.ephemeral {
        let have_large_folios = present().all(|drive| drive.device.geometry().large_folios);
        let large_folios = (data.durability == Durability::Cache).then_some(have_large_folios);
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
