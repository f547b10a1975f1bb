//! What the DPDK of this executable contains. Finding that out does not start the EAL.

use base::SortedSet;
use std::ffi::CStr;

#[derive(Clone, Debug)]
pub struct DpdkContents {
    /// The network drivers, such as `ice`.
    pub drivers: SortedSet<String>,
    /// The drivers are linked into the executable. Otherwise they are shared libraries of the host.
    pub is_static: bool,
    /// DPDK can read a firmware file that is compressed.
    pub unpacks_firmware: bool,
}

impl DpdkContents {
    /// None if the executable was built without DPDK.
    pub fn of_executable() -> Option<DpdkContents> {
        if !cfg!(feature = "dpdk") {
            return None;
        }
        let archives = option_env!("POLLUX_DPDK_ARCHIVES");
        let files = archives.map_or_else(shared_libraries, |names| names.split(' ').map(str::to_owned).collect());
        let driver = |file: &String| Some(file.strip_prefix("librte_net_")?.split_once('.')?.0.to_owned());
        Some(DpdkContents {
            drivers: files.iter().filter_map(driver).collect(),
            is_static: archives.is_some(),
            // SAFETY: the function returns a constant.
            unpacks_firmware: unsafe { call!(pd_unpacks_firmware()) },
        })
    }
}

/// The names of the files that the EAL loads when it starts.
fn shared_libraries() -> Vec<String> {
    // SAFETY: the function returns a string constant.
    let folder = unsafe { CStr::from_ptr(call!(pd_driver_folder())) }.to_string_lossy();
    let files = std::fs::read_dir(&*folder).into_iter().flatten().flatten().filter(|file| file.path().is_file());
    files.map(|file| file.file_name().to_string_lossy().into_owned()).collect()
}
