//! Allocates the space of a namespace file, so that no commit ever has to. A new file gets all its space. When an
//! existing one is opened, holes in it are filled: a tool that copied it may have left them.

use crate::descriptors::open_again;
use crate::file_options::FileOptions;
use crate::open_error::{DeviceOpenError, open_error};
use crate::sys;
use crate::zeroes::{zero_pieces, zeroes};
use base::BLOCK_SIZE;
use rustix::fs::SeekFrom;
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

/// Contents of the first block while a new file is being filled with zeroes. If that is interrupted, the next opening
/// continues.
const UNFINISHED: &[u8; BLOCK_SIZE] = &{
    let text = *b"this namespace is still being written with zeroes";
    let mut block = [0; BLOCK_SIZE];
    let mut at = 0;
    while at < text.len() {
        block[at] = text[at];
        at += 1;
    }
    block
};

/// Bytes of one write.
const STEP: u64 = 16 * 1024 * 1024;

/// Gives a new file its size, and makes the file and its name durable.
pub(crate) fn create(file: &File, options: &FileOptions) -> Result<(), DeviceOpenError> {
    let path = &options.path;
    let whole = |bytes: u64| (bytes / BLOCK_SIZE as u64).max(1) * BLOCK_SIZE as u64;
    let wanted = whole(options.create.unwrap_or_default());
    let present = file.metadata().map_err(|source| open_error(path, "measure", source))?.len();
    if present > 0 && !is_unfinished(path).map_err(|source| open_error(path, "read", source))? {
        return Ok(());
    }
    if present == 0
        && arena::copies_on_write(file)
        && let Err(error) = sys::overwrite_in_place(file)
    {
        tracing::warn!(path = %path.display(), %error, "copy-on-write could not be switched off for the new namespace, so writes may become slower");
    }
    let mut taken = match present == 0 && options.fallocate {
        true => sys::allocate(file, 0, wanted),
        false => Err(io::ErrorKind::Unsupported.into()),
    };
    if taken.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::Unsupported || sys::lacks_allocation(error)) {
        let written = options.create_written.map_or(wanted, whole);
        taken = fill(&open_again(file, path, true)?, path, present, written);
    }
    if let Err(error) = taken {
        // Only an empty or unfinished file is removed.
        let _ = std::fs::remove_file(path);
        return Err(match error.kind() {
            kind if base::is_full(kind) => DeviceOpenError::NoSpace { path: path.to_owned(), wanted },
            _ => open_error(path, "allocate space for", error),
        });
    }
    file.sync_all().map_err(|source| open_error(path, "flush", source))?;
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let directory = File::open(parent).map_err(|source| open_error(parent, "open", source))?;
    directory.sync_all().map_err(|source| open_error(parent, "flush", source))
}

/// Allocates space for the holes that a copying tool may have made of zeroes. `cached` is for file systems without
/// `fallocate`, where the holes have to be written.
pub(crate) fn close_holes(cached: Option<&File>, file: &File, has_room: impl Fn(u64) -> bool) -> io::Result<()> {
    let facts = file.metadata()?;
    let missing = facts.len().saturating_sub(facts.blocks() * 512);
    if missing == 0 {
        return Ok(());
    }
    if !has_room(missing) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    match cached {
        Some(cached) => fill_holes(cached, facts.len()),
        None => sys::allocate(file, 0, facts.len()),
    }
}

fn fill_holes(file: &File, bytes: u64) -> io::Result<()> {
    let mut at = 0;
    while at < bytes {
        // The end of the file counts as a hole, and nothing follows the last one.
        at = rustix::fs::seek(file, SeekFrom::Hole(at))?;
        let end = match rustix::fs::seek(file, SeekFrom::Data(at)) {
            Err(rustix::io::Errno::NXIO) => bytes,
            result => result?,
        };
        while at < end {
            let step = (end - at).min(zeroes().len() as u64);
            file.write_all_at(&zeroes()[..step as usize], at)?;
            at += step;
        }
    }
    file.sync_data()
}

/// Returns whether an earlier opening was interrupted while it filled the file with zeroes.
fn is_unfinished(path: &Path) -> io::Result<bool> {
    let mut first = [0; BLOCK_SIZE];
    match File::open(path)?.read_exact_at(&mut first, 0) {
        Ok(()) => Ok(first == *UNFINISHED),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        Err(error) => Err(error),
    }
}

/// Fills the file with zeroes from `present` on, through the page cache, because it is not known yet whether direct
/// writes work.
fn fill(file: &File, path: &Path, present: u64, bytes: u64) -> io::Result<()> {
    tracing::info!(
        path = %path.display(),
        bytes,
        "the file system has no fallocate, so the new namespace is filled with zeroes first, which may take a while"
    );
    sys::write_pieces(file, &mut [IoSlice::new(UNFINISHED)], 0, true)?;
    let mut at = (present / BLOCK_SIZE as u64).max(1) * BLOCK_SIZE as u64;
    while at < bytes {
        let step = STEP.min(bytes - at);
        sys::write_pieces(file, &mut zero_pieces(step), at, true)?;
        at += step;
    }
    sys::write_pieces(file, &mut [IoSlice::new(&zeroes()[..BLOCK_SIZE])], 0, true)
}
