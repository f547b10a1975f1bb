//! Checks a change of broker settings while the broker runs. Kafka refuses some changes, and Pollux refuses a few more.

use crate::broker::BrokerSettings;
use crate::catalog::Catalog;
use crate::kind::Scope;
use crate::requests::validate::{ensure_copy_lag, ensure_local_retention};
use crate::topic_defaults::topic_default_number;
use crate::value::{ConfigRefusal, InvalidSetting, Value};

/// Numbers of threads. Kafka lets one change halve or double them at most.
const THREADS: [&str; 8] = [
    "background.threads",
    "num.io.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.follower.thread.pool.size",
    "remote.log.reader.threads",
];
/// Settings that Kafka can change while it runs, and Pollux cannot.
const FIXED_WHILE_RUNNING: [&str; 2] = ["listener.security.protocol.map", "listeners"];

/// Kafka puts these errors into another one that names no setting. Clients see both texts.
pub(crate) fn ensure_reconfigurable(before: &BrokerSettings, after: &BrokerSettings) -> Result<(), ConfigRefusal> {
    ensure_threads(before, after).and_then(|()| ensure_retention(after)).map_err(|error| {
        let wrapped =
            format!("Invalid value org.apache.kafka.common.config.ConfigException: {error} for configuration ");
        ConfigRefusal::request(wrapped + "Invalid dynamic configuration")
    })
}

fn number(broker: &BrokerSettings, name: &str) -> i64 {
    broker.value(name).and_then(Value::as_integer).unwrap_or(0)
}

fn ensure_threads(before: &BrokerSettings, after: &BrokerSettings) -> Result<(), InvalidSetting> {
    for name in THREADS {
        let (old, new) = (number(before, name), number(after, name));
        let failed = format!("Dynamic thread count update validation failed for {name}={new}");
        if new < old / 2 {
            return Err(InvalidSetting(format!("{failed}, value should be at least half the current value {old}")));
        }
        if new > old * 2 {
            return Err(InvalidSetting(format!(
                "{failed}, value should not be greater than double the current value {old}"
            )));
        }
    }
    let (old, new) = (number(before, "log.cleaner.threads"), number(after, "log.cleaner.threads"));
    let failed =
        |how: &str| Err(InvalidSetting(format!("Log cleaner threads cannot be {how} the current value {old}")));
    if new < old / 2 {
        return failed("reduced to less than half");
    }
    if new > old * 2 {
        return failed("increased to more than double");
    }
    Ok(())
}

pub(crate) fn ensure_retention(after: &BrokerSettings) -> Result<(), InvalidSetting> {
    let find = |name: &str| after.value(name).unwrap_or(&Value::Null);
    for unit in ["ms", "bytes"] {
        let whole = topic_default_number(&format!("retention.{unit}"), &find);
        let (local, lag) = (format!("log.local.retention.{unit}"), format!("log.remote.copy.lag.{unit}"));
        let local = (local.as_str(), number(after, &local));
        ensure_local_retention((&format!("log.retention.{unit}"), whole), local)?;
        ensure_copy_lag((&lag, number(after, &lag)), local, whole)?;
    }
    Ok(())
}

/// Refuses changes that Kafka accepts, but that would have no effect in Pollux.
pub(crate) fn ensure_within_pollux(before: &BrokerSettings, after: &BrokerSettings) -> Result<(), ConfigRefusal> {
    for setting in Catalog::get().settings(Scope::Broker) {
        let (old, new) = (before.value(setting.name), after.value(setting.name));
        if old == new {
            continue;
        }
        let why = match setting.refusal() {
            Some(why) => why,
            None if FIXED_WHILE_RUNNING.contains(&setting.name) => "it can change only when the node starts",
            None => continue,
        };
        let text = new.map_or_else(String::new, Value::message_text);
        return Err(ConfigRefusal::request(format!("Invalid value {text} for configuration {}: {why}", setting.name)));
    }
    Ok(())
}
