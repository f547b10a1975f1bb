//! `listen` stands for one listener with the name PLAINTEXT. If it replaced secured listeners with that, `--listen`
//! would open the node to everybody. So it only moves the first of them.

use crate::input::item::{Item, written_texts};
use crate::input::written::Written;
use crate::security::protocol::SecurityProtocol;

/// `replaced` is the item for `listeners` that an item for `listen` has overridden.
pub(crate) fn keep_secured_listeners(items: &mut [Item], replaced: &Item) {
    let mut texts = written_texts(items);
    let Some(listen) = items.iter_mut().find(|item| item.key.is_own("listen")) else { return };
    let (Some(address), Some(listeners)) = (listen.value.address(), replaced.kafka_text()) else { return };
    let mut entries: Vec<String> = listeners.split(',').map(str::to_owned).collect();
    texts.insert("listeners".to_owned(), listeners);
    let name_of = |entry: &str| entry.split("://").next().unwrap_or_default().trim().to_uppercase();
    let protocols = entries.iter().map(|entry| SecurityProtocol::of_listener(&texts, &name_of(entry)));
    if protocols.flatten().all(|protocol| protocol == SecurityProtocol::Plaintext) {
        return;
    }
    let controllers = texts.get("controller.listener.names").map_or("CONTROLLER", String::as_str);
    let is_for_clients = |entry: &&mut String| controllers.split(',').all(|name| name_of(name) != name_of(entry));
    if let Some(first) = entries.iter_mut().find(is_for_clients) {
        *first = format!("{}://{address}", name_of(first));
    }
    listen.key = replaced.key.clone();
    listen.value = Written::Text(entries.join(","));
}
