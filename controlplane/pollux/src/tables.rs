//! Generates the tables of APIs and settings in the documents. A test checks that the documents are up to
//! date.

use session::route;
use std::fmt::Write;
use wire::ApiKey;

pub fn table(name: &str) -> Option<String> {
    match name {
        "apis" => Some(apis()),
        "broker-settings" => Some(settings_status::settings_markdown(settings::Scope::Broker)),
        "topic-settings" => Some(settings_status::settings_markdown(settings::Scope::Topic)),
        "group-settings" => Some(settings_status::settings_markdown(settings::Scope::Group)),
        "own-settings" => Some(settings_status::pollux_settings_markdown()),
        _ => None,
    }
}

/// Each API with its versions in Pollux and in Kafka 4.4, its rights, and the reason for what Pollux leaves out.
fn apis() -> String {
    let mut out = String::from("| API | key | Pollux | Kafka 4.4 | rights | left out |\n|---|---|---|---|---|---|\n");
    for api in ApiKey::ALL.iter().filter(|api| api.info().on_broker) {
        let kafka = api.advertised_versions();
        let ours = match route::route(*api) {
            Some(_) => format!("{}-{}", kafka.min, kafka.max),
            None => "no".to_owned(),
        };
        let left_out = left_out(*api).unwrap_or_default();
        let rights = route::route(*api).map(|_| access::rights_text(*api)).unwrap_or_default();
        writeln!(
            out,
            "| {} | {} | {ours} | {}-{} | {rights} | {left_out} |",
            api.name(),
            api.code(),
            kafka.min,
            kafka.max
        )
        .expect("writing to a string cannot fail");
    }
    out
}

/// What Pollux lacks of an API, and why.
fn left_out(api: ApiKey) -> Option<&'static str> {
    use ApiKey::*;
    Some(match api {
        InitProducerId => "version 6: two-phase commit (KIP-939) is unstable in Kafka 4.4",
        GetTelemetrySubscriptions | PushTelemetry => "served only with [`client_telemetry`](telemetry.md)",
        StreamsGroupTopologyDescriptionUpdate => {
            "always refused, as by a Kafka without a plugin for topology descriptions"
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tables and the documents that have them.
    const DOCUMENTS: [(&str, &str); 5] = [
        ("apis", "controlplane/pollux/docs/apis.md"),
        ("own-settings", "controlplane/pollux/docs/settings.md"),
        ("topic-settings", "controlplane/pollux/docs/settings.md"),
        ("group-settings", "controlplane/pollux/docs/settings.md"),
        ("broker-settings", "controlplane/pollux/docs/settings.md"),
    ];

    #[test]
    fn tables_in_the_documents_are_up_to_date() {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        for (name, document) in DOCUMENTS {
            let path = root.join(document);
            let mut text = std::fs::read_to_string(&path).unwrap();
            let (open, close) = (format!("<!-- {name} -->\n"), format!("<!-- /{name} -->"));
            let start = text.find(&open).expect("a mark before the table") + open.len();
            let end = text.find(&close).expect("a mark after the table");
            let generated = table(name).unwrap();
            if std::env::var_os("UPDATE_TABLES").is_some() {
                text.replace_range(start..end, &generated);
                std::fs::write(&path, text).unwrap();
            } else {
                assert!(
                    text[start..end] == generated,
                    "{document} is out of date: run UPDATE_TABLES=1 cargo test -p pollux"
                );
            }
        }
    }

    #[test]
    fn exactly_what_is_left_out_has_a_reason() {
        for api in ApiKey::ALL.iter().copied().filter(|api| api.info().on_broker) {
            let needs_plugin = api == ApiKey::StreamsGroupTopologyDescriptionUpdate || route::is_telemetry(api);
            let is_left_out = route::route(api).is_none() || needs_plugin || api.info().latest_unstable;
            assert_eq!(left_out(api).is_some(), is_left_out, "{api}");
        }
    }

    #[test]
    fn every_broker_api_has_a_row() {
        let rows = apis().lines().count() - 2;
        assert_eq!(rows, ApiKey::ALL.iter().filter(|api| api.info().on_broker).count());
        assert!(table("nothing").is_none());
    }
}
