//! Parameters: values that a workflow file leaves open, each with a default. `${name}` stands for
//! one anywhere in a stage. They are filled in before the stages are read, so that a value is
//! checked where it is used.

use std::collections::BTreeMap;

use pointsman_base::{Diagnostics, SourceSpan, legible, nearest};
use pointsman_config::WorkflowUse;
use pointsman_config::read::{Placed, read as read_as};
use pointsman_config::yaml::{Node, Value};
use regex::Regex;

use super::encode::{Place, Trust, text};
use crate::template;

/// Each parameter by its name.
pub(super) type Parameters = BTreeMap<String, Parameter>;

pub(super) struct Parameter {
    pub value: Value,
    /// The pattern that any value other than the default must match: compiled, and as written.
    pattern: Option<(Regex, String)>,
    /// Who supplied the value at the start, and the value that it replaces. `None` if the value
    /// comes from a file, whose author knows where it is used.
    given: Option<(Trust, String)>,
}

/// The long form of a parameter.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Declared {
    default: Node,
    pattern: Placed<String>,
}

/// The values that are supplied for one start.
#[derive(Clone, Copy)]
pub(super) struct Given<'a> {
    pub values: &'a BTreeMap<String, String>,
    pub trust: Trust,
}

/// Reads the parameters of a file. The configuration's values replace the defaults, and the `given`
/// ones replace those.
pub(super) fn read(
    tree: &Node,
    use_: &WorkflowUse,
    given: Given<'_>,
    diagnostics: &mut Diagnostics,
) -> Parameters {
    let mut parameters = declared(tree, diagnostics);
    for (name, text) in &use_.parameters {
        set(&mut parameters, name, text, None, &use_.place, diagnostics);
    }

    for (name, text) in given.values {
        set(
            &mut parameters,
            name,
            text,
            Some(given.trust),
            &use_.place,
            diagnostics,
        );
    }

    parameters
}

fn declared(tree: &Node, diagnostics: &mut Diagnostics) -> Parameters {
    let mut parameters = Parameters::new();
    let entries = match tree
        .get("parameters")
        .map(|node| (&node.value, &node.place))
    {
        None | Some((Value::Null, _)) => &[][..],
        Some((Value::Map(entries), _)) => entries,
        Some((_, place)) => {
            diagnostics.error(
                place,
                "expected parameters and their defaults, as in `percent: 100`",
            );
            &[]
        }
    };

    for (name, default) in entries {
        let fine = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        if template::PLACEHOLDERS.contains(&name.text.as_str())
            || !name.text.bytes().all(fine)
            || name.text.is_empty()
        {
            let others = template::PLACEHOLDERS.join(", ");
            diagnostics
                .error(
                    &name.place,
                    format!("`{}` cannot name a parameter", name.text),
                )
                .help(format!(
                    "letters, digits, `-` and `_`; and not one of {others}"
                ));
        }

        let (default, pattern) = match default
            .get("pattern")
            .map(|_| read_as(default, diagnostics))
        {
            Some(Some(Declared { default, pattern })) => (default, whole(pattern, diagnostics)),
            Some(None) => continue,
            None => (default.clone(), None),
        };

        match default.value {
            Value::Text(_) | Value::Int(_) | Value::Float(_) | Value::Bool(_) => {
                parameters.insert(
                    name.text.clone(),
                    Parameter {
                        value: default.value,
                        pattern,
                        given: None,
                    },
                );
            }
            _ => {
                diagnostics
                    .error(
                        &default.place,
                        format!(
                            "`{}` needs a default: a text, a number or a boolean",
                            name.text
                        ),
                    )
                    .help(
                        "the default applies when the workflow starts automatically; `\"\"` is an \
                         empty text",
                    );
            }
        }
    }

    parameters
}

/// Compiles a pattern so that it matches only a whole value.
fn whole(pattern: Placed<String>, diagnostics: &mut Diagnostics) -> Option<(Regex, String)> {
    // Compiled alone first: `a)|(b` is valid only between the parentheses, and would escape the
    // anchors.
    match Regex::new(&pattern).and_then(|_| Regex::new(&format!("^(?:{})$", pattern.value))) {
        Ok(regex) => Some((regex, pattern.value)),
        Err(why) => {
            let why = why.to_string();
            let why = why
                .lines()
                .last()
                .unwrap_or_default()
                .trim_start_matches("error: ");
            diagnostics.error(&pattern.place, format!("not a regular expression: {why}"));
            None
        }
    }
}

