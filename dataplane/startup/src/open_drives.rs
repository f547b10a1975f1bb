//! Opens all drives of a node side by side. A node with several starts without those that fail.

use crate::cpus::pin;
use crate::drive::Progress;
use crate::open::DriveStart;
use crate::options::{DataplaneError, DataplaneOptions, DriveOptions, system};
use crate::shared::Shared;
use base::{DeviceName, DriveIndex, Monotonic, RepeatedEvents, Uuid};
use data_core::clock;
use nvme_device::spdk::NvmeOpenError;
use nvme_device::{Device, DeviceOpenError};
use nvme_log::Opened;
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// Time between two attempts to connect to an NVMe controller.
const CONNECT_INTERVAL: Duration = Duration::from_millis(100);
/// Once a drive is open, the node waits so long for another one that is away.
const AWAY_WAIT: Duration = Duration::from_secs(2);
/// The same for a drive that completes no request.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// The same before the first request to a drive on PCIe. After a power cut, its controller may take long to start.
const PCIE_START_MAX: Duration = Duration::from_secs(60);

pub(crate) struct StartedDrive {
    /// With the device on which its id was found.
    pub(crate) options: DriveOptions,
    pub(crate) device: Device,
    pub(crate) opened: Opened,
    /// The drive did not open, and `device` stands in for it.
    pub(crate) is_absent: bool,
}

/// The id that was found on a device, and its namespace.
type Outcome = Result<(Uuid, Device, Opened), DataplaneError>;

/// What the thread of one drive needs.
#[derive(Clone)]
struct Attempt {
    options: Arc<DataplaneOptions>,
    index: usize,
    lanes: u16,
    cpus: Vec<usize>,
    others: Vec<usize>,
    node_cores: usize,
    progress: Arc<Progress>,
}

/// Returns the drives in the order of their devices. `lanes` are those of a new namespace.
pub(crate) fn open_drives(shared: &Shared, lanes: u16) -> Result<Vec<StartedDrive>, DataplaneError> {
    let options = Arc::new(shared.options.clone());
    let attempt = |drive: DriveIndex| Attempt {
        options: Arc::clone(&options),
        index: drive.0.into(),
        lanes,
        cpus: shared.layout.cores_of(drive).iter().map(|core| shared.plan.data[usize::from(core.0)]).collect(),
        others: shared.plan.others.clone(),
        node_cores: shared.plan.data.len(),
        progress: Arc::default(),
    };
    let attempts = Vec::from_iter(shared.layout.drives().map(attempt));
    let outcomes = if let [only] = &attempts[..] { vec![Ok(only.run()?)] } else { run_side_by_side(&attempts)? };
    let found = Vec::from_iter(outcomes.iter().map(|outcome| outcome.as_ref().ok().map(|(id, ..)| *id)));
    let mut started = Vec::new();
    for ((drive, outcome), index) in
        identities(&options.drives, &found)?.into_iter().zip(outcomes).zip(shared.layout.drives())
    {
        let is_absent = outcome.is_err();
        let (device, opened) = match outcome {
            Ok((_, device, opened)) => (device, opened),
            Err(error) => {
                tracing::error!(drive = drive.name, %error, "the node starts without this drive; its replicas are offline");
                attempt(index).start().open_stand_in()?
            }
        };
        started.push(StartedDrive { options: drive, device, opened, is_absent });
    }
    Ok(started)
}

impl Attempt {
    fn start(&self) -> DriveStart<'_> {
        DriveStart {
            options: &self.options,
            drive: self.drive(),
            lanes: self.lanes,
            cpus: &self.cpus,
            others: &self.others,
            node_cores: self.node_cores,
            progress: &self.progress,
        }
    }

    fn drive(&self) -> &DriveOptions {
        &self.options.drives[self.index]
    }

    fn run(&self) -> Outcome {
        let (device, id) = self.wait_for_device()?;
        let opened = self.start().open_namespace(&device)?;
        Ok((id, device, opened))
    }

    /// Opens the device, and tries again as long as an NVMe namespace is away and somebody waits for it.
    fn wait_for_device(&self) -> Result<(Device, Uuid), DataplaneError> {
        let mut warnings = RepeatedEvents::default();
        loop {
            match self.start().open_own_device() {
                Err(DataplaneError::Device(error @ DeviceOpenError::Nvme { error: NvmeOpenError::Away(_), .. })) => {
                    if self.progress.is_impatient() {
                        return Err(error.into());
                    }
                    // Each reason is logged once. SPDK puts changing addresses into its messages.
                    let reason = error.to_string().replace(|c: char| c.is_ascii_hexdigit(), "");
                    if warnings.begins(clock::monotonic(), reason) {
                        tracing::warn!(%error, "the device is away; trying to connect every {CONNECT_INTERVAL:?}");
                    }
                    std::thread::sleep(CONNECT_INTERVAL);
                }
                Err(error @ DataplaneError::Device(DeviceOpenError::Nvme { error: NvmeOpenError::Lost(_), .. })) => {
                    return Err(DataplaneError::DeviceLost(Box::new(error)));
                }
                opened => return opened,
            }
        }
    }

    /// For how long the drive may complete no request.
    fn patience(&self) -> Duration {
        let is_on_pcie = matches!(&self.drive().device, DeviceName::Nvme(id) if id.pci_address().is_some());
        if is_on_pcie && self.progress.completions() == 0 { PCIE_START_MAX } else { SILENCE_MAX }
    }
}

