//! What a partition knows about producers and transactions, now and at earlier offsets.

pub mod earlier_states;
pub mod history;
pub mod producer_pages;
pub mod producers;
pub mod recent_history;
pub mod rollback;
pub mod transactions;
