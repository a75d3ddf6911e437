//! Finds the name that was probably meant, for "did you mean …?".

/// The candidate with the smallest edit distance to `written`, if that distance is small enough for
/// a typo.
pub fn nearest<'a>(
    written: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    let written = written.to_lowercase();
    let allowed = (written.chars().count() / 3).clamp(1, 3);
    candidates
        .into_iter()
        .filter(|candidate| !are_opposites(&written, &candidate.to_lowercase()))
        .map(|candidate| (distance(&written, &candidate.to_lowercase()), candidate))
        .filter(|(distance, _)| *distance <= allowed)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

/// `unhealthy` is not a typo for `healthy`.
fn are_opposites(a: &str, b: &str) -> bool {
    a.strip_prefix("un") == Some(b) || b.strip_prefix("un") == Some(a)
}

/// Edits (insert, delete, replace, swap neighbours) that lead from one word to the other.
fn distance(a: &str, b: &str) -> usize {
    let a: Vec<char> = a.chars().collect();
    let b: Vec<char> = b.chars().collect();
    let mut rows = vec![vec![0usize; b.len() + 1]; a.len() + 1];
    for (i, row) in rows.iter_mut().enumerate() {
        row[0] = i;
    }

    rows[0] = (0..=b.len()).collect();
    for i in 1..=a.len() {
        for j in 1..=b.len() {
            let replace = rows[i - 1][j - 1] + usize::from(a[i - 1] != b[j - 1]);
            let mut best = replace.min(rows[i - 1][j] + 1).min(rows[i][j - 1] + 1);
            if i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1] {
                best = best.min(rows[i - 2][j - 2] + 1);
            }
            rows[i][j] = best;
        }
    }

    rows[a.len()][b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_names_only_for_typos() {
        let keys = ["timeout", "interval", "rise", "fall"];
        assert_eq!(nearest("timout", keys), Some("timeout"));
        assert_eq!(nearest("tiemout", keys), Some("timeout"));
        assert_eq!(nearest("fal", keys), Some("fall"));
        assert_eq!(nearest("RISE", keys), Some("rise"));
        assert_eq!(nearest("address", keys), None);
        assert_eq!(nearest("unhealthy", ["healthy"]), None);
        assert_eq!(
            nearest("healthy", ["unhealthy", "healthz"]),
            Some("healthz")
        );
    }
}
