//! The JSON Schema of workflow files, derived from the types in `shape` and the keys of each agent.

use pointsman_config::read::keys_of;
use pointsman_config::schema::{self, Definitions, Shape, common_definitions, shape_of};
use serde_json::{Value, json};

use super::parameters::Declared;
use super::shape;
use crate::agents::Agent;

/// The schema of a workflow file. `reference`: the text of `config/workflows/reference.yaml`.
pub fn schema(reference: &str) -> Value {
    let mut file = shape_of::<shape::File>(node_shape);
    for field in file.fields_mut() {
        if field.key == "version" {
            field.required = false;
        }
    }

    // A file without `version` must be in the short form.
    let condition = json!({"if": {"required": ["version"]}, "else": short_form_keys()});
    let file = Shape::With(Box::new(file), condition);
    schema::schema("Pointsman workflow", &file, &definitions(), reference)
}

/// A schema that allows only the keys of the short form.
fn short_form_keys() -> Value {
    let stage_keys = keys_of::<shape::ArticleStage>();
    let stage_in_mapping = only_keys(stage_keys);
    let stage_in_list = only_keys(&[stage_keys, &["name"]].concat());

    let mut file = only_keys(keys_of::<shape::Article>());
    file["properties"]["stages"] =
        json!({"additionalProperties": stage_in_mapping, "items": stage_in_list});
    file
}

/// A schema that allows these keys with any values, and no other keys.
fn only_keys(keys: &[&str]) -> Value {
    let properties: Value = keys.iter().map(|key| (*key, json!({}))).collect();
    json!({"properties": properties, "additionalProperties": false})
}

fn definitions() -> Definitions {
    let mut in_stages = Definitions::from([("stage", shape_of::<shape::Stage>(node_shape))]);
    in_stages.extend(specs());

    // Parameters are filled in before a stage is read, so they can stand for any scalar.
    for shape in in_stages.values_mut() {
        shape.allow_for_scalars(&Shape::Named("parameter"));
    }

    let parameter = Shape::matching(
        r"\$\{[^}]+\}",
        "a value of this key's type, or a parameter such as ${name}",
    );
    common_definitions()
        .into_iter()
        .chain(in_stages)
        .chain([("parameter", parameter)])
        .collect()
}

/// The `spec` of each agent, by the agent's name.
fn specs() -> Vec<(&'static str, Shape)> {
    Agent::all()
        .map(|(name, agent)| (name, (agent.shape)()))
        .collect()
}

/// The shape of a key that the parser reads from a plain `Node`. `owner` is the struct in `shape`
/// that has the key.
fn node_shape(owner: &str, key: &str) -> Option<Shape> {
    let stage_with = |keywords| Box::new(Shape::With(Box::new(Shape::Named("stage")), keywords));
    Some(match (owner, key) {
        ("File", "parameters") => Shape::Map(Box::new(Shape::Either(vec![
            Shape::any_scalar(),
            shape_of::<Declared>(node_shape),
        ]))),
        ("File", "stages" | "finally") => Shape::NotEmpty(Box::new(Shape::Either(vec![
            Shape::Map(stage_with(json!({"not": {"required": ["name"]}}))),
            Shape::List(stage_with(json!({"required": ["name"]}))),
        ]))),
        ("Stage" | "Rollback", "spec") => spec_by_agent(),
        ("Stage", "verify") => Shape::Named("wait"),
        ("Declared", "default") => Shape::any_scalar(),
        ("When", "parameters") => Shape::Map(Box::new(Shape::any_scalar())),
        _ => return None,
    })
}

/// The shape of `spec`, which depends on `agent`. It is optional if the agent requires no key.
fn spec_by_agent() -> Shape {
    let cases = specs().into_iter().map(|(agent, spec)| {
        let mut shape = Shape::Named(agent);
        if spec.may_be_empty() {
            shape = Shape::Optional(Box::new(shape));
        }
        (agent, shape)
    });

    Shape::Depends("agent", cases.collect())
}
