//! Finds keys without a value, as an unset variable of a template leaves them.

use pointsman_base::{Diagnostics, SourceSpan};

use crate::yaml::{Node, Value};

/// A key or list item after which nothing is written. An explicit `null` or `~` is a value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BlankKey {
    /// The keys and list positions that lead to it.
    pub path: Vec<String>,
    /// Where it is.
    pub place: SourceSpan,
}

impl BlankKey {
    /// Those of one file.
    pub fn all(tree: &Node) -> Vec<Self> {
        let mut found = Vec::new();
        let mut add = |step: &dyn ToString, place: &SourceSpan, node: &Node| {
            let is_written = |text: &str| text == "~" || text.eq_ignore_ascii_case("null");
            let below = if node.value == Value::Null && !is_written(node.place.text()) {
                vec![Self {
                    path: Vec::new(),
                    place: place.clone(),
                }]
            } else {
                Self::all(node)
            };

            for mut blank in below {
                blank.path.insert(0, step.to_string());
                found.push(blank);
            }
        };

        match &tree.value {
            Value::Map(entries) => entries
                .iter()
                .for_each(|(key, node)| add(&key.text, &key.place, node)),
            Value::List(items) => {
                items
                    .iter()
                    .enumerate()
                    .for_each(|(nth, node)| add(&nth, &node.place, node));
            }
            _ => {}
        }

        found
    }

    /// Whether it takes the place of a value in an earlier version of its file.
    pub fn replaces_value_in(&self, earlier: &Node) -> bool {
        let overridden = match self.path.as_slice() {
            [sites, _, rest @ ..] if sites == "sites" && !rest.is_empty() => earlier.at(rest),
            _ => None,
        };
        earlier
            .at(&self.path)
            .or(overridden)
            .is_some_and(|node| node.value != Value::Null)
    }

    /// Adds its warning.
    pub fn warn(&self, diagnostics: &mut Diagnostics) {
        let effect = match self.path.as_slice() {
            // The usual way to list a site that overrides nothing.
            [sites, _] if sites == "sites" => return,
            [.., mode] if mode == "mode" && (self.path.len() == 1 || self.path[0] == "sites") => {
                "the daemon only observes, and serves no DNS"
            }
            _ => "it is empty or has its default",
        };
        diagnostics
            .warn(
                &self.place,
                format!("`{}` has no value, so {effect}", self.path.join(".")),
            )
            .help(
                "if a template wrote this file, a variable may be unset; write a value, or `null` \
                 if none is meant",
            );
    }
}
