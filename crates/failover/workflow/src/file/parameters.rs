//! Parameters: values that a workflow file leaves open, each with a default. `${name}` stands for
//! one anywhere in a stage. They are filled in before the stages are read, so that a value is
//! checked where it is used.

use std::collections::BTreeMap;

use pointsman_base::{Diagnostics, SourceSpan, legible};
use pointsman_config::WorkflowUse;
use pointsman_config::read::{Placed, read as read_as};
use pointsman_config::yaml::{Key, Node, Value};
use regex::Regex;

use super::encode::{Place, Trust, scalar_text};
use crate::agents::reader::did_you_mean;
use crate::template;

/// Each parameter by its name.
pub(super) type Parameters = BTreeMap<String, Parameter>;

pub(super) struct Parameter {
    pub value: Value,
    /// The pattern that any value other than the default must match.
    pattern: Option<Pattern>,
    /// Set if the value is a text that was supplied at the start, and must therefore be encoded. A
    /// value from a file is not encoded, because its author knows where it is used.
    supplied: Option<Supplied>,
}

struct Pattern {
    /// Matches only a whole value.
    regex: Regex,
    /// The pattern as it is written in the file.
    written: String,
}

/// The origin of a value that was supplied at the start.
struct Supplied {
    trust: Trust,
    /// The value from the workflow file or the configuration that it replaces.
    replaced: String,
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
pub(super) struct StartValues<'a> {
    pub values: &'a BTreeMap<String, String>,
    pub trust: Trust,
}

/// Reads the parameters of a file. The configuration's values replace the defaults, and the values
/// of the start replace those.
pub(super) fn read(
    tree: &Node,
    entry: &WorkflowUse,
    start: StartValues<'_>,
    diagnostics: &mut Diagnostics,
) -> Parameters {
    let mut parameters = read_declarations(tree, diagnostics);
    let place = &entry.place;

    for (name, text) in &entry.parameters {
        set(&mut parameters, name, text, None, place, diagnostics);
    }
    for (name, text) in start.values {
        set(
            &mut parameters,
            name,
            text,
            Some(start.trust),
            place,
            diagnostics,
        );
    }

    parameters
}

/// The parameters that the file declares, with their defaults.
fn read_declarations(tree: &Node, diagnostics: &mut Diagnostics) -> Parameters {
    let mut parameters = Parameters::new();
    let Some(node) = tree.get("parameters") else {
        return parameters;
    };

    match &node.value {
        Value::Null => {}
        Value::Map(entries) => {
            for (name, declaration) in entries {
                check_name(name, diagnostics);
                if let Some(parameter) = read_declaration(&name.text, declaration, diagnostics) {
                    parameters.insert(name.text.clone(), parameter);
                }
            }
        }
        _ => {
            diagnostics.error(
                &node.place,
                "expected parameters and their defaults, as in `percent: 100`",
            );
        }
    }

    parameters
}

fn check_name(name: &Key, diagnostics: &mut Diagnostics) {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let is_reserved = template::PLACEHOLDERS.contains(&name.text.as_str());

    if is_reserved || name.text.is_empty() || !name.text.bytes().all(is_allowed) {
        let reserved = template::PLACEHOLDERS.join(", ");
        diagnostics
            .error(
                &name.place,
                format!("`{}` cannot name a parameter", name.text),
            )
            .help(format!(
                "letters, digits, `-` and `_`; and not one of {reserved}"
            ));
    }
}

/// Reads a default alone, or the long form with `default` and `pattern`.
fn read_declaration(name: &str, node: &Node, diagnostics: &mut Diagnostics) -> Option<Parameter> {
    let (default, pattern) = if node.get("pattern").is_some() {
        let declared: Declared = read_as(node, diagnostics)?;
        (
            declared.default,
            compile_pattern(declared.pattern, diagnostics),
        )
    } else {
        (node.clone(), None)
    };

    if matches!(default.value, Value::Null | Value::List(_) | Value::Map(_)) {
        diagnostics
            .error(
                &default.place,
                format!("`{name}` needs a default: a text, a number or a boolean"),
            )
            .help(
                "the default applies when the workflow starts automatically; `\"\"` is an empty \
                 text",
            );
        return None;
    }

    Some(Parameter {
        value: default.value,
        pattern,
        supplied: None,
    })
}

/// Compiles a pattern so that it matches only a whole value.
fn compile_pattern(pattern: Placed<String>, diagnostics: &mut Diagnostics) -> Option<Pattern> {
    // The pattern is first compiled alone. `a)|(b` is valid only between the parentheses, and would
    // escape the anchors.
    let anchored = format!("^(?:{})$", pattern.value);
    match Regex::new(&pattern).and_then(|_| Regex::new(&anchored)) {
        Ok(regex) => Some(Pattern {
            regex,
            written: pattern.value,
        }),
        Err(error) => {
            let report = error.to_string();
            let last_line = report.lines().last().unwrap_or_default();
            let why = last_line.trim_start_matches("error: ");
            diagnostics.error(&pattern.place, format!("not a regular expression: {why}"));
            None
        }
    }
}