/// Fails unless some drive opens, and each of the others has failed by itself.
fn run_side_by_side(attempts: &[Attempt]) -> Result<Vec<Outcome>, DataplaneError> {
    let (sender, results) = mpsc::channel();
    for attempt in attempts.iter().cloned() {
        let sender = sender.clone();
        let thread = std::thread::Builder::new().name(format!("drive-{}", attempt.index)).spawn(move || {
            pin(attempt.cpus[0]);
            // Nobody waits for a drive that was silent for too long.
            _ = sender.send((attempt.index, attempt.run()));
        });
        thread.map_err(system("start a thread for the recovery"))?;
    }
    let mut outcomes: Vec<Option<Outcome>> = attempts.iter().map(|_| None).collect();
    let mut first_opened: Option<Monotonic> = None;
    let mut last_progress = vec![(0, clock::monotonic()); attempts.len()];
    while outcomes.iter().any(Option::is_none) {
        let result = results.recv_timeout(CONNECT_INTERVAL).ok();
        let now = clock::monotonic();
        match result {
            Some((index, _)) if outcomes[index].is_some() => {}
            Some((index, Err(error))) if !error.is_of_drive() || attempts[index].drive().is_new => return Err(error),
            Some((index, outcome)) => {
                first_opened = first_opened.or(outcome.is_ok().then_some(now));
                outcomes[index] = Some(outcome);
            }
            None => {}
        }
        for ((attempt, outcome), (seen, since)) in attempts.iter().zip(&mut outcomes).zip(&mut last_progress) {
            if std::mem::replace(seen, attempt.progress.completions()) != *seen {
                *since = now;
            }
            let Some(first) = first_opened.filter(|_| outcome.is_none() && !attempt.drive().is_new) else { continue };
            if now.since(first) >= AWAY_WAIT {
                attempt.progress.lose_patience();
            }
            if now.since(first.max(*since)) >= attempt.patience() {
                attempt.progress.abandon();
                *outcome = Some(Err(DataplaneError::Silent(attempt.drive().device.clone())));
            }
        }
    }
    let mut outcomes = Vec::from_iter(outcomes.into_iter().flatten());
    if first_opened.is_some() {
        return Ok(outcomes);
    }
    // The supervisor tries again unless all drives need an operator.
    let passing = outcomes.iter().position(|outcome| outcome.as_ref().is_err_and(|error| !error.is_final()));
    outcomes.swap_remove(passing.unwrap_or(0)).map(|_| unreachable!("no drive has opened"))
}

/// Says which drive is on each device, from the ids that were `found` there. Devices may have changed their names. A
/// drive keeps its own name, unless its file lies in the folder of another drive.
fn identities(listed: &[DriveOptions], found: &[Option<Uuid>]) -> Result<Vec<DriveOptions>, DataplaneError> {
    for (at, id) in found.iter().enumerate().filter(|(_, id)| id.is_some()) {
        if let Some(other) = found[..at].iter().position(|other| other == id) {
            let [first, second] = [other, at].map(|at| Box::new(listed[at].device.clone()));
            return Err(DataplaneError::SameDrive(first, second));
        }
    }
    let ids = complete(found.to_vec(), listed.iter().map(|drive| drive.id).collect());
    let is_in_folder =
        |drive: &DriveOptions| matches!(&drive.device, DeviceName::Path(file) if file.starts_with(&drive.name));
    let name_of = |(drive, id): (&DriveOptions, &Uuid)| {
        let owner =
            if is_in_folder(drive) { Some(drive) } else { listed.iter().find(|it| it.id == *id && !is_in_folder(it)) };
        owner.map(|owner| owner.name.clone())
    };
    let names = complete(
        listed.iter().zip(&ids).map(name_of).collect(),
        listed.iter().map(|drive| drive.name.clone()).collect(),
    );
    let drives = listed.iter().zip(ids).zip(names);
    Ok(drives.map(|((drive, id), name)| DriveOptions { name, id, ..drive.clone() }).collect())
}

/// Fills the gaps with the `usual` values that are left. A place gets its own one if it can.
fn complete<T: Clone + PartialEq>(mut known: Vec<Option<T>>, usual: Vec<T>) -> Vec<T> {
    for (at, own) in usual.iter().enumerate() {
        if known[at].is_none() && !known.contains(&Some(own.clone())) {
            known[at] = Some(own.clone());
        }
    }
    let mut left = Vec::from_iter(usual.into_iter().filter(|value| !known.contains(&Some(value.clone()))));
    known.into_iter().map(|value| value.or_else(|| left.pop()).expect("each place has a value")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(devices: [&str; 3], found: [Option<u128>; 3]) -> Result<Vec<(String, u128)>, DataplaneError> {
        let drive = |(id, (name, device)): (u128, (&str, &str))| DriveOptions {
            name: name.to_owned(),
            device: DeviceName::Path(device.into()),
            id: Uuid(id),
            is_new: false,
        };
        let listed = Vec::from_iter((1..).zip(["/a", "/b", "/c"].into_iter().zip(devices)).map(drive));
        Ok(identities(&listed, &found.map(|id| id.map(Uuid)))?.into_iter().map(|it| (it.name, it.id.0)).collect())
    }

    #[test]
    fn the_id_decides_which_drive_a_device_is() {
        let raw = ["/dev/x", "/dev/y", "/dev/z"];
        let expected = |drives: [(&str, u128); 3]| drives.map(|(name, id)| (name.to_owned(), id));
        assert_eq!(named(raw, [Some(2), Some(3), None]).unwrap(), expected([("/b", 2), ("/c", 3), ("/a", 1)]));
        let files = ["/a/namespace", "/b/namespace", "/c/namespace"];
        assert_eq!(named(files, [Some(2), None, None]).unwrap(), expected([("/a", 2), ("/b", 1), ("/c", 3)]));
        assert!(matches!(named(raw, [Some(2), None, Some(2)]), Err(DataplaneError::SameDrive(..))));
    }
}
