//! Asks about many groups or transactions with few requests.

use super::coordinators::find_coordinators;
use super::session::Session;
use super::{Cluster, CoordinatorType, Target};
use crate::error::{ClientError, Result, Subject, check};
use base::SortedMap;
use wire::Request;

/// The most keys in one request, so that a response stays small and a coordinator is not held up.
const KEYS_PER_REQUEST: usize = 100;

/// A result for each group id or transactional id.
pub type PerKey<T> = SortedMap<String, Result<T>>;
/// Asks one coordinator about its keys, and changes nothing.
pub type Question<T> = fn(&mut Session, &[&str]) -> Result<PerKey<T>>;

/// Fails unless every running broker answers, because a list would silently lack that broker's part.
pub fn ask_all_brokers<R: Request + Clone>(
    cluster: &mut Cluster,
    newest: i16,
    request: &R,
    error_code: fn(&R::Response) -> i16,
) -> Result<Vec<R::Response>> {
    cluster.retry(|cluster| {
        let brokers = cluster.metadata(Some(&[]))?.brokers;
        let requests = brokers.iter().map(|broker| (broker.id, request.clone())).collect();
        let mut responses = Vec::new();
        for (node, response) in cluster.call_each(newest, &requests) {
            let response = response?;
            check(error_code(&response), None, Subject::Node(node))?;
            responses.push(response);
        }
        Ok(responses)
    })
}

/// Returns a result for each key. Asks again for those that have a retriable error.
pub fn ask_coordinators<T>(cluster: &mut Cluster, kind: CoordinatorType, keys: &[&str], ask: Question<T>) -> PerKey<T> {
    let mut results = PerKey::new();
    let mut open = keys.to_vec();
    open.sort_unstable();
    open.dedup();
    let outcome = cluster.retry(|cluster| {
        results.extend(ask_coordinators_once(cluster, kind, &open, ask)?);
        let retriable = |key: &str| results.get(key)?.as_ref().err().filter(|error| error.is_retriable()).cloned();
        open.retain(|key| retriable(key).is_some());
        open.first().and_then(|key| retriable(key)).map_or(Ok(()), Err)
    });
    let answer = |key: &str| outcome.clone().and_then(|()| Err(ClientError::unanswered(kind.subject(key))));
    for key in keys {
        results.entry((*key).to_owned()).or_insert_with(|| answer(key));
    }
    results
}

fn ask_coordinators_once<T>(
    cluster: &mut Cluster,
    kind: CoordinatorType,
    keys: &[&str],
    ask: Question<T>,
) -> Result<PerKey<T>> {
    let mut nodes = PerKey::new();
    for keys in keys.chunks(KEYS_PER_REQUEST) {
        nodes.extend(find_coordinators(cluster.session(Target::Any)?, kind, keys)?);
    }
    let mut results = PerKey::new();
    let mut by_node: SortedMap<i32, Vec<&str>> = SortedMap::new();
    for (key, node) in &nodes {
        match node {
            Ok(node) => by_node.entry(*node).or_default().push(key),
            Err(error) => _ = results.insert(key.clone(), Err(error.clone())),
        }
    }
    for (node, keys) in by_node {
        let asked: Result<()> = keys.chunks(KEYS_PER_REQUEST).try_for_each(|keys| {
            results.extend(ask(cluster.session(Target::Node(node))?, keys)?);
            Ok(())
        });
        let Err(error) = asked else { continue };
        for key in keys {
            results.entry(key.to_owned()).or_insert_with(|| Err(error.clone()));
        }
    }
    Ok(results)
}