/// Gives a parameter a new value, and reports errors at `place`. `trust` is `None` for a value from
/// the configuration.
fn set(
    parameters: &mut Parameters,
    name: &str,
    text: &str,
    trust: Option<Trust>,
    place: &SourceSpan,
    diagnostics: &mut Diagnostics,
) {
    let Some(parameter) = parameters.get_mut(name) else {
        report_unknown(parameters, name, place, diagnostics);
        return;
    };

    if let Err(message) = parameter.set(name, text, trust) {
        diagnostics.error(place, message);
    }
}

fn report_unknown(
    parameters: &Parameters,
    name: &str,
    place: &SourceSpan,
    diagnostics: &mut Diagnostics,
) {
    let names: Vec<&str> = parameters.keys().map(String::as_str).collect();
    let known = if names.is_empty() {
        "none".to_owned()
    } else {
        names.join(", ")
    };

    let message = format!(
        "the workflow has no parameter `{}`; it has {known}",
        legible(name)
    );
    diagnostics
        .error(place, message)
        .maybe_help(did_you_mean(name, names));
}

impl Parameter {
    /// Validates a new value and stores it. The error is a message for the operator.
    fn set(&mut self, name: &str, text: &str, trust: Option<Trust>) -> Result<(), String> {
        let shown = legible(text);
        let value = parse_like(&self.value, text)
            .map_err(|kind| format!("parameter `{name}` is {kind}, and `{shown}` is not"))?;
        if value == self.value {
            return Ok(());
        }

        if trust.is_some() && template::find_error(text).is_some() {
            let placeholders = template::PLACEHOLDERS.join(", ");
            return Err(format!(
                "parameter `{name}` may contain `${{…}}` only with one of {placeholders}"
            ));
        }

        if let Some(Pattern { regex, written }) = &self.pattern
            && !regex.is_match(text)
        {
            return Err(format!(
                "parameter `{name}` must match `{written}`, and `{shown}` does not"
            ));
        }

        // Only texts are encoded. Numbers and booleans mean the same in every format.
        self.supplied = match trust {
            Some(trust) if matches!(value, Value::Text(_)) => Some(Supplied {
                // The file's author has allowed every value that matches the pattern.
                trust: if self.pattern.is_some() {
                    Trust::Operator
                } else {
                    trust
                },
                replaced: scalar_text(&self.value),
            }),
            _ => None,
        };
        self.value = value;
        Ok(())
    }
}

/// Parses a text as a value of the same type as `default`. The error names that type.
fn parse_like(default: &Value, text: &str) -> Result<Value, &'static str> {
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

/// Fills in the parameters in all texts at and below a node.
pub(super) fn fill(
    node: &Node,
    place: Place,
    parameters: &Parameters,
    diagnostics: &mut Diagnostics,
) -> Node {
    let value = match &node.value {
        Value::Text(text) if text.contains("${") => {
            fill_text(text, &node.place, place, parameters, diagnostics)
        }
        Value::List(items) => {
            let filled = items
                .iter()
                .map(|item| fill(item, place.item(), parameters, diagnostics));
            Value::List(filled.collect())
        }
        Value::Map(entries) => {
            let mut filled = Vec::with_capacity(entries.len());
            for (key, value) in entries {
                let place = place.below(node, &key.text, value);
                filled.push((key.clone(), fill(value, place, parameters, diagnostics)));
            }
            Value::Map(filled)
        }
        other => other.clone(),
    };

    Node {
        place: node.place.clone(),
        value,
    }
}

/// Fills in the parameters in one text, which the file has at `span`.
fn fill_text(
    text: &str,
    span: &SourceSpan,
    place: Place,
    parameters: &Parameters,
    diagnostics: &mut Diagnostics,
) -> Value {
    // A text that is nothing but `${name}` gets the parameter's type, so that a number stays one.
    if let Some(rest) = text.strip_prefix("${")
        && let Some(name) = rest.strip_suffix('}')
        && let Some(parameter) = parameters.get(name)
        && parameter.supplied.is_none()
    {
        return parameter.value.clone();
    }

    let filled = template::fill_in_context(text, &mut |before, name| {
        let parameter = parameters.get(name)?;
        let value = scalar_text(&parameter.value);
        let Some(supplied) = &parameter.supplied else {
            return Some(value);
        };

        match place.encode(before, &value, supplied.trust) {
            Ok(encoded) => Some(encoded),
            Err(why) => {
                diagnostics.error(span, format!("parameter `{name}` {why}"));
                // The refused value could cause further, misleading errors.
                Some(supplied.replaced.clone())
            }
        }
    });
    Value::Text(filled)
}
