//! A distinguished name as Java's `X500Principal.getName` writes it. ACLs name their principals by this text.

use der::{Encode, Tag, Tagged};
use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::name::Name;

/// Java has keywords only for the attributes of RFC 2253.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];
const STRINGS: [Tag; 6] =
    [Tag::Utf8String, Tag::PrintableString, Tag::TeletexString, Tag::Ia5String, Tag::GeneralString, Tag::BmpString];

pub(super) fn java_name(name: &Name) -> String {
    let mut parts: Vec<String> =
        name.iter_rdn().map(|part| part.iter().map(attribute).collect::<Vec<_>>().join("+")).collect();
    parts.reverse();
    parts.join(",")
}

fn attribute(AttributeTypeAndValue { oid, value }: &AttributeTypeAndValue) -> String {
    let oid = oid.to_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    let value = if keyword.is_some() && STRINGS.contains(&value.tag()) {
        escaped(&String::from_utf8_lossy(value.value()))
    } else {
        let der = value.to_der().unwrap_or_default();
        std::iter::once("#".to_owned()).chain(der.iter().map(|byte| format!("{byte:02x}"))).collect()
    };
    format!("{}={value}", keyword.unwrap_or(&oid))
}

fn escaped(value: &str) -> String {
    let blanks = [' ', '\r'];
    let inner = value.len() - value.trim_start_matches(blanks).len()..value.trim_end_matches(blanks).len();
    let mut text = String::new();
    for (at, character) in value.char_indices() {
        match character {
            '\0' => text.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(character) || !inner.contains(&at) => text.extend(['\\', character]),
            _ => text.push(character),
        }
    }
    text
}
