//! Gives back the pages of the executable that only the start of a process has needed.
//!
//! A start runs through much code that never runs again, and the loader reads megabytes of relocations. All those pages
//! would stay resident in each process of a node.
#![allow(unsafe_code)]

/// Unmaps the code and the constants of this executable. They stay in the page cache, and the next access maps a page
/// again. So call it before the process serves clients.
pub fn release_executable_pages() {
    #[cfg(all(target_os = "linux", not(miri)))]
    {
        use rustix::mm::{Advice, madvise};

        // The linker defines both.
        unsafe extern "C" {
            static __executable_start: u8;
            static etext: u8;
        }
        let start = &raw const __executable_start;
        let page = rustix::param::page_size();
        let len = ((&raw const etext).addr() - start.addr()) / page * page;
        // SAFETY: the segments up to the end of the code are read-only mappings of the file, and the loader has changed
        // nothing in them. So each page comes back with the same bytes. If the pages are locked, the call fails, and they stay.
        let _ = unsafe { madvise(start.cast_mut().cast(), len, Advice::LinuxDontNeed) };
    }
}
