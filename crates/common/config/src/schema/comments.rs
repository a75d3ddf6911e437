//! Takes the descriptions of keys from the comments in a reference file.

use std::collections::HashMap;

use pointsman_base::SourceText;

use super::shape::{Definitions, Field, Shape};
use crate::yaml::{self, Key, Node, Value};

/// A comment on a line of its own continues the comment above if it is indented at least this far.
const CONTINUATION_COLUMN: usize = 24;

/// The descriptions of keys. A location is the keys that lead to a mapping from the top or from a
/// definition, without the names that the user chooses.
#[derive(Default)]
pub(super) struct Descriptions {
    /// By the type that has the key, and the key: each location and description, in the order of
    /// the file.
    found: HashMap<(&'static str, &'static str), Vec<(String, String)>>,
}

/// The location of a key's value.
pub(super) fn below(location: &str, key: &str) -> String {
    if location.is_empty() {
        key.to_owned()
    } else {
        format!("{location}.{key}")
    }
}

impl Descriptions {
    /// Reads a reference file that has the shape `root`.
    pub fn read(reference: &str, root: &Shape, definitions: &Definitions) -> Self {
        let mut descriptions = Self::default();
        if let Ok(tree) = yaml::parse(&SourceText::new("reference", with_examples(reference))) {
            descriptions.visit(root, &tree, "", definitions);
        }
        descriptions
    }

    /// The description of a key. If the reference explains it only elsewhere, the description says
    /// where, because defaults may differ.
    pub fn of(&self, location: &str, field: &Field) -> Option<String> {
        let found = self.found.get(&(field.owner, field.key))?;
        match found.iter().find(|(at, _)| at == location) {
            Some((_, text)) => Some(text.clone()),
            None => found
                .first()
                .map(|(at, text)| format!("as in `{at}`: {text}")),
        }
    }

    fn visit(&mut self, shape: &Shape, node: &Node, location: &str, definitions: &Definitions) {
        match (shape, &node.value) {
            (Shape::Named(name), _) => self.visit(&definitions[name], node, name, definitions),
            (Shape::List(item) | Shape::OneOrMore(item), Value::List(items)) => {
                for node in items {
                    self.visit(item, node, location, definitions);
                }
            }
            (
                Shape::Optional(shape)
                | Shape::NotEmpty(shape)
                | Shape::OneOrMore(shape)
                | Shape::With(shape, _),
                _,
            ) => {
                self.visit(shape, node, location, definitions);
            }
            (Shape::Either(shapes), _) => {
                for shape in shapes {
                    self.visit(shape, node, location, definitions);
                }
            }
            (Shape::Map(value), Value::Map(entries)) => {
                for (_, node) in entries {
                    self.visit(value, node, location, definitions);
                }
            }
            (Shape::Record(record), Value::Map(entries)) => {
                let is_known = |key: &Key| record.fields.iter().any(|field| field.key == key.text);
                // A mapping with other keys belongs to another alternative.
                if !record.closed || entries.iter().all(|(key, _)| is_known(key)) {
                    self.visit_fields(&record.fields, node, location, definitions);
                }
            }
            (Shape::Kinds(kinds), _) => self.visit_fields(kinds, node, location, definitions),
            _ => {}
        }
    }

    fn visit_fields(
        &mut self,
        fields: &[Field],
        mapping: &Node,
        location: &str,
        definitions: &Definitions,
    ) {
        let Value::Map(entries) = &mapping.value else {
            return;
        };
        for (key, node) in entries {
            let Some(field) = fields.iter().find(|field| field.key == key.text) else {
                continue;
            };

            if let Some(text) = comment(key) {
                self.found
                    .entry((field.owner, field.key))
                    .or_default()
                    .push((location.to_owned(), text));
            }

            let mut shape = &field.shape;
            if let Shape::Depends(other, cases) = shape {
                let chosen = mapping.get(other).map(|node| node.place.text());
                shape = cases
                    .iter()
                    .find(|(case, _)| Some(*case) == chosen)
                    .map_or(shape, |(_, shape)| shape);
            }

            self.visit(shape, node, &below(location, field.key), definitions);
        }
    }
}

/// The comment on a key that begins its line: the block above the key, and the comment after it.
fn comment(key: &Key) -> Option<String> {
    let (before, after) = key.place.source().text().split_at(key.place.span().start);
    let (above, indent) = before.rsplit_once('\n').unwrap_or(("", before));
    if !indent.trim_start_matches([' ', '-']).is_empty() {
        return None;
    }

    let mut lines = after.lines();
    let own = lines.next()?.split_once(" # ").map(|(_, text)| text);
    let continued = lines
        .map_while(|line| comment_line(line).filter(|(column, _)| *column >= CONTINUATION_COLUMN));
    let after: Vec<&str> = own
        .into_iter()
        .chain(continued.map(|(_, text)| text))
        .collect();
    if !after.is_empty() {
        return Some(after.join(" "));
    }

    let block = above
        .rsplit('\n')
        .map_while(|line| comment_line(line).filter(|(column, _)| *column == indent.len()));
    let mut block: Vec<&str> = block
        .map(|(_, text)| text)
        .filter(|text| !text.is_empty())
        .collect();
    block.reverse();
    (!block.is_empty()).then(|| block.join(" "))
}

/// The column and text of a comment that is alone on its line.
fn comment_line(line: &str) -> Option<(usize, &str)> {
    let (indent, text) = line.split_once('#')?;
    indent
        .trim()
        .is_empty()
        .then(|| (indent.len(), text.trim()))
}

/// Uncomments the top-level keys that the reference shows only in a comment, such as `# tls:`.
fn with_examples(reference: &str) -> String {
    let is_only_example = |key: &str| {
        key.ends_with(':')
            && !key.contains(' ')
            && !reference.lines().any(|line| line.starts_with(key))
    };
    let mut is_example = false;
    let lines = reference.lines().map(|line| {
        let text = line.strip_prefix("# ");
        is_example =
            text.is_some_and(|text| is_only_example(text) || (is_example && text.starts_with(' ')));
        if is_example {
            text.unwrap_or(line)
        } else {
            line
        }
    });
    lines.collect::<Vec<_>>().join("\n")
}
