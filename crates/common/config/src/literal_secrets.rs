//! Finds the secrets that are written in a configuration or workflow file instead of being referred
//! to.

use std::ops::Range;
use std::sync::Arc;

use pointsman_base::{SourceText, contains_secret, may_be_secret_key, written_secrets};

use super::yaml::{self, Node, Value};

/// The keys whose entries are passed to other programs, and so may be secrets under any name.
const OPEN_MAPS: [&str; 3] = ["headers", "env", "parameters"];
/// The other values that may be written as a text or as a reference to a secret: parent and key.
const SECRET_VALUES: [(&str, &str); 2] = [("slack", "url"), ("pagerduty", "key")];

/// A likely secret in a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LiteralSecret {
    /// The byte offsets of the whole scalar, or of the secret in a comment.
    pub range: Range<usize>,
    /// The file means the same without it.
    pub is_in_comment: bool,
}

/// The likely secrets in a YAML file, in order and without overlaps. Other files have none.
pub fn literal_secrets(source: &Arc<SourceText>) -> Vec<LiteralSecret> {
    let text = source.text();
    let in_text = written_secrets(text);
    let parents = OPEN_MAPS
        .into_iter()
        .chain(SECRET_VALUES.map(|(parent, _)| parent));

    // Most files are not worth parsing again.
    let is_suspect = !in_text.is_empty() || parents.into_iter().any(|parent| text.contains(parent));
    let Some(tree) = is_suspect.then(|| yaml::parse(source).ok()).flatten() else {
        return Vec::new();
    };

    let mut scalars = Vec::new();
    visit(&tree, ["", ""], &mut scalars);
    scalars.sort_by_key(|(range, _)| range.start);
    let is_comment = |range: &Range<usize>| {
        let next = scalars.partition_point(|(scalar, _)| scalar.end <= range.start);
        let is_in_scalar = scalars
            .get(next)
            .is_some_and(|(scalar, _)| scalar.start < range.end);
        let line = text[..range.start].rsplit('\n').next().unwrap_or_default();
        !is_in_scalar && (line.starts_with('#') || line.contains(" #"))
    };

    let comments = in_text
        .into_iter()
        .filter(is_comment)
        .map(|range| LiteralSecret {
            range,
            is_in_comment: true,
        });
    let values = scalars.iter().filter(|(_, is_secret)| *is_secret);
    let values = values.map(|(range, _)| LiteralSecret {
        range: range.clone(),
        is_in_comment: false,
    });
    let mut secrets: Vec<_> = comments.chain(values).collect();
    secrets.sort_by_key(|secret| secret.range.start);
    secrets.dedup_by(|next, kept| {
        let overlaps = next.range.start < kept.range.end;
        kept.range.end = if overlaps {
            kept.range.end.max(next.range.end)
        } else {
            kept.range.end
        };
        overlaps
    });
    secrets
}

/// Lists each text with whether it is a secret. `keys`: the two keys above the node.
fn visit<'a>(node: &'a Node, keys: [&'a str; 2], scalars: &mut Vec<(Range<usize>, bool)>) {
    let [parent, key] = keys;
    let has_secret_key = (OPEN_MAPS.contains(&parent)
        && (may_be_secret_key(key) || key.ends_with("cookie")))
        || SECRET_VALUES.contains(&(parent, key))
        || key == "slack";
    match &node.value {
        Value::Text(text) => {
            scalars.push((node.place.span(), has_secret_key || contains_secret(text)));
        }
        Value::Int(_) | Value::Float(_) if has_secret_key => {
            scalars.push((node.place.span(), true));
        }
        Value::List(items) => items.iter().for_each(|item| visit(item, keys, scalars)),
        Value::Map(entries) => {
            entries
                .iter()
                .for_each(|(name, value)| visit(value, [key, &name.text], scalars));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The text with a plain scalar in place of each secret.
    fn cut(text: &str) -> String {
        let mut cut = text.to_owned();
        for secret in literal_secrets(&SourceText::new("test.yaml", text))
            .into_iter()
            .rev()
        {
            cut.replace_range(secret.range, "x");
        }
        cut
    }

    #[test]
    fn whole_scalars_are_cut_out_and_the_file_stays_yaml() {
        for text in [
            "headers:\n  authorization: >-\n    hunter2hunter2\n  other: 1\n",
            "headers:\n  authorization: |\n    hunter2\n    hunter2\nother: 1\n",
            "headers:\n  x-api-key:\n    hunter2,hunter2\nother: 1\n",
            "env: {DB_PASSWORD: '$2y$hunter2', PWD_OF: a, TOKEN: \"*hunter2\"}\nother: 1\n",
            "run: [curl, -H, \"Authorization: Bearer hunter2hunter2\"]\nother: 1\n",
            "url: http://user:hunter2@host/\nother: 1 # password: hunter2\n",
            "pagerduty: {key: hunter2}\nother: 1\n",
        ] {
            let cut = cut(text);
            assert!(
                !cut.contains("hunter2") && cut.contains("other: 1"),
                "{cut}"
            );
            assert!(
                yaml::parse(&SourceText::new("cut.yaml", &cut)).is_ok(),
                "{cut}"
            );
        }
    }

    #[test]
    fn addresses_and_references_stay() {
        for text in [
            "url: http://auth:8080/healthz\ntcp: 'oauth:4180'\n",
            "answers: {eu-auth: 192.0.2.1}\n",
            "headers: {authorization: {file: token}, x-team: sre}\n",
            "10.0.0.0/8 office # headers\n",
        ] {
            assert_eq!(cut(text), text);
        }
    }
}
