//! The memory that the drives of the fake can reach.

use std::cell::RefCell;
use std::ops::Range;

thread_local! {
    static MAPPED: RefCell<Vec<Range<usize>>> = RefCell::default();
}

pub(super) fn map(memory: Range<usize>) {
    MAPPED.with_borrow_mut(|all| all.push(memory));
}

pub(super) fn unmap(memory: &Range<usize>) {
    // A thread that ends may have dropped the list before its last controller.
    let _ = MAPPED.try_with(|all| all.borrow_mut().retain(|mapped| mapped != memory));
}

pub(super) fn is_mapped(address: usize) -> bool {
    MAPPED.with_borrow(|all| all.iter().any(|mapped| mapped.contains(&address)))
}
