//! Finds out what a device holds, for `pollux doctor` and `pollux format`. Also opens a device for the tools that
//! write.

use crate::access::overlay::Overlay;
use crate::access::source::{DeviceSource, open_device};
use crate::error::ToolError;
use crate::layout::image;
use base::{Block, DeviceName};
use nvme_device::{Access, Device};
use nvme_format::contents::{DeviceContents, END_BLOCKS};
use nvme_plan::Geometry;

#[derive(Clone, Debug)]
pub struct Inspection {
    pub geometry: Geometry,
    pub serial: Option<String>,
    pub contents: DeviceContents,
    /// With SPDK: the number of this namespace, and that of the controller's next one.
    pub namespace_ids: Option<(u32, Option<u32>)>,
}

pub fn inspect(name: &DeviceName) -> Result<Inspection, ToolError> {
    let device = open_device(name, Access::ReadOnly)?;
    let (geometry, mut blocks) = (device.geometry(), Overlay::new(DeviceSource::on(&device)?));
    let count = geometry.blocks.min(END_BLOCKS.into());
    let (start, end) = (blocks.read(Block(0), count)?, blocks.read(Block(geometry.blocks - count), count)?);
    let contents = DeviceContents::identify(&start, &end);
    Ok(Inspection { geometry, serial: device.serial(), contents, namespace_ids: device.namespace_ids() })
}

/// Opens a namespace for writing, but only if it has the superblock of a Pollux node. Over TCP, a writer takes the
/// reservation. Without this check, a wrong name would lock other software out.
pub(crate) fn open_for_writing(name: &DeviceName) -> Result<Device, ToolError> {
    image::superblocks(&mut Overlay::new(DeviceSource::open(name)?))?;
    open_device(name, Access::ReadWrite)
}
