//! Lists the connections of one core, a page in each turn.

use crate::order::{Inbox, Order};
use crate::protocol::ConnectionRow;
use std::sync::Arc;

/// Connections that a core lists in one turn. They take a few microseconds.
const PAGE_ROWS: usize = 64;
/// Pages that can wait for the tool.
const PAGES: usize = 64;

pub(crate) type ListingOrder = Order<(), ConnectionRow>;

pub(crate) fn listing_order() -> Arc<ListingOrder> {
    Order::new((), PAGES, PAGE_ROWS)
}

/// Asks for at most `count` connections of the port with this index, from the index `first` on.
#[derive(Clone, Copy, Debug)]
pub struct ListingPlace {
    pub port: usize,
    pub first: usize,
    pub count: usize,
}

/// One core's part of `pollux connections`.
pub struct ConnectionLister {
    inbox: Inbox<ListingOrder>,
    ports: usize,
    walk: Option<Walk>,
}

/// Where the list continues.
struct Walk {
    order: Arc<ListingOrder>,
    port: usize,
    first: usize,
}

impl ConnectionLister {
    pub(crate) fn new(inbox: Inbox<ListingOrder>, ports: usize) -> ConnectionLister {
        ConnectionLister { inbox, ports, walk: None }
    }

    /// Fills one page if a tool waits for it. `list` gets the place where the list continues. It adds the next
    /// connections of that port in the order of their indexes, each with its index.
    #[inline]
    pub fn poll(&mut self, list: impl FnOnce(ListingPlace, &mut dyn FnMut(usize, ConnectionRow))) {
        if let Some(order) = self.inbox.take() {
            self.walk = Some(Walk { order, port: 0, first: 0 });
        }
        self.walk.take_if(|walk| walk.port == self.ports || walk.order.is_cancelled());
        let Some(walk) = &mut self.walk else { return };
        let Some(mut page) = walk.order.take_empty() else { return };
        list(ListingPlace { port: walk.port, first: walk.first, count: PAGE_ROWS }, &mut |index, row| {
            page.push(row);
            walk.first = index + 1;
        });
        if page.len() < PAGE_ROWS {
            (walk.port, walk.first) = (walk.port + 1, 0);
        }
        walk.order.hand_in(page);
    }
}
