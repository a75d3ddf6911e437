//! Leaves out answers that come from another cluster.

use std::collections::BTreeMap;

/// Keeps the answers of the cluster that most answers come from. An answer that names no cluster
/// may belong to any cluster, and is kept too.
pub(super) fn retain_largest_cluster<T>(answers: &mut Vec<T>, cluster_of: impl Fn(&T) -> &str) {
    let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
    for name in answers
        .iter()
        .map(&cluster_of)
        .filter(|name| !name.is_empty())
    {
        *sizes.entry(name).or_default() += 1;
    }

    if let Some((largest, _)) = sizes.into_iter().max_by_key(|(_, size)| *size) {
        let largest = largest.to_owned();
        answers.retain(|answer| cluster_of(answer).is_empty() || cluster_of(answer) == largest);
    }
}
