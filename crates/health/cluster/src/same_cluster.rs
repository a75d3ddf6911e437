//! Leaves out answers that come from another cluster.

use std::collections::BTreeMap;

/// Keeps the answers of the cluster that most of them come from. An answer that names no cluster
/// may belong to any, and is kept.
pub(super) fn of_one_cluster<T>(answers: &mut Vec<T>, cluster: impl Fn(&T) -> &str) {
    let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
    for name in answers.iter().map(&cluster).filter(|name| !name.is_empty()) {
        *sizes.entry(name).or_default() += 1;
    }
    if let Some((biggest, _)) = sizes.into_iter().max_by_key(|(_, size)| *size) {
        let biggest = biggest.to_owned();
        answers.retain(|answer| cluster(answer).is_empty() || cluster(answer) == biggest);
    }
}
