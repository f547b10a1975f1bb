//! The JDK's rules for the names of hosts: which ones a certificate has, and which ones an authority may give.

use super::certificate::Certificate;
use rustls::pki_types::ServerName;
use std::net::IpAddr;
use x509_cert::ext::pkix::NameConstraints;
use x509_cert::ext::pkix::name::GeneralName;

/// The common name counts only without a DNS name, and never for an IP address.
pub(super) fn names_host(certificate: &Certificate, host: &ServerName<'_>) -> bool {
    let Some(names) = certificate.alternative_names() else { return false };
    match host {
        ServerName::IpAddress(address) => names.iter().filter_map(as_address).any(|it| it == octets((*address).into())),
        ServerName::DnsName(host) => {
            let mut patterns = names.iter().filter_map(as_dns_name).peekable();
            match patterns.peek() {
                Some(_) => patterns.any(|pattern| matches(pattern, host.as_ref())),
                None => certificate.common_name().is_some_and(|pattern| matches(&pattern, host.as_ref())),
            }
        }
        _ => false,
    }
}

/// A `*` stands for any characters within one label. The last label has none.
fn matches(pattern: &str, host: &str) -> bool {
    let [pattern, host] = [pattern, host].map(normalised);
    let [patterns, labels] = [&pattern, &host].map(|name| name.split('.').collect::<Vec<_>>());
    patterns.len() == labels.len()
        && patterns.last() == labels.last()
        && patterns.iter().zip(labels).all(|(pattern, label)| matches_label(pattern, label))
}

fn matches_label(pattern: &str, label: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == label };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let Some(inner) = label.strip_prefix(start).and_then(|rest| rest.strip_suffix(end)) else { return false };
    middle.split('*').try_fold(inner, |rest, part| Some(rest.split_once(part)?.1)).is_some()
}

/// A common name that looks like a host is constrained like one, unless an alternative name has that form. The rule of
/// AWS-LC would skip a name without a dot, such as `admin`, and refuse one such as `John Q. Public`.
pub(super) fn allows_common_name(authority: &Certificate, certificate: &Certificate) -> bool {
    let Some(name) = certificate.common_name() else { return true };
    let others = certificate.alternative_names().unwrap_or_default();
    if let Ok(address) = name.parse() {
        return others.iter().any(|other| as_address(other).is_some())
            || allows(authority, |base| Some(is_in_network(&octets(address), as_address(base)?)));
    }
    let is_label = |label: &str| {
        label.starts_with(|first: char| first != '-') && label.chars().all(|it| it.is_ascii_alphanumeric() || it == '-')
    };
    !name.split('.').all(is_label)
        || others.iter().any(|other| as_dns_name(other).is_some())
        || allows_host(authority, &name)
}

pub(super) fn allows_host(authority: &Certificate, host: &str) -> bool {
    let host = normalised(host);
    allows(authority, |base| Some(is_in_domain(&host, &normalised(as_dns_name(base)?))))
}

/// `is_within` returns `None` for a constraint on another form of names.
fn allows(authority: &Certificate, is_within: impl Fn(&GeneralName) -> Option<bool>) -> bool {
    let Ok(constraints) = authority.extension::<NameConstraints>() else { return false };
    let Some(constraints) = constraints else { return true };
    let [permitted, excluded] = [constraints.permitted_subtrees, constraints.excluded_subtrees]
        .map(|trees| trees.iter().flatten().filter_map(|tree| is_within(&tree.base)).collect::<Vec<_>>());
    (permitted.is_empty() || permitted.contains(&true)) && !excluded.contains(&true)
}

fn is_in_domain(host: &str, domain: &str) -> bool {
    let Some(start) = host.strip_suffix(domain) else { return false };
    start.is_empty() || start.ends_with('.') || domain.is_empty() || domain.starts_with('.')
}

/// `network` is an address and its mask.
fn is_in_network(address: &[u8], network: &[u8]) -> bool {
    let (base, mask) = network.split_at(network.len() / 2);
    base.len() == address.len()
        && address.iter().zip(base).zip(mask).all(|((one, other), mask)| (one ^ other) & mask == 0)
}

fn normalised(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().into(),
        IpAddr::V6(address) => address.octets().into(),
    }
}

fn as_dns_name(name: &GeneralName) -> Option<&str> {
    if let GeneralName::DnsName(name) = name { Some(name.as_str()) } else { None }
}

fn as_address(name: &GeneralName) -> Option<&[u8]> {
    if let GeneralName::IpAddress(address) = name { Some(address.as_bytes()) } else { None }
}