fn set(
    parameters: &mut Parameters,
    name: &str,
    text: &str,
    trust: Option<Trust>,
    by: &SourceSpan,
    diagnostics: &mut Diagnostics,
) {
    let shown = legible(text);
    let Some(parameter) = parameters.get_mut(name) else {
        let known: Vec<&str> = parameters.keys().map(String::as_str).collect();
        let near =
            nearest(name, known.iter().copied()).map(|near| format!("did you mean `{near}`?"));
        let known = if known.is_empty() {
            "none".to_owned()
        } else {
            known.join(", ")
        };
        let message = format!(
            "the workflow has no parameter `{}`; it has {known}",
            legible(name)
        );
        diagnostics.error(by, message).maybe_help(near);
        return;
    };

    match (like(&parameter.value, text), &parameter.pattern) {
        (Err(kind), _) => {
            diagnostics.error(
                by,
                format!("parameter `{name}` is {kind}, and `{shown}` is not"),
            );
        }
        (Ok(value), _) if value == parameter.value => {}
        (Ok(_), _) if trust.is_some() && template::fault(text).is_some() => {
            let placeholders = template::PLACEHOLDERS.join(", ");
            diagnostics.error(
                by,
                format!("parameter `{name}` may contain `${{…}}` only with one of {placeholders}"),
            );
        }
        (Ok(_), Some((regex, pattern))) if !regex.is_match(text) => {
            diagnostics.error(
                by,
                format!("parameter `{name}` must match `{pattern}`, and `{shown}` does not"),
            );
        }
        (Ok(value), pattern) => {
            let trust = trust.map(|trust| {
                if pattern.is_some() {
                    Trust::Operator
                } else {
                    trust
                }
            });

            // Numbers and booleans mean the same in every format.
            let trust = if matches!(value, Value::Text(_)) {
                trust
            } else {
                None
            };
            parameter.given = trust.map(|trust| (trust, self::text(&parameter.value)));
            parameter.value = value;
        }
    }
}

/// Parses a text as a value of the same type as `default`. The error names that type.
fn like(default: &Value, text: &str) -> Result<Value, &'static str> {
    match default {
        Value::Int(_) => text.parse().map(Value::Int).map_err(|_| "a whole number"),
        Value::Float(_) => match text.parse::<f64>() {
            Ok(number) if number.is_finite() => Ok(Value::Float(number)),
            _ => Err("a number"),
        },
        Value::Bool(_) => text
            .parse()
            .map(Value::Bool)
            .map_err(|_| "`true` or `false`"),
        _ => Ok(Value::Text(text.to_owned())),
    }
}

/// Fills in the parameters. A value that is nothing but `${name}` gets the parameter's kind, so
/// that a number stays one.
pub(super) fn fill(
    node: &Node,
    place: Place,
    parameters: &Parameters,
    diagnostics: &mut Diagnostics,
) -> Node {
    let value = match &node.value {
        Value::Text(written) if written.contains("${") => {
            let alone = written
                .strip_prefix("${")
                .and_then(|rest| rest.strip_suffix('}'));
            match alone
                .and_then(|name| parameters.get(name))
                .filter(|parameter| parameter.given.is_none())
            {
                Some(parameter) => parameter.value.clone(),
                None => Value::Text(template::fill_after(written, &mut |before, name| {
                    let parameter = parameters.get(name)?;
                    let value = text(&parameter.value);
                    let Some((trust, usual)) = &parameter.given else {
                        return Some(value);
                    };

                    Some(place.encode(before, &value, *trust).unwrap_or_else(|why| {
                        diagnostics.error(&node.place, format!("parameter `{name}` {why}"));
                        // The refused value could cause further, misleading errors.
                        usual.clone()
                    }))
                })),
            }
        }
        Value::List(items) => Value::List(
            items
                .iter()
                .map(|item| fill(item, place.item(), parameters, diagnostics))
                .collect(),
        ),
        Value::Map(entries) => {
            let filled = entries.iter().map(|(key, value)| {
                (
                    key.clone(),
                    fill(
                        value,
                        place.below(node, &key.text, value),
                        parameters,
                        diagnostics,
                    ),
                )
            });
            Value::Map(filled.collect())
        }
        other => other.clone(),
    };
    Node {
        place: node.place.clone(),
        value,
    }
}
