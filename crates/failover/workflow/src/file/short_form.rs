//! Reads a file without `version` into the shape of the full form.

use pointsman_base::Diagnostics;
use pointsman_config::read::{Placed, read};
use pointsman_config::yaml::{Node, Value};
use serde::de::IgnoredAny;

use super::shape;

/// The keys at the top of a file that only `version: 1` allows.
const TOP_KEYS: [&str; 7] = [
    "version",
    "name",
    "description",
    "timeout",
    "defaults",
    "parameters",
    "finally",
];

/// The keys of a stage that only `version: 1` allows. A stage in a list needs `name` in both forms.
const STAGE_KEYS: [&str; 12] = [
    "name",
    "needs",
    "wave",
    "description",
    "timeout",
    "attempt_timeout",
    "retry",
    "on_failure",
    "when",
    "verify",
    "rollback",
    "runs_on",
];

pub(super) fn read_file(tree: &Node, diagnostics: &mut Diagnostics) -> Option<shape::File> {
    let tree = reject_keys(tree, &TOP_KEYS, diagnostics);
    let file: shape::Article = read(&tree, diagnostics)?;

    Some(shape::File {
        version: Placed {
            value: 1,
            place: tree.place,
        },
        name: None,
        description: None,
        timeout: None,
        defaults: shape::Defaults::default(),
        _parameters: IgnoredAny,
        stages: file.stages,
        finally: None,
    })
}

/// Reads one stage. `is_in_list` says whether the stages are written as a list, and not as a
/// mapping.
pub(super) fn read_stage(
    node: &Node,
    is_in_list: bool,
    diagnostics: &mut Diagnostics,
) -> Option<shape::Stage> {
    let mut node = node.clone();
    let name = if is_in_list {
        take_name(&mut node)
    } else {
        None
    };

    let node = reject_keys(&node, &STAGE_KEYS, diagnostics);
    let stage: shape::ArticleStage = read(&node, diagnostics)?;
    Some(shape::Stage {
        name,
        ..stage.into()
    })
}

/// Removes these keys from a mapping, and reports each one that is present.
fn reject_keys(node: &Node, keys: &[&str], diagnostics: &mut Diagnostics) -> Node {
    let Value::Map(entries) = &node.value else {
        return node.clone();
    };

    let mut allowed = Vec::new();
    for (key, value) in entries {
        if keys.contains(&key.text.as_str()) {
            diagnostics
                .error(&key.place, format!("`{}` needs `version: 1`", key.text))
                .help(
                    "write `version: 1` at the top; without it, stages hold `agent` and `spec` \
                     alone and run in the file's order",
                );
        } else {
            allowed.push((key.clone(), value.clone()));
        }
    }

    Node {
        place: node.place.clone(),
        value: Value::Map(allowed),
    }
}

/// Removes `name` from a stage, and returns it. A name that is not a text counts as it is written.
fn take_name(stage: &mut Node) -> Option<Placed<String>> {
    let Value::Map(entries) = &mut stage.value else {
        return None;
    };

    let position = entries.iter().position(|(key, _)| key.text == "name")?;
    let (_, name) = entries.remove(position);
    let value = match name.value {
        Value::Text(text) => text,
        _ => name.place.text().to_owned(),
    };
    Some(Placed {
        value,
        place: name.place,
    })
}
