//! The metrics of each drive. The control plane knows its state and its cores, and those count the rest.

use crate::prometheus::{Page, escaped};
use counters::{CoreReadings, Counter};
use node::DriveStatus;

/// When a drive has a sample of a counter.
#[derive(Clone, Copy)]
enum Shown {
    Always,
    WhileItWorks,
    WithSpdk,
}

/// Each is the sum over the cores of a drive. Only one of them has a value for the space or for the health.
const SUMS: [(Counter, &str, Shown, &str); 10] = [
    (
        Counter::NamespaceCapacity,
        "drive_capacity_bytes",
        Shown::WhileItWorks,
        "Bytes of the drive; for a file, the size to which it can grow.",
    ),
    (
        Counter::NamespaceTaken,
        "drive_taken_bytes",
        Shown::WhileItWorks,
        "Bytes of the drive that are in use or kept in reserve. Its producers are refused when this reaches the capacity.",
    ),
    (Counter::DeviceWriteBytes, "drive_write_bytes_total", Shown::Always, "Bytes of completed writes to the drive."),
    (Counter::DeviceReadBytes, "drive_read_bytes_total", Shown::Always, "Bytes of completed reads from the drive."),
    (Counter::DeviceErrors, "drive_errors_total", Shown::Always, "Operations on the drive that failed or timed out."),
    (Counter::DeviceWear, "drive_endurance_used_percent", Shown::WithSpdk, Counter::DeviceWear.help()),
    (Counter::DeviceSpare, "drive_available_spare_percent", Shown::WithSpdk, Counter::DeviceSpare.help()),
    (Counter::DeviceKelvin, "drive_temperature_kelvin", Shown::WithSpdk, Counter::DeviceKelvin.help()),
    (Counter::DeviceWarning, "drive_critical_warning", Shown::WithSpdk, Counter::DeviceWarning.help()),
    (Counter::DeviceMediaErrors, "drive_media_errors_total", Shown::WithSpdk, Counter::DeviceMediaErrors.help()),
];

/// Zeroes in the place of an unknown health would look like a drive without spare capacity.
pub(super) fn knows_health(core: &CoreReadings) -> bool {
    Counter::HEALTH.iter().any(|part| core.get(*part) > 0)
}

fn label(drive: &DriveStatus) -> String {
    format!("drive=\"{}\"", escaped(&drive.name))
}

pub(super) fn put_drives(page: &mut Page, drives: &[DriveStatus], cores: &[CoreReadings]) {
    let failed = drives.iter().filter(|drive| drive.has_failed).count();
    page.gauge("offline_log_directories", "Drives of this node that have failed.", failed);
    let mut put = |name: &str, help: &str, value: fn(&DriveStatus) -> usize| {
        page.begin(name, "gauge", help);
        drives.iter().for_each(|drive| page.sample(name, &label(drive), value(drive)));
    };
    put("drive_failed", "1 if the node runs without the drive.", |drive| drive.has_failed.into());
    put("drive_ill", "1 while the drive hangs, is slow or is full.", |drive| drive.illness.is_some().into());
    put("drive_cordoned", "1 if the drive takes no new replicas.", |drive| drive.is_cordoned.into());
    put("drive_replicas", "Replicas on the drive.", |drive| drive.replicas);
    put("drive_future_replicas", "Replicas that are moving to the drive.", |drive| drive.future_replicas);
    for (counter, name, shown, help) in SUMS {
        page.begin(name, if counter.is_total() { "counter" } else { "gauge" }, help);
        for drive in drives {
            let own = || cores.iter().filter(|core| drive.cores.contains(&core.core()));
            let is_shown = match shown {
                Shown::Always => true,
                Shown::WhileItWorks => !drive.has_failed && own().next().is_some(),
                Shown::WithSpdk => own().any(knows_health),
            };
            if is_shown {
                page.sample(name, &label(drive), own().map(|core| core.get(counter)).sum::<u64>());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arena::SharedPages;
    use base::{CoreId, Uuid};
    use counters::{CoreCounters, Words};
    use std::sync::Arc;

    #[test]
    fn each_drive_sums_its_own_cores_and_shows_only_what_it_knows() {
        let folder = tempfile::tempdir().unwrap();
        let pages = SharedPages::create(&folder.path().join("counters"), counters::mapping_bytes(4)).unwrap();
        let words: Words = Arc::new(pages);
        let cores = [0, 1, 2, 3].map(|core| CoreCounters::new(words.clone(), CoreId(core)));
        cores.iter().zip([1, 20, 300, 4000]).for_each(|(core, bytes)| core.add(Counter::DeviceWriteBytes, bytes));
        cores[..3].iter().for_each(|core| core.set(Counter::NamespaceCapacity, 100));
        cores[1].set(Counter::DeviceKelvin, 300);
        let drive = |name: &str, cores: &[u16], has_failed| DriveStatus {
            name: name.to_owned(),
            id: Uuid::default(),
            cores: cores.iter().copied().map(CoreId).collect(),
            has_failed,
            illness: None,
            is_cordoned: false,
            replicas: 0,
            future_replicas: 0,
        };
        let drives = [drive("/a", &[0, 3], false), drive("/\"b", &[1], false), drive("/c", &[2], true)];
        let mut page = Page::default();
        put_drives(&mut page, &drives, &counters::readings(&words));
        let text = page.into_text();
        let samples = |name: &str| Vec::from_iter(text.lines().filter_map(|line| line.strip_prefix(name)));
        assert_eq!(samples("pollux_offline_log_directories"), [" 1"]);
        assert_eq!(
            samples("pollux_drive_write_bytes_total{drive="),
            [r#""/a"} 4001"#, r#""/\"b"} 20"#, r#""/c"} 300"#]
        );
        assert_eq!(samples("pollux_drive_capacity_bytes{drive="), [r#""/a"} 100"#, r#""/\"b"} 100"#]);
        assert_eq!(samples("pollux_drive_available_spare_percent{drive="), [r#""/\"b"} 0"#]);
    }
}
