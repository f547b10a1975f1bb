//! `listen` stands for one listener with the name PLAINTEXT. If it replaced a secured listener with that, `--listen`
//! would open the node to everybody. So the first listener for clients keeps its name then.

use crate::input::item::{Item, written_texts};
use crate::input::written::Written;
use crate::security::names::is_security_setting;
use crate::security::protocol::SecurityProtocol;

/// `replaced` is the item for `listeners` that an item for `listen` has overridden.
pub(crate) fn keep_secured_listener(items: &mut [Item], replaced: &Item) {
    let texts = written_texts(items);
    let Some(listen) = items.iter_mut().find(|item| item.key.is_own("listen")) else { return };
    let (Some(address), Some(listeners)) = (listen.value.address(), replaced.kafka_text()) else { return };
    let name_of = |entry: &str| entry.split("://").next().unwrap_or_default().trim().to_uppercase();
    let controllers = texts.get("controller.listener.names").map_or("CONTROLLER", String::as_str);
    let is_controllers = |entry: &&str| controllers.split(',').any(|name| name_of(name) == name_of(entry));
    let Some(name) = listeners.split(',').find(|entry| !is_controllers(entry)).map(name_of) else { return };
    let is_secured = match SecurityProtocol::of_listener(&texts, &name) {
        Ok(protocol) => protocol != SecurityProtocol::Plaintext,
        // The protocol is missing or mistyped. If the name stays, the user gets that error.
        Err(_) => texts.keys().any(|name| is_security_setting(name)),
    };
    if is_secured {
        // A node that asks for a free port must not take fixed ones.
        let kept = listeners.split(',').filter(|entry| is_controllers(entry) && !address.ends_with(":0"));
        listen.key = replaced.key.clone();
        listen.value = Written::Text(kept.fold(format!("{name}://{address}"), |list, entry| list + "," + entry));
    }
}
